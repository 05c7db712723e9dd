package tests

import (
	"cmp"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirtest"
)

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

func TestTheFakeRetriesWithoutPauses(t *testing.T) {
	onlyWithPostgres(t)
	fake := triumvirtest.NewFake(t)
	givesUp(t, fake.Client, triumvir.Retry{Attempts: 30, Pause: time.Hour}, 30)
	givesUp(t, fake.Client, triumvir.Retry{Deadline: 4 * time.Hour, Pause: time.Hour, PauseMax: 24 * time.Hour}, 3)
	for pattern, plan := range map[string][]triumvir.AnyStep{
		"failed 20 times": {triumvir.Step{Name: "bug", Do: returning(nil, errOutOfStock)}},
		"no JSON":         {triumvir.Step{Name: "bug", Do: returning(func() {}, nil)}},
		"is given up":     {triumvir.Call{Name: "last", Do: returning(nil, errOutOfStock), Retry: triumvir.Retry{Attempts: 1}}},
		"too late": {
			triumvir.Call{Name: "pivot", Pivot: true, Do: returning(nil, nil)},
			triumvir.Step{Name: "after", Do: returning(nil, triumvir.Refuse("too late"))},
		},
	} {
		ctx, order := workingWith(t, fake.Client, plan...)
		fails(t, errorOf(must(order.Start(ctx, "1", nil)).Wait(ctx)), triumvir.ErrRefused, "is stuck.*"+pattern)
	}
}

func TestTheFakeHasPlans(t *testing.T) {
	onlyWithPostgres(t)
	fake := triumvirtest.NewFake(t)
	ctx, order := limited(t), fake.Client.Saga("order")
	old := triumvir.Plan{Version: 1, Steps: steps(call("reserve"), call("ship"))}
	check := triumvir.Plan{Version: 2, Steps: steps(triumvir.Elsewhere("reserve"), call("check"), triumvir.Elsewhere("ship"))}
	ok(t, fake.Run(ctx, order, check))
	saga := must(order.Start(ctx, "1", nil))
	ok(t, fake.Run(ctx, order, old))
	equal(t, must(saga.Describe(ctx)).Step, "check")
	ok(t, cmp.Or(fake.Run(ctx, order, check), fake.Run(ctx, order, old)))
	equal(t, must(saga.Wait(ctx)), "done")
}
