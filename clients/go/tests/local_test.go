package tests

import (
	"cmp"
	"database/sql"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/libraries"
)

// local is a step at the database that the cluster knows as orders.
func local(do func(Context, *Attempt) (any, error)) triumvir.Local {
	return triumvir.Local{Name: "place", Database: "orders", Do: do, Timeout: time.Minute, Retry: hasty}
}

func markersOf(saga string) (count int) {
	must(0, auditors["orders"].QueryRow("select count(*) from triumvir_step where saga = "+either("$1", "?"), saga).Scan(&count))
	return count
}

func TestLocalStepsWithEachLibrary(t *testing.T) {
	eachShop(t, func(t *testing.T, s *shop) {
		// The cluster does not know this name, and is asked about it only once.
		var questions atomic.Int32
		own := throughGateway(t, triumvir.Config{Databases: map[string]any{"private": s.orders.Registered}}, func(p passage) (int, string) {
			equal(t, p.call == "transactions" && questions.Add(1) > 1, false)
			return p.forward()
		})
		kept, undone, inner, refused := newRow(), newRow(), newRow(), newRow()
		var hooks atomic.Int32
		var sessions [2]string
		const odd = "it's \\ é 😀 $1 ? %s"
		first, second := local(func(ctx Context, a *Attempt) (any, error) {
			fails(t, s.orders.Inner(ctx, func(h Handle) error { return cmp.Or(h.Write(ctx, inner.n()), errOutOfStock) }), errOutOfStock, "")
			return odd, cmp.Or(s.orders.Write(ctx, undone.n()), s.orders.Inner(ctx, func(h Handle) error { return h.Write(ctx, kept.n()) }),
				a.OnCommit(func() { hooks.Add(1) }), s.orders.Ask(ctx, either("select pg_backend_pid()", "select connection_id()"), &sessions[0]))
		}), local(func(ctx Context, a *Attempt) (any, error) {
			return nil, cmp.Or(s.orders.Ask(ctx, either("select pg_backend_pid()", "select connection_id()"), &sessions[1]),
				s.orders.Write(ctx, refused.n()), a.OnCommit(func() { hooks.Add(10) }), triumvir.Refuse(odd))
		})
		first.Database, second.Database, second.Name = "private", "private", "refuse"
		first.Undo = func(ctx Context, _ *Attempt) error {
			return s.orders.Exec(ctx, "delete from t where n = "+undone.text())
		}
		ctx, order := workingWith(t, own, first, second)
		end := reaches(t, must(order.Start(ctx, odd, nil)), "undone")
		contains(t, end.Cause, regexp.QuoteMeta(odd))
		until(t, "the hook has run", func() bool { return hooks.Load() > 0 })
		equal(t, []int{markersOf(end.Name), int(hooks.Load()), len(end.Failed)}, []int{3, 1, 0})
		equal(t, sessions[0], sessions[1])
		kept.isIn(t, "orders")
		for _, r := range []row{undone, inner, refused} {
			r.isNowhere(t)
		}
	})
}

func TestMistakesInLocalSteps(t *testing.T) {
	s, r := plainShop(t), newRow()
	nothing := func(Context) error { return nil }
	mistakes := map[string]triumvir.Work{
		"COMMIT":          s.ignoring("commit"),
		"has failed":      s.ignoring("select nonsense"),
		"work at stock":   func(ctx Context, _ *Transaction) error { s.stock.Write(ctx, r.n()); return nil },
		"a part .* keys":  func(ctx Context, txn *Transaction) error { putKey(ctx, txn); return nil },
		"start of a saga": func(ctx Context, _ *Transaction) error { s.Saga("never").Start(ctx, "1", nil); return nil },
		"use an Outbox": func(_ Context, txn *Transaction) error {
			return txn.Add("events", triumvir.Publish(triumvir.Message{To: "orders", Data: 1}))
		},
		"cannot have Once": func(ctx Context, txn *Transaction) error {
			return txn.In(ctx, "orders", nothing, triumvir.Once("a", "b"))
		},
	}
	// A commit that the package cannot see in the text.
	mistakes["(?i)commit|termination"] = s.ignoring(either("do $$ begin commit; end $$", "create table late (n int)"))
	step := local(func(ctx Context, a *Attempt) (any, error) {
		return nil, cmp.Or(s.orders.Write(ctx, r.n()), mistakes[a.SagaKey()](ctx, a.Transaction))
	})
	step.Retry.Attempts = 1
	ctx, order := workingWith(t, s.Client, step)
	for pattern := range mistakes {
		contains(t, reaches(t, must(order.Start(ctx, pattern, nil)), "undone").Failed[0].Error, pattern)
	}
	r.isNowhere(t)
}

func TestTheTransactionOfALocalStep(t *testing.T) {
	onlyWithPostgres(t)
	eachDriver(t, func(t *testing.T, s *shop) {
		const settings = "select current_setting('idle_in_transaction_session_timeout') || ' ' || current_setting('transaction_isolation')"
		ctx, order := workingWith(t, s.Client, local(func(ctx Context, a *Attempt) (result any, err error) {
			var found string
			return &found, a.In(ctx, "orders", func(ctx Context) error {
				return cmp.Or(s.orders.Exec(ctx, "lock table t in row share mode"), s.orders.Ask(ctx, settings, &found))
			}, triumvir.Isolation(sql.LevelSerializable))
		}))
		contains(t, string(reaches(t, must(order.Start(ctx, "1", nil)), "done").Results["place"]), `^"[1-9]\w+ serializable"`)
		var after string
		ok(t, s.orders.Ask(ctx, settings, &after))
		equal(t, after, "0 read committed")
	})
}

func TestAStepThatChangesItsSchemaKeepsItsMarker(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		ctx, order := workingWith(t, s.Client, local(func(ctx Context, _ *Attempt) (any, error) {
			return nil, s.orders.Exec(ctx, either("set local search_path = tenant", "use information_schema"))
		}))
		end := reaches(t, must(order.Start(ctx, "1", nil)), "done")
		equal(t, []int{markersOf(end.Name), len(end.Failed)}, []int{1, 0})
	})
}

// The first attempt takes the last item, and its report is lost. The second does not even know that it is one.
func TestTheLastItem(t *testing.T) {
	const odd = "it's \\ é 😀"
	for name, c := range map[string]struct {
		second error
		patch  *strings.Replacer
	}{
		"finds the marker first": {errOutOfStock, strings.NewReplacer()},
		"succeeds":               {nil, strings.NewReplacer(`"failures":1`, `"failures":0`)},
		"fails":                  {errOutOfStock, strings.NewReplacer(`"failures":1`, `"failures":0`)},
		"refuses":                {triumvir.Refuse("sold out"), strings.NewReplacer(`"failures":1`, `"failures":0`)},
		"refuses too late": {triumvir.Refuse("sold out"),
			strings.NewReplacer(`"failures":1`, `"failures":0`, `"refusal_undoes":true`, `"refusal_undoes":false`)},
	} {
		t.Run(name, func(t *testing.T) {
			s, rows := plainShop(t), []row{newRow(), newRow()}
			var runs, hooks, commits atomic.Int32
			ctx, order := workingWith(t, throughGateway(t, s.config(), func(p passage) (int, string) {
				if p.call == "commit" && commits.Add(1) == 1 {
					return 400, `{"retry": "no"}`
				}
				status, body := p.forward()
				return status, c.patch.Replace(body)
			}), local(func(ctx Context, a *Attempt) (any, error) {
				run := runs.Add(1) - 1
				return []string{odd, "second"}[run], cmp.Or(
					s.orders.Write(ctx, rows[run].n()), a.OnCommit(func() { hooks.Add(1) }), []error{nil, c.second}[run])
			}))
			end := reaches(t, must(order.Start(ctx, "1", nil)), "done")
			equal(t, string(end.Results["place"]), `"it's \\ é 😀"`)
			equal(t, runs.Load() == 1, name == "finds the marker first")
			until(t, "the first attempt's hook has run", func() bool { return hooks.Load() > 0 })
			equal(t, hooks.Load(), 1)
			rows[0].isIn(t, "orders")
			rows[1].isNowhere(t)
		})
	}
}

func TestAnOldAttemptCommitsNothing(t *testing.T) {
	s, r := plainShop(t), newRow()
	old := fmt.Sprint(`"at_millis":`, time.Now().Add(-25*time.Hour).UnixMilli())
	step := local(func(ctx Context, a *Attempt) (any, error) {
		return nil, cmp.Or(s.orders.Write(ctx, r.n()), map[string]error{"refuses": triumvir.Refuse("no")}[a.SagaKey()])
	})
	step.Retry.Pause, step.Retry.PauseMax = time.Hour, 0
	ctx, order := workingWith(t, throughGateway(t, s.config(), func(p passage) (int, string) {
		status, body := p.forward()
		return status, regexp.MustCompile(`"at_millis":\d+`).ReplaceAllString(body, old)
	}), step)
	for _, key := range []string{"succeeds", "refuses"} {
		saga := must(order.Start(ctx, key, nil))
		until(t, "it has failed", func() bool { return must(saga.Describe(ctx)).Failures > 0 })
		now := must(saga.Describe(ctx))
		contains(t, now.Error, "more than a day old")
		equal(t, markersOf(now.Name), 0)
	}
	r.isNowhere(t)
}

func TestExpiredMarkersGo(t *testing.T) {
	s, ctx, name := plainShop(t), limited(t), newKind()
	run := func(key string) {
		work(t, s.Saga(name+key), triumvir.Plan{Steps: steps(local(returning(nil, nil)))})
		reaches(t, must(s.Saga(name+key).Start(ctx, "1", nil)), "done")
	}
	run("-creates-the-table")
	insert := func(kind, saga string, days, count int) {
		var rows []string
		for range count {
			at := time.Now().Add(-time.Duration(days) * 24 * time.Hour).UnixMilli()
			rows = append(rows, fmt.Sprintf("('%d', '%s', %d, '%s', 'place', false, 'null')", newRow(), kind, at, name+saga))
		}
		execute("orders", "insert into triumvir_step values "+strings.Join(rows, ", "))
	}
	insert(name, "expired", 8, 1100)
	insert(name, "young", 6, 1)
	insert("other", "foreign", 8, 1)
	run("")
	until(t, "the expired markers are gone", func() bool { return markersOf(name+"expired") == 0 })
	equal(t, []int{markersOf(name + "young"), markersOf(name + "foreign"), markersOf(name + "/1")}, []int{1, 1, 1})
}

func TestAUserWhoMayNotCreateTheTable(t *testing.T) {
	execute("orders", "drop table if exists triumvir_step")
	narrow := libraries.All[0].Open(either(dsn("orders")+" user=narrow", strings.Replace(dsn("orders"), "app@", "shop@", 1)), 1)
	t.Cleanup(narrow.Close)
	step := local(returning(nil, nil))
	step.Retry.PauseMax = 50 * time.Millisecond
	own := must(triumvir.New(triumvir.Config{Replicas: cluster.Replicas, Databases: map[string]any{"orders": narrow.Registered}}))
	ctx, order := workingWith(t, own, step)
	saga := must(order.Start(ctx, "1", nil))
	until(t, "it has failed", func() bool { return must(saga.Describe(ctx)).Failures > 0 })
	_, create, isClear := strings.Cut(must(saga.Describe(ctx)).Error, "grant SELECT, INSERT and DELETE on it: ")
	if !isClear {
		t.Fatal(must(saga.Describe(ctx)).Error)
	}
	execute("orders", create, "grant select, insert, delete on triumvir_step to "+either("narrow", "shop"))
	equal(t, must(saga.Wait(ctx)), "done")
}

func TestAHangingLocalStepLosesItsConnection(t *testing.T) {
	t.Parallel()
	s, r, release := plainShop(t), newRow(), make(chan bool)
	var hasHung atomic.Bool
	late := make(chan error, 1)
	step := local(func(ctx Context, a *Attempt) (any, error) {
		if err := s.orders.Write(ctx, r.n()); err != nil || hasHung.Swap(true) {
			return nil, err
		}
		hangsHere(release)
		late <- s.orders.Write(ctx, -r.n())
		return nil, nil
	})
	step.Timeout = 300 * time.Millisecond
	ctx, order := workingWith(t, s.Client, step)
	equal(t, must(must(order.Start(ctx, "1", nil)).Wait(ctx)), "done")
	close(release)
	equal(t, <-late != nil, true)
	r.isIn(t, "orders")
	(-r).isNowhere(t)
}

func TestTheClusterHandsOutTheStatementsForMarkers(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		var asked atomic.Int32
		ctx, order := workingWith(t, throughGateway(t, s.config(), func(p passage) (int, string) {
			status, body := p.forward()
			if p.call == "markers" {
				asked.Add(1)
				return status, strings.ReplaceAll(body, "{step}", "'handed-out'")
			}
			return status, body
		}), local(returning(nil, nil)))
		for _, key := range []string{"1", "2"} {
			name := reaches(t, must(order.Start(ctx, key, nil)), "done").Name
			equal(t, markersOf(name), 1)
			equal(t, hasRow("orders", "select 1 from triumvir_step where step = 'handed-out' and saga = '"+name+"'"), true)
		}
		equal(t, asked.Load(), 1)
	})
}

func TestAKeyThatIsNotPlainReachesNoStatement(t *testing.T) {
	w := inCluster(t)
	w.Client = throughGateway(t, w.config(), func(p passage) (int, string) {
		status, body := p.forward()
		return status, strings.ReplaceAll(body, `"key":"`, `"key":"it's`)
	})
	step := local(returning(nil, nil))
	step.Retry = triumvir.Retry{Pause: time.Hour}
	contains(t, w.failure(w.start(w.kind(step), "1")).Failed[0].Error, `cannot have "it's.* as its \{id\}`)
}
