package tests

import (
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"triumvir.dev/triumvir"
)

// working returns a new kind of sagas, with a worker until the end of the test.
func working(t *testing.T, steps ...triumvir.AnyStep) (Context, *triumvir.Saga) {
	return workingWith(t, client, steps...)
}

func TestSagas(t *testing.T) {
	s := plainShop(t)
	input := func(a *triumvir.Attempt) (r row) { must(0, a.Input(&r)); return r }
	ctx, order := workingWith(t, s.Client,
		triumvir.Step{
			Name: "reserve",
			Do: func(ctx Context, a *triumvir.Attempt) (any, error) {
				return a.SagaKey(), s.stock.Write(ctx, input(a).n())
			},
			Undo: func(ctx Context, a *triumvir.Attempt) error {
				return a.Add("stock", triumvir.SQL(triumvir.Statement{Text: fmt.Sprint("delete from t where n = ", input(a))}))
			},
		},
		triumvir.Call{Name: "charge", Do: func(_ Context, a *triumvir.Attempt) (any, error) { return a.Key(), nil }},
		triumvir.Wait{Name: "sleep", Within: time.Millisecond, Otherwise: false},
		triumvir.Wait{Name: "approved"},
		triumvir.Step{Name: "place", Do: func(ctx Context, a *triumvir.Attempt) (any, error) {
			var isApproved bool
			err := cmp.Or(a.ResultOf("approved", &isApproved), s.orders.Write(ctx, input(a).n()))
			if err == nil && !isApproved {
				err = fmt.Errorf("place: %w", triumvir.Refuse("not\napproved"))
			}
			return nil, err
		}},
	)
	const key = "a/b?c#%2F é"
	placed, refused, cancelled := newRow(), newRow(), newRow()
	start := func(key string, end error) error {
		return client.Transact(ctx, func(ctx Context, _ *Transaction) error { return cmp.Or(errorOf(order.Start(ctx, key, placed)), end) })
	}
	fails(t, start("never", errOutOfStock), errOutOfStock, "")
	fails(t, errorOf(order.Handle("never").Describe(ctx)), triumvir.ErrRefused, "never")
	ok(t, start(key, nil))
	fails(t, errorOf(order.Start(ctx, key, "another input")), triumvir.ErrRefused, "input")
	must(order.Handle(key).Signal(ctx, "approved", true))
	must(must(order.Start(ctx, "refused", refused)).Signal(ctx, "approved", false))
	must(must(order.Start(ctx, "cancelled", cancelled)).Cancel(ctx))
	for key, end := range map[string]string{key: "done", "refused": "undone", "cancelled": "undone"} {
		equal(t, must(order.Handle(key).Wait(ctx)), end)
	}
	equal(t, string(must(order.Handle(key).Describe(ctx)).Results["reserve"]), `"`+key+`"`)
	equal(t, strings.Contains(must(order.Handle("refused").Describe(ctx)).Cause, "not approved"), true)
	placed.isEverywhere(t)
	refused.isNowhere(t)
	cancelled.isNowhere(t)
}

func TestABugUndoesNoSaga(t *testing.T) {
	s := plainShop(t)
	bugs := map[string]func() error{
		"panic":   func() error { panic("a bug") },
		"exit":    func() error { runtime.Goexit(); return nil },
		"joined":  func() error { return errors.Join(triumvir.Refuse("no"), errOutOfStock) },
		"package": func() error { return errorOf(client.Abort(t.Context(), "no id")) },
	}
	ctx, order := workingWith(t, s.Client,
		triumvir.Step{Name: "place", Do: func(ctx Context, a *triumvir.Attempt) (any, error) {
			var r row
			must(0, a.Input(&r))
			if err := s.Transact(ctx, s.order(r, nil)); err != nil || a.Failures() > 0 {
				return nil, err
			}
			return nil, bugs[a.SagaKey()]()
		}},
		triumvir.Call{Name: "call", Do: func(ctx Context, a *triumvir.Attempt) (any, error) {
			if a.Failures() == 0 {
				fails(t, client.Transact(ctx, putKey), triumvir.ErrNotPrepared, "no parts")
			}
			return nil, nil
		}},
	)
	for key := range bugs {
		r := newRow()
		must(order.Start(ctx, key, r))
		defer r.isEverywhere(t)
	}
	for key := range bugs {
		equal(t, must(order.Handle(key).Wait(ctx)), "done")
	}
}
