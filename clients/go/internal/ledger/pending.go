package ledger

import (
	"context"
	"sync"
	"sync/atomic"
)

// Pending has things that have not ended yet. It is safe for concurrent use.
type Pending struct {
	ends     sync.Map // has channels as keys
	wasAdded atomic.Bool
}

// Add returns the function that ends the new one.
func (p *Pending) Add() (end func()) {
	ended := make(chan struct{})
	p.ends.Store(ended, nil)
	p.wasAdded.Store(true)
	return func() { p.ends.Delete(ended); close(ended) }
}

// Wait waits for those that are there, and reports whether any was added since its last call.
func (p *Pending) Wait(ctx context.Context) (wasAdded bool, err error) {
	wasAdded = p.wasAdded.Swap(false)
	for ended := range p.ends.Range {
		select {
		case <-ended.(chan struct{}):
		case <-ctx.Done():
			return wasAdded, ctx.Err()
		}
	}
	return wasAdded, nil
}
