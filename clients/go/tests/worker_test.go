package tests

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/libraries"
)

// A journal is a log that a test can read.
type journal struct {
	mu   sync.Mutex
	text []byte
}

func (j *journal) Write(text []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.text = append(j.text, text...)
	return len(text), nil
}

func (j *journal) count(text string) int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return strings.Count(string(j.text), text)
}

func logging(config triumvir.Config) (*triumvir.Client, *journal) {
	log := &journal{}
	config.Logger = slog.New(slog.NewTextHandler(log, nil))
	return must(triumvir.New(config)), log
}

func grpcAddresses() string {
	address := netip.MustParseAddrPort(cluster.Replicas[0])
	return fmt.Sprint(address.Addr(), ":", address.Port()-100)
}

func TestTheCommitBringsTheNextAttempt(t *testing.T) {
	onlyWithPostgres(t)
	var claimed, leased atomic.Int32
	ctx, order := workingWith(t, throughGateway(t, triumvir.Config{}, func(p passage) (int, string) {
		status, body := p.forward()
		if strings.Contains(p.URL.Path, "/claims/") && strings.Contains(body, `"id"`) && claimed.Add(1) == 1 {
			return 0, "" // The same claim gets this attempt again, long before its lease or its timeout ends.
		}
		leased.Add(int32(strings.Count(body, `"lease_millis":60000`)))
		return status, body
	}), call("a"), triumvir.Step{Name: "b", Do: returning(nil, nil)}, call("c"))
	// A leader that is slow answers a commit without the next attempt.
	until(t, "a saga has needed only its first claim", func() bool {
		claimed.Store(0)
		leased.Store(0)
		equal(t, len(reaches(t, must(order.Start(ctx, newRow().text(), nil)), "done").Failed), 0)
		return claimed.Load() == 2 && leased.Load() == 3
	})
}

func TestLeases(t *testing.T) {
	onlyWithPostgres(t)
	t.Parallel()
	var renewals atomic.Int32
	var isCut atomic.Bool
	order := throughGateway(t, triumvir.Config{}, func(p passage) (int, string) {
		if p.call == "renew" && isCut.Load() {
			return 0, ""
		} else if p.call == "renew" {
			defer renewals.Add(1)
		}
		return p.forward()
	}).Saga(newKind())
	ctx, causes := limited(t), make(chan error, 100)
	running, stop := context.WithCancel(ctx)
	stopped := make(chan bool)
	defer func() { stop(); isCut.Store(false); <-stopped }() // Its last report needs the gateway.
	workers.Go(func() error {
		defer close(stopped)
		return order.Work(running, triumvir.Plan{Concurrency: 1, Lease: time.Second, Worker: "ann", Steps: steps(triumvir.Call{
			Name: "slow", Timeout: 5 * time.Minute, Do: func(ctx Context, _ *Attempt) (any, error) {
				stop() // A worker that stops renews, too.
				<-ctx.Done()
				causes <- context.Cause(ctx)
				return nil, ctx.Err()
			},
		})})
	})
	saga := must(order.Start(ctx, "1", nil))
	until(t, "the attempt has outlasted its lease", func() bool { return renewals.Load() > 5 || len(causes) > 0 })
	if now := must(saga.Describe(ctx)); now.Failures == 0 { // Unless the machine has stood still for a second.
		equal(t, now.Worker, "ann")
	}
	isCut.Store(true)
	until(t, "the lease has ended", func() bool { return must(saga.Describe(ctx)).Failures > 0 })
	isCut.Store(false)
	until(t, "the function is told", func() bool { return len(causes) > 0 })
	fails(t, <-causes, nil, "taken the attempt back")
	equal(t, renewals.Load() > 0, true)
}

func hangsHere(release chan bool) { <-release }

func TestHangingCallsDoNotUseUpTheWorker(t *testing.T) {
	onlyWithPostgres(t)
	t.Parallel()
	own, log := logging(triumvir.Config{Replicas: cluster.Replicas})
	ctx, order, release := limited(t), own.Saga(newKind()), make(chan bool)
	defer close(release)
	var hung atomic.Int32
	stop := work(t, order, triumvir.Plan{Concurrency: 1, Steps: steps(triumvir.Call{
		Name: "charge", Timeout: 200 * time.Millisecond, Retry: triumvir.Retry{PauseMax: 100 * time.Millisecond},
		Do: func(_ Context, a *Attempt) (any, error) {
			if a.SagaKey() == "hangs" {
				hung.Add(1)
				hangsHere(release)
			}
			return nil, nil
		},
	})})
	saga := must(order.Start(ctx, "hangs", nil))
	until(t, "the saga has its share", func() bool { return strings.Contains(must(saga.Describe(ctx)).Error, "3 earlier runs") })
	equal(t, must(must(order.Start(ctx, "other", nil)).Wait(ctx)), "done")
	stop()
	equal(t, hung.Load(), 3)
	equal(t, log.count("is abandoned") >= 3 && log.count("tests.hangsHere") >= 3, true)
}

func TestAbandonedFunctionsAreBounded(t *testing.T) {
	t.Parallel()
	onlyWithPostgres(t)
	own, log := logging(triumvir.Config{Replicas: cluster.Replicas})
	ctx, order, release := limited(t), own.Saga(newKind()), make(chan bool)
	var hung atomic.Int32
	work(t, order, triumvir.Plan{Concurrency: 1, Steps: steps(triumvir.Call{
		Name: "charge", Timeout: 100 * time.Millisecond, Retry: triumvir.Retry{Pause: time.Hour},
		Do: func(Context, *Attempt) (any, error) { hung.Add(1); hangsHere(release); return nil, nil },
	})})
	for key := range 10 {
		must(order.Start(ctx, fmt.Sprint(key), nil))
	}
	until(t, "the worker is full", func() bool { return log.count("claims nothing") > 0 })
	must(order.Start(ctx, "takes some time", nil))
	equal(t, hung.Load(), 8)
	close(release)
	until(t, "it goes on", func() bool { return hung.Load() > 8 })
}

func TestFailuresThatNoRetryCures(t *testing.T) {
	s, r := plainShop(t), newRow()
	once := func(ctx Context, txn *Transaction) error {
		return txn.In(ctx, "orders", func(ctx Context) error { return s.orders.Write(ctx, r.n()) }, triumvir.Once("fatal", r.text()))
	}
	ok(t, s.Transact(t.Context(), once))
	duplicate := func(ctx Context, _ *Attempt) (any, error) { return nil, s.orders.Write(ctx, r.n()) }
	for pattern, c := range map[string]struct {
		step     triumvir.AnyStep
		failures int
	}{
		"no JSON":        {triumvir.Call{Name: "a", Do: returning(func() {}, nil)}, 1},
		"store it else":  {triumvir.Local{Name: "a", Database: "orders", Do: returning(strings.Repeat("a", 9000), nil)}, 1},
		"already done":   {triumvir.Step{Name: "a", Do: func(ctx Context, a *Attempt) (any, error) { return nil, once(ctx, a.Transaction) }}, 1},
		"[dD]uplicate":   {triumvir.Step{Name: "a", Do: duplicate, Retry: hasty}, 3},
		"[Dd]uplicate .": {triumvir.Local{Name: "a", Database: "orders", Do: duplicate, Retry: hasty}, 3},
	} {
		ctx, order := workingWith(t, s.Client, c.step, call("b"))
		saga := must(order.Start(ctx, "1", strings.Repeat("a", 9000)))
		stuck := reaches(t, saga, "stuck")
		contains(t, stuck.Stuck, pattern)
		equal(t, len(stuck.Failed), c.failures)
		must(saga.Cancel(ctx))
		equal(t, must(saga.Wait(ctx)), "undone")
	}
}

func TestFailedAttemptsHaveTheirTraceback(t *testing.T) {
	onlyWithPostgres(t)
	ctx, order := working(t, triumvir.Step{Name: "place", Retry: hasty, Do: func(_ Context, a *Attempt) (any, error) {
		if a.Failures() == 0 {
			panic("a bug")
		} else if a.Failures() == 1 {
			return nil, fmt.Errorf("placing: %w", errorOf(os.Open("/no/such/file")))
		}
		return nil, nil
	}}, triumvir.Wait{Name: "approved"})
	failed := reaches(t, must(order.Start(ctx, "1", nil)), "waiting").Failed
	if len(failed) != 2 {
		t.Fatal(failed)
	}
	equal(t, failed[0].Error, "panic: a bug")
	contains(t, failed[0].Traceback, "worker_test.go")
	contains(t, failed[1].Traceback, `placing.*\ncaused by \*fs.PathError`)
	contains(t, fmt.Sprint(failed[1].Step, " ", failed[1].Number, " ", failed[1].Worker), fmt.Sprint("^place 2 .*:", os.Getpid(), "$"))
	equal(t, failed[1].BeganMillis > 0 && failed[1].EndedMillis >= failed[1].BeganMillis && failed[1].Transaction != "", true)
}

func TestAStepMayOutlastOrphanAfter(t *testing.T) {
	t.Parallel()
	onlyWithPostgres(t)
	execute("orders", "drop database if exists slow with (force)", "create database slow")
	background(t, "env", "TRIUMVIR_ADAPTERS_ORPHAN_AFTER=1s", must(exec.LookPath("triumvir")), "server", "--replica", "1",
		"--initial-cluster", "1="+spareAddress(1), "--listen", spareAddress(1), "--http-listen", spareAddress(2), "--data", t.TempDir(),
		"--vote-timeout", "1m", "--away-after", "1m", "--database", os.ExpandEnv("slow=postgres://$PGUSER@$PGHOST:$PGPORT/slow"))
	db := libraries.All[0].Open(dsn("slow"), 1)
	defer db.Close()
	own := must(triumvir.New(triumvir.Config{Replicas: []string{spareAddress(2)}, Databases: map[string]any{"slow": db.Registered}}))
	ok(t, db.Exec(t.Context(), "create table t (n int)"))
	write := func(ctx Context, _ *Transaction) error { return db.Write(ctx, 1) }
	until(t, "a transaction commits", func() bool { return own.Transact(t.Context(), write) == nil })
	ctx, order := workingWith(t, own, triumvir.Step{Name: "slow", Timeout: time.Minute, Do: func(ctx Context, a *Attempt) (any, error) {
		// Work that is prepared later, and is no step, shows when the time is over.
		const canary = "select from pg_prepared_xacts where database = 'slow' having count(*) > 1"
		prepare := func(id string) error { return own.Join(triumvir.Independent(ctx), id, write) }
		err := cmp.Or(a.Add("slow", triumvir.Prepared()), prepare(a.ID()), prepare(a.ID()[:24]+"000000000000"))
		for err == nil && hasRow("orders", canary) {
			time.Sleep(50 * time.Millisecond)
		}
		return nil, err
	}, Retry: triumvir.Retry{Attempts: 1}})
	equal(t, must(must(order.Start(ctx, "1", nil)).Wait(ctx)), "done")
}
