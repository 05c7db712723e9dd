package triumvir

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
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

// transport reaches replicas directly, whatever HTTP_PROXY says, and never sends a request twice. So after a failed
// dial, no replica has seen the request. It works in the caller's goroutine: [http.Transport] is slower.
type transport struct {
	credentials string

	mu   sync.Mutex
	idle map[string][]*connection // by address, the most recently used last
	busy map[string]int           // how many are in use
}

type connection struct {
	socket net.Conn // below TLS
	stream *bufio.ReadWriter
	expiry *time.Timer // closes it when it has been idle
}

func newTransport(credentials string) (*transport, error) {
	t := &transport{credentials: credentials, idle: map[string][]*connection{}, busy: map[string]int{}}
	_, err := t.dialer()
	return t, err
}

// RoundTrip also reads the whole body.
func (t *transport) RoundTrip(request *http.Request) (*http.Response, error) {
	ctx, address := request.Context(), request.URL.Host
	c := t.take(address)
	if c == nil {
		var err error
		if c, err = t.dial(ctx, address); err != nil {
			return nil, err
		}
	}
	t.count(address, 1)
	defer t.count(address, -1)
	stop := context.AfterFunc(ctx, c.close)
	response, err := c.exchange(request)
	if stop() && err == nil && !response.Close && c.stream.Reader.Buffered() == 0 {
		t.keep(address, c)
	} else {
		c.close()
	}
	if err != nil {
		return nil, cmp.Or(ctx.Err(), err)
	}
	return response, nil
}

func (c *connection) exchange(request *http.Request) (*http.Response, error) {
	// A replica refuses a request that is too large before it has all of it. So there may be an answer after an error.
	failure := cmp.Or(request.Write(c.stream.Writer), c.stream.Flush())
	for {
		response, err := http.ReadResponse(c.stream.Reader, request)
		if err != nil {
			return nil, cmp.Or(failure, err)
		}
		if response.StatusCode >= 200 {
			body, err := io.ReadAll(response.Body)
			response.Body, response.Close = io.NopCloser(bytes.NewReader(body)), response.Close || failure != nil
			return response, err
		}
	}
}

// close never waits, as that of TLS could.
func (c *connection) close() { _ = c.socket.Close() }

// take returns an idle connection that the replica has not closed, or nil.
func (t *transport) take(address string) *connection {
	for {
		c := t.pop(address)
		if c == nil || c.expiry.Stop() && isQuiet(c.socket) {
			return c
		}
		c.close()
	}
}

func (t *transport) pop(address string) (c *connection) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if idle := t.idle[address]; len(idle) > 0 {
		c, t.idle[address] = idle[len(idle)-1], idle[:len(idle)-1]
	}
	return c
}

func (t *transport) keep(address string, c *connection) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c.expiry = time.AfterFunc(idleTimeout, c.close)
	idle := append(t.idle[address], c)
	if len(idle) > idleMax {
		idle[0].close()
		idle = idle[1:]
	}
	t.idle[address] = idle
}

func (t *transport) closeIdle() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, idle := range t.idle {
		for _, c := range idle {
			c.close()
		}
	}
	clear(t.idle)
}

// isConnected reports whether a connection to the address is in use, or can be used.
func (t *transport) isConnected(address string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	idle := t.idle[address]
	return t.busy[address] > 0 || len(idle) > 0 && isQuiet(idle[len(idle)-1].socket)
}

func (t *transport) count(address string, change int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.busy[address] += change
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

func (t *transport) dial(ctx context.Context, address string) (*connection, error) {
	var conn net.Conn
	dial, err := t.dialer()
	if err == nil {
		conn, err = dial(ctx, "tcp", address)
	}
	if isDialError(err) {
		return nil, err
	} else if err != nil {
		return nil, &net.OpError{Op: "dial", Err: err}
	}
	c := &connection{socket: conn, stream: bufio.NewReadWriter(bufio.NewReader(conn), bufio.NewWriter(conn))}
	if encrypted, ok := conn.(*tls.Conn); ok {
		c.socket = encrypted.NetConn()
	}
	return c, nil
}

func isDialError(err error) bool {
	failure := as[*net.OpError](err)
	return failure != nil && failure.Op == "dial"
}
