package fake

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// Without pauses, a step that always fails would never give the test its turn.
const failuresMax = 20

// An ending is the field step of a commit or an abort.
type ending struct {
	Result      json.RawMessage
	Goto        string
	End         bool
	AfterMillis *int64 `json:"after_millis"`
	AtMillis    *int64 `json:"at_millis"`
	Children    []struct {
		Name  string
		Input json.RawMessage
	}

	Refused, Error, Fatal, Stuck string
	TookEffect                   string `json:"took_effect"`
	Later                        *struct {
		AfterMillis int64 `json:"after_millis"`
		Progress    json.RawMessage
	}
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
		if s.kind == k && s.plan.Steps == nil && !s.hasEnded() && f.hasStarted(s) {
			f.givePlan(s)
		} else if s.kind == k && !s.hasEnded() {
			s.findSignals()
		}
	}
	f.advance()
	s := f.find(func(s *saga) bool {
		return s.kind == k && s.isDue(f.now) &&
			slices.ContainsFunc(p.Steps, func(own step) bool { return own.Name == s.step().Name && own.Kind != "elsewhere" })
	})
	if s != nil {
		f.claimed++
		return s.handOut(f.newID(), worker, f.now)
	}
	if stop := f.onIdle[worker]; stop != nil {
		stop()
		return document{"leader": true, "stopped": true}
	}
	return document{"leader": true}
}

func (f *fakeCluster) givePlan(s *saga) {
	s.plan, s.reached = s.kind.plan, f.now
	s.plan.Steps = slices.DeleteFunc(slices.Clone(s.plan.Steps), func(listed step) bool { return listed.Retired })
	s.findSignals()
	s.sortSignals()
	f.claimed++
}

func (s *saga) isDue(now int64) bool {
	return s.attempt == "" && !s.sleeps(now) && (s.state == "running" || s.state == "undoing" && len(s.owed()) == 0)
}

func (s *saga) handOut(id, worker string, now int64) document {
	due := s.step()
	s.attempt, s.worker, s.began, s.isCalled, s.isPostponed = id, worker, cmp.Or(s.began, now), due.Kind == "call", false
	attempt := document{
		"leader": true, "id": id, "saga": s.name, "step": due.Name, "undo": s.isUndoing, "input": s.Input,
		"results": s.results(), "key": s.key(s.isUndoing), "failures": s.failures, "timeout_millis": s.timeout(),
		"lease_millis": 2000, "visit": s.current().number, "now_millis": now, "progress": s.progress, "parent": s.parentName(),
	}
	if s.isUndoing {
		attempt["step_key"], attempt["given_up"] = s.key(false), s.current().result == nil
	}
	return attempt
}

func (s *saga) timeout() int64 { return cmp.Or(s.step().TimeoutMillis, 10_000) << min(s.failures, 3) }

func (f *fakeCluster) heartbeat(id string, progress json.RawMessage) document {
	s := f.attempted(id)
	if s == nil {
		return document{"lost": true}
	}
	if progress != nil {
		s.progress = progress
	}
	// The time in which a worker drops heartbeats is added.
	answer := document{"lost": false, "timeout_millis": s.timeout() + min(time.Second.Milliseconds(), s.timeout()/4)}
	if (s.cause != "" || s.isLate(f.now)) && s.mayGiveUp() {
		answer["cancelled"] = cmp.Or(s.cause, "its time has run out")
	}
	return answer
}

// commitStep is commit for a transaction that may be an attempt.
func (f *fakeCluster) commitStep(id string, parts []map[string]json.RawMessage, end ending) error {
	s := f.attempted(id)
	if s == nil {
		return f.commit(id, parts)
	}
	if why := f.objection(s, end); why != "" {
		f.abortStep(id, ending{Fatal: why}, "")
		return refused("%s", why)
	}
	err := f.commit(id, parts)
	if f.isCommitted(id) {
		f.startChildren(s, end)
		s.succeed(end, f.now)
		s.attempt = ""
	}
	return err
}

// objection returns why the saga cannot go on in this way.
func (f *fakeCluster) objection(s *saga, end ending) string {
	switch {
	case end.Goto != "" && s.position(end.Goto) < 0:
		return fmt.Sprintf("the plan of %s has no step %s", s.name, end.Goto)
	case !s.hasRoomFor(end.Result):
		return fmt.Sprintf("the input of %s and the latest results of its steps have more than %d bytes", s.name, dataMax)
	}
	return f.objectionToChildren(s, end)
}

func (f *fakeCluster) abortStep(id string, end ending, traceback string) {
	f.abort(id)
	s := f.attempted(id)
	switch {
	case s == nil:
		return
	case end.Refused != "":
		s.refuse(end.Refused, f.now)
	case end.Later != nil:
		s.postpone(f.now+end.Later.AfterMillis, end.Later.Progress, f.now)
	default:
		s.fail(end, traceback, f.now)
	}
	s.attempt = ""
}

func (s *saga) postpone(wake int64, progress json.RawMessage, now int64) {
	if progress != nil {
		s.progress = progress
	}
	s.failures, s.err, s.isPostponed, s.wake = 0, "", true, &wake
	if s.missesDeadline(wake) {
		s.giveUp(s.step().Name+" is given up: it was not ready by its deadline", now)
	}
}

func (s *saga) missesDeadline(next int64) bool {
	deadline := s.step().DeadlineMillis
	return !s.isUndoing && deadline > 0 && next+s.paused-s.began > deadline
}

func (s *saga) fail(end ending, traceback string, now int64) {
	step := s.step()
	s.failures, s.err = s.failures+1, cmp.Or(end.Error, end.Fatal, end.Stuck, "the attempt was aborted")
	s.failed = append(s.failed, document{
		"step": step.Name, "undo": s.isUndoing, "number": s.failures, "worker": s.worker, "transaction": s.attempt,
		"ended_millis": now, "error": s.err, "traceback": traceback,
	})
	s.failed = s.failed[max(0, len(s.failed)-failuresMax):]
	first := cmp.Or(step.PauseMillis, 100)
	s.paused += min(first<<min(s.failures-1, 30), cmp.Or(step.PauseMaxMillis, max(first, 5*time.Minute.Milliseconds())))
	isUsedUp := step.Attempts > 0 && s.failures >= step.Attempts || s.missesDeadline(now)
	switch hasLimit := !s.isUndoing && (step.Attempts > 0 || step.DeadlineMillis > 0); {
	case end.Fatal != "" || end.Stuck != "":
		s.stuck, s.isFatal = s.err, end.Fatal != ""
	case hasLimit && isUsedUp:
		s.giveUp(fmt.Sprintf("%s is given up after %d attempts: %s", step.Name, s.failures, s.err), now)
	case !hasLimit && s.failures >= failuresMax:
		s.halt(fmt.Sprintf("%s has failed %d times, and only a real cluster goes on for ever: %s", step.Name, s.failures, s.err))
	}
}

// mayGiveUp reports whether it can be undone without an answer of its call.
func (s *saga) mayGiveUp() bool {
	step := s.step()
	return !s.isUndoing && !s.isPastPivot() && !step.Pivot && (step.Undo || s.at < len(s.plan.Steps)-1)
}

func (s *saga) giveUp(why string, now int64) {
	switch {
	case !s.isCalled:
		s.refuse(why, now)
	case !s.mayGiveUp():
		s.stuck = why
	default:
		unknown, progress, hasUndo := s.current(), s.progress, s.step().Undo
		s.note("given-up", now)
		if hasUndo {
			s.progress = progress
		}
		s.visits = append(s.visits, unknown)
		s.kept, s.isUndoing, s.cause = len(s.visits), true, cmp.Or(s.cause, why)
	}
}
