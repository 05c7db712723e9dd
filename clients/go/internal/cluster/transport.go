package cluster

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

const (
	connectTimeout = 3 * time.Second
	// A replica closes an idle connection after 90 seconds.
	idleTimeout = time.Minute
	idleMax     = 256
	// After this time, the next request reads the credentials again.
	readEvery = time.Second
)

// transport reaches replicas directly, whatever HTTP_PROXY says. It sends a POST or a PUT again only if nothing of it
// was written, or if a replica has refused outdated credentials. So after a failed dial, no replica has applied it.
type transport struct {
	credentials credentials
	warn        func(error)
	access      atomic.Pointer[access]

	reading   sync.Mutex
	complaint string

	mu   sync.Mutex
	open map[string]int // how many connections each address has
}

// An access is what one request uses.
type access struct {
	pool  *http.Transport // all its connections were made with pems
	pems  pems
	token string
	read  time.Time
}

func newTransport(credentials credentials, warn func(error)) (*transport, error) {
	t := &transport{credentials: credentials, warn: warn, open: map[string]int{}}
	first, err := t.read(access{})
	t.access.Store(first)
	return t, err
}

// read keeps what was last usable: a writer need not be atomic.
func (t *transport) read(next access) (*access, error) {
	next.read = time.Now()
	pems, tlsErr := t.credentials.readPEMs()
	if tlsErr == nil && (next.pool == nil || pems != next.pems) {
		var config *tls.Config
		if config, tlsErr = t.credentials.tlsConfig(pems); tlsErr == nil {
			next.pool, next.pems = t.newPool(config), pems
		}
	}
	token, tokenErr := t.credentials.readToken()
	if tokenErr == nil {
		next.token = token
	}
	return &next, errors.Join(tlsErr, tokenErr)
}

// since returns what the files have had at this time or later.
func (t *transport) since(when time.Time) *access {
	if last := t.access.Load(); last.read.After(when) {
		return last
	}
	t.reading.Lock()
	defer t.reading.Unlock()
	last := t.access.Load()
	if last.read.After(when) {
		return last
	}
	next, err := t.read(*last)
	if t.access.Store(next); next.pool != last.pool {
		last.pool.CloseIdleConnections() // The others close after their requests.
	}
	if err == nil {
		t.complaint = ""
	} else if err.Error() != t.complaint {
		t.complaint = err.Error()
		t.warn(err)
	}
	return next
}

func (t *transport) RoundTrip(request *http.Request) (*http.Response, error) {
	used := t.since(time.Now().Add(-readEvery))
	response, err := used.send(request)
	if err != nil || !isDenial(response.StatusCode) {
		return response, err
	}
	body, err := io.ReadAll(response.Body)
	if response.Body.Close(); err != nil {
		return nil, err
	}
	// Only a replica says "not-applied". A gateway may have forwarded the request that it refuses.
	var a Answer
	fresh := t.since(time.Now())
	if fresh.pool == used.pool && fresh.token == used.token || json.Unmarshal(body, &a) != nil || a.Applied != "not-applied" {
		response.Body = io.NopCloser(bytes.NewReader(body))
		return response, nil
	}
	again := request.Clone(request.Context())
	if again.Body, err = request.GetBody(); err != nil {
		return nil, err
	}
	return fresh.send(again)
}

func (a *access) send(request *http.Request) (*http.Response, error) {
	if a.token != "" {
		request = request.Clone(request.Context())
		request.Header.Set("Authorization", "Bearer "+a.token)
	}
	response, err := a.pool.RoundTrip(request)
	if err == nil && isDenial(response.StatusCode) {
		// The replica may close this connection, because it has not read the body. That would put the next request in
		// doubt. The call also affects connections that become idle next.
		a.pool.CloseIdleConnections()
	}
	return response, err
}

// isDenial reports whether a server refuses the caller with this status.
func isDenial(status int) bool {
	return status == http.StatusUnauthorized || status == http.StatusForbidden
}

func (t *transport) closeIdle() { t.access.Load().pool.CloseIdleConnections() }

func (t *transport) isConnected(address string) bool { return t.count(address, 0) > 0 }

func (t *transport) count(address string, change int) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open[address] += change
	return t.open[address]
}

// newPool adds TLS below HTTP, unless config is nil.
func (t *transport) newPool(config *tls.Config) *http.Transport {
	plain := &net.Dialer{Timeout: connectTimeout}
	dial := plain.DialContext
	if config != nil {
		dial = (&tls.Dialer{NetDialer: plain, Config: config}).DialContext
	}
	pool := &http.Transport{IdleConnTimeout: idleTimeout, MaxIdleConnsPerHost: idleMax, DisableCompression: true}
	pool.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if isDialError(err) {
			return nil, err
		} else if err != nil {
			return nil, &net.OpError{Op: "dial", Err: err}
		}
		t.count(address, 1)
		return &counted{conn, sync.OnceFunc(func() { t.count(address, -1) })}, nil
	}
	return pool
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
	failure, ok := errors.AsType[*net.OpError](err)
	return ok && failure.Op == "dial"
}
