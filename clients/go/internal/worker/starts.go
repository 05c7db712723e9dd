package worker

import (
	"context"
	"encoding/json"
	"sync"
	"time"
)

// How long a slot waits for a start of its own process before it claims.
const lendFor = 100 * time.Millisecond

// Idle has the free slots of one client's workers for a kind of sagas. A start takes the claim of one along, which
// saves that claim's own request.
type Idle struct {
	loans  chan loan
	missed chan struct{} // a start has found no slot
}

type loan struct {
	claim  json.RawMessage
	answer chan json.RawMessage
}

// IdleOf returns the entry for a kind, and makes it if needed.
func IdleOf(kinds *sync.Map, kind string) *Idle {
	idle, _ := kinds.LoadOrStore(kind, &Idle{make(chan loan), make(chan struct{}, 1)})
	return idle.(*Idle)
}

// Borrow returns the claim of a free slot, or nil. The caller must pass on what that has got, even if it is nothing.
func (i *Idle) Borrow() (claim json.RawMessage, passOn func(attempt json.RawMessage)) {
	select {
	case l := <-i.loans:
		return l.claim, func(attempt json.RawMessage) { l.answer <- attempt }
	default:
	}
	select {
	case i.missed <- struct{}{}:
	default:
	}
	return nil, func(json.RawMessage) {}
}

func (i *Idle) wasMissed() bool {
	select {
	case <-i.missed:
		return true
	default:
		return false
	}
}

// lend offers a slot to the starts. Without an attempt, the slot's next claim has the same text, and so finds one whose
// answer was lost.
func (w *Worker) lend(ctx context.Context, text string) *Run {
	l := loan{w.claimIn(text), make(chan json.RawMessage, 1)}
	select {
	case w.Idle.loans <- l:
	case <-time.After(lendFor):
		return nil
	case <-w.running.Done():
		return nil
	}
	select {
	case attempt := <-l.answer:
		return w.acceptNext(ctx, attempt)
	case <-time.After(renewTimeout):
		return nil
	}
}
