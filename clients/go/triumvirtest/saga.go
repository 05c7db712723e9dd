package triumvirtest

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// Without pauses, a step that always fails would never give the test its turn.
const failuresMax = 20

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
}

// A saga is the state machine of docs/use/sagas.md.
type saga struct {
	fakeStart
	name  string
	seed  uint64
	kind  *kind
	plan  plan // without steps until a worker has given it one
	at    int  // the number of its step
	state string

	isUndoing, isPastPivot, isGivenUp bool
	cause, stuck, err                 string
	isFatal                           bool // whether a cancel ends its being stuck
	failures                          int
	paused                            time.Duration // the sum of the pauses that this step has skipped
	started, reached                  time.Duration // in the fake's time
	results, signals                  map[string]json.RawMessage
	failed                            []document
	attempt, worker                   string // while one runs
}

func (s *saga) hasEnded() bool { return s.state == "done" || s.state == "undone" }

// step returns the current declaration.
func (s *saga) step() step {
	name := s.plan.Steps[s.at].Name
	if declared, isKnown := s.kind.declared[name]; isKnown {
		return declared
	}
	return step{Name: name, Kind: "elsewhere"}
}

// key looks like a UUID, as that of a cluster does.
func (s *saga) key(isUndo bool) string {
	hash := sha256.Sum256(fmt.Append(nil, s.seed, s.at, isUndo))
	return fmt.Sprintf("%x-%x-%x-%x-%x", hash[:4], hash[4:6], hash[6:8], hash[8:10], hash[10:16])
}

// advance does all that needs no worker.
func (s *saga) advance(now time.Duration) {
	for s.plan.Steps != nil && !s.hasEnded() && s.attempt == "" && s.move(now) {
	}
}

func (s *saga) move(now time.Duration) (hasMoved bool) {
	if s.at < 0 || s.at == len(s.plan.Steps) {
		s.state = map[bool]string{false: "done", true: "undone"}[s.isUndoing]
		return false
	}
	if s.cause == "" && !s.isPastPivot && isOver(s.plan.WithinMillis, now-s.started) {
		s.cause = "its time has run out"
	}
	step := s.step()
	answer, hasAnswer := s.kind.answers[step.Name]
	switch isCancelled := s.cause != "" && !s.isUndoing && !s.isPastPivot; {
	case isCancelled && s.isFatal:
		s.stuck, s.isFatal = "", false
		s.giveUp(step, s.cause, now)
	case s.stuck != "":
		s.state = "stuck"
		return false
	case s.isUndoing && !step.Undo:
		s.goTo(s.at-1, now)
	case s.isUndoing:
		s.state = "undoing"
		return false
	case isCancelled && (step.Kind != "call" || s.failures == 0):
		s.refuse(s.cause, now)
	case step.Kind == "elsewhere" && hasAnswer && answer.result == nil:
		s.refuse(answer.refusal, now)
	case step.Kind == "elsewhere" && hasAnswer:
		s.succeed(answer.result, now)
	case step.Kind != "wait":
		s.state = "running"
		return false
	case s.signals[step.Name] != nil:
		s.succeed(s.signals[step.Name], now)
	case !isOver(step.WithinMillis, now-s.reached):
		s.state = "waiting"
		return false
	case step.Otherwise != nil:
		s.succeed(step.Otherwise, now)
	default:
		s.refuse("no signal "+step.Name+" has come in time", now)
	}
	return true
}

func isOver(limitMillis int64, passed time.Duration) bool {
	return limitMillis > 0 && passed.Milliseconds() >= limitMillis
}

func (s *saga) goTo(at int, now time.Duration) {
	s.at, s.reached, s.failures, s.paused, s.err, s.isGivenUp = at, now, 0, 0, "", false
}

func (s *saga) succeed(result json.RawMessage, now time.Duration) {
	if s.isUndoing {
		s.goTo(s.at-1, now)
		return
	}
	s.results[s.step().Name] = result
	if s.step().Pivot || s.at == len(s.plan.Steps)-1 {
		s.isPastPivot, s.cause = true, ""
	}
	s.goTo(s.at+1, now)
}

func (s *saga) refuse(why string, now time.Duration) {
	if s.isUndoing || s.isPastPivot {
		s.stuck = why
		return
	}
	s.isUndoing, s.cause = true, cmp.Or(s.cause, why)
	s.goTo(s.at-1, now)
}

func (s *saga) giveUp(step step, why string, now time.Duration) {
	switch {
	case step.Kind != "call":
		s.refuse(why, now)
	case s.isPastPivot || step.Pivot || s.at == len(s.plan.Steps)-1 && !step.Undo:
		s.stuck = why
	default:
		s.goTo(s.at, now)
		s.isUndoing, s.isGivenUp, s.cause = true, true, cmp.Or(s.cause, why)
	}
}

// An ending is the field step of a commit or an abort.
type ending struct {
	Result                       json.RawMessage
	Refused, Error, Fatal, Stuck string
}

func (s *saga) fail(end ending, traceback string, now time.Duration) {
	if end.Refused != "" {
		s.refuse(end.Refused, now)
		return
	}
	step := s.step()
	s.failures, s.err = s.failures+1, cmp.Or(end.Error, end.Fatal, end.Stuck, "the attempt was aborted")
	s.failed = append(s.failed, document{
		"step": step.Name, "undo": s.isUndoing, "number": s.failures, "worker": s.worker, "transaction": s.attempt,
		"ended_millis": time.Now().UnixMilli(), "error": s.err, "traceback": traceback,
	})
	s.failed = s.failed[max(0, len(s.failed)-failuresMax):]
	first := cmp.Or(step.PauseMillis, 100)
	pause := min(first<<min(s.failures-1, 30), cmp.Or(step.PauseMaxMillis, max(first, 300_000)))
	s.paused += time.Duration(pause) * time.Millisecond
	isUsedUp := step.Attempts > 0 && s.failures >= step.Attempts || step.DeadlineMillis > 0 && s.paused.Milliseconds() > step.DeadlineMillis
	switch hasLimit := !s.isUndoing && (step.Attempts > 0 || step.DeadlineMillis > 0); {
	case end.Fatal != "" || end.Stuck != "":
		s.stuck, s.isFatal = s.err, end.Fatal != ""
	case hasLimit && isUsedUp:
		s.giveUp(step, fmt.Sprintf("%s is given up after %d attempts: %s", step.Name, s.failures, s.err), now)
	case !hasLimit && s.failures >= failuresMax:
		s.stuck = fmt.Sprintf("%s has failed %d times, and only a real cluster goes on for ever: %s", step.Name, s.failures, s.err)
		s.isFatal = true
	}
}

func (s *saga) hasWait(name string) bool {
	return slices.ContainsFunc(s.plan.Steps, func(listed step) bool {
		declared, isKnown := s.kind.declared[name]
		return listed.Name == name && (!isKnown || declared.Kind == "wait")
	})
}

func (s *saga) describe() document {
	described := document{
		"name": s.name, "state": s.state, "undo": s.isUndoing, "cause": s.cause, "stuck": s.stuck, "failures": s.failures,
		"error": s.err, "input": s.Input, "results": s.results, "signals": s.signals, "version": s.plan.Version,
		"failed": s.failed, "transaction": s.Transaction,
	}
	if s.plan.Steps != nil && !s.hasEnded() {
		described["step"] = s.step().Name
	}
	if s.attempt != "" {
		described["worker"] = s.worker
	}
	return described
}
