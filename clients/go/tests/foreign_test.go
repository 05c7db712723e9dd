package tests

// Libraries and sessions that have their own idea of the transaction.

import (
	"cmp"
	"slices"
	"testing"

	"triumvir.dev/triumvir"
)

// A transaction manager keeps its Tx in the context, and gives that to each repository below.
func TestATxFromBeforeTheTransactionIsRefused(t *testing.T) {
	eachShop(t, func(t *testing.T, s *shop) {
		manage := func(ctx Context, half, apart row) error {
			return s.orders.Inner(ctx, func(h Handle) error {
				fails(t, s.Transact(triumvir.Independent(ctx), func(ctx Context, _ *Transaction) error {
					ok(t, h.Write(triumvir.Independent(ctx), apart.n()))
					return cmp.Or(s.stock.Write(ctx, half.n()), h.Write(ctx, half.n()))
				}), triumvir.ErrNotPrepared, "by itself")
				return nil
			})
		}
		half, apart := newRow(), newRow()
		ok(t, manage(t.Context(), half, apart))
		half.isNowhere(t)
		apart.isIn(t, "orders")

		// Here, the Tx is a savepoint of another transaction.
		half, apart = newRow(), newRow()
		ok(t, s.Transact(t.Context(), func(ctx Context, _ *Transaction) error { return manage(ctx, half, apart) }))
		half.isNowhere(t)
		apart.isIn(t, "orders")
	})
}

func TestAnOutboxRowFromAHookNeverVanishes(t *testing.T) {
	newOutbox("orders")
	eachShop(t, func(t *testing.T, s *shop) {
		// It writes three rows in the transaction, and three after it.
		place := func(session string) (fromHook error) {
			orders, config := ordersWith(t, s.library, dsn("orders")+session)
			defer orders.Close()
			own := must(triumvir.New(config))
			defer own.Close()
			ok(t, own.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
				return cmp.Or(writeThree(ctx, orders.Execer), txn.OnCommit(func() { fromHook = writeThree(ctx, orders.Execer) }))
			}))
			return fromHook
		}
		ok(t, place(""))
		equal(t, takeRows(t), slices.Repeat(threeRows, 2))
		if isMySQL {
			fails(t, place("?autocommit=0"), triumvir.ErrRefused, "autocommit off")
			equal(t, takeRows(t), threeRows)
		}
	})
}
