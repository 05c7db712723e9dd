package tests

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"triumvir.dev/triumvir"
)

func progressOf(a *Attempt) (progress int) {
	must(0, a.Progress(&progress))
	return progress
}

// beating sends heartbeats for this time, or until one fails.
func beating(ctx Context, a *Attempt, progress any, duration time.Duration) (err error) {
	for end := time.Now().Add(duration); err == nil && time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		err = cmp.Or(a.Heartbeat(ctx, progress), ctx.Err())
	}
	return err
}

func TestAHeartbeatOutlastsTheTimeout(t *testing.T) {
	inBothWorldsOnce(t, func(t *testing.T, w world) {
		const timeout = time.Second
		var hasFailed atomic.Bool
		video := w.kind(triumvir.Call{Name: "encode", Timeout: timeout, Retry: hasty, Do: func(ctx Context, a *Attempt) (any, error) {
			if hasFailed.Load() {
				return progressOf(a), nil
			}
			// If the machine stands still, a later attempt outlasts its longer timeout.
			deadline, _ := ctx.Deadline()
			if err := beating(ctx, a, 7, time.Until(deadline)+timeout/2); err != nil {
				return nil, err
			}
			hasFailed.Store(true)
			return nil, errOutOfStock
		}})
		end := w.reaches(w.start(video, "1"), "done")
		equal(t, string(end.Results["encode"]), "7")
		contains(t, end.Failed[len(end.Failed)-1].Error, errOutOfStock.Error())
	})
}

func TestTheProgressOfADroppedHeartbeatSurvives(t *testing.T) {
	inBothWorldsOnce(t, func(t *testing.T, w world) {
		var seen diary
		ends := map[int]error{0: errOutOfStock, 5: triumvir.Later(0), 10: triumvir.LaterWith(0, 20)}
		video := w.kind(triumvir.Call{Name: "encode", Retry: hasty, Do: func(ctx Context, a *Attempt) (any, error) {
			seen.note(progressOf(a))
			for part := range 5 {
				if err := a.Heartbeat(ctx, progressOf(a)+part+1); err != nil {
					return nil, err
				}
			}
			return nil, cmp.Or(a.Heartbeat(ctx, nil), ends[progressOf(a)])
		}})
		w.reaches(w.start(video, "1"), "done")
		equal(t, seen.all(), []string{"0", "5", "10", "20"})
	})
}

func TestAHeartbeatLearnsOfACancel(t *testing.T) {
	inBothWorldsOnce(t, func(t *testing.T, w world) {
		var seen diary
		video := w.kind(triumvir.Call{
			Name: "encode", Retry: triumvir.Retry{Pause: time.Hour},
			Do: func(ctx Context, a *Attempt) (any, error) {
				seen.note("begun")
				err := beating(ctx, a, nil, time.Minute)
				seen.note(errors.Is(err, triumvir.ErrCancelled))
				return nil, map[string]error{"fails": errOutOfStock, "refuses": triumvir.Refuse("no")}[a.SagaKey()]
			},
			Undo: func(_ Context, a *Attempt) error { seen.note("given up", a.GivenUp()); return nil },
		})
		for _, key := range []string{"fails", "refuses"} {
			before, saga := len(seen.all()), w.start(video, key)
			until(t, "it has begun", func() bool { return len(seen.all()) > before })
			must(saga.Cancel(w.ctx))
			equal(t, len(w.reaches(saga, "undone").Failed), 0)
			equal(t, seen.all()[before:], []string{"begun", "true", "given up true"})
		}
	})
}

func TestAWorkerThatStopsHandsACallWithHeartbeatsBack(t *testing.T) {
	inBothWorldsOnce(t, func(t *testing.T, w world) {
		var seen, sent []int
		ends := []error{errOutOfStock, triumvir.Refuse("no"), triumvir.LaterWith(0, 7)}
		encode := triumvir.Call{Name: "encode", Retry: triumvir.Retry{Attempts: 1}, Do: func(ctx Context, a *Attempt) (any, error) {
			if seen = append(seen, progressOf(a)); len(seen) > len(ends) {
				return nil, nil
			}
			for part := range 1500 {
				if progress := 10000*len(seen) + part; errors.Is(a.Heartbeat(ctx, progress), triumvir.ErrCancelled) {
					sent = append(sent, progress)
					break
				}
				time.Sleep(10 * time.Millisecond)
			}
			return nil, ends[len(seen)-1]
		}}
		video, plan := w.Saga(newKind()), triumvir.Plan{Steps: steps(encode), Concurrency: 1}
		saga := w.start(video, "1")
		for number := range ends {
			stop := work(t, video, plan)
			until(t, "it sends heartbeats", func() bool {
				progress := string(w.reaches(saga, "running").Progress)
				return strings.HasPrefix(progress, fmt.Sprint(number+1))
			})
			stop()
			if failed := must(saga.Describe(w.ctx)).Failed; len(failed) > 0 {
				t.Fatal(failed)
			}
		}
		stop := work(t, video, plan)
		w.reaches(saga, "done")
		stop()
		equal(t, seen, []int{0, sent[0], sent[1], 7})
	})
}
