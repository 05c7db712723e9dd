package worker

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"triumvir.dev/triumvir/internal/cluster"
)

// The root package exports and documents these.
var (
	ErrCancelled = errors.New("triumvir: the call must stop")
	ErrLost      = errors.New("triumvir: the cluster has taken the attempt back")
)

// An Assignment is an attempt as the cluster hands it out. Without an ID, there was no work.
type Assignment struct {
	ID, Saga, Step, Key string
	StepKey             string `json:"step_key"`
	Undo                bool
	GivenUp             bool `json:"given_up"`
	Failures            int
	TimeoutMillis       int64 `json:"timeout_millis"`
	Input               json.RawMessage
	Results             map[string]json.RawMessage
	Visit               int
	NowMillis           int64 `json:"now_millis"`
	Progress            json.RawMessage
	Parent              string
	Traceparent         string
	Notice              string
	Local               *struct {
		AtMillis            int64 `json:"at_millis"`
		RefusalUndoes       bool  `json:"refusal_undoes"`
		Close               *string
		ExpiredBeforeMillis int64 `json:"expired_before_millis"`
		Ahead               []stepAhead
		AheadMillis         int64 `json:"ahead_millis"`
	}
}

// A Run is a worker's work on one step of an attempt. Only the goroutine of its slot changes it.
type Run struct {
	*Worker
	Assignment
	// The context of the application's code ends with the attempt, or when that is lost. The commit may take longer.
	Limited  context.Context
	cancel   context.CancelCauseFunc
	pulse    *pulse  // that context, if the step is a call
	passed   *passed // if the attempt has several steps
	next     *Run    // the next of those, or what the answer to its commit has brought
	nextText string  // of the claim in that commit

	isHandedBack atomic.Bool // once a heartbeat has told the call that its worker is stopping
}

// accept returns nil if there is no attempt. Otherwise its lease is renewed from now on.
func (w *Worker) accept(ctx context.Context, claimed Assignment) *Run {
	if claimed.ID == "" {
		return nil
	}
	r := w.hold(ctx, claimed)
	if r.Local != nil && len(r.Local.Ahead) > 0 {
		r.watchAhead(ctx)
	}
	return r
}

func (w *Worker) hold(ctx context.Context, claimed Assignment) *Run {
	r := &Run{Worker: w, Assignment: claimed, nextText: cluster.RandomID()}
	r.Limited, r.cancel = context.WithCancelCause(ctx)
	w.leases.add(r.ID, r.cancel)
	return r
}

// Follow takes the next attempt from the answer to a commit.
func (r *Run) Follow(ctx context.Context, next json.RawMessage) {
	r.next = r.acceptNext(ctx, next)
}

func (w *Worker) acceptNext(ctx context.Context, next json.RawMessage) *Run {
	var claimed Assignment
	if json.Unmarshal(next, &claimed) != nil {
		return nil
	}
	claimed.ID, _ = cluster.CheckedID(claimed.ID) // Without one, the cluster hands the step out again.
	return w.accept(ctx, claimed)
}

// Timeout returns how long the attempt may take without heartbeats.
func (r *Run) Timeout() time.Duration { return time.Duration(r.TimeoutMillis) * time.Millisecond }

// Limit makes Limited end at the timeout. The caller calls its result after the attempt.
func (r *Run) Limit(isCall bool) (stop func()) {
	if isCall {
		r.pulse = newPulse(r.Limited, r.cancel, r.Timeout())
		r.Limited = r.pulse
		return func() { r.pulse.timer.Stop() }
	}
	r.Limited, stop = context.WithTimeout(r.Limited, r.Timeout())
	return stop
}

// EndLease stops the renewals, unless the attempt goes on to another step.
func (r *Run) EndLease() {
	if r.next == nil || r.next.ID != r.ID {
		r.leases.remove(r.ID)
	}
}

// Log adds the attempt to a message.
func (r *Run) Log(ctx context.Context, level slog.Level, message string, more ...any) {
	about := []any{"saga", r.Saga, "step", r.Step, "undo", r.Undo, "id", r.ID}
	r.Link.Log().Log(ctx, level, message, append(about, more...)...)
}

// MarkerSQL decodes the statements for local steps. A worker asks the cluster once.
func (r *Run) MarkerSQL(ctx context.Context, into any) error {
	r.asking.Lock()
	defer r.asking.Unlock()
	if r.markerSQL == nil {
		e := &cluster.Exchange{Call: cluster.CallDescribe, Method: "GET", Path: "/v1/markers", Patience: r.Link.Patience}
		if err := r.Link.Fetch(ctx, e, &r.markerSQL); err != nil {
			return err
		}
	}
	return json.Unmarshal(r.markerSQL, into)
}
