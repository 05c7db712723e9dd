// Package worker claims attempts at steps, and keeps their leases and heartbeats. It knows nothing of transactions.
package worker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"triumvir.dev/triumvir/internal/cluster"
	"triumvir.dev/triumvir/internal/tasks"
)

// How often a worker repeats a warning.
const warnEvery = 30 * time.Second

// A Worker runs the attempts of one kind of sagas.
type Worker struct {
	Link      *cluster.Link
	Kind      string
	Slots     int
	Lease     time.Duration
	ClaimWait time.Duration // for which a replica may hold the answer to a claim back
	Body      []byte        // of a claim, without its own text
	RunsAhead bool          // whether it can go through local steps without a report
	Idle      *Idle
	Perform   func(context.Context, *Run)

	running    context.Context // ends when it is to stop
	leases     leases
	hung       hung
	markerSQL  json.RawMessage // once the cluster has handed it out
	asking     sync.Mutex      // guards markerSQL
	background sync.WaitGroup

	mu              sync.Mutex
	wasAccepted     bool
	notice          string
	noticed, warned time.Time
}

// Work serves the slots until ctx ends, or until the cluster refuses a worker that it has never accepted.
func (w *Worker) Work(ctx context.Context) error {
	running, stop := context.WithCancel(ctx)
	defer stop()
	w.running, w.hung.most = running, hungPerSlot*w.Slots
	renewing, stopRenewing := context.WithCancel(context.WithoutCancel(ctx))
	w.background.Go(func() { w.leases.renew(renewing, w, min(renewEvery, w.Lease/4)) })

	refusals := make([]error, w.Slots)
	var slots sync.WaitGroup
	for i := range refusals {
		slots.Go(func() {
			defer stop()
			refusals[i] = w.serve(context.WithoutCancel(running), i > 0)
		})
	}
	slots.Wait()
	stopRenewing()
	w.background.Wait()
	return cmp.Or(refusals...)
}

// Running returns a context that ends when the worker is to stop.
func (w *Worker) Running() context.Context { return w.running }

// Go calls f in a goroutine for which Work waits. Its context ends when the worker is to stop.
func (w *Worker) Go(f func(context.Context)) { w.background.Go(func() { f(w.running) }) }

// serve is one slot: it claims and runs one attempt after another. One slot is never lent, so that no other saga waits.
func (w *Worker) serve(ctx context.Context, mayLend bool) error {
	var pause tasks.Backoff
	for text := cluster.RandomID(); w.running.Err() == nil; {
		if w.hung.isFull() {
			pause.Wait(w.running)
			continue
		}
		claimed, err := w.claim(ctx, text)
		if refusal := w.heed(ctx, claimed.Notice, err); refusal != nil {
			return refusal
		}
		if err != nil {
			pause.Wait(w.running)
			continue
		}
		text, pause = cluster.RandomID(), tasks.Backoff{}
		r := w.accept(ctx, claimed)
		for wasLent := false; r != nil; wasLent = true {
			text, r = w.performAll(ctx, r), nil
			if mayLend && w.running.Err() == nil && !w.hung.isFull() && (wasLent || w.Idle.wasMissed()) {
				r = w.lend(ctx, text)
			}
		}
	}
	return nil
}

// performAll runs r and the steps that follow it. It returns the text for the next claim, because another copy of the
// last commit request may have got an attempt under that.
func (w *Worker) performAll(ctx context.Context, r *Run) (text string) {
	for ; r != nil; r = r.next {
		w.Perform(ctx, r)
		r.cancel(nil)
		text = r.nextText
	}
	return text
}

func (w *Worker) claim(ctx context.Context, text string) (claimed Assignment, err error) {
	path := fmt.Sprint("/v1/claims/", w.Kind, "?wait=", w.ClaimWait)
	// Without patience: between two tries, a worker must see that it is to stop.
	e := &cluster.Exchange{Call: cluster.CallClaim, Path: path, Body: fmt.Appendf(nil, `{%s`, w.claimFields(text))}
	err = w.Link.Fetch(ctx, e, &claimed)
	if err == nil && claimed.ID != "" {
		claimed.ID, err = cluster.CheckedID(claimed.ID)
	}
	return claimed, err
}

// NextClaim returns the claim for a commit request, or nil.
func (r *Run) NextClaim() []byte {
	if r.running.Err() != nil || r.hung.isFull() {
		return nil
	}
	return r.claimIn(r.nextText)
}

// claimIn returns a claim that is a part of another request.
func (w *Worker) claimIn(text string) []byte {
	return fmt.Appendf(nil, `{"kind":"%s",%s`, w.Kind, w.claimFields(text))
}

// claimFields returns a claim without its first brace.
func (w *Worker) claimFields(text string) []byte {
	if w.RunsAhead {
		return fmt.Appendf(nil, `"claim":"%s","ahead":true,%s`, text, w.Body[1:])
	}
	return fmt.Appendf(nil, `"claim":"%s",%s`, text, w.Body[1:])
}

// heed logs what a claim has brought. It returns err if that ends the worker.
func (w *Worker) heed(ctx context.Context, notice string, err error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case err != nil && !errors.Is(err, cluster.ErrUnavailable) && !w.wasAccepted:
		return err
	case err != nil && time.Since(w.warned) > warnEvery:
		w.warned = time.Now()
		w.Link.Log().WarnContext(ctx, "triumvir: a worker retries its claim", "kind", w.Kind, "error", err)
	case err != nil:
	case notice == "":
		w.notice = ""
	case notice != w.notice && time.Since(w.noticed) > warnEvery:
		w.notice, w.noticed = notice, time.Now()
		w.Link.Log().WarnContext(ctx, "triumvir: new sagas do not get this worker's plan", "kind", w.Kind, "notice", notice)
	}
	w.wasAccepted = w.wasAccepted || err == nil
	return nil
}
