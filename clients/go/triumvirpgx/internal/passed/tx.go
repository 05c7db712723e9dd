package passed

import (
	"cmp"
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/triumvirpgx/internal/pgxconn"
)

// tx is the application's handle for a block, or for a savepoint in it.
type tx struct {
	block *block
	point pgx.Tx // the driver's savepoint, or nil
}

func (t *tx) inner() pgx.Tx { return cmp.Or(t.point, t.block.inner) }

// call runs a method of the driver, unless that would be a mistake.
func call[T any](ctx context.Context, t *tx, statement string, method func() (T, error)) (result T, err error) {
	b := t.block
	if !b.mu.TryLock() {
		return result, b.branch.Refuse(branch.InUse)
	}
	defer b.mu.Unlock()
	if err = b.check(); err != nil {
		return result, err
	}
	if err = b.branch.Admit(ctx, statement); err != nil {
		return result, err
	}
	result, err = method()
	return result, b.branch.Observe(err)
}

func (t *tx) Begin(ctx context.Context) (pgx.Tx, error) {
	inner, err := call(ctx, t, "SAVEPOINT", func() (pgx.Tx, error) { return t.inner().Begin(ctx) })
	if err != nil {
		return nil, err
	}
	return &savepoint{tx: tx{t.block, inner}}, nil
}

func (t *tx) Commit(context.Context) error { return t.block.branch.Refuse(branch.Committed) }

// Rollback reports no error yet: the application may be about to return its own.
func (t *tx) Rollback(context.Context) error {
	t.block.branch.Refuse(branch.RolledBack)
	return nil
}

func (t *tx) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	return call(ctx, t, sql, func() (pgconn.CommandTag, error) { return t.inner().Exec(ctx, sql, args...) })
}

func (t *tx) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	rows, err := call(ctx, t, sql, func() (pgx.Rows, error) { return t.inner().Query(ctx, sql, args...) })
	if rows == nil {
		// Callers of pgx may leave the error to the rows.
		return &pgxconn.Rows{Failure: err}, err
	}
	return rows, err
}

func (t *tx) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	row, err := call(ctx, t, sql, func() (pgx.Row, error) { return t.inner().QueryRow(ctx, sql, args...), nil })
	if err != nil {
		return pgxconn.FirstRow{Rows: &pgxconn.Rows{Failure: err}}
	}
	return row
}

func (t *tx) SendBatch(ctx context.Context, batch *pgx.Batch) pgx.BatchResults {
	results, err := call(ctx, t, pgxconn.FirstOf(batch), func() (pgx.BatchResults, error) {
		for _, query := range batch.QueuedQueries {
			if err := t.block.branch.Check(query.SQL); err != nil {
				return nil, err
			}
		}
		return t.inner().SendBatch(ctx, batch), nil
	})
	if err != nil {
		return &pgxconn.Batch{Failure: err}
	}
	return results
}

func (t *tx) CopyFrom(ctx context.Context, table pgx.Identifier, columns []string, rows pgx.CopyFromSource) (int64, error) {
	return call(ctx, t, "", func() (int64, error) { return t.inner().CopyFrom(ctx, table, columns, rows) })
}

func (t *tx) Prepare(ctx context.Context, name, sql string) (*pgconn.StatementDescription, error) {
	return call(ctx, t, sql, func() (*pgconn.StatementDescription, error) { return t.inner().Prepare(ctx, name, sql) })
}

func (t *tx) LargeObjects() pgx.LargeObjects {
	t.block.mu.Lock()
	defer t.block.mu.Unlock()
	if t.block.hasEnded && !t.block.isLent {
		// It cannot carry an error, and would work in somebody else's transaction.
		panic(t.block.check())
	}
	t.block.lend()
	t.block.isLent = true
	return t.inner().LargeObjects()
}

func (t *tx) Conn() *pgx.Conn {
	if b := t.block; b.mu.TryLock() {
		defer b.mu.Unlock()
		b.lend()
	}
	return t.block.Pgx
}

// lend is called before the application sends statements unseen. It needs the lock.
func (b *block) lend() {
	if !b.hasEnded && !b.Pgx.PgConn().IsBusy() {
		_ = b.branch.Admit(b.ctx, "") // The branch keeps the error.
	}
}

type savepoint struct {
	tx
	isClosed bool
}

func (s *savepoint) Commit(ctx context.Context) error   { return s.end(ctx, s.point.Commit) }
func (s *savepoint) Rollback(ctx context.Context) error { return s.end(ctx, s.point.Rollback) }

func (s *savepoint) end(ctx context.Context, method func(context.Context) error) error {
	if s.isClosed {
		return pgx.ErrTxClosed
	}
	s.isClosed = true
	_, err := call(ctx, &s.tx, "", func() (any, error) { return nil, method(ctx) })
	return err
}
