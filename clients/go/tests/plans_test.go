package tests

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"triumvir.dev/triumvir"
)

func TestTwoServices(t *testing.T) {
	onlyWithPostgres(t)
	ctx, order := limited(t), client.Saga(newKind())
	work(t, order, triumvir.Plan{Version: 3, Steps: steps(call("reserve"), triumvir.Elsewhere("charge"), call("ship"))})
	saga := must(order.Start(ctx, "1", nil))
	until(t, "the saga needs the other service", func() bool { return must(saga.Describe(ctx)).Step == "charge" })
	work(t, order, triumvir.Plan{Version: 3, Steps: steps(triumvir.Elsewhere("reserve"), call("charge"), triumvir.Elsewhere("ship"))})
	end := reaches(t, saga, "done")
	equal(t, []int{len(end.Results), end.Version}, []int{3, 3})
}

func TestARollingDeployThatAddsAStep(t *testing.T) {
	onlyWithPostgres(t)
	ctx, name := limited(t), newKind()
	old, log := logging(triumvir.Config{Replicas: cluster.Replicas})
	order := old.Saga(name)
	work(t, order, triumvir.Plan{Steps: steps(call("reserve"), call("ship"))})
	work(t, client.Saga(name), triumvir.Plan{Steps: steps(call("reserve"), call("check"), call("ship"))})
	until(t, "the old worker is told", func() bool { return log.count(" notice=") > 0 })
	for key := range strings.SplitSeq("abcdef", "") {
		equal(t, len(reaches(t, must(order.Start(ctx, key, nil)), "done").Results), 3)
	}
	equal(t, log.count(" notice="), 1)
}

func TestACompensationThatIsDeployedLater(t *testing.T) {
	onlyWithPostgres(t)
	t.Parallel()
	ctx, order, charge := limited(t), client.Saga(newKind()), call("charge")
	stop := work(t, order, triumvir.Plan{Steps: steps(charge, triumvir.Wait{Name: "approved"})})
	saga := must(order.Start(ctx, "1", nil))
	reaches(t, saga, "waiting")
	stop()
	var refunds atomic.Int32
	charge.Undo = func(Context, *Attempt) error { refunds.Add(1); return nil }
	work(t, order, triumvir.Plan{Steps: steps(charge, triumvir.Wait{Name: "approved"})})
	reaches(t, must(order.Start(ctx, "the new worker has claimed", nil)), "waiting")
	must(saga.Cancel(ctx))
	equal(t, must(saga.Wait(ctx)), "undone")
	equal(t, refunds.Load(), 1)
}

func TestACallThatIsGivenUpIsCompensated(t *testing.T) {
	onlyWithPostgres(t)
	givesUp(t, triumvir.Retry{Attempts: 3, Pause: time.Millisecond, PauseMax: time.Millisecond}, 3)
	givesUp(t, triumvir.Retry{Deadline: time.Hour, Pause: 2 * time.Hour}, 1)
}

func TestATerminatedSagaHasEnded(t *testing.T) {
	onlyWithPostgres(t)
	ctx, name := limited(t), newKind()
	saga := must(client.Saga(name).Start(ctx, "1", nil))
	run(t, "triumvir", "saga", "terminate", name+"/1", "--because", "a test", "--replicas", grpcAddresses())
	end, err := saga.Wait(ctx)
	equal(t, end, "terminated")
	fails(t, err, triumvir.ErrTerminated, "")
}

// givesUp expects so many attempts at a call, and then its compensation.
func givesUp(t *testing.T, retry triumvir.Retry, attempts int) {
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
