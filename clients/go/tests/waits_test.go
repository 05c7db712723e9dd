package tests

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/tuning"
	"triumvir.dev/triumvir/tests/internal/libraries"
)

// Callers that enter two databases in both orders make progress.

// wideShop has a connection in its pools for each caller. More text follows its DSNs.
func wideShop(t *testing.T, library libraries.Library, more string) *shop {
	return newShop(t, libraries.Library{Open: func(dsn string, _ int) libraries.Database { return library.Open(dsn+more, 24) }})
}

// crosswise runs a statement in both databases for each caller. The first attempts pause in between, until so many
// have come that far.
func (s *shop) crosswise(callers int, meeting int32, statement func(caller int) string) {
	var all errgroup.Group
	var halfway atomic.Int32
	ctx := limited(s.t)
	for caller := range callers {
		both, text := []Handle{s.orders.Handle, s.stock.Handle}, statement(caller)
		all.Go(func() error {
			return s.Transact(ctx, func(ctx Context, _ *Transaction) error {
				if err := both[caller%2].Exec(ctx, text); err != nil {
					return err
				}
				for halfway.Add(1); halfway.Load() < meeting && ctx.Err() == nil; {
					time.Sleep(time.Millisecond)
				}
				return both[1-caller%2].Exec(ctx, text)
			})
		})
	}
	ok(s.t, all.Wait())
}

func TestWaitsBehindAPoolerEnd(t *testing.T) {
	onlyWithPostgres(t)
	defer func() { tuning.PoolTimeout = patientPools }()
	tuning.PoolTimeout = 500 * time.Millisecond
	eachDriver(t, func(t *testing.T, s *shop) {
		pooler, _ := startPooler(t, "3")
		s = wideShop(t, s.library, pooler)
		var rows []row
		s.crosswise(8, 6, func(caller int) string { rows = append(rows, newRow()); return rows[caller].insert() })
		for _, r := range rows {
			r.isEverywhere(t)
		}
	})
}

func TestTheWaitForTheFirstDatabaseEndsWithThePatience(t *testing.T) {
	onlyWithPostgres(t)
	eachDriver(t, func(t *testing.T, s *shop) {
		pooler, holder := startPooler(t, "1")
		must(holder.Exec(t.Context(), "begin"))
		defer holder.Close(t.Context())
		s = wideShop(t, s.library, pooler)
		config := s.config()
		config.Patience = 500 * time.Millisecond
		fails(t, hastily(func() error {
			return must(triumvir.New(config)).Transact(limited(t), s.ignoring("select 1"))
		}), triumvir.ErrConflict, "Patience")
	})
}

// A bank has one row in each database. The first transfers in the two directions deadlock.
type bank struct {
	*shop
	halfway atomic.Int32
}

func newBank(t *testing.T) *bank {
	for _, name := range databases {
		execute(name, "drop table if exists balances", "create table balances (n int)", "insert into balances values (0)")
	}
	return &bank{shop: wideShop(t, libraries.All[0], "")}
}

func (b *bank) transfer(ctx Context, caller int) error {
	for i := range 2 {
		if err := []Handle{b.orders.Handle, b.stock.Handle}[(caller+i)%2].Exec(ctx, "update balances set n = n + 1"); err != nil {
			return err
		}
		time.Sleep(20 * time.Millisecond)
		for b.halfway.Add(1); b.halfway.Load() < 2 && ctx.Err() == nil; {
			time.Sleep(time.Millisecond)
		}
	}
	return nil
}

func (b *bank) allCommit(callers int, run func(ctx Context, caller int) error) {
	var all errgroup.Group
	ctx := limited(b.t)
	for caller := range callers {
		all.Go(func() error { return run(ctx, caller) })
	}
	ok(b.t, all.Wait())
	b.hasCommitted(callers)
}

func (b *bank) hasCommitted(callers int) {
	settle(b.t)
	for _, name := range databases {
		equal(b.t, hasRow(name, fmt.Sprint("select 1 from balances where n = ", callers)), true)
	}
}

func TestTransfersInBothDirectionsAllSucceed(t *testing.T) {
	b := newBank(t)
	b.allCommit(24, func(ctx Context, caller int) error {
		return b.Transact(ctx, func(ctx Context, _ *Transaction) error { return b.transfer(ctx, caller) })
	})
}

func TestSteadyTransfersRecoverFromACollision(t *testing.T) {
	b := newBank(t)
	var all errgroup.Group
	var early atomic.Int32
	ctx, callers := limited(t), 0
	// The load outlasts the first 24 transfers, so they cannot just wait for its end.
	for ; callers < 64 || early.Load() < 24; callers++ {
		caller := callers
		all.Go(func() error {
			if caller < 24 {
				defer early.Add(1)
			}
			return b.Transact(ctx, func(ctx Context, _ *Transaction) error { return b.transfer(ctx, caller) })
		})
		if caller >= 3 {
			time.Sleep(500 * time.Millisecond)
		}
	}
	ok(t, all.Wait())
	b.hasCommitted(callers)
}

func TestTransfersAsStepsAllSucceed(t *testing.T) {
	b := newBank(t)
	kind := b.Saga(newKind())
	work(t, kind, triumvir.Plan{Concurrency: 24, Steps: steps(triumvir.Step{
		Name: "transfer", Retry: triumvir.Retry{Attempts: 5},
		Do: func(ctx Context, a *Attempt) (any, error) {
			return nil, b.transfer(ctx, must(strconv.Atoi(a.SagaKey())))
		},
	})})
	b.allCommit(24, func(ctx Context, caller int) error {
		return errorOf(must(kind.Start(ctx, fmt.Sprint(caller), nil)).Wait(ctx))
	})
}

// timeOut fails at orders, after it has entered stock.
func (s *shop) timeOut(ctx Context) error {
	statement := either("do $$begin raise sqlstate '55P03'; end$$", "signal sqlstate 'HY000' set mysql_errno = 1205")
	return cmp.Or(s.orders.Exec(ctx, "select 1"), s.stock.Exec(ctx, "select 1"), s.orders.Exec(ctx, statement))
}

// withTurns returns a client whose requests for turns get these answers, and the last one from then on.
func (s *shop) withTurns(answers ...string) (own *triumvir.Client, paths, reports *diary) {
	paths, reports = &diary{}, &diary{}
	var count atomic.Int32
	return throughGateway(s.t, s.config(), func(p passage) (int, string) {
		if !strings.HasPrefix(p.URL.Path, "/v1/turns/") || p.Method != "PUT" {
			return p.forward()
		}
		paths.note(p.URL.Path)
		reports.note(regexp.MustCompile(`"entered[^}]*`).FindString(string(p.body)))
		time.Sleep(20 * time.Millisecond)
		return 200, answers[min(len(answers), int(count.Add(1)))-1]
	}), paths, reports
}

func TestATurnKeepsItsPlaceAndOnlyJammedWorkWaits(t *testing.T) {
	s, ctx, failures := plainShop(t), limited(t), 2
	own, paths, reports := s.withTurns(`{"queued": true}`, `{"granted": true}`, `{"jammed_millis": 600000}`, `{"jammed_millis": 0}`)
	jammed := func(ctx Context, _ *Transaction) error {
		if failures--; failures < 0 {
			return nil
		}
		return s.timeOut(ctx)
	}
	ok(t, own.Transact(ctx, jammed))
	failures = 1
	ok(t, own.Transact(ctx, func(ctx Context, _ *Transaction) error { return own.Transact(triumvir.Independent(ctx), jammed) }))
	const report = `"entered":["stock","orders"],"in_turn":`
	equal(t, reports.all(), []string{report + "false", "", report + "true"})
	equal(t, len(paths.all()), 2)
	ok(t, cmp.Or(own.Transact(ctx, jammed), own.Transact(ctx, jammed)))
	equal(t, len(paths.all()), 3)
}

func TestAStopEndsTheWaitForATurn(t *testing.T) {
	s := plainShop(t)
	own, paths, _ := s.withTurns(`{"queued": true}`)
	kind := own.Saga(newKind())
	stop := work(t, kind, triumvir.Plan{Steps: steps(triumvir.Step{Name: "one", Timeout: 5 * time.Minute, Do: func(ctx Context, a *Attempt) (any, error) {
		if a.Failures() > 0 {
			return nil, nil
		}
		return nil, s.timeOut(ctx)
	}})})
	saga := must(kind.Start(limited(t), "1", nil))
	until(t, "the step waits", func() bool { return len(paths.all()) > 0 })
	go stop()
	reaches(t, saga, "done")
}

func TestAStepThatMissesItsTurnInAJamDoesNotRun(t *testing.T) {
	s := plainShop(t)
	own, paths, _ := s.withTurns(`{"queued": true, "jammed_millis": 600000}`)
	kind := own.Saga(newKind())
	var runs atomic.Int32
	work(t, kind, triumvir.Plan{Steps: steps(triumvir.Step{Name: "one", Timeout: 10 * time.Second, Do: func(ctx Context, _ *Attempt) (any, error) {
		runs.Add(1)
		return nil, s.timeOut(ctx)
	}})})
	must(kind.Start(limited(t), "1", nil))
	until(t, "the third attempt waits", func() bool { return len(paths.all()) > 1 })
	equal(t, runs.Load(), int32(1))
}

func TestATurnIsOnlyAdvice(t *testing.T) {
	s := plainShop(t)
	for status, body := range map[int]string{200: `{"granted": false}`, 404: `{"retry": "no"}`, 0: ""} {
		var seen diary
		own := throughGateway(t, s.config(), func(p passage) (int, string) {
			if !strings.HasPrefix(p.URL.Path, "/v1/turns/") {
				return p.forward()
			}
			seen.note(p.Method, regexp.MustCompile(`\["orders.*\]`).FindString(string(p.body)))
			return status, body
		})
		fails(t, own.Transact(limited(t), func(ctx Context, txn *Transaction) error {
			if seen.note("work"); txn.ID() == txn.FirstAttempt() {
				return s.timeOut(ctx)
			}
			return errOutOfStock
		}), errOutOfStock, "")
		equal(t, seen.all(), []string{"work", `PUT ["orders","stock"]`, "work", "DELETE"})
	}
}
