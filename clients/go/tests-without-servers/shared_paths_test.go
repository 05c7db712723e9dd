package tests

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirtest"
)

// A world is a shop with the cluster, or with a fake.
type world struct {
	*shop
	ctx  Context
	fake *triumvirtest.Fake
}

func (w world) kind(steps ...triumvir.AnyStep) *triumvir.Saga {
	_, kind := workingWith(w.t, w.Client, steps...)
	return kind
}

// reaches lets the fake's time pass, too.
func (w world) reaches(saga *triumvir.SagaHandle, state string) triumvir.SagaDescription {
	w.t.Helper()
	if w.fake != nil {
		until(w.t, "the saga is "+state, func() bool {
			w.fake.Advance(10 * time.Millisecond)
			return must(saga.Describe(w.ctx)).State == state
		})
	}
	return reaches(w.t, saga, state)
}

func (w world) start(kind *triumvir.Saga, key string) *triumvir.SagaHandle {
	return must(kind.Start(w.ctx, key, nil))
}

// A diary has what functions have seen. It leaves out an entry that repeats the last, as a further attempt does.
type diary struct {
	mu      sync.Mutex
	entries []string
}

func (d *diary) note(words ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.entries = slices.Compact(append(d.entries, strings.TrimSpace(fmt.Sprintln(words...))))
}

func (d *diary) all() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.entries)
}

func choosing(name string, choose func(*Attempt) error) triumvir.Step {
	return triumvir.Step{Name: name, Do: func(_ Context, a *Attempt) (any, error) { return name, choose(a) }}
}

func earlier[T any](a *Attempt, step string) (result T) {
	must(0, a.ResultOf(step, &result))
	return result
}

func compact(text json.RawMessage) string { return string(must(json.Marshal(text))) }

func TestAResultReplacesTheEarlierOne(t *testing.T) {
	inBothWorldsOnce(t, func(t *testing.T, w world) {
		loop := triumvir.Call{Name: "again", Do: func(_ Context, a *Attempt) (_ any, err error) {
			if a.Visit() < 70 {
				err = a.GoTo("again")
			}
			return strings.Repeat("a", 16_000), err
		}}
		saga := w.start(w.kind(loop), "1")
		stuck := w.reaches(saga, "stuck")
		contains(t, stuck.Stuck, "1 MiB")
		equal(t, stuck.Visit, 68)
		must(saga.Cancel(w.ctx))
		w.reaches(saga, "undone")
		loop.Pivot = true
		equal(t, w.reaches(w.start(w.kind(loop), "1"), "done").Timeline[0].Visit, 70)
	})
}

func TestAnOpenSagaTakesTheSignalsThatALaterPlanAdds(t *testing.T) {
	inBothWorldsOnce(t, func(t *testing.T, w world) {
		cart := w.Client.Saga(newKind())
		deploy := func(version int, signal string) (stop func()) {
			return work(t, cart, triumvir.Plan{Version: version, Steps: steps(
				triumvir.WaitAny{Name: "change", Signals: []string{signal}},
				choosing("update", func(a *Attempt) error { return a.GoTo("change") }),
			)})
		}
		stop, saga := deploy(1, "add"), w.start(cart, "1")
		w.reaches(saga, "waiting")
		fails(t, errorOf(saga.Signal(w.ctx, "remove", nil)), triumvir.ErrRefused, "")
		stop()
		deploy(2, "remove")
		w.reaches(w.start(cart, "2"), "waiting")
		for _, name := range []string{"remove", "add"} {
			must(saga.Signal(w.ctx, name, nil))
			until(t, "it has taken "+name, func() bool {
				return strings.Contains(string(must(saga.Describe(w.ctx)).Results["change"]), name)
			})
		}
	})
}

func TestTimers(t *testing.T) {
	inBothWorldsOnce(t, func(t *testing.T, w world) {
		const delay = 100 * time.Millisecond
		order := w.kind(
			triumvir.Step{Name: "set", Do: func(_ Context, a *Attempt) (any, error) {
				return a.Now(), cmp.Or(a.WakeAfter(time.Hour), a.WakeAt(a.Now().Add(delay)))
			}},
			triumvir.Wait{Name: "answer", Otherwise: "none"},
			choosing("sleep", func(a *Attempt) error {
				equal(t, a.Now().Sub(earlier[time.Time](a, "set")) >= delay, true)
				return a.WakeAfter(map[string]time.Duration{"short": delay, "long": 1000 * time.Hour}[a.SagaKey()])
			}),
			choosing("end", func(a *Attempt) error {
				equal(t, a.Now().Sub(earlier[time.Time](a, "set")) >= 2*delay, true)
				return a.End()
			}),
			call("skipped"))
		long := w.start(order, "long")
		end := w.reaches(w.start(order, "short"), "done")
		equal(t, []string{string(end.Results["answer"]), string(end.Results["skipped"])}, []string{`"none"`, ""})
		until(t, "it sleeps", func() bool { return w.reaches(long, "waiting").Step == "end" })
		must(long.Cancel(w.ctx))
		w.reaches(long, "undone")
	})
}

func TestChildren(t *testing.T) {
	inBothWorldsOnce(t, func(t *testing.T, w world) {
		var undone diary
		parcel := w.kind(triumvir.Call{
			Name: "label",
			Do: func(_ Context, a *Attempt) (any, error) {
				var item string
				must(0, a.Input(&item))
				contains(t, a.Parent(), "^order-")
				return item, map[string]error{"refused": triumvir.Refuse("too heavy"), "slow": triumvir.Later(1000 * time.Hour)}[item]
			},
			Undo: func(_ Context, a *Attempt) error { undone.note(a.SagaKey()); return nil },
		})
		start := func(key string, join triumvir.Join, items ...string) *triumvir.SagaHandle {
			split := choosing("split", func(a *Attempt) (err error) {
				for _, item := range items {
					err = cmp.Or(err, a.StartChild(parcel, key+" "+item, item))
				}
				return err
			})
			split.Undo = func(Context, *Attempt) error { undone.note(key); return nil }
			join.Name = "labels"
			return w.start(w.kind(split, join, triumvir.Wait{Name: "paid"}), key)
		}
		joined := func(saga *triumvir.SagaHandle) (now triumvir.SagaDescription) {
			until(t, "it has joined", func() bool { now = w.reaches(saga, "waiting"); return now.Step == "paid" })
			return now
		}

		saga := start("cancelled", triumvir.Join{}, "book")
		now, child := joined(saga), must(parcel.Handle("cancelled book").Describe(w.ctx))
		equal(t, now.Children, []triumvir.Child{{Name: child.Name, Step: "split", Visit: 1, State: "finished"}})
		equal(t, []any{child.State, child.Finished, child.Parent}, []any{"waiting", true, now.Name})
		fails(t, errorOf(parcel.Handle("cancelled book").Cancel(w.ctx)), triumvir.ErrRefused, "")
		must(saga.Cancel(w.ctx))
		equal(t, w.reaches(saga, "undone").Children[0].State, "undone")
		equal(t, undone.all(), []string{"cancelled book", "cancelled"})

		w.reaches(start("refused", triumvir.Join{}, "book", "refused"), "undone")
		equal(t, must(parcel.Handle("refused book").Describe(w.ctx)).State, "undone")

		saga = start("lenient", triumvir.Join{Otherwise: false}, "book", "refused", "lamp")
		equal(t, compact(joined(saga).Results["labels"]), `["book",false,"lamp"]`)
		must(saga.Signal(w.ctx, "paid", nil))
		w.reaches(parcel.Handle("lenient lamp"), "done")

		saga = start("late", triumvir.Join{Within: 100 * time.Millisecond, Otherwise: json.RawMessage("null")}, "slow")
		equal(t, compact(joined(saga).Results["labels"]), `[null]`)
		equal(t, must(parcel.Handle("late slow").Describe(w.ctx)).State, "undone")

		contains(t, w.reaches(start("lenient", triumvir.Join{}, "book"), "stuck").Stuck, "lenient book")
	})
}

func TestARunningChildHasPassedItsPivot(t *testing.T) {
	inBothWorldsOnce(t, func(t *testing.T, w world) {
		firm := call("firm")
		firm.Pivot = true
		child := w.kind(firm, triumvir.Wait{Name: "end"})
		parent := w.kind(choosing("split", func(a *Attempt) error { return a.StartChild(child, a.SagaKey(), nil) }),
			triumvir.Wait{Name: "gate"}, triumvir.Join{Name: "all", Within: time.Millisecond, Otherwise: "none"})
		late, undone := w.start(parent, "late"), w.start(parent, "undone")
		for _, saga := range []*triumvir.SagaHandle{late, undone, child.Handle("late"), child.Handle("undone")} {
			w.reaches(saga, "waiting")
		}
		must(undone.Cancel(w.ctx))
		contains(t, w.reaches(undone, "stuck").Stuck, "/undone cannot be undone: it has passed its pivot$")
		must(late.Signal(w.ctx, "gate", nil))
		contains(t, w.reaches(late, "stuck").Stuck, "/late is late, and cannot be undone")
		must(child.Handle("late").Signal(w.ctx, "end", 7))
		equal(t, must(late.Wait(w.ctx)), "done")
		equal(t, compact(must(late.Describe(w.ctx)).Results["all"]), "[7]")
	})
}
