package triumvir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"
)

const (
	// How long a claim waits. A worker that stops awaits the answer: a lost attempt would hold its saga for a while.
	claimWait = "?wait=1s"
	// How often a worker repeats a warning.
	warnEvery = 30 * time.Second
	// For how long a worker sends the claims of 634e3262 after a replica has refused today's.
	olderFor = time.Minute
)

// Work runs steps, through any outage, error or panic. When ctx ends, it waits for the running steps, and returns nil.
// It does not wait for a function that outlasts its attempt.
//
// It returns [ErrRefused] if the plan is wrong, or if the cluster never accepts the worker.
func (s *Saga) Work(ctx context.Context, plan Plan) error {
	body, steps, err := plan.declare(s.client.drivers)
	if err = cmp.Or(checkWord("a saga's kind", s.kind), err); err != nil {
		return err
	}
	running, stop := context.WithCancel(Independent(ctx))
	defer stop()
	refusals := make([]error, cmp.Or(plan.Concurrency, 8))
	w := &worker{Saga: s, running: running, steps: steps, body: mustEncode(body), stores: s.storesOf(steps)}
	w.hung.most = hungPerSlot * len(refusals)
	renewing, stopRenewing := context.WithCancel(context.WithoutCancel(running))
	every := min(renewEvery, time.Duration(body.LeaseMillis)*time.Millisecond/4)
	spawn(&w.background, func() { w.leases.renew(renewing, s, every) })
	if body.Worker, body.LeaseMillis = "", 0; !body.needsLevelNine() {
		w.olderBody = mustEncode(body)
	}

	var slots sync.WaitGroup
	for i := range refusals {
		spawn(&slots, func() {
			defer stop()
			refusals[i] = w.serve(context.WithoutCancel(running))
		})
	}
	slots.Wait()
	stopRenewing()
	w.background.Wait()
	return cmp.Or(refusals...)
}

type worker struct {
	*Saga
	running    context.Context // ends when it is to stop
	steps      map[string]declaration
	body       []byte
	olderBody  []byte            // nil if the plan does not suit older replicas
	stores     map[string]*store // by database
	leases     leases
	hung       hung
	background sync.WaitGroup

	mu              sync.Mutex
	wasAccepted     bool
	notice          string
	noticed, warned time.Time
	metOlder        time.Time
}

// serve is one slot: it claims and runs one attempt after another.
func (w *worker) serve(ctx context.Context) error {
	var pause backoff
	for text := randomText(); w.running.Err() == nil; {
		if w.hung.isFull() {
			pause.wait(w.running)
			continue
		}
		claimed, err := w.claim(ctx, text)
		if refusal := w.heed(ctx, claimed.Notice, err); refusal != nil {
			return refusal
		}
		if err != nil {
			pause.wait(w.running)
			continue
		}
		text, pause = randomText(), backoff{}
		for r := w.accept(ctx, claimed); r != nil; r = r.next {
			r.perform(ctx)
			// Another copy of its commit request may have got an attempt under that text.
			text = r.nextText
		}
	}
	return nil
}

func randomText() string { return fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64()) }

func (w *worker) claim(ctx context.Context, text string) (claimed claim, err error) {
	send := func(body []byte) error {
		// Without patience: between two tries, a worker must see that it is to stop.
		return w.client.fetch(ctx, &exchange{call: callClaim, path: "/v1/claims/" + w.kind + claimWait, body: body}, &claimed)
	}
	w.mu.Lock()
	isOlder := time.Since(w.metOlder) < olderFor
	w.mu.Unlock()
	if !isOlder {
		err = send(fmt.Appendf(nil, `{"claim":"%s",%s`, text, w.body[1:]))
		isOlder = isTooNew(err)
		if isOlder && w.olderBody == nil {
			return claimed, fmt.Errorf("%w. A plan with a WaitAny, a Join, a History, AtOnce or PerSecond %s", err, needsLevelNine)
		}
		if isOlder {
			w.mu.Lock()
			w.metOlder = time.Now()
			w.mu.Unlock()
		}
	}
	if isOlder {
		if err = send(w.olderBody); isTooNew(err) {
			err = fmt.Errorf("%w. A plan with a Version, a Retry or a Local needs newer replicas", err)
		}
	}
	if err == nil && claimed.ID != "" {
		claimed.ID, err = checkedID(claimed.ID)
	}
	return claimed, err
}

// nextClaim returns the claim for a commit request, or nil.
func (r *run) nextClaim() []byte {
	if r.running.Err() != nil || r.hung.isFull() {
		return nil
	}
	return fmt.Appendf(nil, `{"kind":"%s","claim":"%s",%s`, r.kind, r.nextText, r.body[1:])
}

// heed logs what a claim has brought. It returns err if that ends the worker.
func (w *worker) heed(ctx context.Context, notice string, err error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case err != nil && !errors.Is(err, ErrUnavailable) && !w.wasAccepted:
		return err
	case err != nil && time.Since(w.warned) > warnEvery:
		w.warned = time.Now()
		w.client.log().WarnContext(ctx, "triumvir: a worker retries its claim", "kind", w.kind, "error", err)
	case err != nil:
	case notice == "":
		w.notice = ""
	case notice != w.notice && time.Since(w.noticed) > warnEvery:
		w.notice, w.noticed = notice, time.Now()
		w.client.log().WarnContext(ctx, "triumvir: new sagas do not get this worker's plan", "kind", w.kind, "notice", notice)
	}
	w.wasAccepted = w.wasAccepted || err == nil
	return nil
}

// isTooNew reports whether a replica has refused a field or a kind of step that it does not know.
func isTooNew(err error) bool {
	return errors.Is(err, ErrRefused) && (strings.Contains(err.Error(), "unknown field") || strings.Contains(err.Error(), "unknown variant"))
}
