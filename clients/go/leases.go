package triumvir

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"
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
func (l *leases) renew(ctx context.Context, s *Saga, every time.Duration) {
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
			spawn(&requests, func() { l.send(ctx, s, ids) })
		}
	}
}

// levelOf warns of refused credentials now and then: a worker whose slots are all busy sends no claim.
func (l *leases) levelOf(err error) slog.Level {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !isDenied(err) || time.Since(l.warned) < warnEvery {
		return slog.LevelDebug
	}
	l.warned = time.Now()
	return slog.LevelWarn
}

func (l *leases) send(ctx context.Context, s *Saga, ids []string) {
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	body := mustEncode(map[string]any{"attempts": ids})
	var answer struct{ Lost []string }
	e := &exchange{call: callRenew, path: "/v1/claims/" + s.kind + "/renew", body: body, patience: renewTimeout}
	if err := s.client.fetch(ctx, e, &answer); err != nil {
		s.client.log().Log(ctx, l.levelOf(err), "triumvir: a renewal has failed", "kind", s.kind, "error", err)
	}
	for _, id := range answer.Lost {
		l.lose(id)
	}
}
