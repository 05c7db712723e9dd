package triumvir

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	beatEvery = time.Second
	// For how long a heartbeat can hold its function up.
	beatTimeout = 5 * time.Second
	// For how long the last one can hold the abort up.
	flushTimeout = 2 * time.Second
)

// A later is the error of [Later], and the field of an abort.
type later struct {
	AfterMillis int64           `json:"after_millis"`
	Progress    json.RawMessage `json:"progress,omitempty"`
}

func (l *later) Error() string {
	return fmt.Sprint("triumvir: the step asks for another attempt in ", time.Duration(l.AfterMillis)*time.Millisecond)
}

// Later returns the error with which a function ends its attempt without a failure. Its work is rolled back, and the
// same visit gets another attempt after this time.
func Later(after time.Duration) error { return LaterWith(after, nil) }

// LaterWith is [Later] with a value for [Attempt.Progress]. With nil, the earlier one stays.
func LaterWith(after time.Duration, progress any) error {
	var asked later
	var err error
	if asked.AfterMillis, err = delayMillis("Later", after); err == nil {
		asked.Progress, err = encodeProgress(progress)
	}
	if err != nil {
		return futile{err}
	}
	return &asked
}

func isLater(err error) bool {
	return isOnly(err, func(err error) bool { _, is := err.(*later); return is })
}

func encodeProgress(progress any) (json.RawMessage, error) {
	if progress == nil {
		return nil, nil
	}
	return encodeData("the progress", progress, dataMax)
}

// Progress decodes what an earlier attempt at this visit has left with [Attempt.Heartbeat] or [LaterWith]. If there is
// nothing, into stays as it is.
func (a *Attempt) Progress(into any) error {
	if a.claim.Progress == nil {
		return nil
	}
	return decode(a.claim.Progress, into)
}

// Heartbeat gives a [Call] its whole Timeout again, and stores its progress unless that is nil. At most one is sent in
// a second, or in a quarter of the timeout, and the others are dropped. A call that fails first sends its last
// progress. It is no error if the cluster is unreachable, or refuses the worker's credentials.
//
// Let its error end the function. That is [ErrCancelled] if the saga is to be undone or the worker is stopping, and
// [ErrLost] if the attempt was taken back.
func (a *Attempt) Heartbeat(ctx context.Context, progress any) error {
	r := a.attempt
	encoded, err := encodeProgress(progress)
	switch {
	case !a.isCall:
		err = futile{refusedf("only a Call can send a heartbeat")}
	case err != nil:
		err = futile{err}
	default:
		err = a.claim.allows("Heartbeat")
	}
	if err != nil {
		return a.change("Heartbeat", func() error { return err })
	}
	if encoded != nil {
		r.pulse.unsent.Store(&encoded)
	}
	if r.pulse.Err() == nil && r.pulse.takeTurn() {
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

func (r *run) heartbeat(progress *json.RawMessage) *exchange {
	body := fields{"attempt": mustEncode(r.claimed.ID)}
	if progress != nil {
		body["progress"] = *progress
	}
	return &exchange{call: callRenew, path: "/v1/claims/" + r.kind + "/heartbeat", body: mustEncode(body), patience: renewTimeout}
}

// flush sends the progress of a heartbeat that was dropped. Its answer does not change how the attempt ends.
func (r *run) flush(ctx context.Context) {
	if r == nil || r.pulse == nil || errors.Is(context.Cause(r.pulse), ErrLost) {
		return
	}
	if progress := r.pulse.unsent.Load(); progress != nil {
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), flushTimeout)
		defer cancel()
		_ = r.client.fetch(bounded, r.heartbeat(progress), &struct{}{})
	}
}

func (r *run) beat(ctx context.Context) error {
	bounded, cancel := context.WithTimeout(ctx, beatTimeout)
	defer cancel()
	var answer struct {
		TimeoutMillis int64 `json:"timeout_millis"`
		Lost          bool
		Cancelled     *string
	}
	sent, progress := time.Now(), r.pulse.unsent.Load()
	err := r.client.fetch(bounded, r.heartbeat(progress), &answer)
	if err == nil {
		r.pulse.unsent.CompareAndSwap(progress, nil)
	}
	r.pulse.endTurn(sent, time.Duration(answer.TimeoutMillis)*time.Millisecond, answer.Cancelled)
	switch {
	case errors.Is(err, ErrRefused) && !isDenied(err): // The renewal of the lease logs that one.
		return err
	case err != nil:
		r.log(ctx, slog.LevelDebug, "triumvir: a heartbeat has failed", "error", err)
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

// takeTurn reports whether a heartbeat is to be sent now.
func (p *pulse) takeTurn() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isSending || time.Now().Before(p.due) {
		return false
	}
	p.isSending, p.deadline = true, time.Time{}
	return true
}

// endTurn gets no timeout if the heartbeat was not accepted.
func (p *pulse) endTurn(sent time.Time, timeout time.Duration, cancelled *string) {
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

// cancellation returns an error if a heartbeat has learnt that the saga is to be undone. Only calls have a pulse.
func (p *pulse) cancellation() error {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.cancelled
}
