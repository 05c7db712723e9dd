package triumvirtest

import (
	"encoding/json"
	"maps"
	"slices"

	"triumvir.dev/triumvir"
)

const (
	queuedMax      = 256
	queuedBytesMax = 64 << 10
)

// A signal has the fields of the HTTP API.
type signal struct {
	Name, ID, Transaction string
	Value                 json.RawMessage
	Start                 *fakeStart
}

// An inbox has the signals of a saga. Until that has a plan, each is stored for both sorts of waits.
type inbox struct {
	signals map[string]json.RawMessage // for plain waits
	queued  []triumvir.QueuedSignal
	seen    []string // the last ids
	pending []signal // whose transactions have not ended
}

func (f *fakeCluster) signal(name string, sent signal) (*saga, error) {
	known := f.named(name)
	s := known
	if s == nil && sent.Start == nil {
		return nil, refusedWith(codeUnknownSaga, "there is no saga %s", name)
	}
	if s == nil || s.hasEnded() && s.mayHaveSuccessor(sent) && !slices.Contains(s.seen, sent.ID) {
		s = f.newSaga(name, fakeStart{orNull(sent.Start.Input), sent.Transaction})
		if known != nil {
			s.seen = slices.Clone(known.seen)
		}
	}
	sent.Value = orNull(sent.Value)
	if err := s.check(sent); err != nil {
		return nil, err
	}
	if s != known {
		f.sagas = append(f.sagas, s)
	}
	if sent.Transaction == "" {
		s.receive(sent)
	} else {
		s.pending = append(s.pending, sent)
	}
	return s, nil
}

// mayHaveSuccessor reports whether the signal starts a new saga with its name, once it has ended.
func (s *saga) mayHaveSuccessor(sent signal) bool {
	return sent.Start != nil && (s.queues(sent.Name) || s.kind.queues(sent.Name))
}

// endSignals follows the end of a transaction.
func (f *fakeCluster) endSignals(id string) {
	for _, s := range f.sagas {
		for _, sent := range s.pending {
			if sent.Transaction == id && f.isCommitted(id) {
				s.receive(sent)
			}
		}
		s.pending = slices.DeleteFunc(s.pending, func(sent signal) bool { return sent.Transaction == id })
	}
}

func (s *saga) queues(name string) bool {
	return slices.ContainsFunc(s.plan.Steps, func(listed step) bool { return slices.Contains(listed.Signals, name) })
}

// findSignals takes over those that were listed for its waits after it got its plan.
func (s *saga) findSignals() {
	for at := range s.plan.Steps {
		wait := &s.plan.Steps[at]
		for _, name := range s.kind.listings[wait.Name].signals {
			if (wait.Signals != nil || wait.Kind == "elsewhere") && !slices.Contains(wait.Signals, name) && !s.hasWait(name) {
				wait.Signals = append(slices.Clip(wait.Signals), name)
			}
		}
	}
}

func (s *saga) hasWait(name string) bool {
	at := s.position(name)
	return at >= 0 && s.stepAt(at).isPlainWait()
}

// isPlainWait also counts a step that no worker has declared.
func (s step) isPlainWait() bool {
	return s.Kind == "elsewhere" || s.Kind == "wait" && s.Signals == nil && !s.Children
}

func (s *saga) check(sent signal) error {
	bytes := len(sent.Value)
	for _, queued := range s.queued {
		bytes += len(queued.Value)
	}
	at, queues := s.position(sent.Name), s.plan.Steps == nil || s.queues(sent.Name)
	_, wasVisited := s.latest(at)
	switch {
	case slices.Contains(s.seen, sent.ID):
	case !queues && !s.hasWait(sent.Name), s.plan.Steps == nil && s.kind.lacksWait(sent.Name):
		return refusedWith(codeSagaConflict, "the saga %s has no wait for the signal %s", s.name, sent.Name)
	case !queues && s.signals[sent.Name] != nil:
	case (s.isUndoing || s.isThrough()) && s.mayHaveSuccessor(sent):
		return refusedWith(codeNotNow, "the saga %s is about to end, and the signal can only then start a new one", s.name)
	case s.isUndoing || s.isThrough() || !queues && wasVisited && at != s.at:
		return refusedWith(codeSagaConflict, "the saga %s no longer waits for the signal %s", s.name, sent.Name)
	case queues && (len(s.queued) >= queuedMax || bytes > queuedBytesMax):
		return refusedWith(codeNotNow, "the saga %s queues at most %d signals, with %d bytes", s.name, queuedMax, queuedBytesMax)
	}
	return nil
}

func (s *saga) receive(sent signal) {
	if slices.Contains(s.seen, sent.ID) {
		return
	}
	if sent.ID != "" {
		s.seen = append(s.seen[max(0, len(s.seen)+1-queuedMax):], sent.ID)
	}
	queues := s.queues(sent.Name)
	if queues || s.plan.Steps == nil {
		s.queued = append(s.queued, triumvir.QueuedSignal{Name: sent.Name, Value: sent.Value})
	}
	if !queues && s.signals[sent.Name] == nil {
		s.signals[sent.Name] = sent.Value
	}
}

// sortSignals follows the arrival of the plan.
func (s *saga) sortSignals() {
	maps.DeleteFunc(s.signals, func(name string, _ json.RawMessage) bool { return s.queues(name) })
	s.queued = slices.DeleteFunc(s.queued, func(one triumvir.QueuedSignal) bool { return !s.queues(one.Name) })
}

// takeSignal returns the result of the wait, or nil if no signal has come.
func (s *saga) takeSignal(wait step) json.RawMessage {
	if wait.Signals == nil {
		return s.signals[wait.Name]
	}
	at := slices.IndexFunc(s.queued, func(one triumvir.QueuedSignal) bool { return slices.Contains(wait.Signals, one.Name) })
	if at < 0 {
		return nil
	}
	taken := s.queued[at]
	s.queued = slices.Delete(s.queued, at, at+1)
	return encode(document{"signal": taken.Name, "value": taken.Value})
}
