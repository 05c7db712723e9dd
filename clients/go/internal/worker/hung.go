package worker

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"time"

	"triumvir.dev/triumvir/internal/tasks"
)

const (
	// How long a function has to return after its context has ended.
	hangGrace = 500 * time.Millisecond
	// How many abandoned functions may still run: for each slot of the worker, and for one step of one saga.
	hungPerSlot = 8
	hungPerKey  = 3
)

// A Hang is the error for a function that has outlasted its attempt, and still runs.
type Hang struct {
	cause error
	stack []byte
}

func (h *Hang) Error() string {
	return fmt.Sprintf("triumvir: the function still runs after the end of its attempt (%v)\n%s", h.cause, h.stack)
}

// hung counts the abandoned functions.
type hung struct {
	most int

	mu    sync.Mutex
	total int
	byKey map[string]int
}

func (h *hung) add(key string, count int) (total int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byKey == nil {
		h.byKey = map[string]int{}
	}
	if h.byKey[key] += count; h.byKey[key] == 0 {
		delete(h.byKey, key)
	}
	h.total += count
	return h.total
}

func (h *hung) countOf(key string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.byKey[key]
}

func (h *hung) isFull() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.total >= h.most
}

// Watch calls the application in a goroutine, which runtime.Goexit can end. It abandons that soon after ctx has ended.
func (r *Run) Watch(ctx context.Context, f func() error) error {
	done, name := make(chan error, 1), make(chan []byte, 1)
	go func() {
		err := tasks.ErrInterrupted
		defer func() { done <- err }()
		name <- goroutineName()
		err = f()
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-time.After(hangGrace):
	}
	h := &Hang{context.Cause(ctx), stackOf(<-name)}
	r.Log(ctx, slog.LevelWarn, "triumvir: a function still runs after the end of its attempt, and is abandoned", "stack", string(h.stack))
	if r.hung.add(r.Key, 1) == r.hung.most {
		r.Log(ctx, slog.LevelError, "triumvir: the worker claims nothing until one of its abandoned functions returns", "count", r.hung.most)
	}
	go func() {
		<-done
		r.hung.add(r.Key, -1)
	}()
	return h
}

// goroutineName returns how the stack of this goroutine begins, such as "goroutine 7 [".
func goroutineName() []byte {
	text := make([]byte, 40)
	text = text[:runtime.Stack(text, false)]
	return text[:bytes.IndexByte(text, '[')+1]
}

// stackOf returns nil if the goroutine has ended, or if there are too many.
func stackOf(name []byte) []byte {
	all := make([]byte, 4<<20)
	for stack := range bytes.SplitSeq(all[:runtime.Stack(all, true)], []byte("\n\n")) {
		if bytes.HasPrefix(stack, name) {
			return bytes.Clone(stack)
		}
	}
	return nil
}

// CheckHung refuses to call a function whose earlier runs for the same visit hang.
func (r *Run) CheckHung() error {
	if count := r.hung.countOf(r.Key); count >= hungPerKey {
		return fmt.Errorf("triumvir: the function is not called, because %d earlier runs of it for this saga still hang", count)
	}
	return nil
}
