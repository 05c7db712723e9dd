package branch

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"io"
	"strings"

	"triumvir.dev/triumvir/internal/sqlwatch"
)

// SQL is a block of database/sql.
//
// A Tx of the application's own pool would send COMMIT and ROLLBACK, and show nobody its statements. So the
// application gets a Tx of a private pool, whose only connection watches the real one.
type SQL struct {
	Pool func() (*sql.DB, error)
	Func func(*sql.Tx) error

	branch *Branch
	held   *sql.Conn
	conn   *sqlwatch.Conn // for the package's own statements
}

func (s *SQL) Acquire(ctx context.Context, b *Branch) error {
	pool, err := s.Pool()
	if err != nil {
		return err
	}
	if pool == nil {
		return b.named("the pool is nil")
	}
	if s.held, err = pool.Conn(ctx); err != nil {
		return err
	}
	// database/sql does not use a connection that is held. Staying inside Raw would deadlock with Stmt.Close.
	return s.held.Raw(func(raw any) error {
		s.branch, s.conn = b, sqlwatch.New(raw.(driver.Conn))
		return nil
	})
}

func (s *SQL) Begin(ctx context.Context, first []string) error {
	rows, err := s.Exec(ctx, "BEGIN; "+strings.Join(first, "; ")+ifNew)
	if err == nil && rows == 0 {
		// Its work would be somebody else's.
		return s.branch.named(AlreadyOpen)
	}
	return err
}

func (s *SQL) BeginLocal(ctx context.Context) (driver.Tx, error) {
	return s.conn.BeginTx(ctx, driver.TxOptions{})
}

func (s *SQL) Exec(ctx context.Context, statement string) (int64, error) {
	result, err := s.conn.ExecContext(ctx, statement, nil)
	if err != nil {
		return 0, err
	}
	rows, _ := result.RowsAffected() // Not every statement has a count.
	return rows, nil
}

func (s *SQL) Ask(ctx context.Context, statement string) (string, error) {
	rows, err := s.conn.QueryContext(ctx, statement, nil)
	if err != nil {
		return "", err
	}
	defer rows.Close()
	row := make([]driver.Value, len(rows.Columns()))
	if err := rows.Next(row); err == io.EOF {
		return "", nil
	} else if err != nil {
		return "", err
	}
	var text sql.NullString
	err = text.Scan(row[0])
	return text.String, err
}

func (s *SQL) Work(ctx context.Context) error {
	b, watched := s.branch, sqlwatch.New(s.conn)
	watched.After = b.Observe
	watched.Before = func(_ context.Context, statement string) error {
		if watched.OpenRows > 0 {
			// Drivers report this as a bad connection, which would be retried.
			return b.Refuse(OpenRows)
		}
		return b.Check(statement)
	}
	pool := sql.OpenDB(lent{watched, b})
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
			b.Refuse(RolledBack)
		}
	}()
	return s.Func(tx)
}

func (s *SQL) Release(keep bool) {
	if !keep {
		_ = s.held.Raw(func(any) error { return driver.ErrBadConn })
	}
	_ = s.held.Close()
}

// lent is the connector, the connection and the transaction of the private pool.
type lent struct {
	*sqlwatch.Conn
	branch *Branch
}

func (l lent) Connect(context.Context) (driver.Conn, error)                 { return l, nil }
func (l lent) Driver() driver.Driver                                        { return nil }
func (l lent) BeginTx(context.Context, driver.TxOptions) (driver.Tx, error) { return l, nil }
func (l lent) Commit() error                                                { return l.branch.Refuse(Committed) }
func (l lent) Rollback() error                                              { return nil }
func (l lent) Close() error                                                 { return nil }
