package worker

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"triumvir.dev/triumvir/internal/cluster"
	"triumvir.dev/triumvir/internal/jsontext"
)

const (
	renewEvery = 500 * time.Millisecond
	// How long a renewal may take. Meanwhile it goes to one replica after another.
	renewTimeout = time.Second
	renewedMax   = 10_000
)

// leases has the attempts of a worker that have not ended, by their ids.
type leases struct {
	mu     sync.Mutex
	held   map[string]lease
	warned time.Time
}

type lease struct {
	since  time.Time
	cancel context.CancelCauseFunc
}

func (l *leases) add(id string, cancel context.CancelCauseFunc) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.held == nil {
		l.held = map[string]lease{}
	}
	l.held[id] = lease{time.Now(), cancel}
}

func (l *leases) remove(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.held, id)
}

// due returns all attempts if one is older than age.
func (l *leases) due(age time.Duration) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, lease := range l.held {
		if time.Since(lease.since) > age {
			return slices.Collect(maps.Keys(l.held))
		}
	}
	return nil
}

// lose ends the context of an attempt's function. That does nothing to an attempt that has just committed.
func (l *leases) lose(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if lease, isHeld := l.held[id]; isHeld {
		lease.cancel(ErrLost)
		delete(l.held, id)
	}
}

// renew runs until ctx ends. No request waits for an earlier one.
func (l *leases) renew(ctx context.Context, w *Worker, every time.Duration) {
	var requests sync.WaitGroup
	defer requests.Wait()
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		for ids := range slices.Chunk(l.due(every*4/5), renewedMax) {
			requests.Go(func() { l.send(ctx, w, ids) })
		}
	}
}

// levelOf warns of refused credentials now and then: a worker whose slots are all busy sends no claim.
func (l *leases) levelOf(err error) slog.Level {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !cluster.IsDenied(err) || time.Since(l.warned) < warnEvery {
		return slog.LevelDebug
	}
	l.warned = time.Now()
	return slog.LevelWarn
}

func (l *leases) send(ctx context.Context, w *Worker, ids []string) {
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	body := jsontext.Must(map[string]any{"attempts": ids})
	var answer struct{ Lost []string }
	e := &cluster.Exchange{Call: cluster.CallRenew, Path: "/v1/claims/" + w.Kind + "/renew", Body: body, Patience: renewTimeout}
	if err := w.Link.Fetch(ctx, e, &answer); err != nil {
		w.Link.Log().Log(ctx, l.levelOf(err), "triumvir: a renewal has failed", "kind", w.Kind, "error", err)
	}
	for _, id := range answer.Lost {
		l.lose(id)
	}
}
