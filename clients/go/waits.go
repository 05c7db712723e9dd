package triumvir

import (
	"cmp"
	"slices"
	"time"
)

const signalsMax = 32

// A Wait waits for the signal with its name. Each visit needs a new one.
type Wait struct {
	Name      string
	Within    time.Duration // zero is no limit. A timer of the step before it wins
	Otherwise any           // the result if it runs out. If it is nil, the saga is undone. For null, use json.RawMessage("null")
	Pivot     bool
}

// A WaitAny takes the oldest of several signals, which queue. Its result is {"signal": NAME, "value": VALUE}. The other
// fields are those of a [Wait].
type WaitAny struct {
	Name      string
	Signals   []string // 1 to 32 names. None may be that of a Wait
	Within    time.Duration
	Otherwise any
	Pivot     bool
}

// A Join waits for the children that no earlier one has waited for: see [Attempt.StartChild]. Its result is the list of
// the results of their last steps, in the order of their starts. The other fields are those of a [Wait].
type Join struct {
	Name      string
	Within    time.Duration
	Otherwise any // the result of a child that is undone, or is too late. If it is nil, the parent is undone
	Pivot     bool
}

func (w Wait) declare() (d declaration, err error) {
	d = declaration{Name: w.Name, Kind: "wait", Pivot: w.Pivot}
	if d.WithinMillis, err = millis(w.Name+": Within", w.Within, withinMax); err == nil && w.Otherwise != nil {
		d.Otherwise, err = encodeData(w.Name+": Otherwise", w.Otherwise, otherwiseMax)
	}
	return d, err
}

func (w WaitAny) declare() (declaration, error) {
	d, err := Wait{w.Name, w.Within, w.Otherwise, w.Pivot}.declare()
	if d.Signals = slices.Clone(w.Signals); len(w.Signals) == 0 || len(w.Signals) > signalsMax || len(set(w.Signals)) < len(w.Signals) {
		return d, refusedf("%s: Signals has 1 to %d different names", w.Name, signalsMax)
	}
	for _, name := range w.Signals {
		err = cmp.Or(err, checkWord("a signal's name", name))
	}
	return d, err
}

func (j Join) declare() (declaration, error) {
	d, err := Wait(j).declare()
	d.Children = true
	return d, err
}

func (d declaration) isPlainWait() bool { return d.Kind == "wait" && d.Signals == nil && !d.Children }

func checkSignals(steps []declaration, byName map[string]declaration) error {
	for _, step := range steps {
		for _, name := range step.Signals {
			if byName[name].isPlainWait() {
				return refusedf("%s: the signal %s belongs to the Wait with that name", step.Name, name)
			}
		}
	}
	return nil
}
