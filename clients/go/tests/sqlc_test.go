package tests

// The shapes of the code that sqlc 1.32 generates, written by hand. Each package of sqlc calls them DBTX and Queries.

import (
	"cmp"
	"database/sql"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"triumvir.dev/triumvir/tests/internal/libraries"
	"triumvir.dev/triumvir/triumvirpgx"
)

var insertRow = "insert into t values " + either("($1)", "(?)")

type sqlDBTX interface {
	ExecContext(Context, string, ...any) (sql.Result, error)
	PrepareContext(Context, string) (*sql.Stmt, error)
	QueryContext(Context, string, ...any) (*sql.Rows, error)
	QueryRowContext(Context, string, ...any) *sql.Row
}

// sqlQueries has a statement only with emit_prepared_queries.
type sqlQueries struct {
	db   sqlDBTX
	tx   *sql.Tx
	stmt *sql.Stmt
}

func (q *sqlQueries) WithTx(tx *sql.Tx) *sqlQueries { return &sqlQueries{db: tx, tx: tx, stmt: q.stmt} }

func (q *sqlQueries) Insert(ctx Context, r row) error {
	switch {
	case q.stmt != nil && q.tx != nil:
		return errorOf(q.tx.StmtContext(ctx, q.stmt).ExecContext(ctx, r))
	case q.stmt != nil:
		return errorOf(q.stmt.ExecContext(ctx, r))
	}
	return errorOf(q.db.ExecContext(ctx, insertRow, r))
}

// pgxDBTX has the last two methods only if a query needs them.
type pgxDBTX interface {
	Exec(Context, string, ...any) (pgconn.CommandTag, error)
	Query(Context, string, ...any) (pgx.Rows, error)
	QueryRow(Context, string, ...any) pgx.Row
	CopyFrom(ctx Context, tableName pgx.Identifier, columnNames []string, rowSrc pgx.CopyFromSource) (int64, error)
	SendBatch(Context, *pgx.Batch) pgx.BatchResults
}

type pgxQueries struct{ db pgxDBTX }

func (q *pgxQueries) WithTx(tx pgx.Tx) *pgxQueries { return &pgxQueries{db: tx} }

// pgxInserts are queries of the kinds :exec, :copyfrom and :batchone.
var pgxInserts = []func(*pgxQueries, Context, row) error{
	func(q *pgxQueries, ctx Context, r row) error { return errorOf(q.db.Exec(ctx, insertRow, r)) },
	func(q *pgxQueries, ctx Context, r row) error {
		return errorOf(q.db.CopyFrom(ctx, []string{"t"}, []string{"n"}, pgx.CopyFromRows([][]any{{r}})))
	},
	func(q *pgxQueries, ctx Context, r row) error {
		batch := &pgx.Batch{}
		batch.Queue(insertRow+" returning n", r)
		results := q.db.SendBatch(ctx, batch)
		defer results.Close()
		return results.QueryRow().Scan(&r)
	},
}

// usesWithTx expects that all three inserts follow the transaction, and that the last one follows its own, too.
func (s *shop) usesWithTx(plain func(Context, row) error, withTx func(ctx Context, r row, commits bool) error) {
	direct, kept, lost := newRow(), newRow(), newRow()
	work := func(ctx Context, _ *Transaction) error {
		return cmp.Or(plain(ctx, direct), withTx(ctx, kept, true), withTx(ctx, lost, false))
	}
	s.refuses(errOutOfStock, "", func(ctx Context, txn *Transaction) error { return cmp.Or(work(ctx, txn), errOutOfStock) })
	direct.isNowhere(s.t)
	kept.isNowhere(s.t)
	s.commits(work)
	direct.isIn(s.t, "orders")
	kept.isIn(s.t, "orders")
	lost.isNowhere(s.t)
}

func TestSqlcForDatabaseSQL(t *testing.T) {
	s := plainShop(t)
	db := s.orders.Registered.(*sql.DB)
	stmt := must(db.PrepareContext(t.Context(), insertRow))
	defer stmt.Close()
	for _, q := range []*sqlQueries{{db: db}, {db: db, stmt: stmt}} {
		s.usesWithTx(q.Insert, func(ctx Context, r row, commits bool) error {
			tx := must(db.BeginTx(ctx, nil))
			defer tx.Rollback()
			if err := q.WithTx(tx).Insert(ctx, r); err != nil || !commits {
				return err
			}
			return tx.Commit()
		})
	}
}

func TestSqlcForPgx(t *testing.T) {
	onlyWithPostgres(t)
	s := newShop(t, libraries.All[len(libraries.All)-1])
	db := s.orders.Registered.(*triumvirpgx.Pool)
	q := &pgxQueries{db}
	for _, insert := range pgxInserts {
		s.usesWithTx(func(ctx Context, r row) error { return insert(q, ctx, r) }, func(ctx Context, r row, commits bool) error {
			tx := must(db.Begin(ctx))
			defer tx.Rollback(ctx)
			if err := insert(q.WithTx(tx), ctx, r); err != nil || !commits {
				return err
			}
			return tx.Commit(ctx)
		})
	}
}
