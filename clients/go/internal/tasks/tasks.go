// Package tasks has what the other packages need to run goroutines and to pause between retries.
package tasks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"sync"
	"time"
)

// ErrInterrupted stands for the result of a function that has not returned.
var ErrInterrupted = errors.New("a panic or runtime.Goexit")

// Catch turns a panic into an error.
func Catch(err *error) {
	if value := recover(); value != nil {
		*err = fmt.Errorf("panic: %v\n%s", value, debug.Stack())
	}
}

// AtOnce calls f with each number below count, in parallel, and returns the results. The last call needs no goroutine.
func AtOnce(count int, f func(int) error) []error {
	results := make([]error, count)
	var others sync.WaitGroup
	for i := range count {
		if i < count-1 {
			others.Go(func() { results[i] = f(i) })
		} else {
			results[i] = f(i)
		}
	}
	others.Wait()
	return results
}

// A Backoff is a pause that doubles, by default up to a second.
type Backoff struct{ last, Most time.Duration }

// Wait returns early if ctx ends.
func (b *Backoff) Wait(ctx context.Context) {
	select {
	case <-time.After(b.Next()):
	case <-ctx.Done():
	}
}

func (b *Backoff) Next() time.Duration {
	most := cmp.Or(b.Most, time.Second)
	b.last = min(max(2*b.last, most/20), most)
	return b.last - rand.N(b.last/2)
}
