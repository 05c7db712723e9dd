package tests

import (
	"cmp"
	"testing"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/libraries"
)

type Handle = libraries.Handle

// A shop is a client with both databases registered. Each pool has one connection, so a test meets whatever an earlier
// transaction has left on it.
type shop struct {
	*triumvir.Client
	t             *testing.T
	library       libraries.Library
	orders, stock libraries.Database
}

func newShop(t *testing.T, library libraries.Library) *shop {
	s := &shop{t: t, library: library, orders: library.Open(dsn("orders"), 1), stock: library.Open(dsn("stock"), 1)}
	s.Client = must(triumvir.New(s.config()))
	t.Cleanup(func() { s.orders.Close(); s.stock.Close(); s.Close() })
	return s
}

func plainShop(t *testing.T) *shop { return newShop(t, libraries.All[0]) }

func eachShop(t *testing.T, test func(*testing.T, *shop)) {
	for _, library := range libraries.All {
		t.Run(library.Name, func(t *testing.T) { test(t, newShop(t, library)) })
	}
}

// eachDriver leaves out the libraries that only stand on database/sql.
func eachDriver(t *testing.T, test func(*testing.T, *shop)) {
	for _, library := range libraries.All {
		if name := library.Name; name == "sql" || name == "pq" || name == "pgx" {
			t.Run(name, func(t *testing.T) { test(t, newShop(t, library)) })
		}
	}
}

func (s *shop) config() triumvir.Config {
	return triumvir.Config{Replicas: cluster.Replicas, Databases: map[string]any{"orders": s.orders.Registered, "stock": s.stock.Registered}}
}

// order writes the row to both databases, and then calls the function, if there is one.
func (s *shop) order(r row, then triumvir.Work) triumvir.Work {
	return func(ctx Context, txn *Transaction) error {
		if err := cmp.Or(s.stock.Write(ctx, r.n()), s.orders.Write(ctx, r.n())); err != nil || then == nil {
			return err
		}
		return then(ctx, txn)
	}
}

// orderWith is order in a block at stock.
func (s *shop) orderWith(r row, then triumvir.Work, options ...triumvir.BlockOption) triumvir.Work {
	return func(ctx Context, txn *Transaction) error {
		return txn.In(ctx, "stock", func(ctx Context) error { return s.order(r, then)(ctx, txn) }, options...)
	}
}

func outOfStock(Context, *Transaction) error { return errOutOfStock }

func (s *shop) commits(then triumvir.Work) row {
	s.t.Helper()
	r := newRow()
	ok(s.t, s.Transact(s.t.Context(), s.order(r, then)))
	r.isEverywhere(s.t)
	return r
}

func (s *shop) refuses(kind error, pattern string, careless triumvir.Work) {
	s.t.Helper()
	r := newRow()
	fails(s.t, s.Transact(s.t.Context(), s.order(r, careless)), kind, pattern)
	r.isNowhere(s.t)
}

// ignoring sends statements to orders, and ignores their errors.
func (s *shop) ignoring(statements ...string) triumvir.Work {
	return func(ctx Context, _ *Transaction) error {
		for _, statement := range statements {
			s.orders.Exec(ctx, statement)
		}
		return nil
	}
}

func (r row) n() int64 { return int64(r) }
