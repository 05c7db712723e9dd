package triumvirpgx

import (
	"context"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"triumvir.dev/triumvir/internal/ledger"
)

// WrapTx is triumvirtest.WrapTx for pgx: [Wrap] for a transaction that a test rolls back. Only a client of a
// triumvirtest.Server accepts its result.
func WrapTx(tx pgx.Tx) *Pool {
	p := &Pool{outer: make(chan pgx.Tx, 1)}
	p.outer <- tx
	ledger.Outer.Store(p, true)
	return p
}

func (p *Pool) borrowOuter(ctx context.Context) (loan, error) {
	select {
	case tx := <-p.outer:
		return outerLoan{tx, sync.OnceFunc(func() { p.outer <- tx })}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type outerLoan struct {
	pgx.Tx
	release func()
}

func (o outerLoan) Release()                                                     { o.release() }
func (o outerLoan) BeginTx(ctx context.Context, _ pgx.TxOptions) (pgx.Tx, error) { return o.Begin(ctx) }

func (o outerLoan) Begin(ctx context.Context) (pgx.Tx, error) {
	inner, err := o.Tx.Begin(ctx)
	return outerLoan{Tx: inner}, err
}

func (o outerLoan) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	if ledger.SetsIsolation(sql) {
		sql = ""
	}
	return o.Tx.Exec(ctx, sql, args...)
}
