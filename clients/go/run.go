package triumvir

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"
)

// A run is a worker's work on one attempt. Only the goroutine of its slot changes it.
type run struct {
	*worker
	claimed claim
	step    declaration
	t       *Transaction
	// The context of the application's code ends with the attempt, or when that is lost. The commit may take longer.
	limited     context.Context
	cancel      context.CancelCauseFunc
	pulse       *pulse // that context, if the step is a call
	childInputs int    // their bytes. It has the transaction's lock
	next        *run   // which the answer to its commit has brought
	nextText    string // of the claim in that commit

	isHandedBack atomic.Bool // once a heartbeat has told the call that its worker is stopping
}

// accept returns nil if there is no attempt. Otherwise its lease is renewed from now on.
func (w *worker) accept(ctx context.Context, claimed claim) *run {
	if claimed.ID == "" {
		return nil
	}
	claimed.NowMillis = cmp.Or(claimed.NowMillis, time.Now().UnixMilli())
	t := w.client.newTransaction(ctx, claimed.ID, claimed.ID)
	r := &run{worker: w, claimed: claimed, step: w.steps[claimed.Step], t: t, nextText: randomText()}
	t.attempt, t.stepTimeout, t.mayBeBound = r, time.Duration(claimed.TimeoutMillis)*time.Millisecond, true
	t.isCall, t.localAt = r.step.Kind == "call", r.step.database
	t.isPrompt = claimed.Failures == 0 // An earlier attempt may have been too slow for that.
	r.limited, r.cancel = context.WithCancelCause(context.WithValue(ctx, contextKey{}, t))
	if r.hasLease() {
		w.leases.add(claimed.ID, r.cancel)
	}
	return r
}

// hasLease also says that the cluster knows the fields next, fatal and traceback.
func (r *run) hasLease() bool { return r != nil && r.claimed.LeaseMillis > 0 }

// follow takes the next attempt from the answer to a commit.
func (r *run) follow(ctx context.Context, next json.RawMessage) {
	var claimed claim
	if r.hasLease() && json.Unmarshal(next, &claimed) == nil {
		claimed.ID, _ = checkedID(claimed.ID) // Without one, the cluster hands the step out again.
		r.next = r.accept(ctx, claimed)
	}
}

func (r *run) perform(ctx context.Context) {
	defer r.cancel(nil)
	if r.t.isCall {
		r.pulse = newPulse(r.limited, r.cancel, r.t.stepTimeout)
		r.limited = r.pulse
		defer r.pulse.timer.Stop()
	} else {
		var cancel context.CancelFunc
		r.limited, cancel = context.WithTimeout(r.limited, r.t.stepTimeout)
		defer cancel()
	}
	err := r.decide(ctx)
	r.leases.remove(r.claimed.ID)
	if r.t.currentPhase() == committed && len(r.t.hooks) > 0 {
		limited, cancel := context.WithTimeout(ctx, r.t.stepTimeout)
		defer cancel()
		err = errors.Join(err, r.watch(limited, func() (err error) {
			defer catch(&err)
			r.t.callHooks(ctx)
			return nil
		}))
	}
	if level := slog.LevelWarn; err != nil {
		if undoesSaga(err) || errors.Is(err, ErrCancelled) {
			level = slog.LevelInfo
		} else if isLater(err) {
			level = slog.LevelDebug
		}
		r.log(ctx, level, "triumvir: an attempt has ended with an error", "error", err)
	}
}

func (r *run) decide(ctx context.Context) (err error) {
	defer catch(&err) // of a driver
	if store := r.stores[r.t.localAt]; store != nil && r.claimed.Local != nil {
		return r.decideLocal(ctx, store)
	}
	return r.t.decide(ctx, r.work)
}

func (r *run) log(ctx context.Context, level slog.Level, message string, more ...any) {
	about := []any{"saga", r.claimed.Saga, "step", r.claimed.Step, "undo", r.claimed.Undo, "id", r.claimed.ID}
	r.client.log().Log(ctx, level, message, append(about, more...)...)
}

// work is the [Work] of the attempt's transaction.
func (r *run) work(_ context.Context, t *Transaction) error {
	if count := r.hung.countOf(r.claimed.Key); count >= hungPerKey {
		return fmt.Errorf("triumvir: the function is not called, because %d earlier runs of it for this saga still hang", count)
	}
	var result json.RawMessage
	err := r.watch(r.limited, func() (err error) {
		// The goroutines of Go may hang, too.
		defer func() { t.stop(err); err = t.wait() }()
		defer catch(&err)
		err = errInterrupted
		result, err = r.callStep()
		return err
	})
	if err != nil {
		return err
	}
	t.stepResult = result
	return t.checkChoice()
}

func (r *run) callStep() (_ json.RawMessage, err error) {
	var result any
	if attempt := (&Attempt{r.t, r.claimed}); r.claimed.Undo {
		err = r.step.code.Undo(r.limited, attempt)
	} else {
		result, err = r.step.code.Do(r.limited, attempt)
	}
	if isLater(err) {
		return nil, cmp.Or(r.claimed.allows("Later"), err)
	} else if err != nil {
		return nil, err
	}
	encoded, err := encodeData("the result", result, r.room())
	if err != nil {
		return nil, futile{err}
	}
	return encoded, nil
}

// room returns how many bytes the result may have. A saga's input and the latest results share their limit.
func (r *run) room() int {
	const null = "null" // It does not count.
	left := dataMax
	count := func(value json.RawMessage) {
		if string(value) != null {
			left -= len(value)
		}
	}
	count(r.claimed.Input)
	for step, result := range r.claimed.Results {
		if step != r.claimed.Step {
			count(result)
		}
	}
	return max(left, len(null))
}
