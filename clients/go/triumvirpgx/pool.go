// Package triumvirpgx enlists pgx and its pool in Triumvir's transactions. It needs pgx 5.7.2 or later.
package triumvirpgx

import (
	"context"
	"database/sql"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/triumvirpgx/internal/pgxconn"
)

// A Pool is a pool of pgx that finds the transaction in the context of each call. Its methods are those of
// [pgxpool.Pool], and include the interface of sqlc.
type Pool struct {
	pool  *pgxpool.Pool
	outer chan pgx.Tx // in its place after WrapTx. It is empty while the transaction is lent
}

// Wrap is [triumvir.Wrap] for pgx. Register its result in [triumvir.Config].Databases.
func Wrap(pool *pgxpool.Pool) *Pool { return &Pool{pool: pool} }

var levels = map[pgx.TxIsoLevel]sql.IsolationLevel{
	pgx.ReadUncommitted: sql.LevelReadCommitted, pgx.ReadCommitted: sql.LevelReadCommitted,
	pgx.RepeatableRead: sql.LevelRepeatableRead, pgx.Serializable: sql.LevelSerializable,
}

// Acquire makes the pool a [triumvir.Driver]. Applications do not call it.
func (p *Pool) Acquire(ctx context.Context) (triumvir.Conn, error) {
	pooled, err := p.borrow(ctx)
	if err != nil {
		return nil, err
	}
	outer, _ := pooled.(pgx.Tx)
	return pgxconn.Session{Pgx: pooled.Conn(), Pooled: pooled, Outer: outer}, nil
}

func (p *Pool) borrow(ctx context.Context) (loan, error) {
	if p.outer != nil {
		return p.borrowOuter(ctx)
	}
	branch.SetGauge(ctx, func() bool {
		stat := p.pool.Stat()
		return stat.AcquiredConns() >= stat.MaxConns()
	})
	return p.pool.Acquire(ctx)
}

// querier is what the pool and a handle have in common.
type querier interface {
	Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error)
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
	SendBatch(ctx context.Context, batch *pgx.Batch) pgx.BatchResults
	CopyFrom(ctx context.Context, table pgx.Identifier, columns []string, rows pgx.CopyFromSource) (int64, error)
}

func (p *Pool) route(ctx context.Context) (querier, error) {
	handle, err := triumvir.Find(ctx, p, sql.LevelDefault)
	switch {
	case err != nil:
		return nil, err
	case handle == nil:
		return p.outside(ctx)
	}
	return &joined{handle}, nil
}

// plain is what runs a call outside a transaction.
type plain interface {
	querier
	BeginTx(ctx context.Context, options pgx.TxOptions) (pgx.Tx, error)
}

func (p *Pool) outside(ctx context.Context) (plain, error) {
	if p.outer == nil && branch.Blocker(ctx, p) == nil {
		return p.pool, nil
	}
	conn, err := branch.AcquireBeside(ctx, p, p.borrow)
	return borrowed{conn}, err
}

// Exec runs a statement.
func (p *Pool) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	to, err := p.route(ctx)
	if err != nil {
		return pgconn.CommandTag{}, err
	}
	return to.Exec(ctx, sql, args...)
}

// Query runs a query. Inside a transaction, it reads all rows into memory.
func (p *Pool) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	to, err := p.route(ctx)
	if err != nil {
		return &pgxconn.Rows{Failure: err}, err
	}
	return to.Query(ctx, sql, args...)
}

// QueryRow runs a query for one row.
func (p *Pool) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	rows, _ := p.Query(ctx, sql, args...) // The rows have the error.
	return pgxconn.FirstRow{Rows: rows}
}

// SendBatch runs a batch. Inside a transaction, it reads all results into memory.
func (p *Pool) SendBatch(ctx context.Context, batch *pgx.Batch) pgx.BatchResults {
	to, err := p.route(ctx)
	if err != nil {
		return &pgxconn.Batch{Failure: err}
	}
	return to.SendBatch(ctx, batch)
}

// CopyFrom copies rows into a table. Inside a transaction, it reads them into memory first.
func (p *Pool) CopyFrom(ctx context.Context, table pgx.Identifier, columns []string, rows pgx.CopyFromSource) (int64, error) {
	to, err := p.route(ctx)
	if err != nil {
		return 0, err
	}
	return to.CopyFrom(ctx, table, columns, rows)
}

// Begin is BeginTx without options.
func (p *Pool) Begin(ctx context.Context) (pgx.Tx, error) { return p.BeginTx(ctx, pgx.TxOptions{}) }

// BeginTx makes a savepoint inside a transaction, where only the isolation level of the options counts. The method
// Conn of that Tx panics: call [UseConn] in its place.
func (p *Pool) BeginTx(ctx context.Context, options pgx.TxOptions) (pgx.Tx, error) {
	handle, err := triumvir.Find(ctx, p, levels[options.IsoLevel])
	if err != nil {
		return nil, err
	}
	if handle != nil {
		return (&joined{handle}).Begin(ctx)
	}
	to, err := p.outside(ctx)
	if err != nil {
		return nil, err
	}
	return asOrdinary(to.BeginTx(ctx, options))
}

// Guard makes a pool refuse the context of a transaction, as [triumvir.Open] does:
//
//	config.PrepareConn = triumvirpgx.Guard
func Guard(ctx context.Context, _ *pgx.Conn) (bool, error) { return true, triumvir.CheckOutside(ctx) }
