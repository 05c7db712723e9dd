package fake

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"

	"triumvir.dev/triumvir"
)

// How many of its last events the history of a saga has.
const eventsMax = 100

func (f *Fake) Run(ctx context.Context, kind *triumvir.Saga, plan triumvir.Plan) error {
	running, stop := context.WithCancel(ctx)
	defer stop()
	plan.Concurrency, plan.Worker = 1, fmt.Sprintf("run-%x", rand.Uint64())
	f.locked(func() { f.onIdle[plan.Worker] = stop })
	defer f.locked(func() { delete(f.onIdle, plan.Worker) })
	return cmp.Or(kind.Work(running, plan), ctx.Err())
}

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
	History      string
}

// A listing has the signals of a wait, as its highest version has declared them last.
type listing struct {
	version int
	signals []string
}

// A kind is what the workers and the test have said about it.
type kind struct {
	plan      plan // for new sagas
	declared  map[string]step
	listings  map[string]listing // by wait
	answers   map[string]answer
	schedules map[string]triumvir.ScheduleDescription
}

func (f *fakeCluster) kind(name string) *kind {
	if f.kinds[name] == nil {
		f.kinds[name] = &kind{
			declared: map[string]step{}, listings: map[string]listing{}, answers: map[string]answer{},
			schedules: map[string]triumvir.ScheduleDescription{},
		}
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
		if own.Kind == "wait" && p.Version >= k.listings[own.Name].version {
			k.listings[own.Name] = listing{p.Version, own.Signals}
		}
		at := slices.IndexFunc(rest, func(other step) bool { return other.Name == own.Name })
		isContained, rest = isContained && at >= 0, rest[at+1:]
	}
	if p.Version == k.plan.Version && p.Version > 0 {
		p.WithinMillis = cmp.Or(p.WithinMillis, k.plan.WithinMillis)
		p.History = cmp.Or(p.History, k.plan.History)
	}
	if p.Version > k.plan.Version || p.Version == k.plan.Version && !isContained {
		k.plan = p
	}
}

// queues reports whether a declared wait lists the signal.
func (k *kind) queues(signal string) bool {
	for _, listed := range k.listings {
		if slices.Contains(listed.signals, signal) {
			return true
		}
	}
	return false
}

// lacksWait reports whether workers have declared plans, and none of those takes the signal.
func (k *kind) lacksWait(signal string) bool {
	_, isDeclared := k.declared[signal]
	isStep := isDeclared || slices.ContainsFunc(k.plan.Steps, func(listed step) bool { return listed.Name == signal })
	return k.plan.Steps != nil && !k.queues(signal) && !(isStep && k.step(signal).isPlainWait())
}

// step returns the current declaration.
func (k *kind) step(name string) step {
	if declared, isKnown := k.declared[name]; isKnown {
		return declared
	}
	return step{Name: name, Kind: "elsewhere"}
}

func (f *fakeCluster) isCommitted(id string) bool { return f.outcomes[id] == triumvir.Committed }

func (f *fakeCluster) hasStarted(s *saga) bool {
	return s.Transaction == "" || f.isCommitted(s.Transaction)
}

// advance does all that needs no worker. One saga's move can let its parent or its children move.
func (f *fakeCluster) advance() {
	for hasMoved := true; hasMoved; {
		hasMoved = false
		for _, s := range f.sagas {
			for s.move(f.now) {
				if hasMoved = true; s.hasEnded() {
					f.keepHistory(s)
					f.carryOver(s)
				}
			}
		}
	}
}

func (f *fakeCluster) keepHistory(s *saga) {
	kind := cmp.Or(s.kind.plan.History, s.plan.History)
	if kind == "" || s.isHistory {
		return
	}
	orNil := func(text string) any { return map[bool]any{true: text}[text != ""] }
	input := encode(document{
		"name": s.name, "state": s.state, "cause": orNil(s.cause), "parent": orNil(s.parentName()), "started_millis": s.started,
		"ended_millis": s.ended, "input": s.Input, "results": s.results(),
		"timeline": append([]triumvir.SagaEvent{}, s.timeline[max(0, len(s.timeline)-eventsMax):]...),
	})
	own, _, _ := strings.Cut(s.name, "/")
	f.start(fmt.Sprintf("%s/%s-%032x", kind, own, s.seed), fakeStart{Input: input}).isHistory = true
}

func (f *fakeCluster) find(matches func(*saga) bool) *saga {
	if at := slices.IndexFunc(f.sagas, matches); at >= 0 {
		return f.sagas[at]
	}
	return nil
}

// named prefers a successor to the ended saga whose name it has taken.
func (f *fakeCluster) named(name string) *saga {
	for _, s := range slices.Backward(f.sagas) {
		if s.name == name {
			return s
		}
	}
	return nil
}

func (f *fakeCluster) start(name string, start fakeStart) *saga {
	s := f.newSaga(name, start)
	f.sagas = append(f.sagas, s)
	return s
}

func (f *fakeCluster) newSaga(name string, start fakeStart) *saga {
	kind, _, _ := strings.Cut(name, "/")
	s := &saga{fakeStart: start, name: name, seed: rand.Uint64(), kind: f.kind(kind), state: "starting", started: f.now}
	s.signals = map[string]json.RawMessage{}
	return s
}

// atSaga answers the requests below /v1/sagas/KIND/KEY.
func (f *fakeCluster) atSaga(method string, path []string, query url.Values, body []byte) (_ document, err error) {
	name := path[0] + "/" + path[1]
	s := f.named(name)
	var start fakeStart
	if method == "PUT" {
		_ = json.Unmarshal(body, &start) // It is the client's.
	}
	switch {
	case method == "PUT" && s == nil:
		s = f.start(name, start)
	case method == "PUT" && !slices.Equal(s.Input, start.Input):
		err = refusedWith(codeSagaConflict, "the saga %s exists with another input", name)
	case len(path) == 4:
		s, err = f.signal(name, signal{Name: path[3], Value: body, ID: query.Get("id")})
	case len(path) == 3 && path[2] == "signals":
		var sent signal
		_ = json.Unmarshal(body, &sent) // It is the client's.
		s, err = f.signal(name, sent)
	case s == nil:
		err = refusedWith(codeUnknownSaga, "there is no saga %s", name)
	case query.Has("wait") && s.state == "stuck" && s.obstacle == "":
		err = refused("the saga %s is stuck, and the fake has no operator: %s", name, s.stuck)
	case len(path) == 2:
	case s.isPastPivot():
		err = refusedWith(codeSagaConflict, "the saga %s has passed its pivot", name)
	default:
		s.cause = cmp.Or(s.cause, "it was cancelled")
	}
	if err != nil {
		return nil, err
	}
	f.advance()
	return s.describe(), nil
}
