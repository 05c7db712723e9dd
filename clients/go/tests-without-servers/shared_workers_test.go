package tests

import (
	"cmp"
	"context"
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

// beating sends heartbeats for this time, or until one fails.
func beating(ctx Context, a *Attempt, progress any, duration time.Duration) (err error) {
	for end := time.Now().Add(duration); err == nil && time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		err = cmp.Or(a.Heartbeat(ctx, progress), ctx.Err())
	}
	return err
}
