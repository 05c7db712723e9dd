// Package sqlwatch wraps a connection of a database/sql driver, to refuse its statements. Where the
// driver lacks an optional method, the wrapper does what database/sql would.
package sqlwatch

import (
	"context"
	"database/sql/driver"
)

// A Conn is a watched connection.
type Conn struct {
	driver.Conn
	Before func(context.Context) error // may refuse a statement
}

func watch[T any](ctx context.Context, c *Conn, run func() (T, error)) (result T, err error) {
	if err = c.Before(ctx); err != nil {
		return result, err
	}
	return run()
}

func (c *Conn) ExecContext(ctx context.Context, text string, args []driver.NamedValue) (driver.Result, error) {
	return watch(ctx, c, func() (driver.Result, error) {
		if conn, ok := c.Conn.(driver.ExecerContext); ok {
			return conn.ExecContext(ctx, text, args)
		}
		return nil, driver.ErrSkip
	})
}

func (c *Conn) QueryContext(ctx context.Context, text string, args []driver.NamedValue) (driver.Rows, error) {
	return watch(ctx, c, func() (driver.Rows, error) {
		if conn, ok := c.Conn.(driver.QueryerContext); ok {
			return conn.QueryContext(ctx, text, args)
		}
		return nil, driver.ErrSkip
	})
}

func (c *Conn) PrepareContext(ctx context.Context, text string) (driver.Stmt, error) {
	prepared, err := watch(ctx, c, func() (driver.Stmt, error) {
		if conn, ok := c.Conn.(driver.ConnPrepareContext); ok {
			return conn.PrepareContext(ctx, text)
		}
		return c.Prepare(text)
	})
	if err != nil {
		return nil, err
	}
	return &stmt{prepared, c}, nil
}

func (c *Conn) BeginTx(ctx context.Context, options driver.TxOptions) (driver.Tx, error) {
	return watch(ctx, c, func() (driver.Tx, error) {
		if conn, ok := c.Conn.(driver.ConnBeginTx); ok {
			return conn.BeginTx(ctx, options)
		}
		return nil, driver.ErrSkip
	})
}

func (c *Conn) CheckNamedValue(value *driver.NamedValue) error {
	if conn, ok := c.Conn.(driver.NamedValueChecker); ok {
		return conn.CheckNamedValue(value)
	}
	return driver.ErrSkip
}

func (c *Conn) Ping(ctx context.Context) error {
	if conn, ok := c.Conn.(driver.Pinger); ok {
		return conn.Ping(ctx)
	}
	return nil
}

func (c *Conn) ResetSession(ctx context.Context) error {
	if conn, ok := c.Conn.(driver.SessionResetter); ok {
		return conn.ResetSession(ctx)
	}
	return nil
}

func (c *Conn) IsValid() bool {
	conn, ok := c.Conn.(driver.Validator)
	return !ok || conn.IsValid()
}

type stmt struct {
	driver.Stmt
	conn *Conn
}

func (s *stmt) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	return watch(ctx, s.conn, func() (driver.Result, error) {
		if stmt, ok := s.Stmt.(driver.StmtExecContext); ok {
			return stmt.ExecContext(ctx, args)
		}
		return s.Exec(values(args))
	})
}

func (s *stmt) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	return watch(ctx, s.conn, func() (driver.Rows, error) {
		if stmt, ok := s.Stmt.(driver.StmtQueryContext); ok {
			return stmt.QueryContext(ctx, args)
		}
		return s.Query(values(args))
	})
}

func (s *stmt) CheckNamedValue(value *driver.NamedValue) error {
	if stmt, ok := s.Stmt.(driver.NamedValueChecker); ok {
		return stmt.CheckNamedValue(value)
	}
	return s.conn.CheckNamedValue(value)
}

func values(args []driver.NamedValue) []driver.Value {
	plain := make([]driver.Value, len(args))
	for i, arg := range args {
		plain[i] = arg.Value
	}
	return plain
}
