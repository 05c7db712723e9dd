package tests

// What support and operations need from sagas: cancels, schedules, searches and traces.

import (
	"context"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirtest"
)

// testServer is for the tests that use no database.
func testServer(t *testing.T) (*triumvirtest.Server, *triumvir.Saga, Context) {
	onlyWithPostgres(t)
	server := triumvirtest.NewServer(t)
	return server, server.Client(nil).Saga("order"), limited(t)
}

func TestTheRetryOfACancelSparesTheSuccessor(t *testing.T) {
	onlyWithPostgres(t)
	ctx, kind := limited(t), newKind()
	cart := client.Saga(kind)
	work(t, cart, triumvir.Plan{Steps: steps(triumvir.Wait{Name: "gate"}, triumvir.WaitAny{Name: "change", Signals: []string{"add"}})})
	saga := must(cart.Start(ctx, "1", "first"))
	reaches(t, saga, "waiting")
	var isLost atomic.Bool
	lossy := throughGateway(t, triumvir.Config{}, func(p passage) (int, string) {
		if status, answer := p.forward(); isLost.Swap(true) {
			return status, answer
		}
		reaches(t, saga, "undone")
		must(cart.SignalOrStart(ctx, "1", triumvir.Signal{Name: "add"}, "second"))
		reaches(t, saga, "waiting")
		return 0, ""
	}).Saga(kind).Handle("1")
	must(lossy.Cancel(ctx))
	now := must(saga.Describe(ctx))
	equal(t, []string{string(now.Input), now.State, now.Cancel}, []string{`"second"`, "waiting", ""})
	equal(t, must(lossy.Cancel(ctx)).Cancel, "accepted")
	reaches(t, saga, "undone")
}

func TestThePoliciesAndThePauseOfASchedule(t *testing.T) {
	server, job, ctx := testServer(t)
	server.Work(job, triumvir.Plan{Steps: steps(triumvir.Wait{Name: "end"})})
	after := func(hours time.Duration) []triumvir.SagaDescription {
		server.Advance(hours * time.Hour)
		return must(job.Find(ctx, triumvir.Search{}))
	}
	plain := triumvir.Schedule{Name: "hourly", Cron: "0 * * * *"}
	safe := triumvir.Schedule{Name: plain.Name, Cron: plain.Cron, Overlap: triumvir.OverlapSkip, CatchUp: 10 * time.Minute}
	ok(t, job.Schedule(ctx, safe))
	open := after(3)
	equal(t, len(open), 1)
	ok(t, job.PauseSchedule(ctx, "hourly"))
	ok(t, job.Schedule(ctx, plain))
	now := must(job.Schedules(ctx))[0]
	equal(t, []any{now.Overlap, now.CatchUpMillis, now.Paused, now.Last, now.LeftOutMillis > 0},
		[]any{triumvir.OverlapSkip, int64(600_000), true, open[0].Name, true})
	must(job.Handle(strings.TrimPrefix(open[0].Name, "order/")).Signal(ctx, "end", nil))
	equal(t, len(after(3)), 1)
	ok(t, job.ResumeSchedule(ctx, "hourly"))
	equal(t, len(after(3)), 2)
	fails(t, job.PauseSchedule(ctx, "missing"), triumvir.ErrRefused, "")
	safe.Overlap, plain.CatchUp = "never", time.Nanosecond
	fails(t, job.Schedule(ctx, safe), triumvir.ErrRefused, "never|overlap")
	fails(t, job.Schedule(ctx, plain), triumvir.ErrRefused, "catch")
}

func TestFind(t *testing.T) {
	server, order, ctx := testServer(t)
	server.Work(order, triumvir.Plan{Steps: steps(triumvir.Wait{Name: "end"})})
	const ann = "ann+é &/"
	for _, key := range []string{ann + "2", "bob", ann + "3", ann + "1"} {
		must(order.Start(ctx, key, nil))
		server.Advance(time.Second)
	}
	must(order.Handle(ann+"3").Signal(ctx, "end", nil))
	server.Advance(0)
	search := triumvir.Search{Prefix: ann, Limit: 2}
	for _, want := range [][]string{{"1 waiting", "3 done"}, {"2 waiting"}, nil} {
		var got []string
		for _, saga := range must(order.Find(ctx, search)) {
			got, search.After = append(got, strings.TrimPrefix(saga.Name, "order/"+ann)+" "+saga.State), &saga
		}
		equal(t, got, want)
	}
	fails(t, errorOf(order.Find(ctx, triumvir.Search{Limit: 1001})), triumvir.ErrRefused, "limit")
}

func TestAStepRunsInTheTraceOfItsStart(t *testing.T) {
	const parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	type key struct{}
	server, _, ctx := testServer(t)
	current := func(ctx Context) string { text, _ := ctx.Value(key{}).(string); return text }
	own := must(triumvir.New(triumvir.Config{
		Replicas: server.Replicas,
		Trace:    func(ctx Context, header http.Header) { header.Set("traceparent", current(ctx)) },
		ContinueTrace: func(ctx Context, header http.Header) Context {
			return context.WithValue(ctx, key{}, header.Get("traceparent"))
		},
	}))
	order, traced := own.Saga("order"), context.WithValue(ctx, key{}, parent)
	must(order.Start(traced, "start", nil))
	must(order.Start(ctx, "none", nil))
	must(order.SignalOrStart(traced, "signal", triumvir.Signal{Name: "end"}, nil))
	ok(t, own.Transact(traced, func(ctx Context, _ *Transaction) error { return errorOf(order.Start(ctx, "bound", nil)) }))
	look := triumvir.Step{Name: "look", Do: func(ctx Context, a *Attempt) (any, error) {
		if a.SagaKey() == "start" {
			must(order.Start(ctx, "by a step", nil))
		}
		return a.Traceparent() + current(ctx), nil
	}}
	// The one slot must not carry a trace over to the next saga.
	server.Work(order, triumvir.Plan{Concurrency: 1, Steps: steps(look, triumvir.Wait{Name: "end"})})
	server.Advance(0)
	for name, want := range map[string]string{"start": parent, "none": "", "signal": parent, "bound": parent, "by a step": parent} {
		equal(t, name+string(must(order.Handle(name).Describe(ctx)).Results["look"]), name+`"`+want+want+`"`)
	}
}
