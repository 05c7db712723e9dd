package triumvir

import (
	"context"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/tasks"
)

type goroutine struct {
	cancel context.CancelFunc
	done   chan struct{}
}

// Go calls work in a new goroutine, for which the transaction waits before it commits. The first error or panic, of
// such a goroutine or of the transaction's own function, ends their contexts, and is the error of the transaction.
func (t *Transaction) Go(ctx context.Context, work func(ctx context.Context) error) {
	const what = "a goroutine"
	ctx, cancel := context.WithCancel(branch.Fork(context.WithValue(ctx, contextKey{}, t)))
	g := goroutine{cancel, make(chan struct{})}
	if t.change(what, func() error {
		t.goroutines, t.running = append(t.goroutines, g), append(t.running, what)
		if t.firstError != nil {
			cancel()
		}
		return nil
	}) != nil {
		cancel()
		return
	}
	go func() {
		err := tasks.ErrInterrupted
		defer close(g.done)
		defer func() {
			t.stop(err)
			t.mu.Lock()
			defer t.mu.Unlock()
			t.leave(what, err)
		}()
		defer tasks.Catch(&err)
		err = work(ctx)
	}()
}

// stop ends the contexts of the goroutines, unless err is nil.
func (t *Transaction) stop(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err != nil && t.firstError == nil {
		t.firstError = err
		for _, g := range t.goroutines {
			g.cancel()
		}
	}
}

// wait returns the first error when all goroutines have ended, also those that they have started.
func (t *Transaction) wait() error {
	for ended := 0; ; ended++ {
		t.mu.Lock()
		all, err := t.goroutines, t.firstError
		t.mu.Unlock()
		if ended == len(all) {
			return err
		}
		<-all[ended].done
	}
}
