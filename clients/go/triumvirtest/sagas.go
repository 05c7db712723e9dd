package triumvirtest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"triumvir.dev/triumvir"
)

// Run is a worker that returns when none of its steps is due. Sagas then have ended, are stuck, or wait for a signal,
// for time or for a step elsewhere. [triumvir.Saga.Work] works with the fake, too.
func (f *Fake) Run(ctx context.Context, kind *triumvir.Saga, plan triumvir.Plan) error {
	running, stop := context.WithCancel(ctx)
	defer stop()
	plan.Concurrency, plan.Worker = 1, fmt.Sprintf("run-%x", rand.Uint64())
	f.locked(func() { f.onIdle[plan.Worker] = stop })
	defer f.locked(func() { delete(f.onIdle, plan.Worker) })
	return cmp.Or(kind.Work(running, plan), ctx.Err())
}

// Advance lets time pass for waits and for the time limits of sagas. Otherwise it stands still.
func (f *Fake) Advance(by time.Duration) { f.locked(func() { f.now += by }) }

// Elsewhere gives a step that no worker has its outcome, in all sagas of the kind. That is a result, or the error of
// [triumvir.Refuse]. Until then, sagas wait at that step.
func (f *Fake) Elsewhere(kind, step string, outcome any) {
	f.t.Helper()
	var given answer
	var err error
	if refusal, isError := outcome.(error); isError {
		given.refusal = refusal.Error()
	} else if given.result, err = json.Marshal(outcome); err != nil {
		f.t.Fatal(err)
	}
	f.locked(func() { f.kind(kind).answers[step] = given })
}

// locked also moves the sagas on.
func (f *fakeCluster) locked(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
	f.advance()
}

type answer struct {
	result  json.RawMessage
	refusal string
}

type plan struct {
	Steps        []step
	WithinMillis int64 `json:"within_millis"`
	Version      int
}

// A kind is what the workers and the test have said about it.
type kind struct {
	plan     plan // for new sagas
	declared map[string]step
	answers  map[string]answer
}

func (f *fakeCluster) kind(name string) *kind {
	if f.kinds[name] == nil {
		f.kinds[name] = &kind{declared: map[string]step{}, answers: map[string]answer{}}
	}
	return f.kinds[name]
}

// declare prefers the highest version, and under that a plan that the other one does not contain.
func (k *kind) declare(p plan) {
	rest := k.plan.Steps
	isContained := len(p.Steps) < len(rest)
	for _, own := range p.Steps {
		if own.Kind != "elsewhere" {
			k.declared[own.Name] = own
		}
		at := slices.IndexFunc(rest, func(other step) bool { return other.Name == own.Name })
		isContained, rest = isContained && at >= 0, rest[at+1:]
	}
	if p.Version == k.plan.Version && p.Version > 0 {
		p.WithinMillis = cmp.Or(p.WithinMillis, k.plan.WithinMillis)
	}
	if p.Version > k.plan.Version || p.Version == k.plan.Version && !isContained {
		k.plan = p
	}
}

func (f *fakeCluster) hasStarted(s *saga) bool {
	return s.Transaction == "" || f.outcomes[s.Transaction] == triumvir.Committed
}

func (f *fakeCluster) advance() {
	for _, s := range f.sagas {
		s.advance(f.now)
	}
}

func (f *fakeCluster) find(matches func(*saga) bool) *saga {
	if at := slices.IndexFunc(f.sagas, matches); at >= 0 {
		return f.sagas[at]
	}
	return nil
}

// attempted returns the saga of an attempt that runs, or nil.
func (f *fakeCluster) attempted(id string) *saga {
	return f.find(func(s *saga) bool { return s.attempt == id })
}

// claim returns no id if there is no work.
func (f *fakeCluster) claim(name, worker string, p plan) document {
	k := f.kind(name)
	k.declare(p)
	for _, s := range f.sagas {
		if s.kind != k || !f.hasStarted(s) {
			continue
		}
		if s.plan.Steps == nil {
			s.plan, s.reached = k.plan, f.now
			s.plan.Steps = slices.DeleteFunc(slices.Clone(k.plan.Steps), func(listed step) bool { return listed.Retired })
		}
		if s.advance(f.now); s.attempt != "" || s.state != "running" && s.state != "undoing" {
			continue
		}
		due := s.step()
		if !slices.ContainsFunc(p.Steps, func(own step) bool { return own.Name == due.Name && own.Kind != "elsewhere" }) {
			continue
		}
		s.attempt, s.worker = f.newID(), worker
		attempt := document{
			"leader": true, "id": s.attempt, "saga": s.name, "step": due.Name, "undo": s.isUndoing, "input": s.Input,
			"results": s.results, "key": s.key(s.isUndoing), "failures": s.failures, "given_up": s.isGivenUp,
			"timeout_millis": cmp.Or(due.TimeoutMillis, 10_000) << min(s.failures, 3), "lease_millis": 2000,
		}
		if s.isUndoing {
			attempt["step_key"] = s.key(false)
		}
		return attempt
	}
	if stop := f.onIdle[worker]; stop != nil {
		stop()
	}
	return document{"leader": true}
}

// atSaga answers the requests below /v1/sagas/KIND/KEY.
func (f *fakeCluster) atSaga(method string, path []string, isWait bool, body []byte) (document, error) {
	name := path[0] + "/" + path[1]
	s := f.find(func(s *saga) bool { return s.name == name })
	var start fakeStart
	if method == "PUT" {
		_ = json.Unmarshal(body, &start) // It is the client's.
	}
	switch {
	case method == "PUT" && s == nil:
		s = &saga{
			fakeStart: start, name: name, seed: rand.Uint64(), kind: f.kind(path[0]), state: "starting", started: f.now,
			results: map[string]json.RawMessage{}, signals: map[string]json.RawMessage{},
		}
		f.sagas = append(f.sagas, s)
	case method == "PUT" && !slices.Equal(s.Input, start.Input):
		return nil, refused("the saga %s exists with another input", name)
	case s == nil:
		return nil, refused("there is no saga %s", name)
	case isWait && s.state == "stuck":
		return nil, refused("the saga %s is stuck, and the fake has no operator: %s", name, s.stuck)
	case len(path) == 2:
	case path[2] == "cancel" && s.isPastPivot:
		return nil, refused("the saga %s has passed its pivot", name)
	case path[2] == "cancel" && s.plan.Steps == nil:
		s.cause, s.isUndoing, s.state = "it was cancelled", true, "undone"
	case path[2] == "cancel":
		s.cause = cmp.Or(s.cause, "it was cancelled")
	case s.plan.Steps != nil && !s.hasWait(path[3]):
		return nil, refused("the saga %s has no wait %s", name, path[3])
	case s.signals[path[3]] == nil:
		s.signals[path[3]] = body
	}
	s.advance(f.now)
	return s.describe(), nil
}
