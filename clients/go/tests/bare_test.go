package tests

// What only pgx's own connection can do.

import (
	"cmp"
	"io"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/libraries"
	"triumvir.dev/triumvir/triumvirpgx"
	"triumvir.dev/triumvir/triumvirtest"
)

func pgxShop(t *testing.T) *shop {
	onlyWithPostgres(t)
	return newShop(t, libraries.All[len(libraries.All)-1])
}

// inTx runs the body in an inner transaction at orders.
func (s *shop) inTx(body func(Context, pgx.Tx) error) triumvir.Work {
	return func(ctx Context, _ *Transaction) error {
		return pgx.BeginFunc(ctx, s.orders.Registered.(*triumvirpgx.Pool), func(tx pgx.Tx) error { return body(ctx, tx) })
	}
}

func (s *shop) onConn(use func(Context, *pgx.Conn) error) triumvir.Work {
	return s.inTx(func(ctx Context, tx pgx.Tx) error { return triumvirpgx.UseConn(ctx, tx, use) })
}

func copying(r row) func(Context, *pgx.Conn) error {
	return func(ctx Context, conn *pgx.Conn) error {
		return errorOf(conn.PgConn().CopyFrom(ctx, strings.NewReader(r.text()), "copy t from stdin"))
	}
}

func TestLargeObjects(t *testing.T) {
	s := pgxShop(t)
	var objects pgx.LargeObjects
	var id uint32
	store := s.inTx(func(ctx Context, tx pgx.Tx) error {
		objects = tx.LargeObjects()
		id = must(objects.Create(ctx, 0))
		object := must(objects.Open(ctx, id, pgx.LargeObjectModeRead|pgx.LargeObjectModeWrite))
		must(object.Write([]byte("book")))
		must(object.Seek(0, io.SeekStart))
		equal(t, string(must(io.ReadAll(object))), "book")
		return object.Close()
	})
	exists := func() bool { return hasRow("orders", "select from pg_largeobject_metadata where oid = $1", id) }
	s.refuses(errOutOfStock, "", func(ctx Context, txn *Transaction) error { return cmp.Or(store(ctx, txn), errOutOfStock) })
	equal(t, exists(), false)
	s.commits(store)
	equal(t, exists(), true)
	fails(t, errorOf(objects.Create(t.Context(), 0)), triumvir.ErrNotPrepared, "has ended")
}

func TestTheBareConnection(t *testing.T) {
	s, kept, lost, outside := pgxShop(t), newRow(), newRow(), newRow()
	var retained *pgx.Conn
	s.commits(func(ctx Context, txn *Transaction) error {
		fails(t, s.onConn(func(ctx Context, conn *pgx.Conn) error {
			retained = conn
			return cmp.Or(copying(lost)(ctx, conn), errOutOfStock)
		})(ctx, txn), errOutOfStock, "")
		return s.onConn(copying(kept))(ctx, txn)
	})
	equal(t, retained.IsClosed(), true)
	ok(t, s.onConn(copying(outside))(t.Context(), nil))
	kept.isIn(t, "orders")
	outside.isIn(t, "orders")
	lost.isNowhere(t)
}

func TestMistakesWithTheBareConnection(t *testing.T) {
	s, lost := pgxShop(t), newRow()
	ignoring := func(statement string) triumvir.Work {
		return s.onConn(func(ctx Context, conn *pgx.Conn) error { conn.Exec(ctx, statement); return nil })
	}
	for _, end := range []string{"rollback", "commit", "rollback and chain"} {
		s.refuses(triumvir.ErrNotPrepared, "a rollback or a refused commit", ignoring(lost.insert()+";"+end))
	}
	s.refuses(triumvir.ErrNotPrepared, "has failed", ignoring(failing))
	s.refuses(nil, "busy", s.onConn(func(ctx Context, conn *pgx.Conn) error { return errorOf(conn.Query(ctx, "table t")) }))
	s.refuses(triumvir.ErrNotPrepared, "its own function", s.onConn(func(ctx Context, _ *pgx.Conn) error {
		s.orders.Write(ctx, lost.n())
		return nil
	}))
	s.commits(s.inTx(func(_ Context, tx pgx.Tx) error {
		defer func() { fails(t, recover().(error), triumvir.ErrNotPrepared, "UseConn") }()
		tx.Conn()
		return nil
	}))
	lost.isNowhere(t)
}

// The manual names this limit. The work is not retried, and a step becomes stuck.
func TestStatementsAfterARollbackOnTheBareConnection(t *testing.T) {
	s := pgxShop(t)
	config := s.config()
	config.RetryOn = func(error) bool { return true }
	s.Client = must(triumvir.New(config))
	alone, calls := newRow(), 0
	leak := s.onConn(func(ctx Context, conn *pgx.Conn) error {
		calls++
		conn.Exec(ctx, "rollback;"+alone.insert())
		return triumvir.ErrConflict
	})
	s.refuses(triumvir.ErrNotPrepared, "may have committed", leak)
	alone.isIn(t, "orders")
	equal(t, calls, 1)
	do := func(ctx Context, a *Attempt) (any, error) { return nil, leak(ctx, a.Transaction) }
	for _, step := range steps(triumvir.Step{Name: "place", Do: do}, local(do)) {
		ctx, order := workingWith(t, s.Client, step)
		contains(t, reaches(t, must(order.Start(ctx, "1", nil)), "stuck").Stuck, "may be committed outside")
	}
}

func TestTheBareConnectionInAnOuterTransaction(t *testing.T) {
	onlyWithPostgres(t)
	s, r := &shop{t: t, orders: libraries.Outer["pgx"](dsn("orders"))}, newRow()
	t.Cleanup(s.orders.Close)
	s.Client = triumvirtest.NewServer(t).Client(map[string]any{"orders": s.orders.Registered})
	ok(t, s.Transact(t.Context(), s.onConn(copying(r))))
	ok(t, s.Transact(t.Context(), s.inTx(func(ctx Context, tx pgx.Tx) error {
		objects := tx.LargeObjects()
		return errorOf(objects.Create(ctx, 0))
	})))
	s.sees(true, r)
}
