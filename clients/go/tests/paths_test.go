package tests

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"triumvir.dev/triumvir"
)

func TestALoopIsUndoneInReverse(t *testing.T) {
	w := inCluster(t)
	var done, undone diary
	rows := []row{newRow(), newRow(), newRow()}
	take := local(func(ctx Context, a *Attempt) (any, error) {
		done.note(a.Visit(), a.Visit(), a.Key())
		next := map[bool]string{true: "place", false: "refuse"}[a.Visit() < 3]
		return a.Visit(), cmp.Or(w.orders.Write(ctx, rows[a.Visit()-1].n()), a.End(), a.GoTo(next))
	})
	take.Undo = func(ctx Context, a *Attempt) error {
		undone.note(a.Visit(), earlier[int](a, "place"), a.StepKey())
		return w.orders.Exec(ctx, "delete from t where n = "+rows[a.Visit()-1].text())
	}
	skipped := call("skipped")
	skipped.Undo = func(Context, *Attempt) error { undone.note("skipped"); return nil }
	order := w.kind(take, skipped, triumvir.Step{Name: "refuse", Do: returning(nil, triumvir.Refuse("no"))})
	end := w.reaches(w.start(order, "1"), "undone")
	visits := done.all()
	slices.Reverse(visits)
	equal(t, undone.all(), visits)
	equal(t, len(visits) == 3 && visits[0][4:] != visits[1][4:], true)
	var path []string
	for _, event := range end.Timeline {
		path = append(path, fmt.Sprint(event.Kind, event.Visit))
	}
	equal(t, strings.Join(path, " "), "done1 done2 done3 refused1 undone3 undone2 undone1")
	for _, r := range rows {
		r.isNowhere(t)
	}
}

// The first attempt has committed, and its report is lost. The second one does not know that, and chooses otherwise.
func TestTheChoiceOfALocalStepComesFromItsMarker(t *testing.T) {
	s := plainShop(t)
	var runs, commits atomic.Int32
	own := throughGateway(t, s.config(), func(p passage) (int, string) {
		if p.call == "commit" && commits.Add(1) == 1 {
			return 400, `{"retry": "no"}`
		}
		status, body := p.forward()
		return status, strings.ReplaceAll(body, `"failures":1`, `"failures":0`)
	})
	parcel := own.Saga(newKind())
	ctx, order := workingWith(t, own, local(func(_ Context, a *Attempt) (any, error) {
		if runs.Add(1) > 1 {
			return "second", cmp.Or(a.End(), a.StartChild(parcel, "second", nil))
		}
		return "first", cmp.Or(a.GoTo("ship"), a.WakeAfter(-time.Hour), a.StartChild(parcel, "first", "it's é"))
	}), call("skipped"), call("ship"))
	end := reaches(t, must(order.Start(ctx, "1", nil)), "done")
	equal(t, end.Results, map[string]json.RawMessage{"place": []byte(`"first"`), "ship": []byte(`"ship"`)})
	equal(t, runs.Load() > 1, true)
	equal(t, string(must(parcel.Handle("first").Describe(ctx)).Input), `"it's é"`)
	fails(t, errorOf(parcel.Handle("second").Describe(ctx)), triumvir.ErrRefused, "second")
}

func TestSignalsQueue(t *testing.T) {
	onlyWithPostgres(t)
	t.Parallel()
	w := inCluster(t)
	var taken diary
	cart := w.kind(
		triumvir.Wait{Name: "open"},
		triumvir.WaitAny{Name: "change", Signals: []string{"add", "checkout"}},
		choosing("update", func(a *Attempt) error {
			change := earlier[struct{ Signal, Value string }](a, "change")
			if taken.note(a.Visit(), change.Signal, change.Value); change.Signal == "add" {
				return a.GoTo("change")
			}
			return nil
		}))
	add := func(value, id string) triumvir.Signal { return triumvir.Signal{Name: "add", Value: value, ID: id} }
	fails(t, w.Transact(w.ctx, func(_ Context, txn *Transaction) error {
		return cmp.Or(txn.SignalOrStart(cart, "1", add("never", ""), nil), errOutOfStock)
	}), errOutOfStock, "")
	saga := cart.Handle("1")
	fails(t, errorOf(saga.Describe(w.ctx)), triumvir.ErrRefused, "")
	ok(t, w.Transact(w.ctx, func(_ Context, txn *Transaction) error { return txn.SignalOrStart(cart, "1", add("a", ""), "first") }))
	must(cart.SignalOrStart(w.ctx, "1", add("b", "é &=+"), "second"))
	must(saga.Send(w.ctx, add("again", "é &=+")))
	w.reaches(saga, "waiting")
	// The first signal has reached the cluster when the second is refused.
	fails(t, w.Transact(w.ctx, func(_ Context, txn *Transaction) error {
		return cmp.Or(txn.Signal(w.ctx, saga, add("rolled back", "c")), txn.Signal(w.ctx, cart.Handle("missing"), add("", "")))
	}), triumvir.ErrRefused, "missing")
	ok(t, w.Transact(w.ctx, w.order(newRow(), func(_ Context, txn *Transaction) error { return txn.Signal(w.ctx, saga, add("c", "c")) })))
	w.reaches(w.start(w.kind(choosing("send", func(a *Attempt) error { return a.Signal(w.ctx, saga, add("c", "")) })), "1"), "done")
	must(saga.Signal(w.ctx, "checkout", "now"))
	equal(t, len(must(saga.Signal(w.ctx, "add", "late")).Queued), 6)
	fails(t, errorOf(saga.Signal(w.ctx, "change", nil)), triumvir.ErrRefused, "no wait")
	must(saga.Signal(w.ctx, "open", nil))
	end := w.reaches(saga, "done")
	equal(t, taken.all(), []string{"1 add a", "2 add b", "3 add c", "4 add c", "5 checkout now"})
	equal(t, string(end.Input), `"first"`)
	equal(t, end.Queued, []triumvir.QueuedSignal{{Name: "add", Value: []byte(`"late"`)}})
	must(saga.Send(w.ctx, add("known", "c")))
	fails(t, errorOf(saga.Signal(w.ctx, "add", "ended")), triumvir.ErrRefused, "")
}

func TestMistakesOfAStep(t *testing.T) {
	inBothWorlds(t, func(t *testing.T, w world) {
		r, parcel := newRow(), w.Saga(newKind())
		many := func(count int, input string) func(*Attempt) {
			return func(a *Attempt) {
				for key := range count {
					a.StartChild(parcel, fmt.Sprint(key), input)
				}
			}
		}
		mistakes := map[string]func(*Attempt){
			`no step "shop", but only place, ship`: func(a *Attempt) { a.GoTo("shop") },
			"cannot set a timer":                   func(a *Attempt) { a.WakeAfter(0); a.End() },
			"up to 100 years":                      func(a *Attempt) { a.WakeAfter(200 * 365 * 24 * time.Hour) },
			"not zero":                             func(a *Attempt) { a.WakeAt(time.Time{}) },
			"key has":                              func(a *Attempt) { a.StartChild(parcel, "", nil) },
			"two children":                         func(a *Attempt) { many(1, "")(a); many(1, "")(a) },
			"at most 1000":                         many(1001, ""),
			"bytes of inputs":                      many(70, strings.Repeat("a", 16_000)),
			"only a Call":                          func(a *Attempt) { a.Heartbeat(w.ctx, nil) },
		}
		order := w.kind(local(func(ctx Context, a *Attempt) (any, error) {
			err := w.orders.Write(ctx, r.n())
			mistakes[a.SagaKey()](a)
			return nil, err
		}), call("ship"))
		for pattern := range mistakes {
			contains(t, w.reaches(w.start(order, pattern), "stuck").Stuck, pattern)
		}
		r.isNowhere(t)

		first := call("first")
		first.Undo = func(_ Context, a *Attempt) error { return a.End() }
		order = w.kind(first, triumvir.Call{Name: "refuse", Do: returning(nil, triumvir.Refuse("no"))})
		contains(t, w.reaches(w.start(order, "1"), "stuck").Stuck, "a compensation cannot call End")

		retired := call("retired")
		retired.Retired = true
		order = w.kind(choosing("first", func(a *Attempt) error { return a.GoTo("retired") }), retired)
		contains(t, w.reaches(w.start(order, "1"), "stuck").Stuck, "retired")
	})
}

func TestAStepDoesNotCommitWhileItsSignalIsInDoubt(t *testing.T) {
	onlyWithPostgres(t)
	t.Parallel()
	w := inCluster(t)
	kind := newKind()
	var failures, sent atomic.Int32
	behind := throughGateway(t, triumvir.Config{Patience: 2 * time.Second}, func(p passage) (int, string) {
		status, body := p.forward()
		switch {
		case p.call != "signals" || failures.Load() > 1:
			return status, body
		case failures.Load() == 1 && sent.Add(1) > 1:
			return 429, `{"code": "TV0065", "retry": "no"}`
		}
		return 502, ""
	})
	_, sender := workingWith(t, behind, choosing("send", func(a *Attempt) error {
		failures.Store(int32(a.Failures()))
		_ = a.Signal(w.ctx, behind.Saga(kind).Handle("1"), adding(a.Failures()))
		return nil
	}))
	receiver := w.start(w.Saga(kind), "1")
	w.reaches(w.start(sender, "1"), "done")
	equal(t, w.queued(receiver, 1), []string{"2"})
}

func TestLimitsHoldOverAllWorkers(t *testing.T) {
	onlyWithPostgres(t)
	t.Parallel()
	var out atomic.Int32
	began := make(chan time.Time, 100)
	ctx, order := limited(t), client.Saga(newKind())
	for range 2 {
		work(t, order, triumvir.Plan{AtOnce: 3, Steps: steps(
			triumvir.Call{Name: "alone", AtOnce: 1, Do: func(Context, *Attempt) (any, error) {
				equal(t, out.Add(1), 1)
				defer out.Add(-1)
				time.Sleep(30 * time.Millisecond)
				return nil, nil
			}},
			triumvir.Call{Name: "slowly", PerSecond: 3, Do: func(_ Context, a *Attempt) (any, error) { began <- a.Now(); return nil, nil }},
		)})
	}
	for key := range 4 {
		must(order.Start(ctx, fmt.Sprint(key), nil))
	}
	var times []time.Time
	for key := range 4 {
		equal(t, must(order.Handle(fmt.Sprint(key)).Wait(ctx)), "done")
		times = append(times, <-began)
	}
	// The cluster may read its clock a little apart for the limit and for the attempt.
	equal(t, slices.MaxFunc(times, time.Time.Compare).Sub(slices.MinFunc(times, time.Time.Compare)) > 800*time.Millisecond, true)
}

func TestASlowCancelSparesTheSuccessor(t *testing.T) {
	w := inCluster(t)
	cart, _ := w.receiver()
	saga := cart.Handle("1")
	for n := 1; n <= 2; n++ {
		must(cart.SignalOrStart(w.ctx, "1", adding(n), n))
		w.reaches(saga, "waiting")
	}
	var cancels atomic.Int32
	hasSuccessor := func() bool { return string(must(saga.Describe(w.ctx)).Input) == "2" }
	// The first answer never comes, and the second request arrives when the successor has started.
	slow := func(p passage) (int, string) {
		if cancels.Add(1) == 1 {
			p.forward()
			<-w.ctx.Done()
			return 0, ""
		}
		until(t, "the successor has started", hasSuccessor)
		return p.forward()
	}
	own := must(triumvir.New(triumvir.Config{Replicas: []string{gateway(t, slow), gateway(t, slow)}}))
	kind, _, _ := strings.Cut(must(saga.Describe(w.ctx)).Name, "/")
	must(own.Saga(kind).Handle("1").Cancel(w.ctx))
	equal(t, cancels.Load() > 1 && hasSuccessor(), true)
	w.reaches(saga, "waiting")
}

func TestAResultReplacesTheEarlierOne(t *testing.T) {
	inBothWorlds(t, func(t *testing.T, w world) {
		loop := triumvir.Call{Name: "again", Do: func(_ Context, a *Attempt) (_ any, err error) {
			if a.Visit() < 70 {
				err = a.GoTo("again")
			}
			return strings.Repeat("a", 16_000), err
		}}
		saga := w.start(w.kind(loop), "1")
		stuck := w.reaches(saga, "stuck")
		contains(t, stuck.Stuck, "1 MiB")
		equal(t, stuck.Visit, 68)
		must(saga.Cancel(w.ctx))
		w.reaches(saga, "undone")
		loop.Pivot = true
		equal(t, w.reaches(w.start(w.kind(loop), "1"), "done").Timeline[0].Visit, 70)
	})
}

func TestAnOpenSagaTakesTheSignalsThatALaterPlanAdds(t *testing.T) {
	inBothWorlds(t, func(t *testing.T, w world) {
		cart := w.Client.Saga(newKind())
		deploy := func(version int, signal string) (stop func()) {
			return work(t, cart, triumvir.Plan{Version: version, Steps: steps(
				triumvir.WaitAny{Name: "change", Signals: []string{signal}},
				choosing("update", func(a *Attempt) error { return a.GoTo("change") }),
			)})
		}
		stop, saga := deploy(1, "add"), w.start(cart, "1")
		w.reaches(saga, "waiting")
		fails(t, errorOf(saga.Signal(w.ctx, "remove", nil)), triumvir.ErrRefused, "")
		stop()
		deploy(2, "remove")
		w.reaches(w.start(cart, "2"), "waiting")
		for _, name := range []string{"remove", "add"} {
			must(saga.Signal(w.ctx, name, nil))
			until(t, "it has taken "+name, func() bool {
				return strings.Contains(string(must(saga.Describe(w.ctx)).Results["change"]), name)
			})
		}
	})
}

func TestTimers(t *testing.T) {
	inBothWorlds(t, func(t *testing.T, w world) {
		const delay = 100 * time.Millisecond
		order := w.kind(
			triumvir.Step{Name: "set", Do: func(_ Context, a *Attempt) (any, error) {
				return a.Now(), cmp.Or(a.WakeAfter(time.Hour), a.WakeAt(a.Now().Add(delay)))
			}},
			triumvir.Wait{Name: "answer", Otherwise: "none"},
			choosing("sleep", func(a *Attempt) error {
				equal(t, a.Now().Sub(earlier[time.Time](a, "set")) >= delay, true)
				return a.WakeAfter(map[string]time.Duration{"short": delay, "long": 1000 * time.Hour}[a.SagaKey()])
			}),
			choosing("end", func(a *Attempt) error {
				equal(t, a.Now().Sub(earlier[time.Time](a, "set")) >= 2*delay, true)
				return a.End()
			}),
			call("skipped"))
		long := w.start(order, "long")
		end := w.reaches(w.start(order, "short"), "done")
		equal(t, []string{string(end.Results["answer"]), string(end.Results["skipped"])}, []string{`"none"`, ""})
		until(t, "it sleeps", func() bool { return w.reaches(long, "waiting").Step == "end" })
		must(long.Cancel(w.ctx))
		w.reaches(long, "undone")
	})
}

func TestChildren(t *testing.T) {
	inBothWorlds(t, func(t *testing.T, w world) {
		var undone diary
		parcel := w.kind(triumvir.Call{
			Name: "label",
			Do: func(_ Context, a *Attempt) (any, error) {
				var item string
				must(0, a.Input(&item))
				contains(t, a.Parent(), "^order-")
				return item, map[string]error{"refused": triumvir.Refuse("too heavy"), "slow": triumvir.Later(1000 * time.Hour)}[item]
			},
			Undo: func(_ Context, a *Attempt) error { undone.note(a.SagaKey()); return nil },
		})
		start := func(key string, join triumvir.Join, items ...string) *triumvir.SagaHandle {
			split := choosing("split", func(a *Attempt) (err error) {
				for _, item := range items {
					err = cmp.Or(err, a.StartChild(parcel, key+" "+item, item))
				}
				return err
			})
			split.Undo = func(Context, *Attempt) error { undone.note(key); return nil }
			join.Name = "labels"
			return w.start(w.kind(split, join, triumvir.Wait{Name: "paid"}), key)
		}
		joined := func(saga *triumvir.SagaHandle) (now triumvir.SagaDescription) {
			until(t, "it has joined", func() bool { now = w.reaches(saga, "waiting"); return now.Step == "paid" })
			return now
		}

		saga := start("cancelled", triumvir.Join{}, "book")
		now, child := joined(saga), must(parcel.Handle("cancelled book").Describe(w.ctx))
		equal(t, now.Children, []triumvir.Child{{Name: child.Name, Step: "split", Visit: 1, State: "finished"}})
		equal(t, []any{child.State, child.Finished, child.Parent}, []any{"waiting", true, now.Name})
		fails(t, errorOf(parcel.Handle("cancelled book").Cancel(w.ctx)), triumvir.ErrRefused, "")
		must(saga.Cancel(w.ctx))
		equal(t, w.reaches(saga, "undone").Children[0].State, "undone")
		equal(t, undone.all(), []string{"cancelled book", "cancelled"})

		w.reaches(start("refused", triumvir.Join{}, "book", "refused"), "undone")
		equal(t, must(parcel.Handle("refused book").Describe(w.ctx)).State, "undone")

		saga = start("lenient", triumvir.Join{Otherwise: false}, "book", "refused", "lamp")
		equal(t, compact(joined(saga).Results["labels"]), `["book",false,"lamp"]`)
		must(saga.Signal(w.ctx, "paid", nil))
		w.reaches(parcel.Handle("lenient lamp"), "done")

		saga = start("late", triumvir.Join{Within: 100 * time.Millisecond, Otherwise: json.RawMessage("null")}, "slow")
		equal(t, compact(joined(saga).Results["labels"]), `[null]`)
		equal(t, must(parcel.Handle("late slow").Describe(w.ctx)).State, "undone")

		contains(t, w.reaches(start("lenient", triumvir.Join{}, "book"), "stuck").Stuck, "lenient book")
	})
}

func TestARunningChildHasPassedItsPivot(t *testing.T) {
	inBothWorlds(t, func(t *testing.T, w world) {
		firm := call("firm")
		firm.Pivot = true
		child := w.kind(firm, triumvir.Wait{Name: "end"})
		parent := w.kind(choosing("split", func(a *Attempt) error { return a.StartChild(child, a.SagaKey(), nil) }),
			triumvir.Wait{Name: "gate"}, triumvir.Join{Name: "all", Within: time.Millisecond, Otherwise: "none"})
		late, undone := w.start(parent, "late"), w.start(parent, "undone")
		for _, saga := range []*triumvir.SagaHandle{late, undone, child.Handle("late"), child.Handle("undone")} {
			w.reaches(saga, "waiting")
		}
		must(undone.Cancel(w.ctx))
		contains(t, w.reaches(undone, "stuck").Stuck, "/undone cannot be undone: it has passed its pivot$")
		must(late.Signal(w.ctx, "gate", nil))
		contains(t, w.reaches(late, "stuck").Stuck, "/late is late, and cannot be undone")
		must(child.Handle("late").Signal(w.ctx, "end", 7))
		equal(t, must(late.Wait(w.ctx)), "done")
		equal(t, compact(must(late.Describe(w.ctx)).Results["all"]), "[7]")
	})
}
