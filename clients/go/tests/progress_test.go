package tests

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"triumvir.dev/triumvir"
)

func nest(levels int, value string) json.RawMessage {
	return json.RawMessage(strings.Repeat("[", levels) + value + strings.Repeat("]", levels))
}

// failure waits for the first failed attempt.
func (w world) failure(saga *triumvir.SagaHandle) (found triumvir.SagaDescription) {
	until(w.t, "an attempt has failed", func() bool { found = must(saga.Describe(w.ctx)); return len(found.Failed) > 0 })
	return found
}

func TestValuesThatTheClusterWouldRefuseAreFatal(t *testing.T) {
	w := inCluster(t)
	r, good := newRow(), nest(31, `{"a":[],"b":"\\ud83d \ud83d\uDE00","c":1e999}`)
	wrong := map[string]any{
		"32 levels": nest(33, "1"), "duplicate key": nest(1, `{"a":1,"\u0061":2}`),
		"surrogate": nest(0, `"cut \ud83d"`), "half": nest(0, `{"\uDE00\ud83d\ude00":1}`),
	}
	uses := map[string]func(Context, *Attempt, any) (any, error){
		"result": func(_ Context, _ *Attempt, value any) (any, error) { return value, nil },
		"child": func(_ Context, a *Attempt, value any) (any, error) {
			return nil, a.StartChild(w.Saga("child"), "1", value)
		},
		"later": func(_ Context, _ *Attempt, value any) (any, error) { return nil, triumvir.LaterWith(0, value) },
	}
	kind := w.kind(local(func(ctx Context, a *Attempt) (any, error) {
		how, text, isWrong := strings.Cut(a.SagaKey(), ":")
		if !isWrong {
			return good, nil
		}
		must(0, w.orders.Write(ctx, r.n()))
		return uses[how](ctx, a, wrong[text])
	}))
	for how := range uses {
		for text := range wrong {
			contains(t, w.failure(w.start(kind, how+":"+text)).Stuck, "is no JSON value.*"+text)
		}
	}
	r.isNowhere(t)
	w.reaches(w.start(kind, "good"), "done")
}

func TestAMalformedCommitRequestIsFatalIfItsStepHasTakenEffect(t *testing.T) {
	s, key := plainShop(t), strings.Repeat("😀", 500)
	w := world{s, limited(t)}
	w.Client = throughGateway(t, s.config(), func(p passage) (int, string) {
		p.body = []byte(strings.ReplaceAll(string(p.body), `"result":7`, fmt.Sprintf(`"result":{"%s":1,"%[1]s":2}`, key)))
		return p.forward()
	})
	failed := func(step triumvir.AnyStep) triumvir.SagaDescription { return w.failure(w.start(w.kind(step), "1")) }
	stuck, retried := failed(local(returning(7, nil))), failed(triumvir.Step{Name: "place", Do: returning(7, nil)})
	contains(t, stuck.Stuck, "duplicate key")
	equal(t, []any{stuck.TookEffect, retried.TookEffect, retried.Stuck}, []any{true, false, ""})
}

func TestADelayedHeartbeatDoesNotBringItsProgressBack(t *testing.T) {
	onlyWithPostgres(t)
	t.Parallel()
	var first atomic.Pointer[passage]
	ctx, video := workingWith(t, throughGateway(t, triumvir.Config{}, func(p passage) (int, string) {
		if p.call == "heartbeat" {
			first.CompareAndSwap(nil, &p)
		} else if p.call == "abort" {
			// A copy of the first heartbeat arrives after the last one.
			status, _ := first.Load().forward()
			equal(t, status, 200)
		}
		return p.forward()
	}), triumvir.Call{Name: "encode", Retry: hasty, Do: func(ctx Context, a *Attempt) (any, error) {
		if a.Failures() > 0 {
			return progressOf(a), nil
		}
		return nil, cmp.Or(a.Heartbeat(ctx, 1), a.Heartbeat(ctx, 2), errOutOfStock)
	}})
	equal(t, string(reaches(t, must(video.Start(ctx, "1", nil)), "done").Results["encode"]), "2")
}

func TestHeartbeatsThatAreNotAccepted(t *testing.T) {
	onlyWithPostgres(t)
	t.Parallel()
	for answer, want := range map[string]error{`{"lost": true}`: triumvir.ErrLost, "": context.DeadlineExceeded} {
		var beats atomic.Int32
		errs := make(chan [3]error, 10)
		ctx, video := workingWith(t, throughGateway(t, triumvir.Config{}, func(p passage) (int, string) {
			if p.call != "heartbeat" {
				return p.forward()
			}
			beats.Add(1)
			return map[bool]int{true: 502, false: 200}[answer == ""], answer
		}), triumvir.Call{Name: "encode", Timeout: 2 * time.Second, Retry: triumvir.Retry{Attempts: 1}, Do: func(ctx Context, a *Attempt) (any, error) {
			below, cancel := context.WithCancel(ctx)
			defer cancel()
			var err error
			for err == nil {
				err = a.Heartbeat(ctx, nil)
				time.Sleep(10 * time.Millisecond)
			}
			<-below.Done()
			errs <- [3]error{err, context.Cause(below), below.Err()}
			return nil, err
		}})
		reaches(t, must(video.Start(ctx, "1", nil)), "stuck")
		equal(t, <-errs, [3]error{want, want, map[bool]error{true: want, false: context.Canceled}[answer == ""]})
		equal(t, beats.Load() > 0, true)
	}
}

func TestLater(t *testing.T) {
	w := inCluster(t)
	var keys, seen diary
	r := newRow()
	poll := local(func(ctx Context, a *Attempt) (any, error) {
		keys.note(a.Key(), a.Visit(), a.Failures())
		seen.note(progressOf(a))
		if err := w.orders.Write(ctx, r.n()); err != nil || progressOf(a) == 2 {
			return nil, err
		}
		return nil, cmp.Or(a.End(), fmt.Errorf("polling: %w", triumvir.LaterWith(20*time.Millisecond, progressOf(a)+1)))
	})
	poll.Retry.Attempts = 1
	endless := triumvir.Call{
		Name: "endless", Do: returning(nil, triumvir.LaterWith(1000*time.Hour, "job")),
		Undo: func(_ Context, a *Attempt) error {
			var job string
			err := a.Progress(&job)
			seen.note("given up", a.GivenUp(), job)
			return err
		},
	}
	saga := w.start(w.kind(poll, endless), "1")
	until(t, "the call has asked", func() bool { return string(w.reaches(saga, "waiting").Progress) == `"job"` })
	must(saga.Cancel(w.ctx))
	equal(t, len(w.reaches(saga, "undone").Failed), 0)
	equal(t, seen.all(), []string{"0", "1", "2", "given up true job"})
	equal(t, len(keys.all()), 1)
	r.isIn(t, "orders")

	late := triumvir.Step{Name: "late", Do: returning(nil, triumvir.Later(2*time.Hour)), Retry: triumvir.Retry{Deadline: time.Hour}}
	w.reaches(w.start(w.kind(late), "1"), "undone")
}

func progressOf(a *Attempt) (progress int) {
	must(0, a.Progress(&progress))
	return progress
}

func TestAHeartbeatOutlastsTheTimeout(t *testing.T) {
	inBothWorlds(t, func(t *testing.T, w world) {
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
	inBothWorlds(t, func(t *testing.T, w world) {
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
	inBothWorlds(t, func(t *testing.T, w world) {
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
	inBothWorlds(t, func(t *testing.T, w world) {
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
