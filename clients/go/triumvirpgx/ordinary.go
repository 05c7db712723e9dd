package triumvirpgx

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirpgx/internal/pgxconn"
)

// ordinary is a Tx that was begun outside any transaction. It refuses the context of one: a transaction manager that
// keeps it in the context would otherwise take statements out of that transaction.
type ordinary struct{ pgx.Tx }

func asOrdinary(tx pgx.Tx, err error) (pgx.Tx, error) {
	if err != nil {
		return nil, err
	}
	return ordinary{tx}, nil
}

func (o ordinary) Begin(ctx context.Context) (pgx.Tx, error) { return asOrdinary(o.Tx.Begin(ctx)) }

func (o ordinary) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	if err := triumvir.CheckOutside(ctx); err != nil {
		return pgconn.CommandTag{}, err
	}
	return o.Tx.Exec(ctx, sql, args...)
}

func (o ordinary) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	if err := triumvir.CheckOutside(ctx); err != nil {
		return &pgxconn.Rows{Failure: err}, err
	}
	return o.Tx.Query(ctx, sql, args...)
}

func (o ordinary) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	if err := triumvir.CheckOutside(ctx); err != nil {
		return pgxconn.FirstRow{Rows: &pgxconn.Rows{Failure: err}}
	}
	return o.Tx.QueryRow(ctx, sql, args...)
}

func (o ordinary) SendBatch(ctx context.Context, batch *pgx.Batch) pgx.BatchResults {
	if err := triumvir.CheckOutside(ctx); err != nil {
		return &pgxconn.Batch{Failure: err}
	}
	return o.Tx.SendBatch(ctx, batch)
}

func (o ordinary) CopyFrom(ctx context.Context, table pgx.Identifier, columns []string, rows pgx.CopyFromSource) (int64, error) {
	if err := triumvir.CheckOutside(ctx); err != nil {
		return 0, err
	}
	return o.Tx.CopyFrom(ctx, table, columns, rows)
}
