package triumvir

import (
	"context"
	"database/sql"
	"database/sql/driver"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/sqlproxy"
)

// The connections of a wrapper cost nothing while they are idle.
const wrappersIdleMax = 256

// Wrap returns a database that finds the transaction in the context of each call. Register it in [Config].Databases,
// and give it to your code, or to sqlx, bun, ent, sqlc or GORM.
//
// With the context of a transaction, a statement is part of that transaction, and BeginTx makes a savepoint. Its rows
// are read into memory, so other statements can run while they are open. With any other context, or without one, a
// statement goes to pool, and commits by itself.
//
// The wrapper has no connections of its own: set limits, read statistics and call [sql.Conn.Raw] on pool. Closing the
// wrapper closes pool.
func Wrap(pool *sql.DB) *sql.DB {
	db := sql.OpenDB(&wrapper{pool})
	db.SetMaxIdleConns(wrappersIdleMax)
	return db
}

// wrapper is a [Driver], and the connector and the driver of the wrapping database.
type wrapper struct{ pool *sql.DB }

func (w *wrapper) Acquire(ctx context.Context) (Conn, error) { return branch.Hold(ctx, w.pool) }
func (w *wrapper) Unwrap() *sql.DB                           { return w.pool }
func (w *wrapper) Close() error                              { return w.pool.Close() }
func (w *wrapper) Driver() driver.Driver                     { return w }
func (w *wrapper) Open(string) (driver.Conn, error)          { return w.Connect(context.Background()) }

func (w *wrapper) Connect(context.Context) (driver.Conn, error) {
	return &sqlproxy.Conn{Router: &router{wrapper: w}}, nil
}

// router decides where the statements of one connection of the wrapper go. It is also that connection's transaction.
type router struct {
	wrapper   *wrapper
	savepoint *Handle // of BeginTx inside a transaction

	// Outside a transaction:
	held *sql.Conn
	tx   *sql.Tx
}

func (r *router) Route(ctx context.Context) (sqlproxy.Route, error) {
	switch {
	case r.savepoint != nil:
		return inside(r.savepoint), nil
	case r.tx != nil:
		return outside(r.tx), CheckOutside(ctx)
	}
	if handle, err := Find(ctx, r.wrapper, sql.LevelDefault); handle != nil || err != nil {
		return inside(handle), err
	}
	err := r.hold(ctx)
	return outside(r.held), err
}

func (r *router) BeginTx(ctx context.Context, options driver.TxOptions) (driver.Tx, error) {
	level := sql.IsolationLevel(options.Isolation)
	handle, err := Find(ctx, r.wrapper, level)
	if err != nil {
		return nil, err
	}
	if handle != nil {
		r.savepoint, err = handle.begin(ctx, ctx.Done())
	} else if err = r.hold(ctx); err == nil {
		r.tx, err = r.held.BeginTx(ctx, &sql.TxOptions{Isolation: level, ReadOnly: options.ReadOnly})
	}
	return r, err
}

func (r *router) Commit() error   { return r.end().Commit() }
func (r *router) Rollback() error { return r.end().Rollback() }

func (r *router) end() (tx driver.Tx) {
	if tx = r.tx; r.savepoint != nil {
		tx = r.savepoint
	}
	r.savepoint, r.tx = nil, nil
	return tx
}

func (r *router) hold(ctx context.Context) (err error) {
	if r.held == nil {
		r.held, err = branch.AcquireBeside(ctx, r.wrapper, r.wrapper.pool.Conn)
	}
	return err
}

func (r *router) Release() {
	if r.tx != nil {
		_ = r.Rollback() // Close would wait for it.
	}
	if r.held != nil {
		_ = r.held.Close() // It is closed already if it has failed.
		r.held = nil
	}
}

type send = func(context.Context, sqlproxy.Runner) error

func outside(runner sqlproxy.Runner) sqlproxy.Route {
	return sqlproxy.Route{
		Run:     func(ctx context.Context, _ string, send send, _ ...any) error { return send(ctx, runner) },
		Observe: func(err error) error { return err },
	}
}

func inside(handle *Handle) sqlproxy.Route {
	return sqlproxy.Route{
		IsShared: true,
		Run: func(ctx context.Context, text string, send send, args ...any) error {
			return handle.Run(ctx, text, func(ctx context.Context, conn Conn) error { return send(ctx, conn.(branch.Held).Conn) }, args...)
		},
		Observe: func(err error) error {
			if err == nil {
				return nil
			}
			return handle.Run(context.Background(), "", func(context.Context, Conn) error { return err })
		},
	}
}
