package fake

import (
	"cmp"
	"encoding/json"
	"fmt"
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
	queued  []signal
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
		sent.Start = nil // The signal for which a saga was started never starts another.
		if known != nil {
			s.seen = slices.Clone(known.seen)
		}
	}
	sent.Value = orNull(sent.Value)
	if err := cmp.Or(s.check(sent), s.checkRoom(sent)); err != nil {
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

// carryOver follows the end of a saga. A successor gets the signals of SignalOrStart that are still queued.
func (f *fakeCluster) carryOver(s *saga) {
	var carried []signal
	for _, left := range s.queued {
		s.seen = slices.DeleteFunc(s.seen, func(id string) bool { return id == left.ID })
		if s.mayHaveSuccessor(left) {
			carried = append(carried, left)
		}
	}
	if carried == nil {
		return
	}
	successor := f.start(s.name, fakeStart{Input: orNull(carried[0].Start.Input)})
	successor.seen, carried[0].Start = slices.Clone(s.seen), nil
	f.givePlan(successor)
	for _, sent := range carried {
		successor.receive(sent)
	}
}

// checkSignals returns a conflict if a saga no longer takes a signal of the transaction.
func (f *fakeCluster) checkSignals(id string) error {
	for _, s := range f.sagas {
		for _, sent := range s.pending {
			if sent.Transaction == id && s.check(sent) != nil {
				return fmt.Errorf("%w: %w", triumvir.ErrConflict, refused("the saga %s no longer takes the signal %s", s.name, sent.Name))
			}
		}
	}
	return nil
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
	}
	return nil
}

func (s *saga) checkRoom(sent signal) error {
	bytes := len(sent.Value)
	for _, queued := range s.queued {
		bytes += len(queued.Value)
	}
	queues := s.plan.Steps == nil || s.queues(sent.Name)
	if queues && !slices.Contains(s.seen, sent.ID) && (len(s.queued) >= queuedMax || bytes > queuedBytesMax) {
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
		s.queued = append(s.queued, sent)
	}
	if !queues && s.signals[sent.Name] == nil {
		s.signals[sent.Name] = sent.Value
	}
}

func (s *saga) describeQueued() (all []triumvir.QueuedSignal) {
	for _, one := range s.queued {
		all = append(all, triumvir.QueuedSignal{Name: one.Name, Value: one.Value})
	}
	return all
}

// sortSignals follows the arrival of the plan.
func (s *saga) sortSignals() {
	maps.DeleteFunc(s.signals, func(name string, _ json.RawMessage) bool { return s.queues(name) })
	s.queued = slices.DeleteFunc(s.queued, func(one signal) bool { return !s.queues(one.Name) })
}

// takeSignal returns the result of the wait, or nil if no signal has come.
func (s *saga) takeSignal(wait step) json.RawMessage {
	if wait.Signals == nil {
		return s.signals[wait.Name]
	}
	at := slices.IndexFunc(s.queued, func(one signal) bool { return slices.Contains(wait.Signals, one.Name) })
	if at < 0 {
		return nil
	}
	taken := s.queued[at]
	s.queued = slices.Delete(s.queued, at, at+1)
	return encode(document{"signal": taken.Name, "value": taken.Value})
}
