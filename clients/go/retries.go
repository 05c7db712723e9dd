package triumvir

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/cluster"
	"triumvir.dev/triumvir/internal/pools"
	"triumvir.dev/triumvir/internal/tasks"
)

// retries has what the attempts of one call of [Client.Transact] pass on to each other.
type retries struct {
	*Client
	until     time.Time
	pause     tasks.Backoff
	first     string                  // the id of the first attempt
	wasRead   bool                    // whether the program has read the id of an attempt
	isPrompt  bool                    // as in a Transaction
	wanted    map[string]pools.Source // the connections to take before the work
	needsTurn bool                    // whether an attempt has waited in vain for a lock or for a connection
	report    *cluster.Report         // of the last attempt, if that has done so
	isInTurn  bool                    // whether the last attempt was granted a turn
}

func (r *retries) run(ctx context.Context, work Work) error {
	for {
		t, err := r.attempt(ctx, work)
		if err == nil {
			t.callHooks(ctx)
		}
		if err == nil || ctx.Err() != nil || time.Now().After(r.until) || !t.mayRetry(err) {
			return err
		}
		r.isPrompt, r.wanted = t.isPrompt, t.needs.Wanted(r.wanted)
		r.wasRead = r.wasRead || t.wasRead.Load()
		if r.report = t.blocked(err, r.isInTurn); r.report != nil && t.mayBeAlone && len(r.report.Entered) == 1 {
			r.report = nil // A turn would need the cluster, and the database sees its own deadlocks.
		}
		r.needsTurn = r.needsTurn || r.report != nil
		r.link.Log().WarnContext(ctx, "triumvir: retrying the work", "id", cmp.Or(t.loggedID(), t.id), "error", err)
		if err := r.waitAfter(ctx, err); err != nil {
			return err
		}
	}
}

func (r *retries) attempt(ctx context.Context, work Work) (*Transaction, error) {
	own := cluster.Work{Code: reflect.ValueOf(work).Pointer()}
	r.isInTurn = false
	if _, isDue := own.Due(); (isDue || r.needsTurn) && !isAwaited(ctx) {
		var end func()
		r.isInTurn, end = r.takeTurn(ctx, own, r.report, r.until)
		defer end()
	}
	t, err := r.newAttempt(ctx, r.first, r.onePhase && !r.wasRead)
	r.first = t.firstAttempt
	t.isPrompt, t.needs.Until, t.needs.IsRetried = r.isPrompt, r.until, time.Until(r.until) > pools.BriefWait
	if err != nil {
		return t, err
	}
	t.needs.Reserve(branch.Independent(ctx), r.wanted)
	return t, t.decide(ctx, work)
}

// takeTurn asks for all databases that the client has registered or entered, if those are several.
func (c *Client) takeTurn(ctx context.Context, work cluster.Work, report *cluster.Report, until time.Time) (isGranted bool, end func()) {
	names := slices.Collect(maps.Keys(c.drivers))
	for name := range c.databases.Range {
		names = append(names, name.(string))
	}
	if names = set(names); len(names) < 2 {
		return false, func() {}
	}
	return c.link.TakeTurn(ctx, work, names, report, until)
}

// blocked returns nil unless the attempt has failed after a wait in vain for a lock or for a connection.
func (t *Transaction) blocked(err error, isInTurn bool) *cluster.Report {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil || t.lastUsed == "" || !t.needs.RanDry() && (!branch.IsContention(err) || t.isNowait(err)) {
		return nil
	}
	others := slices.DeleteFunc(slices.Clone(t.entered), func(name string) bool { return name == t.lastUsed })
	return &cluster.Report{Entered: append(others, t.lastUsed), InTurn: isInTurn}
}

// noteUse needs the lock.
func (t *Transaction) noteUse(participant string) {
	if t.lastUsed = participant; !slices.Contains(t.entered, participant) {
		t.entered = append(t.entered, participant)
	}
}

// waitAfter pauses before the next attempt, and until no participant is down. Nothing is locked meanwhile.
func (r *retries) waitAfter(ctx context.Context, failure error) error {
	for {
		if r.pause.Wait(ctx); ctx.Err() != nil {
			return fmt.Errorf("%w, after: %w", ctx.Err(), failure)
		}
		if down(failure) == nil {
			return nil
		}
		if _, err := publicly(r.link.Begin(ctx, nil, down(failure)...)); down(err) == nil {
			return err
		}
		if time.Now().After(r.until) {
			return failure
		}
	}
}

// down returns the participants of which err says that one is down.
func down(err error) []string {
	if unavailable := as[*UnavailableError](err); unavailable != nil {
		return unavailable.Participants
	}
	return nil
}
