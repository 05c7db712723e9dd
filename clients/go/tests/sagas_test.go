package tests

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"triumvir.dev/triumvir"
)

// working returns a new kind of sagas, with a worker until the end of the test.
func working(t *testing.T, steps ...triumvir.AnyStep) (Context, *triumvir.Saga) {
	return workingWith(t, client, steps...)
}

func workingWith(t *testing.T, client *triumvir.Client, steps ...triumvir.AnyStep) (Context, *triumvir.Saga) {
	kind := client.Saga(newKind())
	work(t, kind, triumvir.Plan{Steps: steps})
	return limited(t), kind
}

func newKind() string { return fmt.Sprint("order-", newRow()) }

func limited(t *testing.T) Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// work runs a worker until the end of the test, or of stop. By default, it loses no attempt because the machine is slow.
func work(t *testing.T, kind *triumvir.Saga, plan triumvir.Plan) (stop func()) {
	plan.Concurrency, plan.Lease = cmp.Or(plan.Concurrency, 2), cmp.Or(plan.Lease, time.Minute)
	plan.Steps = slices.Clone(plan.Steps)
	for i, step := range plan.Steps {
		plan.Steps[i] = patient(step)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan bool)
	workers.Go(func() error { defer close(done); return kind.Work(ctx, plan) })
	return func() { cancel(); <-done }
}

func patient(step triumvir.AnyStep) triumvir.AnyStep {
	switch step := step.(type) {
	case triumvir.Step:
		step.Timeout = cmp.Or(step.Timeout, time.Minute)
		return step
	case triumvir.Call:
		step.Timeout = cmp.Or(step.Timeout, time.Minute)
		return step
	case triumvir.Local:
		step.Timeout = cmp.Or(step.Timeout, time.Minute)
		return step
	}
	return step
}

func steps(all ...triumvir.AnyStep) []triumvir.AnyStep { return all }

func returning(result any, err error) func(Context, *Attempt) (any, error) {
	return func(Context, *Attempt) (any, error) { return result, err }
}

// reaches waits until the saga is in this state.
func reaches(t *testing.T, saga *triumvir.SagaHandle, state string) triumvir.SagaDescription {
	t.Helper()
	var now triumvir.SagaDescription
	defer func() {
		if now.State != state {
			t.Logf("%+v", now)
		}
	}()
	until(t, "the saga is "+state, func() bool { now = must(saga.Describe(t.Context())); return now.State == state })
	return now
}

func contains(t *testing.T, text, pattern string) {
	t.Helper()
	fails(t, errors.New(text), nil, pattern)
}

func TestSagas(t *testing.T) {
	s := stacks[0]
	input := func(a *triumvir.Attempt) (r row) { must(0, a.Input(&r)); return r }
	ctx, order := working(t,
		triumvir.Step{
			Name: "reserve",
			Do: func(ctx Context, a *triumvir.Attempt) (any, error) {
				return a.SagaKey(), s.write(ctx, a.Transaction, "stock", input(a), nil)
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
			err := cmp.Or(a.ResultOf("approved", &isApproved), s.write(ctx, a.Transaction, "orders", input(a), nil))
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
	bugs := map[string]func() error{
		"panic":   func() error { panic("a bug") },
		"exit":    func() error { runtime.Goexit(); return nil },
		"joined":  func() error { return errors.Join(triumvir.Refuse("no"), errOutOfStock) },
		"package": func() error { return errorOf(client.Abort(t.Context(), "no id")) },
	}
	ctx, order := working(t,
		triumvir.Step{Name: "place", Do: func(ctx Context, a *triumvir.Attempt) (any, error) {
			var r row
			must(0, a.Input(&r))
			if err := client.Transact(ctx, stacks[0].order(r, nil)); err != nil || a.Failures() > 0 {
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

func TestMistakesWithSagas(t *testing.T) {
	ctx, order := t.Context(), client.Saga("order")
	fails(t, errorOf(client.Saga("a/b").Start(ctx, "1", nil)), triumvir.ErrRefused, "kind has")
	fails(t, errorOf(order.Start(ctx, "..", nil)), triumvir.ErrRefused, "key has")
	fails(t, errorOf(order.Start(ctx, "1", strings.Repeat("a", 20_000))), triumvir.ErrRefused, "store it elsewhere")
	fails(t, errorOf(order.Handle("1").Signal(ctx, "../cancel", nil)), triumvir.ErrRefused, "name has")
	for pattern, steps := range map[string][]triumvir.AnyStep{
		"has Steps":       nil,
		"lacks Do":        {triumvir.Call{Name: "a"}},
		"two steps":       {triumvir.Wait{Name: "a"}, triumvir.Wait{Name: "a"}},
		"not 30ns":        {triumvir.Wait{Name: "a", Within: 30}},
		"different names": {triumvir.WaitAny{Name: "a"}},
		"belongs to the":  {triumvir.Wait{Name: "a"}, triumvir.WaitAny{Name: "b", Signals: []string{"a"}}},
		"AtOnce and":      {triumvir.Call{Name: "a", Do: returning(nil, nil), AtOnce: -1}},
		"needs a Version": {triumvir.Elsewhere("a")},
		"not in Config":   {triumvir.Local{Name: "a", Database: "orders", Do: returning(nil, nil)}},
		"Attempts is":     {triumvir.Call{Name: "a", Do: returning(nil, nil), Retry: triumvir.Retry{Attempts: -1}}},
		"Pause is from":   {triumvir.Step{Name: "a", Do: returning(nil, nil), Retry: triumvir.Retry{Pause: 25 * time.Hour}}},
	} {
		fails(t, order.Work(ctx, triumvir.Plan{Steps: steps}), triumvir.ErrRefused, pattern)
	}
	wait := steps(triumvir.Wait{Name: "a"})
	fails(t, order.Work(ctx, triumvir.Plan{Steps: wait, Lease: 2000}), triumvir.ErrRefused, "Lease is from")
	fails(t, order.Work(ctx, triumvir.Plan{Steps: wait, Worker: "a\nb"}), triumvir.ErrRefused, "Worker has")
}
