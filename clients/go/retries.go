package triumvir

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/pools"
	"triumvir.dev/triumvir/internal/tasks"
)

// retries has what the attempts of one call of [Client.Transact] pass on to each other.
type retries struct {
	*Client
	until     time.Time
	pause     tasks.Backoff
	first     string                  // the id of the first attempt
	isPrompt  bool                    // as in a Transaction
	wanted    map[string]pools.Source // the connections to take before the work
	needsTurn bool                    // whether an attempt has waited in vain for a lock or for a connection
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
		r.needsTurn = r.needsTurn || r.wanted != nil || branch.IsContention(err)
		r.link.Log().WarnContext(ctx, "triumvir: retrying the work", "id", t.id, "error", err)
		if err := r.waitAfter(ctx, err); err != nil {
			return err
		}
	}
}

func (r *retries) attempt(ctx context.Context, work Work) (*Transaction, error) {
	if r.needsTurn && r.fake == nil {
		if names := r.databaseNames(); len(names) > 1 {
			defer r.link.TakeTurn(ctx, names, time.Until(r.until))()
		}
	}
	id, err := r.link.NewID(ctx)
	r.first = cmp.Or(r.first, id)
	t := r.newTransaction(ctx, id, r.first)
	t.isPrompt, t.needs.Until, t.needs.IsRetried = r.isPrompt, r.until, time.Until(r.until) > pools.BriefWait
	if err != nil {
		return t, public(err)
	}
	t.needs.Reserve(branch.Independent(ctx), r.wanted)
	return t, t.decide(ctx, work)
}

// databaseNames returns the databases that the client has registered or entered.
func (c *Client) databaseNames() []string {
	names := slices.Collect(maps.Keys(c.drivers))
	for name := range c.databases.Range {
		names = append(names, name.(string))
	}
	return set(names)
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
