package triumvir

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"triumvir.dev/triumvir/internal/jsontext"
)

const (
	childrenMax    = 1000
	childInputsMax = 1 << 20
	choiceInMarker = ">"
)

// A choice is what a step has said about its sequel, with the fields of a commit.
type choice struct {
	GoTo        string  `json:"goto,omitempty"`
	End         bool    `json:"end,omitempty"`
	AfterMillis *int64  `json:"after_millis,omitempty"`
	AtMillis    *int64  `json:"at_millis,omitempty"`
	Children    []child `json:"children,omitempty"`
}

type child struct {
	Name  string          `json:"name"`
	Input json.RawMessage `json:"input"`
}

// A report is what a step has done.
type report struct {
	Result json.RawMessage `json:"result"`
	choice
}

// A stepEnd is the field step of a commit.
type stepEnd struct {
	report
	Passed json.RawMessage `json:"passed,omitempty"`
	Next   json.RawMessage `json:"next,omitempty"`
}

func (c *choice) hasTimer() bool { return c.AfterMillis != nil || c.AtMillis != nil }

func (c *choice) isMade() bool { return c.GoTo != "" || c.End || c.hasTimer() || len(c.Children) > 0 }

// GoTo makes this step of the plan the next one. The last call of GoTo or [Attempt.End] wins.
//
// Like the timers and [Attempt.StartChild], it holds only if the step is done, and is not for compensations. After its
// error, nothing is committed even if that is ignored.
func (a *Attempt) GoTo(step string) error {
	return a.choose("GoTo", func(c *choice) error {
		if steps := a.attempt.steps; steps[step].Name == "" {
			return refusedf("GoTo: the plan has no step %.80q, but only %s", step, strings.Join(slices.Sorted(maps.Keys(steps)), ", "))
		}
		c.GoTo, c.End = step, false
		return nil
	})
}

// End makes this step the saga's last. It cannot have a timer.
func (a *Attempt) End() error {
	return a.choose("End", func(c *choice) error {
		c.GoTo, c.End = "", true
		return nil
	})
}

// WakeAfter sets a timer, from the commit on. If the next step is a wait, it runs out then. Any other step begins then.
// The last call of WakeAfter or [Attempt.WakeAt] wins.
func (a *Attempt) WakeAfter(duration time.Duration) error {
	return a.choose("WakeAfter", func(c *choice) error {
		after, err := delayMillis("WakeAfter", duration)
		c.AfterMillis, c.AtMillis = &after, nil
		return err
	})
}

// WakeAt is [Attempt.WakeAfter] for a point in time. One in the past is due at once, but the zero time is refused.
func (a *Attempt) WakeAt(when time.Time) error {
	return a.choose("WakeAt", func(c *choice) error {
		if when.IsZero() || when.Sub(a.Now()) > withinMax {
			return refusedf("WakeAt takes a time that is not zero, and at most 100 years ahead, not %v", when)
		}
		at := max(0, when.Add(time.Millisecond-1).UnixMilli())
		c.AfterMillis, c.AtMillis = nil, &at
		return nil
	})
}

// StartChild starts a saga if and only if this step is done. Its key must be new. A [Join] waits for it, and it is
// undone with its parent. One step can start 1,000 children, with 1 MiB of inputs.
func (a *Attempt) StartChild(kind *Saga, key string, input any) error {
	encoded, err := encodeData("a child's input", input, dataMax)
	return a.choose("StartChild", func(c *choice) error {
		r, name := a.attempt, kind.kind+"/"+key
		switch err := cmp.Or(checkSaga(kind.kind, key), err); {
		case err != nil:
			return err
		case slices.ContainsFunc(c.Children, func(other child) bool { return other.Name == name }):
			return refusedf("two children are named %s", name)
		case len(c.Children) == childrenMax || r.childInputs+len(encoded) > childInputsMax:
			return refusedf("a step starts at most %d children, with %d bytes of inputs", childrenMax, childInputsMax)
		}
		c.Children, r.childInputs = append(c.Children, child{name, encoded}), r.childInputs+len(encoded)
		return nil
	})
}

// choose changes the choice under the transaction's lock. No retry cures an error of change.
func (a *Attempt) choose(what string, change func(*choice) error) error {
	return a.add(what, func() error {
		if a.assigned.Undo {
			return futile{refusedf("a compensation cannot call %s", what)}
		}
		if err := change(&a.attempt.choice); err != nil {
			return a.attempt.unsendable(err)
		}
		return nil
	})
}

// checkChoice follows the function, because its last calls win.
func (r *stepRun) checkChoice() error {
	r.t.mu.Lock()
	defer r.t.mu.Unlock()
	if r.choice.End && r.choice.hasTimer() {
		return r.unsendable(refusedf("a step that calls End cannot set a timer"))
	}
	return nil
}

// delayMillis rounds up, so that nothing is due early. A time that has passed is due at once.
func delayMillis(what string, duration time.Duration) (int64, error) {
	if duration > withinMax {
		return 0, refusedf("%s takes a duration of up to 100 years, not %v", what, duration)
	}
	return (max(0, duration) + time.Millisecond - 1).Milliseconds(), nil
}

// markerValue returns what the marker of a local step holds.
func (r *stepRun) markerValue() string {
	if !r.choice.isMade() {
		return string(r.result)
	}
	return choiceInMarker + string(jsontext.Must(report{Result: r.result, choice: r.choice}))
}

// readMarker is the reverse of markerValue. It refuses a choice that it does not know, which would be dropped.
func readMarker(value string) (held report, err error) {
	text, hasChoice := strings.CutPrefix(value, choiceInMarker)
	if !json.Valid([]byte(text)) {
		return held, errors.New("it has no JSON")
	}
	if !hasChoice {
		return report{Result: json.RawMessage(text)}, nil
	}
	held.Result = jsontext.Must(nil)
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields()
	err = decoder.Decode(&held)
	return held, err
}
