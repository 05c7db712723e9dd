package tests

// The code that sqlc and ent generate.

import (
	"cmp"
	"database/sql"
	"testing"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"

	"triumvir.dev/triumvir/tests/internal/generated/ent"
	"triumvir.dev/triumvir/tests/internal/generated/sqlcmysql"
	"triumvir.dev/triumvir/tests/internal/generated/sqlcpgx"
	"triumvir.dev/triumvir/tests/internal/generated/sqlcpostgres"
	"triumvir.dev/triumvir/tests/internal/libraries"
	"triumvir.dev/triumvir/triumvirpgx"
)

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

type sqlcQueries[Q any] interface {
	Insert(Context, int32) error
	WithTx(*sql.Tx) Q
	Close() error
}

func usesSqlc[Q sqlcQueries[Q]](s *shop, db *sql.DB, all ...Q) {
	for _, q := range all {
		defer q.Close()
		s.usesWithTx(func(ctx Context, r row) error { return q.Insert(ctx, int32(r)) }, func(ctx Context, r row, commits bool) error {
			tx := must(db.BeginTx(ctx, nil))
			defer tx.Rollback()
			if err := q.WithTx(tx).Insert(ctx, int32(r)); err != nil || !commits {
				return err
			}
			return tx.Commit()
		})
	}
}

func TestSqlcForDatabaseSQL(t *testing.T) {
	s := plainShop(t)
	db := s.orders.Registered.(*sql.DB)
	if libraries.IsMySQL {
		usesSqlc(s, db, sqlcmysql.New(db), must(sqlcmysql.Prepare(t.Context(), db)))
	} else {
		usesSqlc(s, db, sqlcpostgres.New(db), must(sqlcpostgres.Prepare(t.Context(), db)))
	}
}

// pgxInserts are queries of the kinds :exec, :copyfrom and :batchone.
var pgxInserts = []func(*sqlcpgx.Queries, Context, row) error{
	func(q *sqlcpgx.Queries, ctx Context, r row) error { return q.Insert(ctx, int32(r)) },
	func(q *sqlcpgx.Queries, ctx Context, r row) error { return errorOf(q.Copy(ctx, []int32{int32(r)})) },
	func(q *sqlcpgx.Queries, ctx Context, r row) (err error) {
		q.InsertEach(ctx, []int32{int32(r)}).QueryRow(func(_ int, _ int32, failure error) { err = failure })
		return err
	},
}

func TestSqlcForPgx(t *testing.T) {
	onlyWithPostgres(t)
	s := newShop(t, libraries.All[len(libraries.All)-1])
	db := s.orders.Registered.(*triumvirpgx.Pool)
	q := sqlcpgx.New(db)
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

func TestEnt(t *testing.T) {
	s := plainShop(t)
	db := ent.NewClient(ent.Driver(entsql.OpenDB(either(dialect.Postgres, dialect.MySQL), s.orders.Registered.(*sql.DB))))
	insert := func(ctx Context, items *ent.ItemClient, r row) error {
		if err := items.Create().SetID(r.n()).Exec(ctx); err != nil {
			return err
		}
		return errorOf(items.Get(ctx, r.n()))
	}
	s.usesWithTx(func(ctx Context, r row) error { return insert(ctx, db.Item, r) }, func(ctx Context, r row, commits bool) error {
		tx := must(db.Tx(ctx))
		defer tx.Rollback()
		if err := insert(ctx, tx.Item, r); err != nil || !commits {
			return err
		}
		return tx.Commit()
	})
}
