package tests

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"triumvir.dev/triumvir"
)

// Each worker needs up to a second to stop, for which only TestMain waits.
var workers group

// A group runs functions that must not fail.
type group struct{ sync.WaitGroup }

func (g *group) Go(f func() error) { g.WaitGroup.Go(func() { must(0, f()) }) }

var hasty = triumvir.Retry{Pause: time.Millisecond, PauseMax: time.Millisecond}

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

func call(name string) triumvir.Call { return triumvir.Call{Name: name, Do: returning(name, nil)} }

// givesUp is the same test for a cluster and for the fake.
func givesUp(t *testing.T, client *triumvir.Client, retry triumvir.Retry, attempts int) {
	keys, refunds := make(chan string, 100), make(chan *Attempt, 100)
	ctx, order := workingWith(t, client, triumvir.Call{
		Name: "charge", Retry: retry, Timeout: time.Minute,
		Do:   func(_ Context, a *Attempt) (any, error) { keys <- a.Key(); return nil, errors.New("no answer") },
		Undo: func(_ Context, a *Attempt) error { refunds <- a; return nil },
	}, call("ship"))
	equal(t, must(must(order.Start(ctx, "1", nil)).Wait(ctx)), "undone")
	if len(keys) != attempts || len(refunds) != 1 {
		t.Fatal(len(keys), "attempts, and compensations:", len(refunds))
	}
	refund := <-refunds
	equal(t, []bool{refund.GivenUp(), refund.StepKey() == <-keys, refund.StepKey() == refund.Key()}, []bool{true, true, false})
	fails(t, refund.ResultOf("charge", new(any)), nil, "was given up")
}
