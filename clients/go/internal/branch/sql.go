package branch

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"reflect"
	"sync/atomic"

	"triumvir.dev/triumvir/internal/sqlproxy"
)

// Held is a [Session] of database/sql.
type Held struct {
	*sql.Conn
	pool    *sql.DB
	lingers *atomic.Bool // whether execDetached has taken it over
}

// Hold takes a connection from the pool, or from the one that it wraps.
func Hold(ctx context.Context, pool *sql.DB) (Held, error) {
	if wrapper, ok := pool.Driver().(interface{ Unwrap() *sql.DB }); ok {
		return Hold(ctx, wrapper.Unwrap())
	}
	before := pool.Stats()
	if before.MaxOpenConnections == 0 && lingering.isFull(pool) {
		return Held{}, errLingering
	}
	// InUse includes the connections that are being opened. But only a pool at its limit makes a caller wait.
	waits := before.WaitCount
	SetGauge(ctx, func() bool { return pool.Stats().WaitCount > waits })
	conn, err := pool.Conn(ctx)
	return Held{conn, pool, new(atomic.Bool)}, err
}

func (h Held) Exec(ctx context.Context, statement string) (int64, error) {
	if h.lingers.Load() {
		return 0, sql.ErrConnDone
	}
	result, err := h.ExecContext(Independent(ctx), statement)
	if err != nil {
		return 0, err
	}
	rows, _ := result.RowsAffected() // Not every statement has a count.
	return rows, nil
}

func (h Held) Ask(ctx context.Context, statement string) (string, error) {
	if h.lingers.Load() {
		return "", sql.ErrConnDone
	}
	rows, err := h.QueryContext(Independent(ctx), statement)
	if err != nil {
		return "", err
	}
	defer rows.Close()
	var text sql.NullString
	if rows.Next() {
		err = rows.Scan(&text)
	}
	return text.String, errors.Join(err, rows.Err())
}

// An address can only be compared: the driver's connection must not be used outside of Raw. As a pointer, it keeps a
// later connection from getting the same address.
type address struct{ of any }

func (h Held) Key() (key any) {
	_ = h.Raw(func(conn any) error {
		if reflect.TypeOf(conn).Kind() == reflect.Pointer {
			key = address{conn}
		}
		return nil
	})
	return key
}

func (h Held) Release(keep bool) {
	switch {
	case h.lingers.Load():
	case keep:
		_ = h.Close()
	default:
		h.discard()
	}
}

func (h Held) discard() {
	_ = h.Raw(func(any) error { return driver.ErrBadConn })
	_ = h.Close()
}

// SQL is a block of database/sql.
//
// A Tx of the application's own pool would send COMMIT and ROLLBACK, and show nobody its statements. So the
// application gets a Tx of a private pool, whose only connection passes them on.
type SQL struct {
	Plain
	Pool func() (*sql.DB, error)
	Func func(*sql.Tx) error

	proxy sqlproxy.Conn
}

func (s *SQL) Acquire(ctx context.Context, b *Branch) error {
	pool, err := s.Pool()
	if err != nil {
		return err
	}
	if pool == nil {
		return b.named("the pool is nil")
	}
	s.branch, s.proxy.Router = b, lent{s}
	s.Session, err = Hold(ctx, pool)
	return err
}

func (s *SQL) Work(ctx context.Context) error {
	pool := sql.OpenDB(lent{s})
	defer pool.Close()
	conn, err := pool.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close() // Waits for a rollback that another goroutine has begun.
	tx, err := conn.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() {
		// Sends nothing, but closes rows and statements, and waits for running ones.
		if tx.Rollback() != nil && ctx.Err() == nil {
			s.branch.Refuse(RolledBack)
		}
	}()
	return s.Func(tx)
}

// lent is the connector, the router and the transaction of the private pool.
type lent struct{ *SQL }

func (l lent) Route(context.Context) (sqlproxy.Route, error) {
	return sqlproxy.Route{Run: l.run, Observe: l.branch.Observe}, nil
}

func (l lent) run(ctx context.Context, text string, send func(context.Context, sqlproxy.Runner) error, _ ...any) error {
	if l.proxy.OpenRows > 0 {
		// Drivers report this as a bad connection, which would be retried.
		return l.branch.Refuse(OpenRows)
	}
	if err := l.branch.Admit(ctx, text); err != nil {
		return err
	}
	return l.branch.Observe(send(Independent(ctx), l.Session.(Held).Conn))
}

func (l lent) Connect(context.Context) (driver.Conn, error)                 { return &l.proxy, nil }
func (l lent) Driver() driver.Driver                                        { return nil }
func (l lent) BeginTx(context.Context, driver.TxOptions) (driver.Tx, error) { return l, nil }
func (l lent) Commit() error                                                { return l.branch.Refuse(Committed) }
func (l lent) Rollback() error                                              { return nil }
func (l lent) Release()                                                     {}
