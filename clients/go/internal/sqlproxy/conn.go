// Package sqlproxy is a driver for database/sql whose connections pass their statements on to a [sql.Conn] or a
// [sql.Tx] of another pool.
package sqlproxy

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"slices"

	"triumvir.dev/triumvir/internal/sqltext"
)

// A Runner is a [sql.Conn] or a [sql.Tx].
type Runner interface {
	ExecContext(ctx context.Context, text string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, text string, args ...any) (*sql.Rows, error)
	PrepareContext(ctx context.Context, text string) (*sql.Stmt, error)
}

// A Route is where a statement goes.
type Route struct {
	// Run calls send, unless it refuses the statement or handles it by itself.
	Run func(ctx context.Context, text string, send func(context.Context, Runner) error, args ...any) error
	// Observe gets and returns the error with which a prepared statement is closed.
	Observe func(error) error
	// IsShared says that others use the connection after Run. Then no rows and no prepared statement stay open on it.
	IsShared bool
}

// A Router decides for one connection.
type Router interface {
	Route(ctx context.Context) (Route, error)
	BeginTx(ctx context.Context, options driver.TxOptions) (driver.Tx, error)
	// Release is called whenever the connection goes back to its pool.
	Release()
}

// A Conn is a connection of this driver. database/sql makes one call at a time on it, its statements and its rows.
type Conn struct {
	Router

	prepared []*stmt // those that are prepared in the server
}

func (c *Conn) ExecContext(ctx context.Context, text string, args []driver.NamedValue) (driver.Result, error) {
	return (&stmt{conn: c, text: text}).ExecContext(ctx, args)
}

func (c *Conn) QueryContext(ctx context.Context, text string, args []driver.NamedValue) (driver.Rows, error) {
	return (&stmt{conn: c, text: text}).QueryContext(ctx, args)
}

func (c *Conn) PrepareContext(ctx context.Context, text string) (driver.Stmt, error) {
	s := &stmt{conn: c, text: text}
	route, err := c.Route(ctx)
	// lib/pq needs a prepared statement for COPY.
	if err != nil || route.IsShared && !sqltext.IsCopy(text) {
		return s, err
	}
	return s, route.Run(ctx, text, func(ctx context.Context, runner Runner) (err error) {
		if s.prepared, err = runner.PrepareContext(ctx, text); err == nil {
			s.runner, s.observe, c.prepared = runner, route.Observe, append(c.prepared, s)
		}
		return err
	})
}

func (c *Conn) Ping(ctx context.Context) error {
	route, err := c.Route(ctx)
	if err != nil {
		return err
	}
	return route.Run(ctx, "", func(ctx context.Context, runner Runner) error {
		if conn, ok := runner.(*sql.Conn); ok {
			return conn.PingContext(ctx)
		}
		return nil
	})
}

// CheckNamedValue leaves the arguments to the real driver.
func (c *Conn) CheckNamedValue(*driver.NamedValue) error { return nil }
func (c *Conn) ResetSession(context.Context) error       { return nil }
func (c *Conn) Prepare(string) (driver.Stmt, error)      { return nil, driver.ErrSkip }
func (c *Conn) Begin() (driver.Tx, error)                { return nil, driver.ErrSkip }

// IsValid is called when the connection goes back to its pool.
func (c *Conn) IsValid() bool { return c.Close() == nil }

func (c *Conn) Close() error {
	for len(c.prepared) > 0 {
		_ = c.prepared[0].Close() // The route has seen the error.
	}
	c.Release()
	return nil
}

// A stmt is sent as text to any other runner than that on which it was prepared.
type stmt struct {
	conn *Conn
	text string

	runner   Runner
	prepared *sql.Stmt
	observe  func(error) error
}

func (s *stmt) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	route, err := s.conn.Route(ctx)
	if err != nil {
		return nil, err
	}
	var r result
	plain := arguments(args)
	err = route.Run(ctx, s.text, func(ctx context.Context, runner Runner) (err error) {
		var done sql.Result
		if runner == s.runner {
			done, err = s.prepared.ExecContext(ctx, plain...)
		} else {
			done, err = runner.ExecContext(ctx, s.text, plain...)
		}
		if err == nil {
			r.id, r.noID = done.LastInsertId()
			r.count, r.noCount = done.RowsAffected()
		}
		return err
	}, plain...)
	return r, err
}

func (s *stmt) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	route, err := s.conn.Route(ctx)
	if err != nil {
		return nil, err
	}
	var rows driver.Rows = &stored{}
	plain := arguments(args)
	err = route.Run(ctx, s.text, func(ctx context.Context, runner Runner) (err error) {
		var open *sql.Rows
		if runner == s.runner {
			open, err = s.prepared.QueryContext(ctx, plain...)
		} else {
			open, err = runner.QueryContext(ctx, s.text, plain...)
		}
		if err == nil && route.IsShared {
			rows, err = store(open)
		} else if err == nil {
			rows, err = stream(open)
		}
		return err
	}, plain...)
	return rows, err
}

func (s *stmt) Close() error {
	if s.runner == nil {
		return nil
	}
	s.runner, s.conn.prepared = nil, slices.DeleteFunc(s.conn.prepared, func(other *stmt) bool { return other == s })
	return s.observe(s.prepared.Close())
}

func (s *stmt) NumInput() int                              { return -1 }
func (s *stmt) Exec([]driver.Value) (driver.Result, error) { return nil, driver.ErrSkip }
func (s *stmt) Query([]driver.Value) (driver.Rows, error)  { return nil, driver.ErrSkip }

func arguments(args []driver.NamedValue) []any {
	plain := make([]any, len(args))
	for i, arg := range args {
		if plain[i] = arg.Value; arg.Name != "" {
			plain[i] = sql.Named(arg.Name, arg.Value)
		}
	}
	return plain
}

// A result is a copy, because that of database/sql locks its connection.
type result struct {
	id, count     int64
	noID, noCount error
}

func (r result) LastInsertId() (int64, error) { return r.id, r.noID }
func (r result) RowsAffected() (int64, error) { return r.count, r.noCount }
