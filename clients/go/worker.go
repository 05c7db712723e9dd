package triumvir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"
)

const (
	// How long a claim waits. A worker that stops awaits the answer: a lost attempt would hold its saga until its timeout.
	claimWait = "?wait=1s"
	// How often a worker says that its claims fail.
	warnEvery = 30 * time.Second
)

// Work runs steps, through any outage, error or panic. When ctx ends, it waits for the running steps, and returns nil.
// It returns [ErrRefused] if the plan is wrong, or if the cluster never accepts the worker.
func (s *Saga) Work(ctx context.Context, plan Plan) error {
	steps, body, err := plan.declare()
	if err = cmp.Or(checkWord("a saga's kind", s.kind), err); err != nil {
		return err
	}
	w := &worker{Saga: s, steps: steps, body: body}
	ctx, stop := context.WithCancel(Independent(ctx))
	defer stop()
	refusals := make([]error, cmp.Or(plan.Concurrency, 8))
	var group sync.WaitGroup
	for i := range refusals {
		spawn(&group, func() {
			defer stop()
			refusals[i] = w.serve(ctx)
		})
	}
	group.Wait()
	return cmp.Or(refusals...)
}

type worker struct {
	*Saga
	steps       map[string]declaration
	body        []byte
	wasAccepted atomic.Bool
	warned      atomic.Int64 // in Unix time
}

func (w *worker) serve(running context.Context) error {
	ctx := context.WithoutCancel(running)
	var pause backoff
	for running.Err() == nil {
		var claimed claim
		// Without patience: between two tries, a worker must see that it is to stop.
		err := w.client.fetch(ctx, &exchange{call: callClaim, path: "/v1/claims/" + w.kind + claimWait, body: w.body}, &claimed)
		if err == nil && claimed.ID != "" {
			claimed.ID, err = checkedID(claimed.ID)
		}
		if err != nil && !errors.Is(err, ErrUnavailable) && !w.wasAccepted.Load() {
			return err
		}
		if err != nil {
			if last := w.warned.Load(); time.Since(time.Unix(last, 0)) > warnEvery && w.warned.CompareAndSwap(last, time.Now().Unix()) {
				w.client.log().WarnContext(ctx, "triumvir: a worker retries its claim", "kind", w.kind, "error", err)
			}
			pause.wait(running)
			continue
		}
		w.wasAccepted.Store(true)
		if pause = (backoff{}); claimed.ID != "" {
			// In its own goroutine, which runtime.Goexit can end.
			var attempt sync.WaitGroup
			spawn(&attempt, func() { w.perform(ctx, claimed) })
			attempt.Wait()
		}
	}
	return nil
}

func (w *worker) perform(ctx context.Context, claimed claim) {
	step, t := w.steps[claimed.Step], w.client.newTransaction(ctx, claimed.ID, claimed.ID)
	t.stepTimeout, t.isCall, t.mayBeBound = time.Duration(claimed.TimeoutMillis)*time.Millisecond, step.Kind == "call", true
	t.isPrompt = claimed.Failures == 0 // An earlier attempt may have been too slow for that.
	err := errInterrupted
	defer func() {
		if err == nil {
			return
		}
		level := slog.LevelWarn
		if undoesSaga(err) {
			level = slog.LevelInfo
		}
		w.client.log().Log(ctx, level, "triumvir: an attempt has ended with an error",
			"saga", claimed.Saga, "step", claimed.Step, "undo", claimed.Undo, "id", t.id, "error", err)
	}()
	defer catch(&err) // of a function for OnCommit
	// The application's code has the time of the attempt. The commit may take longer.
	limited, cancel := context.WithTimeout(context.WithValue(ctx, contextKey{}, t), t.stepTimeout)
	defer cancel()
	err = t.run(ctx, func(_ context.Context, t *Transaction) (err error) {
		defer catch(&err)
		var result any
		if attempt := (&Attempt{t, claimed}); claimed.Undo {
			err = step.code.Undo(limited, attempt)
		} else {
			result, err = step.code.Do(limited, attempt)
		}
		if err == nil {
			t.stepResult, err = encodeData("the result", result, dataMax)
		}
		return err
	})
}

// catch turns a panic into an error.
func catch(err *error) {
	if value := recover(); value != nil {
		*err = fmt.Errorf("panic: %v\n%s", value, debug.Stack())
	}
}

// release says what the failure of an attempt means for its saga. It is nil for other transactions.
func (t *Transaction) release(err error) map[string]string {
	if t.stepTimeout == 0 {
		return nil
	}
	t.mu.Lock()
	leak := t.leak
	t.mu.Unlock()
	how := "error"
	if refused := as[*RefusedError](err); leak != nil || refused != nil && refused.Word == "not-prepared" {
		how, err = "stuck", fmt.Errorf("work may be committed outside the transaction: %w", cmp.Or(leak, err))
	} else if undoesSaga(err) && !t.isSpoiled() {
		how = "refused"
	}
	why := strings.Join(strings.FieldsFunc(fmt.Sprintf("%.1000v", err), unicode.IsControl), " ")
	return map[string]string{how: cmp.Or(strings.TrimSpace(why), "the worker gave no reason")}
}

// undoesSaga reports whether err is that of [Refuse], and is joined with no other error.
func undoesSaga(err error) bool {
	switch err := err.(type) {
	case *RefusedError:
		return err.undoesSaga
	case interface{ Unwrap() error }:
		return undoesSaga(err.Unwrap())
	case interface{ Unwrap() []error }:
		all := err.Unwrap()
		return len(all) > 0 && !slices.ContainsFunc(all, func(err error) bool { return !undoesSaga(err) })
	}
	return false
}
