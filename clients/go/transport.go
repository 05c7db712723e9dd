package triumvir

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"
)

const (
	connectTimeout = 3 * time.Second
	// A replica closes an idle connection after 90 seconds.
	idleTimeout = time.Minute
	idleMax     = 256
)

// transport reaches replicas directly, whatever HTTP_PROXY says. It sends a POST or a PUT again only if nothing of it
// was written. So after a failed dial, no replica has seen the request.
type transport struct {
	http.Transport
	credentials string

	mu   sync.Mutex
	open map[string]int // how many connections each address has
}

func newTransport(credentials string) (*transport, error) {
	t := &transport{credentials: credentials, open: map[string]int{}}
	t.DialContext, t.IdleConnTimeout, t.MaxIdleConnsPerHost, t.DisableCompression = t.dial, idleTimeout, idleMax, true
	_, err := t.dialer()
	return t, err
}

// olderCredentials reads a variable whose name the application may use for something else.
func olderCredentials() string {
	directory := os.Getenv("CREDENTIALS")
	if _, err := os.Stat(filepath.Join(directory, "ca.crt")); err != nil {
		return ""
	}
	return directory
}

func (t *transport) isConnected(address string) bool { return t.count(address, 0) > 0 }

func (t *transport) count(address string, change int) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open[address] += change
	return t.open[address]
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// dialer reads the credentials for each connection: certificates are replaced while programs run.
func (t *transport) dialer() (dialFunc, error) {
	plain := &net.Dialer{Timeout: connectTimeout}
	if t.credentials == "" {
		return plain.DialContext, nil
	}
	file := func(name string) string { return filepath.Join(t.credentials, name) }
	own, err := tls.LoadX509KeyPair(file("tls.crt"), file("tls.key"))
	if err != nil {
		return nil, fmt.Errorf("triumvir: credentials: %w", err)
	}
	ca, err := os.ReadFile(file("ca.crt"))
	if err != nil {
		return nil, fmt.Errorf("triumvir: credentials: %w", err)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{own}}
	if !config.RootCAs.AppendCertsFromPEM(ca) {
		return nil, fmt.Errorf("triumvir: credentials: %s has no certificate", file("ca.crt"))
	}
	return (&tls.Dialer{NetDialer: plain, Config: config}).DialContext, nil
}

func (t *transport) dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	dial, err := t.dialer()
	if err == nil {
		conn, err = dial(ctx, network, address)
	}
	if isDialError(err) {
		return nil, err
	} else if err != nil {
		return nil, &net.OpError{Op: "dial", Err: err}
	}
	t.count(address, 1)
	return &counted{conn, sync.OnceFunc(func() { t.count(address, -1) })}, nil
}

type counted struct {
	net.Conn
	onClose func()
}

func (c *counted) Close() error {
	c.onClose()
	return c.Conn.Close()
}

func isDialError(err error) bool {
	failure := as[*net.OpError](err)
	return failure != nil && failure.Op == "dial"
}
