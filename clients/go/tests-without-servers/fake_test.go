package tests

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirtest"
)

func TestTheFakeRecordsPartsAndStarts(t *testing.T) {
	fake := triumvirtest.NewFake(t)
	add := func(key string, part triumvir.Part) error {
		return fake.Client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
			return errors.Join(errorOf(fake.Client.Saga("order").Start(ctx, key, 7)), txn.Add("events", part))
		})
	}
	fails(t, add("1", triumvir.Part{"pubish": 1}), triumvir.ErrRefused, "pubish")
	ok(t, add("2", triumvir.Publish(
		triumvir.Message{To: "a", Data: []byte{255}, Headers: map[string]string{"h": "\x00"}},
		triumvir.Message{To: "b", Key: "k", Tombstone: true, Partition: new(uint32)},
	)))
	equal(t, string(fake.Committed()[0].Parts["events"]["publish"]),
		`[{"base64":"/w==","headers":{"h":{"hex":"00"}},"to":"a"},{"key":"k","partition":0,"to":"b","tombstone":true}]`)
	equal(t, fake.Started(), map[string]json.RawMessage{"order/2": []byte("7")})
}

func TestTheFakeRetriesWithoutPauses(t *testing.T) {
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
	fake := triumvirtest.NewFake(t)
	ctx, order := limited(t), fake.Client.Saga("order")
	saga := must(order.Start(ctx, "1", nil))
	ok(t, fake.Run(ctx, order, triumvir.Plan{Within: 3 * time.Hour, Steps: steps(
		triumvir.Wait{Name: "a", Within: time.Hour, Otherwise: 1}, triumvir.Wait{Name: "b", Within: time.Hour, Otherwise: 2})}))
	fake.Advance(24 * time.Hour)
	equal(t, must(saga.Describe(ctx)).State, "done")
}

func TestTheFakeStopsAnEndlessLoop(t *testing.T) {
	fake := triumvirtest.NewFake(t)
	ctx, order := limited(t), fake.Client.Saga("order")
	plan := triumvir.Plan{Steps: steps(choosing("again", func(a *Attempt) error { return a.GoTo("again") }))}
	saga := must(order.Start(ctx, "1", nil))
	ok(t, fake.Run(ctx, order, plan))
	contains(t, reaches(t, saga, "stuck").Stuck, "1000 visits")
	equal(t, must(saga.Cancel(ctx)).State, "undone")
}

func TestTheFakeRelaysQueuedSignals(t *testing.T) {
	fake := triumvirtest.NewFake(t)
	ctx, signal := limited(t), triumvir.Signal{Name: "add", Value: 1, ID: "event"}
	ok(t, cmp.Or(outbox.SignalOrStart(ctx, fake, "cart", "1", signal, "ann"), outbox.Send(ctx, fake, "cart", "1", signal),
		outbox.Signal(ctx, fake, "cart", "1", "add", 2)))
	equal(t, fake.Relayed()[0].Part, `{"signal":{"id":"event","key":"1","name":"add","start":{"input":"ann"},"value":1}}`)
	cart := fake.Client.Saga("cart")
	ok(t, fake.Run(ctx, cart, triumvir.Plan{Steps: steps(triumvir.Wait{Name: "open"}, triumvir.WaitAny{Name: "change", Signals: []string{"add"}})}))
	equal(t, len(must(cart.Handle("1").Describe(ctx)).Queued), 2)
}
