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

const connectTimeout = 3 * time.Second

// transport reaches replicas directly, whatever HTTP_PROXY says. Without an Idempotency-Key, net/http sends a POST or
// PUT again only if it has written nothing. So after a failed dial, no replica has seen the request.
type transport struct {
	http.Transport
	credentials string

	mu   sync.Mutex
	open map[string]int // connections, by address
}

func newTransport(credentials string) (*transport, error) {
	t := &transport{credentials: credentials, open: map[string]int{}}
	t.DialContext, t.DisableCompression = t.dial, true
	// A replica closes an idle connection after 90 seconds.
	t.MaxIdleConnsPerHost, t.IdleConnTimeout = 256, time.Minute
	_, err := t.dialer()
	return t, err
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
	return &countedConn{conn, sync.OnceFunc(func() { t.count(address, -1) })}, nil
}

func isDialError(err error) bool {
	failure := as[*net.OpError](err)
	return failure != nil && failure.Op == "dial"
}

// count changes and returns the number of open connections. net/http closes one as soon as the replica does.
func (t *transport) count(address string, change int) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open[address] += change
	return t.open[address]
}

type countedConn struct {
	net.Conn
	closed func()
}

func (c *countedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}
