package tests

import (
	"cmp"
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"triumvir.dev/triumvir"
)

func adding(value any) triumvir.Signal { return triumvir.Signal{Name: "add", Value: value} }

func codeOf(err error) string {
	if refused, is := errors.AsType[*triumvir.RefusedError](err); is {
		return refused.Code
	}
	return ""
}

// receiver returns a kind whose sagas queue signals, and the one with the key "waiting".
func (w world) receiver() (*triumvir.Saga, *triumvir.SagaHandle) {
	kind := w.kind(triumvir.Wait{Name: "gate"}, triumvir.WaitAny{Name: "next", Signals: []string{"add"}})
	saga := w.start(kind, "waiting")
	w.reaches(saga, "waiting")
	return kind, saga
}

func (w world) queued(saga *triumvir.SagaHandle, count int) (values []string) {
	until(w.t, "the signals have arrived", func() bool { return len(must(saga.Describe(w.ctx)).Queued) >= count })
	for _, signal := range must(saga.Describe(w.ctx)).Queued {
		values = append(values, string(signal.Value))
	}
	return values
}

func TestAStepHandlesTheRefusalOfItsSignal(t *testing.T) {
	inBothWorlds(t, func(t *testing.T, w world) {
		var codes diary
		kind, waiting := w.receiver()
		ended, large := w.start(kind, "ended"), adding(strings.Repeat("x", 16_000))
		must(ended.Cancel(w.ctx))
		for range 4 {
			must(waiting.Send(w.ctx, large))
		}
		send := choosing("send", func(a *Attempt) error {
			code := func(saga *triumvir.SagaHandle) string { return codeOf(a.Signal(w.ctx, saga, large)) }
			codes.note(code(ended), code(kind.Handle("nobody")), code(waiting))
			if err := a.Signal(w.ctx, waiting, adding(a.Failures())); err != nil || a.Failures() == 0 {
				return cmp.Or(err, errOutOfStock)
			}
			// These must not overtake what waits for the commit.
			return cmp.Or(a.SignalOrStart(kind, "waiting", adding(2), nil), a.Signal(w.ctx, waiting, adding(3)))
		})
		send.Retry.Attempts = 2
		begin := triumvir.Step{Name: "begin", Do: func(ctx Context, a *Attempt) (any, error) {
			return nil, a.Signal(ctx, must(kind.Start(ctx, "new", nil)), adding(4))
		}}
		w.reaches(w.start(w.kind(send, begin), "1"), "done")
		equal(t, codes.all(), []string{"TV0064 TV0063 TV0065"})
		equal(t, w.queued(waiting, 7)[4:], []string{"1", "2", "3"})
		equal(t, w.queued(kind.Handle("new"), 1), []string{"4"})
	})
}

func TestASignalStartsASuccessor(t *testing.T) {
	inBothWorlds(t, func(t *testing.T, w world) {
		var keys diary
		var mayUndo atomic.Bool
		note := choosing("note", func(a *Attempt) error { keys.note(a.Key()); return nil })
		note.Undo = func(Context, *Attempt) error {
			return map[bool]error{false: triumvir.Later(10 * time.Millisecond)}[mayUndo.Load()]
		}
		cart := w.kind(triumvir.WaitAny{Name: "next", Signals: []string{"add"}}, note, triumvir.Wait{Name: "gate"})
		first := triumvir.Signal{Name: "add", ID: "first"}
		saga := must(cart.SignalOrStart(w.ctx, "1", first, 1))
		atGate := func() (now triumvir.SagaDescription) {
			until(t, "it is at the gate", func() bool { now = w.reaches(saga, "waiting"); return now.Step == "gate" })
			return now
		}
		atGate()
		equal(t, codeOf(errorOf(cart.SignalOrStart(w.ctx, "2", triumvir.Signal{Name: "unknown"}, nil))), "TV0064")
		equal(t, codeOf(errorOf(cart.Handle("2").Describe(w.ctx))), "TV0063")

		must(saga.Cancel(w.ctx))
		equal(t, codeOf(errorOf(cart.SignalOrStart(w.ctx, "1", adding(nil), nil))), "TV0065")
		mayUndo.Store(true)
		w.reaches(saga, "undone")
		equal(t, codeOf(errorOf(saga.Send(w.ctx, adding(nil)))), "TV0064")
		equal(t, codeOf(errorOf(cart.SignalOrStart(w.ctx, "1", triumvir.Signal{Name: "gate"}, nil))), "TV0064")
		must(cart.SignalOrStart(w.ctx, "1", first, nil))
		again := func(other *triumvir.SagaHandle) error {
			return w.Transact(w.ctx, func(ctx Context, txn *Transaction) error {
				return cmp.Or(txn.SignalOrStart(cart, "1", adding("b"), 2), txn.Signal(ctx, other, adding("c")))
			})
		}
		equal(t, codeOf(again(cart.Handle("nobody"))), "TV0063")
		equal(t, must(must(cart.Start(w.ctx, "1", 1)).Describe(w.ctx)).State, "undone")

		ok(t, again(saga))
		must(saga.Send(w.ctx, first))
		equal(t, string(atGate().Input), "2")
		equal(t, w.queued(saga, 1), []string{`"c"`})
		equal(t, len(keys.all()), 2)
	})
}

func TestTheSignalsOfSignalOrStartThatAreLeftMoveToASuccessor(t *testing.T) {
	inBothWorlds(t, func(t *testing.T, w world) {
		cart, _ := w.receiver()
		saga := cart.Handle("1")
		add := func(n int) triumvir.Signal { return triumvir.Signal{Name: "add", Value: n, ID: strconv.Itoa(n)} }
		beginsWith := func(input string) []string {
			until(t, "it is at the gate", func() bool {
				now := must(saga.Describe(w.ctx))
				return string(now.Input) == input && now.Step == "gate"
			})
			return w.queued(saga, 0)
		}
		must(cart.SignalOrStart(w.ctx, "1", add(1), 1))
		beginsWith("1")
		must(saga.Send(w.ctx, add(9)))
		for n := 2; n <= 4; n++ {
			must(cart.SignalOrStart(w.ctx, "1", add(n), n))
		}
		must(saga.Signal(w.ctx, "gate", nil))
		beginsWith("2")
		for _, n := range []int{1, 3, 9} {
			must(saga.Send(w.ctx, add(n)))
		}
		equal(t, w.queued(saga, 0), []string{"2", "3", "4", "9"})
		for _, rest := range [][]string{{"3", "4"}, {"4"}} {
			must(saga.Cancel(w.ctx))
			equal(t, beginsWith(rest[0]), rest)
		}
		must(saga.Cancel(w.ctx))
		w.reaches(saga, "undone")
		must(cart.SignalOrStart(w.ctx, "1", add(4), 5))
		equal(t, beginsWith("5"), []string{"4"})
	})
}

func TestAStepIsRetriedIfTheSagaHasEndedSinceItsSignal(t *testing.T) {
	inBothWorlds(t, func(t *testing.T, w world) {
		_, waiting := w.receiver()
		send := triumvir.Step{Name: "send", Do: func(ctx Context, a *Attempt) (any, error) {
			if err := a.Signal(ctx, waiting, adding(nil)); err != nil {
				return []any{a.Failures(), codeOf(err)}, nil
			}
			return nil, errorOf(waiting.Cancel(triumvir.Independent(ctx)))
		}}
		equal(t, compact(w.reaches(w.start(w.kind(send), "1"), "done").Results["send"]), `[1,"TV0064"]`)
		equal(t, len(w.queued(waiting, 0)), 0)
	})
}

func TestNothingIsSentPastItsTransaction(t *testing.T) {
	inBothWorlds(t, func(t *testing.T, w world) {
		name := newKind()
		kind := w.Saga(name)
		// A client that cannot send anything.
		other := throughGateway(t, triumvir.Config{}, nil).Saga(name)
		work(t, kind, triumvir.Plan{Steps: steps(triumvir.Wait{Name: "gate"}, triumvir.WaitAny{Name: "next", Signals: []string{"add"}})})
		saga := w.start(kind, "1")
		w.reaches(saga, "waiting")
		// The keys are patterns for the advice in the error.
		for advice, send := range map[string]func(Context, *triumvir.Saga) error{
			`use Transaction.Signal\.`:  func(ctx Context, k *triumvir.Saga) error { return errorOf(k.Handle("1").Send(ctx, adding(0))) },
			`Transaction.Signal\.`:      func(ctx Context, k *triumvir.Saga) error { return errorOf(k.Handle("1").Signal(ctx, "add", 0)) },
			"Transaction.SignalOrStart": func(ctx Context, k *triumvir.Saga) error { return errorOf(k.SignalOrStart(ctx, "1", adding(0), nil)) },
			"OnCommit":                  func(ctx Context, k *triumvir.Saga) error { return errorOf(k.Handle("1").Cancel(ctx)) },
		} {
			for _, k := range []*triumvir.Saga{kind, other} {
				fails(t, w.Transact(w.ctx, func(ctx Context, _ *Transaction) error {
					fails(t, send(ctx, k), triumvir.ErrNotPrepared, advice+".*Independent")
					return nil
				}), triumvir.ErrNotPrepared, "went on.*"+advice)
			}
		}
		var leftOver Context
		fails(t, w.Transact(w.ctx, func(ctx Context, _ *Transaction) error { leftOver = ctx; return errOutOfStock }), errOutOfStock, "")
		fails(t, errorOf(saga.Send(leftOver, adding(0))), triumvir.ErrNotPrepared, "ended")
		ok(t, w.Transact(w.ctx, func(_ Context, txn *Transaction) error {
			fails(t, w.Join(w.ctx, txn.ID(), func(ctx Context, _ *Transaction) error {
				fails(t, errorOf(saga.Send(ctx, adding(0))), triumvir.ErrNotPrepared, "Outbox.Send")
				fails(t, errorOf(saga.Cancel(ctx)), triumvir.ErrNotPrepared, "service that commits")
				return nil
			}), triumvir.ErrNotPrepared, "went on")
			return nil
		}))
		now := must(saga.Describe(w.ctx))
		equal(t, []any{now.State, len(now.Queued), len(now.Signals)}, []any{"waiting", 0, 0})
	})
}

func TestASignalIsSentAtOnceWhereThatIsMeant(t *testing.T) {
	inBothWorlds(t, func(t *testing.T, w world) {
		kind, saga := w.receiver()
		_, other := w.receiver()
		ok(t, w.Transact(w.ctx, func(ctx Context, txn *Transaction) error {
			return cmp.Or(
				errorOf(kind.SignalOrStart(triumvir.Independent(ctx), "waiting", adding(1), nil)),
				txn.Signal(ctx, saga, adding(2)),
				txn.OnCommit(func() { must(saga.Send(ctx, adding(3))); must(other.Cancel(ctx)) }),
			)
		}))
		w.reaches(other, "undone")
		careless := triumvir.Step{Name: "careless", Retry: hasty, Do: func(ctx Context, a *Attempt) (any, error) {
			if a.Failures() == 0 {
				fails(t, errorOf(saga.Send(ctx, adding(0))), triumvir.ErrNotPrepared, "Transaction.Signal")
				fails(t, errorOf(saga.Cancel(ctx)), triumvir.ErrNotPrepared, "Call step")
			}
			return a.Failures() > 0, nil
		}}
		call := triumvir.Call{Name: "call", Do: func(ctx Context, a *Attempt) (any, error) {
			return nil, errorOf(saga.Send(ctx, triumvir.Signal{Name: "add", Value: 4, ID: a.Key()}))
		}}
		equal(t, compact(w.reaches(w.start(w.kind(careless, call), "1"), "done").Results["careless"]), "true")
		equal(t, w.queued(saga, 4), []string{"1", "2", "3", "4"})
	})
}
