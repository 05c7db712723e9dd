package worker

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"sync"
	"time"

	"triumvir.dev/triumvir/internal/cluster"
	"triumvir.dev/triumvir/internal/jsontext"
)

// The rules are in docs/internals/local-steps.md.

// A stepAhead is a local step to which an attempt may go on without a report.
type stepAhead struct {
	Step, Key     string
	RefusalUndoes bool `json:"refusal_undoes"`
}

// passed is what the steps of such an attempt share.
type passed struct {
	timer *time.Timer

	mu         sync.Mutex
	results    []json.RawMessage
	isReported bool
}

// watchAhead reports how far the attempt has come if its time for that runs out during a step.
func (r *Run) watchAhead(ctx context.Context) {
	p := &passed{results: []json.RawMessage{}}
	r.passed = p
	p.timer = time.AfterFunc(time.Duration(r.Local.AheadMillis)*time.Millisecond, func() {
		ctx, cancel := context.WithTimeout(ctx, renewTimeout)
		defer cancel()
		body := jsontext.Must(jsontext.Fields{"attempt": jsontext.Must(r.ID), "passed": p.report()})
		e := &cluster.Exchange{Call: cluster.CallRenew, Path: "/v1/claims/" + r.Kind + "/heartbeat", Body: body, Patience: renewTimeout}
		if err := r.Link.Fetch(ctx, e, &struct{}{}); err != nil {
			r.Log(ctx, slog.LevelDebug, "triumvir: the report of a run has failed", "error", err)
		}
	})
}

func (p *passed) report() json.RawMessage {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isReported = true
	return jsontext.Must(p.results)
}

// Passed returns the results of the attempt's earlier steps for its commit or abort, or nil if it has only one step.
func (r *Run) Passed() json.RawMessage {
	if r.passed == nil {
		return nil
	}
	r.passed.timer.Stop()
	return r.passed.report()
}

// GoAhead reports whether the attempt goes on to another step. This one has committed with the result, and has chosen nothing.
func (r *Run) GoAhead(ctx context.Context, result json.RawMessage) bool {
	p := r.passed
	if p == nil || len(r.Local.Ahead) == 0 || r.Limited.Err() != nil || r.running.Err() != nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isReported {
		return false
	}
	p.results = append(p.results, result)
	next, local, step := r.Assignment, *r.Local, r.Local.Ahead[0]
	local.RefusalUndoes, local.Ahead = step.RefusalUndoes, local.Ahead[1:]
	next.Step, next.Key, next.Local, next.Visit, next.Progress = step.Step, step.Key, &local, 1, nil
	next.Results = map[string]json.RawMessage{}
	maps.Copy(next.Results, r.Results)
	next.Results[r.Step] = result
	r.next = r.hold(ctx, next)
	r.next.passed = p
	return true
}
