package triumvir

import (
	"context"
	"database/sql"

	"triumvir.dev/triumvir/internal/branch"
)

// A Driver lends connections of one database to transactions. A pointer to one goes into [Config].Databases.
type Driver interface {
	// Acquire takes a connection that has no open transaction. The context limits only this call.
	Acquire(ctx context.Context) (Conn, error)
}

// A Conn is a connection of a [Driver]. The package begins and ends the transaction on it, and makes one call at a time.
type Conn interface {
	// Exec sends a text without parameters, and returns the number of rows of its last statement. Only PostgreSQL gets
	// texts with several statements. It never retries or reconnects.
	Exec(ctx context.Context, statement string) (int64, error)
	// Ask returns the only value of a query as text, or "" for NULL and for no row.
	Ask(ctx context.Context, statement string) (string, error)
	// Key returns a comparable value that is the same whenever this physical connection is acquired. If it is nil, the
	// database's identity is checked in each transaction.
	Key() any
	// Release gives the connection back to its pool, or else closes it.
	Release(keep bool)
}

// A Handle is how a [Driver] reaches its connection in a transaction. It is safe for concurrent use.
type Handle struct {
	shared *branch.Shared
	point  *branch.Point // if it is the result of Begin
}

// Find returns the handle for the database of d in the transaction of ctx, and enters that database if need be. It
// returns nil outside a transaction. The level is [sql.LevelDefault] unless the application asks for one.
func Find(ctx context.Context, d Driver, level sql.IsolationLevel) (*Handle, error) {
	for t := innermost(ctx); t != nil && !t.isCall; t = t.outer {
		if name := t.nameOf(d); name != "" && t.binds(ctx) {
			shared, err := t.branchFor(ctx, t.newBlock(name), []BlockOption{Isolation(level)})
			if err != nil {
				return nil, err
			}
			return &Handle{shared: shared}, nil
		}
	}
	return nil, CheckOutside(ctx)
}

func (t *Transaction) nameOf(d Driver) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, registered := range t.drivers {
		if registered == d {
			return name
		}
	}
	return ""
}

// Run calls send, which sends the application's statement, and reads its whole result. Statements take turns, so send
// must not call the application. Its error fails the transaction, unless a rollback to a savepoint follows.
//
// Run refuses a stray COMMIT or ROLLBACK. For BEGIN, its COMMIT or ROLLBACK, and savepoints, it sends statements of its
// own, and does not call send. It reads the statement's args only to find the name of a setting in set_config. After
// the Commit or Rollback of its handle, it returns [sql.ErrTxDone].
func (h *Handle) Run(ctx context.Context, statement string, send func(context.Context, Conn) error, args ...any) error {
	if err := h.checkContext(ctx); err != nil {
		return err
	}
	return h.shared.Run(ctx, h.point, statement, args, func() error { return send(branch.Independent(ctx), h.shared.Session) })
}

// Lend is Run for a function of the application that sends statements of its own, which the package does not see.
// With the context that use gets, all other statements at this database are refused, because their turn would never come.
//
// The transaction fails if use has ended it, and is not retried. At its end, the connection is closed.
func (h *Handle) Lend(ctx context.Context, use func(context.Context, Conn) error) error {
	if err := h.checkContext(ctx); err != nil {
		return err
	}
	return h.shared.Lend(ctx, h.point, func(ctx context.Context) error { return use(ctx, h.shared.Session) })
}

// checkContext refuses the context of another transaction.
func (h *Handle) checkContext(ctx context.Context) error {
	if carries(ctx, h.shared.Txn) {
		return nil
	}
	return CheckOutside(ctx)
}

// Use calls f while no statement runs, for state of the connection that is not safe for concurrent use.
func (h *Handle) Use(f func(Conn) error) error {
	return h.shared.Use(context.Background(), func() error { return f(h.shared.Session) })
}

// Begin makes a savepoint for a transaction of the library, and returns the handle for its statements.
func (h *Handle) Begin(ctx context.Context) (*Handle, error) { return h.begin(ctx, nil) }

// begin is Begin for a transaction that is rolled back when expiry is closed.
func (h *Handle) begin(ctx context.Context, expiry <-chan struct{}) (*Handle, error) {
	point, err := h.shared.Begin(ctx, h.point, expiry)
	if err != nil {
		return nil, err
	}
	return &Handle{h.shared, point}, nil
}

// Commit releases the savepoint of a result of Begin. The second time, it returns [sql.ErrTxDone].
func (h *Handle) Commit() error {
	if h.point == nil {
		return h.shared.Refuse(branch.Committed)
	}
	return h.shared.End(h.point, true)
}

// Rollback rolls back to the savepoint of a result of Begin. After Commit, it returns [sql.ErrTxDone].
func (h *Handle) Rollback() error {
	if h.point == nil {
		return h.shared.Refuse(branch.RolledBack)
	}
	return h.shared.End(h.point, false)
}
