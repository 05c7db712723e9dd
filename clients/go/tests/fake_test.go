package tests

import (
	"cmp"
	"errors"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirtest"
)

func TestTheFakeIsAsStrict(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		fake, r := triumvirtest.NewFake(t), newRow()
		place := func(then func(handle) error) error {
			return fake.Client.Transact(t.Context(), s.order(r, then, triumvir.Once("packer", "1")))
		}
		fails(t, place(func(h handle) error { return h.exec("commit") }), triumvir.ErrNotPrepared, "COMMIT")
		fails(t, place(func(h handle) error { return h.rollback() }), triumvir.ErrNotPrepared, "rollback")
		if !isMySQL {
			fails(t, place(func(h handle) error { h.exec(r.insert()); return nil }), triumvir.ErrNotPrepared, "has failed")
		}
		for _, point := range []triumvirtest.Point{triumvirtest.AtBegin, triumvirtest.AtPrepare, triumvirtest.AtCommit} {
			fake.Fail(point, errOutOfStock)
			fails(t, place(nil), errOutOfStock, "")
		}
		fails(t, fake.Client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
			return errors.Join(txn.Add("stock", triumvir.Prepared()), fake.Client.Join(ctx, txn.ID(), s.order(r, nil)))
		}), triumvir.ErrRefused, `lacks Add\("orders"`)
		r.isNowhere(t)

		fake.Fail(triumvirtest.AtCommit, triumvir.ErrConflict)
		fake.Fail(triumvirtest.AtAnswer, triumvir.ErrUnknown)
		equal(t, must(fake.Client.Abort(t.Context(), place(nil).(*triumvir.UnknownError).ID)), triumvir.Committed)
		fails(t, place(nil), triumvir.ErrAlreadyDone, "")
		equal(t, len(fake.Committed()), 1)
		r.isEverywhere(t)
	})
}

func TestTheFakeRunsSagas(t *testing.T) {
	s, fake := plainShop(t), triumvirtest.NewFake(t)
	ctx, order := limited(t), must(triumvir.New(triumvir.Config{Transport: fake, Databases: s.config().Databases})).Saga("order")
	input := func(a *Attempt) (r row) { must(0, a.Input(&r)); return r }
	reserve := local(func(ctx Context, a *Attempt) (any, error) { return "shelf", s.orders.Write(ctx, input(a).n()) })
	reserve.Undo = func(ctx Context, a *Attempt) error {
		return s.orders.Exec(ctx, "delete from t where n = "+input(a).text())
	}
	plan := triumvir.Plan{Version: 1, Within: 72 * time.Hour, Steps: steps(
		reserve,
		triumvir.Call{Name: "retired", Retired: true, Do: returning(nil, errOutOfStock)},
		triumvir.Wait{Name: "approved", Within: 48 * time.Hour},
		triumvir.Elsewhere("charge"),
		triumvir.Step{Name: "ship", Do: func(ctx Context, a *Attempt) (any, error) {
			var payment string
			return &payment, cmp.Or(a.ResultOf("charge", &payment), s.stock.Write(ctx, input(a).n()))
		}},
	)}
	rows, sagas := map[string]row{}, map[string]*triumvir.SagaHandle{}
	for _, key := range []string{"a/placed", "cancelled", "late", "unpaid"} {
		rows[key] = newRow()
		sagas[key] = must(order.Start(ctx, key, rows[key]))
	}
	has := func(key, state string) triumvir.SagaDescription {
		t.Helper()
		ok(t, fake.Run(ctx, order, plan))
		now := must(sagas[key].Describe(ctx))
		equal(t, now.State, state)
		return now
	}
	fake.Fail(triumvirtest.AtCommit, triumvir.ErrConflict)
	fake.Fail(triumvirtest.AtAnswer, triumvir.ErrUnknown)
	equal(t, len(has("a/placed", "waiting").Failed), 1)
	fails(t, errorOf(sagas["late"].Signal(ctx, "aproved", true)), triumvir.ErrRefused, "no wait")
	must(sagas["cancelled"].Cancel(ctx))
	has("cancelled", "undone")
	must(sagas["a/placed"].Signal(ctx, "approved", true))
	equal(t, has("a/placed", "running").Step, "charge")
	fake.Elsewhere("order", "charge", "paid")
	equal(t, string(has("a/placed", "done").Results["ship"]), `"paid"`)
	fails(t, errorOf(sagas["a/placed"].Cancel(ctx)), triumvir.ErrRefused, "pivot")
	fake.Elsewhere("order", "charge", triumvir.Refuse("no money"))
	must(sagas["unpaid"].Signal(ctx, "approved", true))
	equal(t, has("unpaid", "undone").Cause, "no money")
	has("late", "waiting")
	fake.Advance(48 * time.Hour)
	has("late", "undone")
	for key, r := range rows {
		r.isIn(t, map[string][]string{"a/placed": databases}[key]...)
	}
}
