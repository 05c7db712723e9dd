// Package cluster sends requests to the replicas of one cluster. It knows nothing of databases or of steps.
package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"triumvir.dev/triumvir/internal/jsontext"
	"triumvir.dev/triumvir/internal/tuning"
)

// Before the work begins, nothing is locked, so the application can be told soon.
const beginPatience = 10 * time.Second

// Config has the settings that the root package documents under the same names.
type Config struct {
	Replicas               []string
	Credentials, TokenFile string
	Patience               time.Duration
	Logger                 *slog.Logger
	Trace                  func(context.Context, http.Header)
	Transport              http.RoundTripper
}

// A Link reaches one cluster. It is safe for concurrent use.
type Link struct {
	Config
	replicas *replicas
	own      *transport // nil if the application has replaced it
	clock    atomic.Pointer[clock]
	name     atomic.Pointer[string] // what all its replicas call the cluster
	hedge    time.Duration
}

// New checks the settings, and opens no connection.
func New(config Config) (l *Link, err error) {
	l = &Link{Config: config, hedge: tuning.Hedge}
	if l.Transport == nil {
		warn := func(err error) { l.Log().Warn("triumvir: keeping the last usable credentials", "error", err) }
		credentials, err := credentialsOf(config)
		if err != nil {
			return nil, err
		}
		if l.own, err = newTransport(credentials, warn); err != nil {
			return nil, err
		}
		l.Transport = l.own
	} else if l.Credentials+l.TokenFile != "" {
		return nil, errors.New("triumvir: Credentials and TokenFile have no effect on your own Transport")
	}
	if l.replicas, err = newReplicas(l.Replicas); err != nil {
		return nil, err
	}
	if l.own != nil && l.own.credentials.token != "" && l.replicas.inClearText != "" {
		return nil, fmt.Errorf("triumvir: replicas: %s: a token is never sent in clear text, so leave out http://", l.replicas.inClearText)
	}
	return l, nil
}

// Close closes the idle connections.
func (l *Link) Close() {
	if l.own != nil {
		l.own.closeIdle()
	}
}

// Log returns the application's logger.
func (l *Link) Log() *slog.Logger { return cmp.Or(l.Logger, slog.Default()) }

// Addresses returns those of all replicas as one text.
func (l *Link) Addresses() string { return strings.Join(l.replicas.given, ", ") }

// ForgetClock makes the next id come from the cluster.
func (l *Link) ForgetClock() { l.clock.Store(nil) }

// NewID asks the cluster if no connection is open, so that no work begins in vain.
func (l *Link) NewID(ctx context.Context) (string, error) {
	if clock := l.clock.Load(); clock.isFresh() && l.own != nil && l.own.isConnected(l.replicas.current()) {
		return clock.newID(), ctx.Err()
	}
	return l.Begin(ctx, nil)
}

// GuessID asks nobody. It uses the cluster's clock however old that is, or else that of this machine.
func (l *Link) GuessID() string {
	if clock := l.clock.Load(); clock != nil {
		return clock.newID()
	}
	return newUUID(7, time.Now().UnixMilli())
}

// Naming returns the body of a request about these participants.
func Naming(participants []string) jsontext.Fields {
	return jsontext.Fields{"participants": jsontext.Must(append([]string{}, participants...))}
}

// Begin returns a new id. It decodes what the cluster says about the participants, unless into is nil.
func (l *Link) Begin(ctx context.Context, into any, participants ...string) (id string, err error) {
	return l.begin(ctx, min(l.Patience, beginPatience), into, participants)
}

// Inquire is Begin for the background. It gives up after the first failure, and logs nothing.
func (l *Link) Inquire(into any, participants ...string) error {
	_, err := l.begin(context.Background(), 0, into, participants)
	return err
}

func (l *Link) begin(ctx context.Context, patience time.Duration, into any, participants []string) (id string, err error) {
	path := "/v1/transactions"
	if into != nil {
		path += "?carries=true"
	}
	a, err := l.Send(ctx, &Exchange{Call: CallBegin, Path: path, Body: jsontext.Must(Naming(participants)), Patience: patience})
	switch {
	case err != nil:
		return "", err
	case a.Code == CodeDown:
		return "", &Error{Kind: ErrUnavailable, Text: a.Explain(), Reason: a.Reason, Down: participants}
	case a.Status != 200:
		return "", a.Refusal()
	}
	begun := struct {
		ID, Cluster  string
		Participants any
	}{Participants: into}
	if err = json.Unmarshal(a.Body, &begun); err != nil {
		return "", err
	}
	if id, err = CheckedID(begun.ID); err == nil {
		l.clock.Store(clockOf(id))
		l.name.Store(&begun.Cluster)
	}
	return id, err
}

// Fetch is Send for a request that succeeds only with the status 200. It decodes that answer.
func (l *Link) Fetch(ctx context.Context, e *Exchange, into any) error {
	a, err := l.Send(ctx, e)
	switch {
	case err != nil:
		return err
	case a.Status == 200:
		return json.Unmarshal(a.Body, into)
	case e.InDoubt && e.changes():
		// The refusal of a retry says nothing about an earlier request.
		return e.UnlessInDoubt(a.Refusal())
	}
	return a.Refusal()
}

// IsApartFrom reports whether the links are known to have different clusters. Addresses have many spellings.
func (l *Link) IsApartFrom(ctx context.Context, other *Link) (bool, error) {
	if l.replicas.overlap(other.replicas) {
		return false, nil
	}
	for _, link := range []*Link{l, other} {
		if link.name.Load() == nil {
			if _, err := link.Begin(ctx, nil); err != nil {
				return false, err
			}
		}
	}
	return *l.name.Load() != *other.name.Load(), nil
}
