package tests

import (
	"cmp"
	"fmt"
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

func TestAYearOfSubscriptionInTheFake(t *testing.T) {
	onlyWithPostgres(t)
	const month = 30 * 24 * time.Hour
	fake := triumvirtest.NewFake(t)
	ctx, start := limited(t), fake.Now()
	subscription, invoice := fake.Client.Saga("subscription"), fake.Client.Saga("invoice")
	var charged, reminded, wantCharged, wantReminded []time.Duration
	workers := []triumvirtest.Worker{
		{Saga: invoice, Plan: triumvir.Plan{Steps: steps(
			triumvir.Wait{Name: "paid", Within: time.Hour, Otherwise: false},
			choosing("remind", func(a *Attempt) error { reminded = append(reminded, a.Now().Sub(start)); return nil }),
		)}},
		{Saga: subscription, Plan: triumvir.Plan{Steps: steps(triumvir.Call{Name: "charge", Pivot: true, Do: func(_ Context, a *Attempt) (any, error) {
			charged = append(charged, a.Now().Sub(start))
			return nil, cmp.Or(a.StartChild(invoice, fmt.Sprint(a.Visit()), nil), a.GoTo("charge"), a.WakeAfter(month))
		}})}},
	}
	saga := must(subscription.Start(ctx, "ann", nil))
	ok(t, fake.RunFor(ctx, 365*24*time.Hour, workers...))
	for count := range time.Duration(13) {
		wantCharged, wantReminded = append(wantCharged, count*month), append(wantReminded, count*month+time.Hour)
	}
	equal(t, [][]time.Duration{charged, reminded}, [][]time.Duration{wantCharged, wantReminded})
	now := must(saga.Describe(ctx))
	equal(t, []any{now.State, now.Visit, fake.Now().Sub(start)}, []any{"waiting", 14, 365 * 24 * time.Hour})
}

func TestTheFakesTimersFireAtTheirOwnTime(t *testing.T) {
	onlyWithPostgres(t)
	fake := triumvirtest.NewFake(t)
	ctx, order := limited(t), fake.Client.Saga("order")
	saga := must(order.Start(ctx, "1", nil))
	ok(t, fake.Run(ctx, order, triumvir.Plan{Within: 3 * time.Hour, Steps: steps(
		triumvir.Wait{Name: "a", Within: time.Hour, Otherwise: 1}, triumvir.Wait{Name: "b", Within: time.Hour, Otherwise: 2})}))
	fake.Advance(24 * time.Hour)
	equal(t, must(saga.Describe(ctx)).State, "done")
}

func TestTheFakeStopsAnEndlessLoop(t *testing.T) {
	onlyWithPostgres(t)
	fake := triumvirtest.NewFake(t)
	ctx, order := limited(t), fake.Client.Saga("order")
	plan := triumvir.Plan{Steps: steps(choosing("again", func(a *Attempt) error { return a.GoTo("again") }))}
	saga := must(order.Start(ctx, "1", nil))
	ok(t, fake.Run(ctx, order, plan))
	contains(t, reaches(t, saga, "stuck").Stuck, "1000 visits")
	equal(t, must(saga.Cancel(ctx)).State, "undone")
}

func TestTheFakeRelaysQueuedSignals(t *testing.T) {
	onlyWithPostgres(t)
	fake := triumvirtest.NewFake(t)
	ctx, signal := limited(t), triumvir.Signal{Name: "add", Value: 1, ID: "event"}
	ok(t, cmp.Or(outbox.SignalOrStart(ctx, fake, "cart", "1", signal, "ann"), outbox.Send(ctx, fake, "cart", "1", signal),
		outbox.Signal(ctx, fake, "cart", "1", "add", 2)))
	equal(t, fake.Relayed()[0].Part, `{"signal":{"id":"event","key":"1","name":"add","start":{"input":"ann"},"value":1}}`)
	cart := fake.Client.Saga("cart")
	ok(t, fake.Run(ctx, cart, triumvir.Plan{Steps: steps(triumvir.Wait{Name: "open"}, triumvir.WaitAny{Name: "change", Signals: []string{"add"}})}))
	equal(t, len(must(cart.Handle("1").Describe(ctx)).Queued), 2)
}
