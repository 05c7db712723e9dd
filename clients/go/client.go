// Package triumvir commits a transaction in several databases, brokers and services, or in none.
//
//	orders := triumvir.Wrap(pool)
//	client, err := triumvir.New(triumvir.Config{Databases: map[string]any{"orders": orders}})
//	…
//	err = client.Transact(ctx, func(ctx context.Context, t *triumvir.Transaction) error {
//		if _, err := orders.ExecContext(ctx, "insert into placed_orders values (42, 'book')"); err != nil {
//			return err
//		}
//		return t.Add("events", triumvir.Publish(triumvir.Message{To: "orders.created", Data: 42}))
//	})
//
// It imports only the standard library. The packages triumvirpgx and triumvirgorm add pgx and GORM, and triumvirtest
// runs a server for tests.
package triumvir

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/cluster"
	"triumvir.dev/triumvir/internal/ledger"
	"triumvir.dev/triumvir/internal/pools"
)

// Config has the settings of a [Client]. All are optional.
type Config struct {
	// Databases has the application's databases by the names of their participants. Each is a result of [Wrap] or of
	// triumvirpgx.Wrap, or another [Driver].
	Databases map[string]any
	// Replicas are the HTTP addresses of all replicas. The default is TRIUMVIR_REPLICAS, or else those of `triumvir
	// dev`. If the variable has the gRPC ports, the client tries the ports 100 above.
	Replicas []string
	// Credentials is the directory with ca.crt, and either tls.crt and tls.key for mTLS, or a file named token. The
	// default is TRIUMVIR_CREDENTIALS.
	Credentials string
	// TokenFile has a token, which is sent in place of a certificate, always over TLS. Of Credentials, only ca.crt is
	// used then, and without them the machine's CAs. The default is TRIUMVIR_TOKEN_FILE.
	TokenFile string
	// Patience is the retry deadline, for the work and for each request. The default is a minute.
	Patience time.Duration
	// OnePhase lets a transaction that writes to only one of Databases commit there in one phase, without the cluster,
	// which then does not see it. Each such commit inserts a row into the table triumvir_commit.
	OnePhase bool
	// RetryOn names more errors after which the work is retried.
	RetryOn func(error) bool
	// Logger is told what is retried, and why. The default is [slog.Default].
	Logger *slog.Logger
	// Trace writes the W3C trace context, so that a commit appears below your span, and a saga keeps the context of its
	// start. With OpenTelemetry:
	//
	//	propagation.TraceContext{}.Inject(ctx, propagation.HeaderCarrier(header))
	Trace func(ctx context.Context, header http.Header)
	// ContinueTrace is the reverse of Trace. It returns a child of ctx with the trace context of a saga's start, in which
	// a worker then runs the saga's step. With OpenTelemetry:
	//
	//	return propagation.TraceContext{}.Extract(ctx, propagation.HeaderCarrier(header))
	ContinueTrace func(ctx context.Context, header http.Header) context.Context
	// Transport replaces the connections to the cluster in tests. It must not retry.
	Transport http.RoundTripper
}

// A Client talks to one cluster. It is safe for concurrent use.
type Client struct {
	link          *cluster.Link
	retryOn       func(error) bool
	continueTrace func(context.Context, http.Header) context.Context
	testLedger    *ledger.Ledger // if its replica is a triumvirtest.Server
	drivers       map[string]Driver
	onePhase      bool
	commits       map[string]*branch.Commits // for each of drivers, unless it is a test's
	idleSlots     sync.Map                   // a *worker.Idle for each kind of sagas that has had a worker
	databases     sync.Map                   // those that were up at the last question
	offers        branch.Offers
	holders       pools.Holders
	aborts        abortCounts
}

// New checks the settings. The client connects when it is used.
func New(config Config) (c *Client, err error) {
	if config.Patience < 0 {
		return nil, fmt.Errorf("triumvir: Patience is negative: %v", config.Patience)
	}
	c = &Client{retryOn: config.RetryOn, continueTrace: config.ContinueTrace}
	if c.drivers, err = driversOf(config.Databases); err != nil {
		return nil, err
	}
	c.link, err = cluster.New(cluster.Config{
		Replicas: config.Replicas, Credentials: config.Credentials, TokenFile: config.TokenFile,
		Patience: cmp.Or(config.Patience, time.Minute), Logger: config.Logger, Trace: config.Trace,
		Transport: config.Transport,
	})
	if err != nil {
		return nil, err
	}
	c.commits, c.offers.Ask = c.commitTables(), c.askForOffer
	c.onePhase = config.OnePhase && len(c.commits) == len(c.drivers)
	if found, ok := ledger.Servers.Load(c.link.Addresses()); ok {
		c.testLedger = found.(*ledger.Ledger)
	}
	return c, nil
}

// Close closes the idle connections to the cluster. The next call opens new ones.
func (c *Client) Close() { c.link.Close() }

// Work is what a transaction does. Its context carries the transaction to nested calls.
type Work = func(ctx context.Context, t *Transaction) error

// Transact calls work, and commits what it has done: everywhere, or nowhere. An error or a panic rolls back.
//
// After a deadlock, a lock timeout, a lost connection or a transient abort, it calls work again. Only one call
// commits. Side effects belong in [Transaction.OnCommit].
//
// If ctx carries a transaction, the work joins that one. If ctx ends during the commit, Transact takes up to five more
// seconds to learn the outcome, and returns nil if it is committed.
func (c *Client) Transact(ctx context.Context, work Work) error {
	if outer, err := c.around(ctx); err != nil {
		return err
	} else if outer != nil {
		return outer.nest(ctx, c, work)
	}
	r := retries{Client: c, until: time.Now().Add(c.link.Patience), isPrompt: true}
	return r.run(ctx, work)
}

// Begin is [Client.Transact] with one attempt. firstAttempt is empty, or [Transaction.FirstAttempt] of an earlier
// attempt at the same work: older work wins a conflict.
func (c *Client) Begin(ctx context.Context, firstAttempt string, work Work) (err error) {
	if outer, err := c.around(ctx); err != nil {
		return err
	} else if outer != nil {
		return outer.nest(ctx, c, work)
	}
	if _, _, isKey := splitID(firstAttempt); isKey {
		firstAttempt = "" // The cluster has never heard of that attempt.
	}
	if firstAttempt != "" {
		if firstAttempt, err = publicly(cluster.CheckedID(firstAttempt)); err != nil {
			return err
		}
	}
	t, err := c.newAttempt(ctx, firstAttempt, c.onePhase && firstAttempt == "")
	if err != nil {
		return err
	}
	t.isPrompt = firstAttempt == "" // An earlier attempt may have been too slow for that.
	return t.run(ctx, work)
}

// Join calls work once, in the transaction of another service. It allows only work in databases, and prepares that at
// the end. The other service adds the part [Prepared], sends [Transaction.ID], and must commit only if Join has
// succeeded.
func (c *Client) Join(ctx context.Context, id string, work Work) error {
	id, err := publicly(cluster.CheckedID(id))
	if err != nil {
		return err
	}
	t := c.newTransaction(ctx, id, id)
	t.isForeign = true
	// It never aborts: this may be the second copy of a request whose first one has succeeded.
	end := aborted
	defer func() { t.end(ctx, end, nil) }()
	if err = t.do(ctx, work); err == nil {
		err = t.prepare(ctx)
	}
	if err == nil {
		end = handedOver
	}
	return err
}
