// Package passed runs blocks on a pool that the application passes with each call. Registered databases supersede it.
package passed

import (
	"context"
	"database/sql"
	"database/sql/driver"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/sqlproxy"
)

// SQL is a block of database/sql.
//
// A Tx of the application's own pool would send COMMIT and ROLLBACK, and show nobody its statements. So the
// application gets a Tx of a private pool, whose only connection passes them on.
type SQL struct {
	branch.Plain
	Pool func() (*sql.DB, error)
	Func func(*sql.Tx) error

	branch *branch.Branch
	proxy  sqlproxy.Conn
}

// DriverOf returns the driver of a block's pool, or nil if that is none of database/sql.
func DriverOf(conn branch.Conn) any {
	if s, ok := conn.(*SQL); ok {
		if pool, _ := s.Pool(); pool != nil {
			return pool.Driver()
		}
	}
	return nil
}

func (s *SQL) Acquire(ctx context.Context, b *branch.Branch) error {
	pool, err := s.Pool()
	if err != nil {
		return err
	}
	if pool == nil {
		return b.Refuse("the pool is nil")
	}
	s.branch, s.proxy.Router = b, lent{s}
	s.Take = func(ctx context.Context) (branch.Session, error) {
		if b.TakeOuter != nil {
			return branch.OuterAs[branch.Held](ctx, b)
		}
		return branch.Hold(ctx, pool)
	}
	return s.Plain.Acquire(ctx, b)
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
			s.branch.Refuse(branch.RolledBack)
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
		return l.branch.Refuse(branch.OpenRows)
	}
	if err := l.branch.Admit(ctx, text); err != nil {
		return err
	}
	return l.branch.Observe(send(branch.Independent(ctx), l.Session.(branch.Held).Conn))
}

func (l lent) Connect(context.Context) (driver.Conn, error)                 { return &l.proxy, nil }
func (l lent) Driver() driver.Driver                                        { return nil }
func (l lent) BeginTx(context.Context, driver.TxOptions) (driver.Tx, error) { return l, nil }
func (l lent) Commit() error                                                { return l.branch.Refuse(branch.Committed) }
func (l lent) Rollback() error                                              { return nil }
func (l lent) Release()                                                     {}
