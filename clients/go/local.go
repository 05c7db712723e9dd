package triumvir

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/ledger"
	"triumvir.dev/triumvir/internal/worker"
)

// The rules are in docs/internals/local-steps.md.

const (
	sweepEvery = 5 * time.Minute
	// Between two batches of a sweep, steps get the connection.
	sweepPause = 20 * time.Millisecond
)

// A store is the table of markers in one database.
type store struct {
	branch.Markers
	namesake   *branch.Namesake
	swept      atomic.Pointer[time.Time]
	isSweeping atomic.Bool
}

// storesOf returns none inside a test's transaction. That needs no markers, and works with any database.
func (s *Saga) storesOf(steps map[string]declaration) map[string]*store {
	stores := map[string]*store{}
	for _, step := range steps {
		if d := s.client.drivers[step.database]; d != nil && !ledger.IsOuter(d) {
			namesake := s.client.namesake(step.database)
			take := namesake.Checked(sourceOf(d).Acquire)
			stores[step.database] = &store{Markers: branch.Markers{Name: step.database, Take: take}, namesake: namesake}
		}
	}
	return stores
}

// namesake returns nil for a test server. A new replica takes three seconds to say that it lacks a participant, and
// each test would wait for that.
func (c *Client) namesake(database string) *branch.Namesake {
	if c.testLedger != nil {
		return nil
	}
	return &branch.Namesake{Name: database, Link: c.link}
}

// decideLocal is [Transaction.decide] for a local step. Its transaction ends as committed only if its own commit is durable.
func (r *stepRun) decideLocal(ctx context.Context, store *store) error {
	t := r.t
	// The marker is also read after the end of the attempt, and that can show what the attempt has done.
	bounded, cancel := context.WithTimeout(ctx, r.Timeout()+branch.CleanUp)
	defer cancel()
	marker, err := r.settle(bounded, store)
	if t.currentPhase() == open {
		t.end(ctx, aborted, nil)
	}
	switch {
	case err != nil:
	case marker.IsRefusal:
		err = Refuse(marker.Value)
	default:
		err = r.report(ctx, marker)
	}
	if err != nil {
		_, _ = t.abort(ctx, err) // If this fails, the lease runs out.
	}
	r.sweep(store)
	return err
}

// report commits what the marker holds, whatever this attempt has chosen. Or it leaves that to a later step of the attempt.
func (r *stepRun) report(ctx context.Context, marker *branch.Marker) error {
	held, err := readMarker(marker.Value)
	if err != nil {
		return futile{fmt.Errorf("triumvir: %s: the marker %s in triumvir_step cannot be used: %w", r.t.localAt, marker.ID, err)}
	}
	// Hooks follow the report.
	if r.t.currentPhase() == committed && !held.isMade() && len(r.t.hooks) == 0 && r.GoAhead(ctx, held.Result) {
		return nil
	}
	r.result, r.choice = held.Result, held.choice
	_, err = r.client.commit(ctx, r.t)
	return err
}

// settle returns the marker of the step, whichever attempt has written it. Its error is a refusal only if that needs no
// marker.
func (r *stepRun) settle(ctx context.Context, store *store) (_ *branch.Marker, err error) {
	t, local := r.t, r.Local
	t.namesake = store.namesake
	if t.localDatabase, err = store.Open(ctx, r.MarkerSQL); err != nil {
		return nil, err
	}
	marker := &branch.Marker{ID: r.Key, Kind: r.Kind, AtMillis: local.AtMillis, Saga: r.Saga, Step: r.Step}
	if r.Failures > 0 {
		if found, err := store.Read(ctx, r.Kind, marker.ID); found != nil || err != nil {
			return found, err
		}
	}
	if err = r.workLocal(ctx); err == nil {
		return r.commitLocal(ctx, store, marker)
	}
	if t.leak() != nil {
		return nil, err
	}
	if t.refuses(err) && local.RefusalUndoes {
		marker.IsRefusal, marker.Value = true, worker.Summary(err)
		if err = store.Write(ctx, marker); err == nil {
			return marker, nil
		}
	}
	return store.readAfter(ctx, marker, err)
}

// readAfter returns the marker that the table has in the place of this one, or else err.
func (s *store) readAfter(ctx context.Context, marker *branch.Marker, err error) (*branch.Marker, error) {
	found, failure := s.Read(ctx, marker.Kind, marker.ID)
	switch {
	case failure != nil:
		// With %v, it is neither a refusal nor fatal.
		return nil, fmt.Errorf("%v, and the marker cannot be read or confirmed: %w", err, failure)
	case found != nil:
		return found, nil
	}
	return nil, err
}

// workLocal calls the function. It rolls back unless that succeeds.
func (r *stepRun) workLocal(ctx context.Context) error {
	defer func() {
		if r.t.currentPhase() == open {
			r.t.end(ctx, aborted, nil)
		}
	}()
	return r.t.do(ctx, r.work)
}

// commitLocal commits the function's work with the marker. It returns the marker that counts.
func (r *stepRun) commitLocal(ctx context.Context, store *store, marker *branch.Marker) (_ *branch.Marker, err error) {
	t, end := r.t, unknown
	defer func() { t.end(ctx, end, nil) }()
	marker.Value = r.markerValue()
	if shared := t.branches[t.localAt]; shared != nil {
		err = shared.CommitWith(ctx, marker)
	} else {
		err = store.Write(ctx, marker)
	}
	if err == nil {
		end = committed
		return marker, nil
	}
	t.closeBranches(ctx) // The pool may have no other connection.
	if t.leak() != nil {
		return nil, err
	}
	found, failure := store.readAfter(ctx, marker, err)
	// The time tells the attempts apart.
	if found != nil && found.AtMillis == marker.AtMillis && found.Value == marker.Value && !branch.IsDuplicate(err) {
		end = committed
	}
	return found, failure
}

// sweep deletes the expired markers in the background, if that is due.
func (r *stepRun) sweep(store *store) {
	last := store.swept.Load()
	if r.t.localDatabase == nil || last != nil && time.Since(*last) < sweepEvery || store.isSweeping.Swap(true) {
		return
	}
	now, before := time.Now(), r.Local.ExpiredBeforeMillis
	store.swept.Store(&now)
	r.Go(func(running context.Context) {
		defer store.isSweeping.Store(false)
		for hasMore := true; hasMore && running.Err() == nil; time.Sleep(sweepPause) {
			ctx, cancel := context.WithTimeout(running, time.Minute)
			var err error
			hasMore, err = store.Sweep(ctx, r.Kind, before)
			if cancel(); err != nil && running.Err() == nil {
				r.client.link.Log().WarnContext(ctx, "triumvir: expired markers cannot be deleted", "database", store.Name, "error", err)
			}
		}
	})
}
