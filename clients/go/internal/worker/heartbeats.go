package worker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"triumvir.dev/triumvir/internal/cluster"
	"triumvir.dev/triumvir/internal/jsontext"
)

const (
	beatEvery = time.Second
	// For how long a heartbeat can hold its function up.
	beatTimeout = 5 * time.Second
	// For how long the last one can hold the abort up.
	flushTimeout = 2 * time.Second
)

// Heartbeat notes the progress of a call, unless that is nil, and sends it if a heartbeat is due.
func (r *Run) Heartbeat(ctx context.Context, encoded json.RawMessage) (err error) {
	if encoded != nil {
		r.pulse.unsent.Store(&encoded)
	}
	if r.pulse.Err() == nil && r.pulse.beginBeat() {
		err = r.beat(ctx)
	}
	switch {
	case r.pulse.Err() != nil:
		return context.Cause(r.pulse)
	case err != nil:
		return err
	case r.running.Err() != nil && r.pulse.cancellation() == nil:
		r.isHandedBack.Store(true)
		return fmt.Errorf("%w, because its worker is stopping", ErrCancelled)
	}
	return r.pulse.cancellation()
}

// Interruption reports whether a heartbeat has told the call that its worker is stopping, with the progress that the
// cluster lacks, and whether one has told it that its saga is to be undone.
func (r *Run) Interruption() (isHandedBack bool, unsent json.RawMessage, isCancelled bool) {
	if r.pulse == nil {
		return false, nil, false
	}
	return r.isHandedBack.Load(), *cmp.Or(r.pulse.unsent.Load(), new(json.RawMessage)), r.pulse.cancellation() != nil
}

// nextBeat takes the progress and its number together, so that a higher number never has an older progress.
func (r *Run) nextBeat() (_ *cluster.Exchange, progress *json.RawMessage) {
	r.pulse.mu.Lock()
	defer r.pulse.mu.Unlock()
	r.pulse.number++
	body := jsontext.Fields{"attempt": jsontext.Must(r.ID), "number": jsontext.Must(r.pulse.number)}
	if progress = r.pulse.unsent.Load(); progress != nil {
		body["progress"] = *progress
	}
	path := "/v1/claims/" + r.Kind + "/heartbeat"
	return &cluster.Exchange{Call: cluster.CallRenew, Path: path, Body: jsontext.Must(body), Patience: renewTimeout}, progress
}

// Flush sends the progress of a heartbeat that was dropped. Its answer does not change how the attempt ends.
func (r *Run) Flush(ctx context.Context) {
	if r.pulse == nil || errors.Is(context.Cause(r.pulse), ErrLost) {
		return
	}
	if e, progress := r.nextBeat(); progress != nil {
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), flushTimeout)
		defer cancel()
		_ = r.Link.Fetch(bounded, e, &struct{}{})
	}
}

func (r *Run) beat(ctx context.Context) error {
	bounded, cancel := context.WithTimeout(ctx, beatTimeout)
	defer cancel()
	var answer struct {
		TimeoutMillis int64 `json:"timeout_millis"`
		Lost          bool
		Cancelled     *string
	}
	sent := time.Now()
	e, progress := r.nextBeat()
	err := r.Link.Fetch(bounded, e, &answer)
	if err == nil {
		r.pulse.unsent.CompareAndSwap(progress, nil)
	}
	r.pulse.endBeat(sent, time.Duration(answer.TimeoutMillis)*time.Millisecond, answer.Cancelled)
	switch {
	case errors.Is(err, cluster.ErrRefused) && !cluster.IsDenied(err): // The renewal of the lease logs that one.
		return err
	case err != nil:
		r.Log(ctx, slog.LevelDebug, "triumvir: a heartbeat has failed", "error", err)
	case answer.Lost:
		r.cancel(ErrLost)
	}
	return ctx.Err()
}

// A pulse is the context of a call. It is like one of [context.WithTimeout], but heartbeats move its end.
type pulse struct {
	context.Context
	// With a channel of its own, the contexts below it take their error from Err.
	done  chan struct{}
	timer *time.Timer
	every time.Duration
	// The latest progress, until the cluster has answered a heartbeat with it.
	unsent atomic.Pointer[json.RawMessage]

	mu        sync.Mutex
	deadline  time.Time // until the first heartbeat
	due       time.Time // of the next heartbeat
	number    int       // of the last heartbeat
	isSending bool
	cancelled error
}

// newPulse ends ctx with cancel. The caller stops its timer.
func newPulse(ctx context.Context, cancel context.CancelCauseFunc, timeout time.Duration) *pulse {
	p := &pulse{Context: ctx, done: make(chan struct{}), every: min(beatEvery, timeout/4), deadline: time.Now().Add(timeout)}
	p.timer = time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	context.AfterFunc(ctx, func() { close(p.done) })
	return p
}

func (p *pulse) Done() <-chan struct{} { return p.done }

func (p *pulse) Err() error {
	if p.Context.Err() == nil {
		return nil
	}
	if <-p.done; context.Cause(p.Context) == context.DeadlineExceeded {
		return context.DeadlineExceeded
	}
	return context.Canceled
}

func (p *pulse) Deadline() (time.Time, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.deadline, !p.deadline.IsZero()
}

// beginBeat reports whether a heartbeat is to be sent now.
func (p *pulse) beginBeat() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isSending || time.Now().Before(p.due) {
		return false
	}
	p.isSending, p.deadline = true, time.Time{}
	return true
}

// endBeat gets no timeout if the heartbeat was not accepted.
func (p *pulse) endBeat(sent time.Time, timeout time.Duration, cancelled *string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isSending, p.due = false, time.Now().Add(p.every)
	if timeout > 0 && p.timer.Stop() {
		p.timer.Reset(time.Until(sent.Add(timeout)))
	}
	if cancelled != nil {
		p.cancelled = fmt.Errorf("%w, because the saga is to be undone: %s", ErrCancelled, *cancelled)
	}
}

// cancellation returns an error if a heartbeat has learnt that the saga is to be undone.
func (p *pulse) cancellation() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.cancelled
}
