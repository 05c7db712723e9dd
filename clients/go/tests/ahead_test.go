package tests

// On a busy machine, a run may end after any step. So these tests repeat a saga until it takes the way that they are
// about. Each of those sagas must end as it should.

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"triumvir.dev/triumvir"
)

// chain returns the local steps a, b and c. Each writes the row of the input plus its position, and then calls then.
// It returns one more than the step before it.
func chain(s *shop, then func(a *Attempt, step string) error) (all []triumvir.AnyStep) {
	for at, name := range []string{"a", "b", "c"} {
		step := local(func(ctx Context, a *Attempt) (any, error) {
			var first, before int64
			err := a.Input(&first)
			if at > 0 {
				err = cmp.Or(err, a.ResultOf(string(rune('a'+at-1)), &before))
			}
			return before + 1, cmp.Or(err, s.orders.Write(ctx, row(first+int64(at)).n()), then(a, name))
		})
		step.Name, step.Pivot = name, name == "c"
		step.Undo = func(ctx Context, a *Attempt) error {
			var first int64
			return cmp.Or(a.Input(&first), s.orders.Exec(ctx, fmt.Sprint("delete from t where n = ", first+int64(at))))
		}
		all = append(all, step)
	}
	return all
}

// startChain returns the saga and its first row.
func startChain(ctx Context, order *triumvir.Saga) (*triumvir.SagaHandle, row) {
	first := row(lastRow.Add(3) - 2)
	return must(order.Start(ctx, first.text(), first)), first
}

func hasRows(t *testing.T, first row, want ...bool) {
	t.Helper()
	equal(t, []bool{hasRow("orders", first.query()), hasRow("orders", (first + 1).query()), hasRow("orders", (first + 2).query())}, want)
}

func TestOneAttemptRunsThroughLocalSteps(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		var ids sync.Map
		ctx, order := workingWith(t, s.Client, chain(s, func(a *Attempt, step string) error { ids.Store(step, a.ID()); return nil })...)
		until(t, "one attempt has done a saga", func() bool {
			saga, first := startChain(ctx, order)
			end := reaches(t, saga, "done")
			equal(t, []string{string(end.Results["a"]), string(end.Results["b"]), string(end.Results["c"])}, []string{"1", "2", "3"})
			hasRows(t, first, true, true, true)
			ofA, _ := ids.Load("a")
			ofC, _ := ids.Load("c")
			return ofA == ofC
		})
	})
}

func TestNoStepOfARunHasTheXAIDOfItsAttempt(t *testing.T) {
	if !isMySQL {
		t.Skip("PostgreSQL has no XA ids")
	}
	s, other := plainShop(t), must(auditors["orders"].Conn(t.Context()))
	defer other.Close()
	ctx, order := workingWith(t, s.Client, chain(s, func(a *Attempt, _ string) error {
		// The server refuses to start an id that is in use.
		for _, verb := range []string{"START", "END", "ROLLBACK"} {
			equal(t, errorOf(other.ExecContext(t.Context(), fmt.Sprintf("XA %s '%s','orders',1414943281", verb, a.ID()))), nil)
		}
		return nil
	})...)
	saga, first := startChain(ctx, order)
	reaches(t, saga, "done")
	hasRows(t, first, true, true, true)
}

func TestWhatEndsARun(t *testing.T) {
	var failed sync.Map
	for name, c := range map[string]struct {
		atB    func(*Attempt) error
		state  string
		rows   []bool
		failed int
	}{
		"a refusal": {func(*Attempt) error { return triumvir.Refuse("no") }, "undone", []bool{false, false, false}, 0},
		"a choice":  {(*Attempt).End, "done", []bool{true, true, false}, 0},
		"a hook":    {func(a *Attempt) error { return a.OnCommit(func() {}) }, "done", []bool{true, true, true}, 0},
		"a failure": {func(a *Attempt) error {
			_, hasFailed := failed.LoadOrStore(a.Saga(), true)
			return map[bool]error{false: errOutOfStock}[hasFailed]
		}, "done", []bool{true, true, true}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := plainShop(t)
			var ids sync.Map
			var hasRunAhead atomic.Bool
			ctx, order := workingWith(t, s.Client, chain(s, func(a *Attempt, step string) error {
				before, _ := ids.Swap(a.ID(), step)
				equal(t, before == "b", false)
				if step != "b" {
					return nil
				}
				hasRunAhead.CompareAndSwap(false, before == "a")
				return c.atB(a)
			})...)
			until(t, "a run has come to the second step", func() bool {
				saga, first := startChain(ctx, order)
				end := reaches(t, saga, c.state)
				hasRows(t, first, c.rows...)
				if equal(t, len(end.Failed), c.failed); c.failed > 0 {
					equal(t, end.Failed[0].Step, "b")
				}
				return hasRunAhead.Load()
			})
		})
	}
}

func TestASlowStepOfARunIsSeenAndCancelled(t *testing.T) {
	s, ids := plainShop(t), make(chan string, 2)
	release := make(chan bool)
	ctx, order := workingWith(t, s.Client, chain(s, func(a *Attempt, step string) error {
		if ids <- a.ID(); step == "b" {
			<-release
		}
		return nil
	})...)
	until(t, "the slow step was part of a run", func() bool {
		saga, first := startChain(ctx, order)
		ofA, ofB := <-ids, <-ids
		until(t, "the cluster has the slow step", func() bool {
			now := must(saga.Describe(ctx))
			return now.Step == "b" && len(now.Reached) == 0
		})
		equal(t, must(saga.Cancel(ctx)).Cancel, "accepted")
		release <- true
		reaches(t, saga, "undone")
		hasRows(t, first, false, false, false)
		return ofA == ofB
	})
}

func TestTheStepsOfALostRunHappenOnce(t *testing.T) {
	s := plainShop(t)
	var lost atomic.Int32
	own := throughGateway(t, s.config(), func(p passage) (int, string) {
		if p.call == "commit" && bytes.Contains(p.body, []byte(`"passed":[1,2]`)) {
			lost.Add(1)
			return 400, `{"retry": "no"}`
		}
		p.body = bytes.Replace(p.body, []byte(`"passed":[1,2]`), []byte(`"passed":null`), 1)
		return p.forward()
	})
	ctx, order := workingWith(t, own, chain(s, func(*Attempt, string) error { return nil })...)
	until(t, "the report of a whole run was lost", func() bool {
		saga, first := startChain(ctx, order)
		end := reaches(t, saga, "done")
		equal(t, []any{string(end.Results["c"]), markersOf(end.Name)}, []any{"3", 3})
		hasRows(t, first, true, true, true)
		return lost.Load() > 0
	})
}

func TestAStartTakesAClaimAlong(t *testing.T) {
	for _, isLost := range []bool{false, true} {
		s := plainShop(t)
		var claimed atomic.Int32
		own := throughGateway(t, s.config(), func(p passage) (int, string) {
			status, body := p.forward()
			if next := strings.Index(body, `,"next":{`); p.Method == "PUT" && next > 0 {
				if claimed.Add(1); isLost {
					body = body[:next] + "}"
				}
			}
			return status, body
		})
		order, ctx := own.Saga(newKind()), limited(t)
		work(t, order, triumvir.Plan{Concurrency: 4, Steps: steps(call("mail"))})
		until(t, "starts have claimed", func() bool {
			saga := must(order.Start(ctx, newRow().text(), nil))
			equal(t, must(saga.Wait(ctx)), "done")
			equal(t, len(must(saga.Describe(ctx)).Failed), 0)
			return claimed.Load() >= 3
		})
	}
}
