package triumvirpgx

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"triumvir.dev/triumvir/triumvirpgx/internal/pgxconn"
)

// A loan is a connection of a pool, or the transaction of a test.
type loan interface {
	plain
	Conn() *pgx.Conn
	// Release may be called twice.
	Release()
}

// borrowed is a connection for one call. Like the pool, it releases the connection when the result is closed.
type borrowed struct{ conn loan }

func (b borrowed) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	defer b.conn.Release()
	return b.conn.Exec(ctx, sql, args...)
}

func (b borrowed) CopyFrom(ctx context.Context, table pgx.Identifier, columns []string, rows pgx.CopyFromSource) (int64, error) {
	defer b.conn.Release()
	return b.conn.CopyFrom(ctx, table, columns, rows)
}

func (b borrowed) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	rows, err := b.conn.Query(ctx, sql, args...)
	if err != nil {
		b.conn.Release()
		return &pgxconn.Rows{Failure: err}, err
	}
	return borrowedRows{rows, b.conn}, nil
}

func (b borrowed) SendBatch(ctx context.Context, batch *pgx.Batch) pgx.BatchResults {
	return borrowedBatch{b.conn.SendBatch(ctx, batch), b.conn}
}

func (b borrowed) BeginTx(ctx context.Context, options pgx.TxOptions) (pgx.Tx, error) {
	tx, err := b.conn.BeginTx(ctx, options)
	if err != nil {
		b.conn.Release()
		return nil, err
	}
	return borrowedTx{tx, b.conn}, nil
}

type borrowedRows struct {
	pgx.Rows
	conn loan
}

func (r borrowedRows) Close() {
	r.Rows.Close()
	r.conn.Release()
}

func (r borrowedRows) Next() bool {
	hasNext := r.Rows.Next()
	if !hasNext {
		r.Close()
	}
	return hasNext
}

type borrowedBatch struct {
	pgx.BatchResults
	conn loan
}

func (b borrowedBatch) Close() error {
	defer b.conn.Release()
	return b.BatchResults.Close()
}

type borrowedTx struct {
	pgx.Tx
	conn loan
}

func (t borrowedTx) Commit(ctx context.Context) error {
	defer t.conn.Release()
	return t.Tx.Commit(ctx)
}

func (t borrowedTx) Rollback(ctx context.Context) error {
	defer t.conn.Release()
	return t.Tx.Rollback(ctx)
}
