package triumvir

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/tasks"
)

// run is one attempt: the work, its commit or abort, and the hooks.
func (t *Transaction) run(ctx context.Context, work Work) error {
	if err := t.decide(ctx, work); err != nil {
		return err
	}
	t.callHooks(ctx)
	return nil
}

func (t *Transaction) callHooks(ctx context.Context) {
	// Deferred calls also run after one of them has panicked.
	for _, hook := range slices.Backward(t.hooks) {
		defer t.call(ctx, hook)
	}
}

func (t *Transaction) call(ctx context.Context, hook func()) {
	hasReturned := false
	defer func() {
		if !hasReturned {
			t.client.link.Log().ErrorContext(ctx, "triumvir: a function for OnCommit has failed", "id", t.loggedID(), "outcome", Committed)
		}
	}()
	hook()
	hasReturned = true
}

func (t *Transaction) decide(ctx context.Context, work Work) (err error) {
	var results json.RawMessage
	end, needsAbort := aborted, true
	defer func() {
		t.end(ctx, end, results)
		if end != committed && (t.mayBeBound || needsAbort && len(t.prepared)+len(t.preparedParts()) > 0) {
			if t.attempt != nil {
				t.attempt.Flush(ctx)
			}
			// If this fails, the databases roll back after 30 seconds.
			_, _ = t.abort(ctx, err)
		}
	}()
	err = tasks.ErrInterrupted
	if err := t.do(ctx, work); err != nil {
		return err
	}
	if t.mayBeAlone {
		writer, key, err := t.choose(branch.Independent(ctx))
		if key != "" {
			end = unknown // in case the driver panics
			end, err = t.commitAlone(branch.Independent(ctx), writer, key)
			return err
		}
		if err != nil {
			return err
		}
		if err := t.catchUp(branch.Independent(ctx)); err != nil {
			return err
		}
	}
	if err := t.tellSagas(ctx); err != nil {
		return t.againstRivals(err)
	}
	voters, err := t.vote(ctx)
	if err != nil {
		return err
	}
	if voters != nil {
		end = unknown // in case the driver panics
		if end, err = t.carry(ctx, voters); end != committing {
			needsAbort, results = false, t.noResults(end)
			return err
		}
	}
	end = aborted
	results, end, needsAbort, err = t.commitInCluster(ctx)
	return err
}

// commitInCluster lets the adapters commit. It also reports whether they may have to be told of a failure.
func (t *Transaction) commitInCluster(ctx context.Context) (results json.RawMessage, end phase, needsAbort bool, err error) {
	maps.DeleteFunc(t.parts, func(name string, _ fields) bool { return t.isSavepointAt(name) })
	defer t.openSpares(ctx)()
	end, needsAbort = aborted, true
	results, err = t.client.commit(ctx, t)
	if doubt := as[*UnknownError](err); doubt != nil && doubt.Answer == nil {
		needsAbort = false // A cluster that does not answer would not hear it.
		if ctx.Err() != nil {
			results, err = t.findOutcome(ctx, doubt)
		}
	}
	switch {
	case err == nil:
		end = committed
	case errors.Is(err, ErrUnknown):
		end = unknown
	case errors.Is(err, ErrConflict):
		needsAbort = false // The cluster has told the databases.
	}
	return results, end, needsAbort, t.unlessTooSlow(t.againstRivals(err))
}

// againstRivals makes an abort on request transient if another delivery of the message, or another start of the saga,
// may have taken this transaction for dead. A retry learns how that one ends.
func (t *Transaction) againstRivals(err error) error {
	refused, _ := err.(*RefusedError)
	if refused != nil && refused.hasCause && refused.Participant == "" && !refused.isConflict {
		refused.isConflict = t.once != nil || len(t.starts)+len(t.signals) > 0
		if t.once != nil {
			t.client.aborts.add(*t.once.Message, 1)
		}
	}
	return err
}

// unlessTooSlow makes an abort transient if the commit request may have come too late for prompt work. Further attempts
// do not promise that it follows at once.
func (t *Transaction) unlessTooSlow(err error) error {
	refused, _ := err.(*RefusedError)
	if refused != nil && refused.hasCause && refused.Participant == "" && t.isPrompt && len(t.branches) > 0 {
		refused.isConflict, t.isPrompt = true, false
	}
	return err
}

// findOutcome follows a commit that the end of ctx has interrupted.
func (t *Transaction) findOutcome(ctx context.Context, doubt error) (json.RawMessage, error) {
	shielded, cancel := context.WithTimeout(context.WithoutCancel(ctx), branch.CleanUp)
	defer cancel()
	outcome, _ := t.abort(ctx, doubt)
	t.logInterruption(ctx, outcome)
	switch outcome {
	case Aborted:
		return nil, fmt.Errorf("triumvir: transaction %s is aborted: %w", t.id, ctx.Err())
	case Committed:
		// Only for the results, and to wait until the rows are visible.
		results, _ := t.client.commit(shielded, t)
		return results, nil
	}
	return nil, doubt
}

func (t *Transaction) logInterruption(ctx context.Context, outcome Outcome) {
	if outcome != Aborted && outcome != Committed {
		outcome = "unknown"
	}
	t.client.link.Log().WarnContext(ctx, "triumvir: a commit was interrupted", "id", t.loggedID(), "outcome", outcome)
}

// abort lets the databases roll back, also after the end of ctx. The transaction is no longer open.
func (t *Transaction) abort(ctx context.Context, cause error) (Outcome, error) {
	step := t.abortFields(cause)
	if t.attempt != nil && t.attempt.Passed() != nil {
		step["passed"] = t.attempt.Passed()
	}
	patience := abortPatience
	if t.attempt != nil {
		// If this word is lost, the work is done again.
		patience = t.client.link.Patience
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), max(patience, branch.CleanUp))
	defer cancel()
	own, named := set(t.prepared), set(t.prepared, t.preparedParts())
	own, named = slices.DeleteFunc(own, t.isSavepointAt), slices.DeleteFunc(named, t.isSavepointAt)
	outcome, err := t.client.abort(ctx, t.id, named, patience, step)
	if errors.Is(err, ErrRefused) && len(named) > len(own) {
		// One of the names that were given to Add may be wrong.
		return t.client.abort(ctx, t.id, own, patience, step)
	}
	return outcome, err
}

func set(lists ...[]string) []string {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}
