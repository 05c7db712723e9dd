package triumvir

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"triumvir.dev/triumvir/internal/cluster"
	"triumvir.dev/triumvir/internal/jsontext"
	"triumvir.dev/triumvir/internal/ledger"
	"triumvir.dev/triumvir/internal/tasks"
	"triumvir.dev/triumvir/internal/worker"
)

// How long a claim waits. A worker that stops awaits the answer: a lost attempt would hold its saga for a while.
// With a test server it is short, so that no test waits for its workers.
const claimWait, testClaimWait = time.Second, 50 * time.Millisecond

// Work runs steps, through any outage, error or panic. When ctx ends, it waits for the running steps, and returns nil.
// It does not wait for a function that outlasts its attempt.
//
// It returns [ErrRefused] if the plan is wrong, or if the cluster never accepts the worker.
func (s *Saga) Work(ctx context.Context, plan Plan) error {
	body, steps, err := plan.declare(s.client.drivers)
	if err = cmp.Or(checkWord("a saga's kind", s.kind), err); err != nil {
		return err
	}
	p := &program{client: s.client, steps: steps, stores: s.storesOf(steps)}
	w := &worker.Worker{
		Link: s.client.link, Kind: s.kind, Slots: cmp.Or(plan.Concurrency, 8), ClaimWait: claimWait,
		Lease: time.Duration(body.LeaseMillis) * time.Millisecond, Body: jsontext.Must(body), Perform: p.perform,
		RunsAhead: len(p.stores) > 0, Idle: worker.IdleOf(&s.client.idleSlots, s.kind),
	}
	if s.client.testLedger != nil {
		w.ClaimWait = testClaimWait
	}
	return public(w.Work(Independent(ctx)))
}

// A program is what all attempts of one worker share.
type program struct {
	client *Client
	steps  map[string]declaration
	stores map[string]*store // by database
}

// A stepRun joins an attempt of a worker with the code of its step, and with its transaction.
type stepRun struct {
	*worker.Run
	*program
	step   declaration
	t      *Transaction
	result json.RawMessage
	// These tell a test server that the transaction has ended, and that its hooks have.
	endCommit, endHooks func()

	// These have the transaction's lock.
	choice      choice // the marker of a local step replaces it
	childInputs int    // their bytes
}

func (p *program) perform(ctx context.Context, attempt *worker.Run) {
	t := p.client.newTransaction(ctx, attempt.ID, attempt.ID)
	r := &stepRun{Run: attempt, program: p, step: p.steps[attempt.Step], t: t}
	ctx = r.traced(ctx)
	t.attempt, t.mayBeBound = r, true
	t.isCall, t.localAt = r.step.Kind == "call", r.step.database
	t.isPrompt = r.Failures == 0 // An earlier attempt may have been too slow for that.
	defer r.Limit(t.isCall)()
	r.endCommit, r.endHooks = func() {}, func() {}
	err := r.decideInTurn(ctx)
	r.endCommit()
	defer r.endHooks()
	r.EndLease()
	if r.t.currentPhase() == committed && len(r.t.hooks) > 0 {
		limited, cancel := context.WithTimeout(ctx, r.Timeout())
		defer cancel()
		err = errors.Join(err, r.Watch(limited, func() (err error) {
			defer tasks.Catch(&err)
			r.t.callHooks(ctx)
			return nil
		}))
	}
	if level := slog.LevelWarn; err != nil {
		if undoesSaga(err) || errors.Is(err, ErrCancelled) {
			level = slog.LevelInfo
		} else if isLater(err) {
			level = slog.LevelDebug
		}
		r.Log(ctx, level, "triumvir: an attempt has ended with an error", "error", err)
	}
}

// traced adds the trace context of the saga's start.
func (r *stepRun) traced(ctx context.Context) context.Context {
	if r.Traceparent == "" || r.client.continueTrace == nil {
		return ctx
	}
	return r.client.continueTrace(ctx, http.Header{"Traceparent": {r.Traceparent}})
}

// decideInTurn first waits for a turn if the step needs one: for half of its time at most, and until the worker stops.
func (r *stepRun) decideInTurn(ctx context.Context) error {
	work, isInTurn := cluster.Work{Kind: r.Kind, Step: r.Step}, false
	if report, isDue := work.Due(); isDue {
		waiting, cancel := context.WithCancel(r.Limited)
		defer cancel()
		defer context.AfterFunc(r.Running(), cancel)()
		var end func()
		until := time.Now().Add(r.Timeout() / 2)
		isInTurn, end = r.client.takeTurn(waiting, work, report, until)
		defer end()
		if !isInTurn && time.Until(until) <= 0 && work.IsJammed() && r.Local == nil {
			// Its work would keep the jam alive.
			work.Leave(&cluster.Report{Entered: []string{}})
			return r.t.decide(ctx, func(context.Context, *Transaction) error {
				return errors.New("the step's databases are jammed, and its turn has not come in time")
			})
		}
	}
	err := r.decide(ctx)
	if report := r.t.blocked(err, isInTurn); report != nil && !r.t.isCall {
		work.Leave(report)
	}
	return err
}

func (r *stepRun) decide(ctx context.Context) (err error) {
	defer tasks.Catch(&err) // of a driver
	if store := r.stores[r.t.localAt]; store != nil && r.Local != nil {
		return r.decideLocal(ctx, store)
	}
	return r.t.decide(ctx, r.work)
}

// work is the [Work] of the attempt's transaction.
func (r *stepRun) work(_ context.Context, t *Transaction) error {
	if r.Local != nil && r.Local.Close != nil {
		return Refuse(*r.Local.Close)
	}
	if err := r.CheckHung(); err != nil {
		return err
	}
	var result json.RawMessage
	err := r.Watch(r.Limited, func() (err error) {
		// The goroutines of Go may hang, too.
		defer func() { t.stop(err); err = t.wait() }()
		defer tasks.Catch(&err)
		err = tasks.ErrInterrupted
		result, err = r.callStep()
		return err
	})
	if err != nil {
		return err
	}
	r.result = result
	if held := r.client.testLedger; held != nil {
		r.announce(held)
	}
	return r.checkChoice()
}

// announce makes a test wait for what follows the step's commit.
func (r *stepRun) announce(held *ledger.Ledger) {
	r.t.mu.Lock()
	defer r.t.mu.Unlock()
	if r.endCommit = held.Commits.Add(); len(r.t.hooks) > 0 {
		r.endHooks = held.Hooks.Add()
	}
}

func (r *stepRun) callStep() (_ json.RawMessage, err error) {
	var result any
	ctx := context.WithValue(r.traced(r.Limited), contextKey{}, r.t)
	if attempt := (&Attempt{r.t, r.Assignment}); r.Undo {
		err = r.step.code.Undo(ctx, attempt)
	} else {
		result, err = r.step.code.Do(ctx, attempt)
	}
	if err != nil {
		return nil, err
	}
	encoded, err := r.encodeResult(result)
	if err != nil {
		return nil, r.unsendable(err)
	}
	return encoded, nil
}

func (r *stepRun) encodeResult(result any) (_ json.RawMessage, err error) {
	defer tasks.Catch(&err) // of the application's MarshalJSON
	return encodeData("the result", result, r.room())
}

// unsendable returns the failure for a result or a choice that the cluster would refuse. Only a call cannot roll back.
func (r *stepRun) unsendable(err error) error {
	if r.t.isCall {
		return tookEffect{err}
	}
	return futile{err}
}

// takesRoom reports whether the result of this step counts against the limit of the attempt's own.
func (r *stepRun) takesRoom(step string) bool {
	switch kind := r.steps[step].Kind; kind {
	case "", "elsewhere":
		// Only the cluster knows whether it is a wait. A local step commits before it hears from the cluster.
		return r.t.localAt != ""
	default:
		return kind != "wait"
	}
}

// room returns how many bytes the result may have. A saga's input and the latest results share their limit.
func (r *stepRun) room() int {
	const null = "null" // It does not count.
	left := dataMax
	count := func(value json.RawMessage) {
		if string(value) != null {
			left -= len(value)
		}
	}
	count(r.Input)
	for step, result := range r.Results {
		if step != r.Step && r.takesRoom(step) {
			count(result)
		}
	}
	return max(left, len(null))
}
