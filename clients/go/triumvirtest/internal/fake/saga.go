package fake

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"triumvir.dev/triumvir"
)

const (
	dataMax = 16 << 10
	// How many visits a saga may have before a pivot, and how many it may repeat in a row without a rest.
	pathMax = 1000
	runMax  = 10_000
	// How many bytes the results of its repeated visits may have before a pivot.
	repeatedMax = 1 << 20
)

// A step is as a worker has declared it.
type step struct {
	Name, Kind           string
	Undo, Pivot, Retired bool
	TimeoutMillis        int64 `json:"timeout_millis"`
	WithinMillis         int64 `json:"within_millis"`
	Otherwise            json.RawMessage
	Attempts             int
	DeadlineMillis       int64 `json:"deadline_millis"`
	PauseMillis          int64 `json:"pause_millis"`
	PauseMaxMillis       int64 `json:"pause_max_millis"`
	Signals              []string
	Children             bool
}

// A visit has happened. If it has no result, it is a call that was given up.
type visit struct {
	at, number int
	result     json.RawMessage
}

// A stay is the state of the current visit, or of its compensation. All times are the fake's, in Unix milliseconds.
type stay struct {
	reached, began        int64
	wake                  *int64
	paused                int64 // the sum of the pauses that it has skipped
	failures              int
	err                   string
	obstacle              string // why a join is stuck until a child ends
	progress              json.RawMessage
	isCalled, isPostponed bool
}

// A saga is the state machine of docs/use/sagas.md and docs/use/saga-paths.md.
type saga struct {
	fakeStart
	stay
	family
	inbox
	name           string
	seed           uint64
	kind           *kind
	plan           plan // without steps until a worker has given it one
	state          string
	started, ended int64
	isHistory      bool

	at     int     // the position of the step that follows, unless it is being undone
	visits []visit // after a pivot, only the latest of each step
	kept   int     // how many of those are not undone
	run    int     // how many visits it has repeated without a rest

	repeatedBytes int // of the results of the visits that were repeats

	isUndoing, hasPivot bool
	cause, stuck        string
	isFatal             bool // whether a cancel ends its being stuck
	timeline            []triumvir.SagaEvent
	failed              []document
	attempt, worker     string // while one runs
}

func (s *saga) hasEnded() bool { return s.state == "done" || s.state == "undone" }

// isThrough reports whether it has done its last step.
func (s *saga) isThrough() bool {
	return !s.isUndoing && s.plan.Steps != nil && s.at == len(s.plan.Steps)
}

func (s *saga) isPastPivot() bool { return s.hasPivot || s.isThrough() && !s.isRecalled }

func (s *saga) isCancelled() bool { return s.cause != "" && !s.isUndoing && !s.isPastPivot() }

func (s *saga) hasStep() bool {
	return s.plan.Steps != nil && !s.isThrough() && (!s.isUndoing || s.kept > 0)
}

// current returns the visit that is done or undone next.
func (s *saga) current() visit {
	if s.isUndoing {
		return s.visits[s.kept-1]
	}
	latest, _ := s.latest(s.at)
	return visit{at: s.at, number: latest.number + 1}
}

// latest returns the last visit of a step, and prefers those that are not undone.
func (s *saga) latest(at int) (visit, bool) {
	for _, one := range slices.Backward(s.visits[:s.kept]) {
		if one.at == at {
			return one, true
		}
	}
	if i := slices.IndexFunc(s.visits, func(one visit) bool { return one.at == at }); i >= 0 {
		return s.visits[i], true
	}
	return visit{}, false
}

func (s *saga) results() map[string]json.RawMessage {
	results := map[string]json.RawMessage{}
	for at, listed := range s.plan.Steps {
		if one, _ := s.latest(at); one.result != nil {
			results[listed.Name] = one.result
		}
	}
	return results
}

func (s *saga) step() step { return s.stepAt(s.current().at) }

// stepAt returns the current declaration, with the signals that this saga knows.
func (s *saga) stepAt(at int) step {
	declared := s.kind.step(s.plan.Steps[at].Name)
	declared.Signals = s.plan.Steps[at].Signals
	return declared
}

func (s *saga) position(name string) int {
	return slices.IndexFunc(s.plan.Steps, func(listed step) bool { return listed.Name == name })
}

// key looks like a UUID, as that of a cluster does.
func (s *saga) key(isUndo bool) string {
	hash := sha256.Sum256(fmt.Append(nil, s.seed, s.current().at, s.current().number, isUndo))
	return fmt.Sprintf("%x-%x-%x-%x-%x", hash[:4], hash[4:6], hash[6:8], hash[8:10], hash[10:16])
}

// move makes one change that needs no worker.
func (s *saga) move(now int64) (hasMoved bool) {
	if s.hasEnded() || s.attempt != "" {
		return false
	}
	if s.isPastPivot() {
		s.cause = ""
	} else if s.cause == "" && s.isLate(now) {
		s.cause = "its time has run out"
	}
	switch {
	case s.isCancelled() && s.isFatal:
		s.stuck, s.isFatal = "", false
		s.giveUp(s.cause, now)
	case s.stuck != "":
		return s.rest("stuck")
	case s.isCancelled() && !s.isCalled:
		s.isUndoing, s.stay = true, stay{reached: now}
	case s.isCancelled() && s.isPostponed && s.mayGiveUp():
		s.giveUp(s.cause, now)
	case s.isUndoing && s.kept == 0:
		s.state, s.ended = "undone", now
	case s.isUndoing:
		return s.moveBack(now)
	case s.plan.Steps == nil:
		return false
	case s.isThrough() && s.isFinal():
		s.state, s.ended = "done", now
	case s.isThrough():
		return s.rest("waiting")
	case s.kept >= pathMax && !s.hasPivot:
		s.halt(fmt.Sprintf("it has had %d visits without passing a pivot", pathMax))
	case s.repeatedBytes > repeatedMax && !s.hasPivot:
		s.halt("its repeated visits have 1 MiB of results, and it has not passed a pivot")
	case s.run >= runMax:
		s.halt(fmt.Sprintf("it has repeated %d visits in a row without a signal or a pause of a second", runMax))
	default:
		return s.moveOn(now)
	}
	return true
}

func (s *saga) rest(state string) (hasMoved bool) {
	s.state = state
	return false
}

// halt makes it stuck until a cancel.
func (s *saga) halt(why string) { s.stuck, s.isFatal = why, true }

func (s *saga) isLate(now int64) bool {
	return s.plan.WithinMillis > 0 && now >= s.started+s.plan.WithinMillis
}

func (s *saga) moveBack(now int64) (hasMoved bool) {
	switch waits, hasRecalled := s.recallChildren(); {
	case hasRecalled || s.stuck != "":
	case waits || s.step().Undo:
		return s.rest("undoing")
	default:
		s.kept, s.stay = s.kept-1, stay{reached: now}
	}
	return true
}

func (s *saga) moveOn(now int64) (hasMoved bool) {
	step := s.step()
	switch answer, hasAnswer := s.kind.answers[step.Name]; {
	case step.Kind == "wait":
		return s.endWait(step, now)
	case s.sleeps(now):
		return s.rest("waiting")
	case step.Kind != "elsewhere" || !hasAnswer:
		return s.rest("running")
	case answer.result == nil:
		s.refuse(answer.refusal, now)
	default:
		s.succeed(ending{Result: answer.result}, now)
	}
	return true
}

func (s *saga) sleeps(now int64) bool { return s.wake != nil && *s.wake > now }

func (s *saga) endWait(wait step, now int64) (hasMoved bool) {
	until, hasLimit := s.until()
	hasRunOut := hasLimit && until <= now
	if wait.Children {
		return s.join(wait, hasRunOut, now)
	}
	switch signal := s.takeSignal(wait); {
	case signal != nil:
		s.succeed(ending{Result: signal}, now)
		s.run = 0
	case !hasRunOut:
		return s.rest("waiting")
	case wait.Otherwise != nil:
		s.succeed(ending{Result: wait.Otherwise}, now)
	default:
		s.refuse("no signal "+wait.Name+" has come in time", now)
	}
	return true
}

// until returns when the current step begins, or runs out if it is a wait.
func (s *saga) until() (at int64, hasLimit bool) {
	if s.wake != nil {
		return *s.wake, true
	}
	within := s.step().WithinMillis
	return s.reached + within, within > 0 && !s.isUndoing
}

// timers returns the times at which it may change by itself.
func (s *saga) timers() (all []int64) {
	if s.hasEnded() || !s.hasStep() {
		return nil
	}
	if until, hasLimit := s.until(); hasLimit {
		all = append(all, until)
	}
	return append(all, s.started+s.plan.WithinMillis)
}

// note ends the current stay.
func (s *saga) note(kind string, now int64) {
	s.timeline = append(s.timeline, triumvir.SagaEvent{Step: s.step().Name, Visit: s.current().number, Kind: kind, AtMillis: now})
	s.stay = stay{reached: now}
}

func (s *saga) succeed(end ending, now int64) {
	done, step, stayed := s.current(), s.step(), now-s.reached
	if s.isUndoing {
		s.note("undone", now)
		s.kept--
		return
	}
	s.note("done", now)
	if s.run++; done.number == 1 || stayed >= time.Second.Milliseconds() {
		s.run = 0
	}
	if s.hasPivot = s.hasPivot || step.Pivot; s.hasPivot {
		s.visits = slices.DeleteFunc(s.visits, func(one visit) bool { return one.at == done.at })
		s.timeline = slices.DeleteFunc(s.timeline, func(e triumvir.SagaEvent) bool { return e.Step == step.Name && e.Visit < done.number })
	}
	if done.result = orNull(end.Result); done.number > 1 {
		s.repeatedBytes += size(done.result)
	}
	s.visits = append(s.visits, done)
	s.kept, s.at, s.wake = len(s.visits), s.at+1, end.AtMillis
	if end.AfterMillis != nil {
		at := now + *end.AfterMillis
		s.wake = &at
	}
	if end.End {
		s.at = len(s.plan.Steps)
	} else if end.Goto != "" {
		s.at = s.position(end.Goto)
	}
	if s.hasStep() && s.current().number > 1 {
		delete(s.signals, s.step().Name)
	}
}

// size returns the bytes with which a value counts towards the limits.
func size(value json.RawMessage) int {
	if string(value) == "null" {
		return 0
	}
	return len(value)
}

// hasRoomFor counts the latest result of each other step.
func (s *saga) hasRoomFor(result json.RawMessage) bool {
	total := size(s.Input) + size(result)
	for name, other := range s.results() {
		if name != s.step().Name {
			total += size(other)
		}
	}
	return size(result) == 0 || total <= dataMax
}

func (s *saga) refuse(why string, now int64) {
	if s.isUndoing || s.isPastPivot() {
		s.stuck = why
		return
	}
	s.note("refused", now)
	s.isUndoing, s.cause = true, cmp.Or(s.cause, why)
}

func (s *saga) describe() document {
	described := document{
		"name": s.name, "state": s.state, "undo": s.isUndoing, "cause": s.cause, "stuck": cmp.Or(s.stuck, s.obstacle),
		"failures": s.failures, "error": s.err, "input": s.Input, "results": s.results(), "signals": s.signals,
		"version": s.plan.Version, "failed": s.failed, "transaction": s.Transaction, "progress": s.progress, "timeline": s.timeline,
		"queued": s.describeQueued(), "parent": s.parentName(), "children": s.describeChildren(),
		"finished": s.isThrough() && !s.hasEnded(),
	}
	if s.hasStep() {
		described["step"], described["visit"] = s.step().Name, s.current().number
	}
	if s.attempt != "" {
		described["worker"] = s.worker
	}
	return described
}
