package tests

import (
	"cmp"
	"log/slog"
	"math/big"
	"strings"
	"sync"
	"testing"
	"time"

	"triumvir.dev/triumvir"
)

func TestOrdinaryValuesComeBack(t *testing.T) {
	type payment struct {
		At     time.Time
		Level  slog.Level // an enum with its own encoding
		Amount *big.Int
		Items  map[int][]byte
	}
	server, order, ctx := testServer(t)
	sent := payment{time.Unix(1, 2).UTC(), slog.LevelWarn, new(big.Int).Lsh(big.NewInt(3), 80), map[int][]byte{7: {0, 255}}}
	server.Work(order, triumvir.Plan{Steps: steps(triumvir.Call{Name: "charge", Do: returning(sent, nil)}, triumvir.Wait{Name: "paid"},
		choosing("check", func(a *Attempt) error {
			var got [4]payment
			must(0, cmp.Or(a.Input(&got[0]), a.ResultOf("charge", &got[1]), a.ResultOf("paid", &got[2]), a.Progress(&got[3])))
			if got[3].Amount == nil {
				return triumvir.LaterWith(0, sent)
			}
			equal(t, got, [4]payment{sent, sent, sent, sent})
			return nil
		}))})
	reaches(t, must(order.SignalOrStart(ctx, "1", triumvir.Signal{Name: "paid", Value: sent}, sent)), "done")
	for _, hidden := range []any{&sync.Map{}, errOutOfStock, *sent.Amount} {
		fails(t, errorOf(order.Start(ctx, "2", hidden)), triumvir.ErrRefused, "no exported fields")
	}
}

type brokenEncoder struct{}

func (brokenEncoder) MarshalJSON() ([]byte, error) { panic("broken") }

func TestACallWhoseResultCannotBeSentHasTakenEffect(t *testing.T) {
	server, order, ctx := testServer(t)
	endings := map[string]func(Context, *Attempt) (any, error){
		"no JSON": returning(make(chan int), nil),
		"large":   returning(strings.Repeat("x", 17_000), nil),
		"deep":    returning(nest(33, "1"), nil),
		"panic":   returning(brokenEncoder{}, nil),
		"choice":  func(_ Context, a *Attempt) (any, error) { return nil, a.GoTo("missing") },
		"ignored": func(_ Context, a *Attempt) (any, error) { a.GoTo("missing"); return nil, nil },
		"timer":   func(_ Context, a *Attempt) (any, error) { return nil, cmp.Or(a.End(), a.WakeAfter(time.Hour)) },
		"child":   func(_ Context, a *Attempt) (any, error) { return nil, a.StartChild(order, "1", errOutOfStock) },
	}
	var refunds sync.Map
	server.Work(order, triumvir.Plan{Lease: time.Minute, Steps: steps(patient(triumvir.Call{
		Name: "charge",
		Do:   func(ctx Context, a *Attempt) (any, error) { return endings[a.SagaKey()](ctx, a) },
		Undo: func(_ Context, a *Attempt) error { refunds.Store(a.SagaKey(), true); return nil },
	}))})
	for key := range endings {
		saga := must(order.Start(ctx, key, nil))
		server.Advance(0)
		if now := must(saga.Describe(ctx)); !now.TookEffect {
			t.Errorf("%s: it is %s without TookEffect", key, now.State)
			continue
		}
		must(saga.Cancel(ctx))
		reaches(t, saga, "undone")
		_, isRefunded := refunds.Load(key)
		equal(t, isRefunded, true)
	}
}

func TestASignalLeavesRoomForTheResultsOfSteps(t *testing.T) {
	server, order, ctx := testServer(t)
	large := strings.Repeat("x", 10_000)
	server.Work(order, triumvir.Plan{Steps: steps(triumvir.Wait{Name: "paid"}, triumvir.Call{Name: "ship", Do: returning(large, nil)})})
	saga := must(order.SignalOrStart(ctx, "1", triumvir.Signal{Name: "paid", Value: large}, nil))
	server.Advance(0)
	equal(t, must(saga.Describe(ctx)).State, "done")
}
