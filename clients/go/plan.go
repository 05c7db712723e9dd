package triumvir

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"
)

const (
	stepsMax     = 32
	otherwiseMax = 256
	timeoutMax   = 5 * time.Minute
	withinMax    = 36500 * 24 * time.Hour
)

// A Plan is what a worker knows about a kind of sagas.
type Plan struct {
	Steps       []AnyStep
	Within      time.Duration // a saga is undone unless it passes its pivot in this time. Zero is no limit
	Concurrency int           // how many attempts run at once. The default is 8
}

// AnyStep is a [Step], a [Call] or a [Wait].
type AnyStep interface{ declare() (declaration, error) }

// A Step is a transaction that commits exactly once. Its functions may run several times.
type Step struct {
	// Name is how running sagas find their code.
	Name string
	// Do returns a result for later steps. The error of [Refuse] undoes the saga. Any other error, or a panic, is
	// retried. Its context ends with the attempt.
	Do func(ctx context.Context, a *Attempt) (any, error)
	// Undo is the optional compensation. It runs only if Do was done.
	Undo func(ctx context.Context, a *Attempt) error

	Pivot   bool          // once it is done, the saga is never undone
	Retired bool          // new sagas do not get it
	Timeout time.Duration // of a first attempt: 10 seconds by default, and at most 5 minutes
}

// A Call is a request to an ordinary API, made at least once. It sends [Attempt.Key], and has no parts.
type Call Step

// A Wait waits for the signal with its name.
type Wait struct {
	Name      string
	Within    time.Duration // zero is no limit
	Otherwise any           // the result after Within. If it is nil, the saga is undone
	Pivot     bool
}

// An Attempt is one run of a step's function, and a transaction whose commit also moves the saga.
type Attempt struct {
	*Transaction
	claim claim
}

type claim struct {
	ID, Saga, Step, Key string
	Undo                bool
	Failures            int
	TimeoutMillis       int64 `json:"timeout_millis"`
	Input               json.RawMessage
	Results             map[string]json.RawMessage
}

// Saga returns the saga's name, KIND/KEY.
func (a *Attempt) Saga() string { return a.claim.Saga }

// SagaKey returns the key that [Saga.Start] was given.
func (a *Attempt) SagaKey() string {
	_, key, _ := strings.Cut(a.claim.Saga, "/")
	return key
}

// Key returns the idempotency key: the same for all attempts at this step, and another for its compensation.
func (a *Attempt) Key() string { return a.claim.Key }

// Failures returns how many attempts at this step have failed before.
func (a *Attempt) Failures() int { return a.claim.Failures }

// Input decodes the saga's input.
func (a *Attempt) Input(into any) error { return decode(a.claim.Input, into) }

// HasResultOf reports whether an earlier step was done. A saga that is older than the step lacks it.
func (a *Attempt) HasResultOf(step string) bool { return a.claim.Results[step] != nil }

// ResultOf decodes what an earlier step has returned, or the signal of a wait.
func (a *Attempt) ResultOf(step string, into any) error {
	if !a.HasResultOf(step) {
		return fmt.Errorf("triumvir: %s has no result of %q", a.claim.Saga, step)
	}
	return decode(a.claim.Results[step], into)
}

// A declaration is a step as in a claim, with its code.
type declaration struct {
	Name          string          `json:"name"`
	Kind          string          `json:"kind"`
	Undo          bool            `json:"undo"`
	Pivot         bool            `json:"pivot"`
	Retired       bool            `json:"retired"`
	TimeoutMillis int64           `json:"timeout_millis,omitempty"`
	WithinMillis  int64           `json:"within_millis,omitempty"`
	Otherwise     json.RawMessage `json:"otherwise,omitempty"`

	code Step
}

func (s Step) declare() (d declaration, err error) {
	if s.Do == nil {
		return d, refusedf("the step %q lacks Do", s.Name)
	}
	d = declaration{Name: s.Name, Kind: "step", Undo: s.Undo != nil, Pivot: s.Pivot, Retired: s.Retired, code: s}
	d.TimeoutMillis, err = millis(s.Name+": Timeout", s.Timeout, timeoutMax)
	return d, err
}

func (c Call) declare() (declaration, error) {
	d, err := Step(c).declare()
	d.Kind = "call"
	return d, err
}

func (w Wait) declare() (d declaration, err error) {
	d = declaration{Name: w.Name, Kind: "wait", Pivot: w.Pivot}
	if d.WithinMillis, err = millis(w.Name+": Within", w.Within, withinMax); err != nil || w.Otherwise == nil {
		return d, err
	}
	if w.Within == 0 {
		return d, refusedf("%s: Otherwise needs Within", w.Name)
	}
	d.Otherwise, err = encodeData(w.Name+": Otherwise", w.Otherwise, otherwiseMax)
	return d, err
}

// declare returns the steps by name, and the body of a claim.
func (p Plan) declare() (steps map[string]declaration, _ []byte, err error) {
	if len(p.Steps) == 0 || p.Concurrency < 0 {
		return nil, nil, refusedf("a plan has Steps, and no negative Concurrency")
	}
	var body struct {
		Steps        []declaration `json:"steps"`
		WithinMillis int64         `json:"within_millis,omitempty"`
	}
	steps, counts := map[string]declaration{}, map[bool]int{}
	for _, step := range p.Steps {
		d, err := step.declare()
		if err = cmp.Or(err, checkWord("a step's name", d.Name)); err != nil {
			return nil, nil, err
		}
		if _, isTaken := steps[d.Name]; isTaken {
			return nil, nil, refusedf("two steps are named %s", d.Name)
		}
		if counts[d.Retired]++; counts[d.Retired] > stepsMax {
			return nil, nil, refusedf("a saga has at most %d steps", stepsMax)
		}
		steps[d.Name], body.Steps = d, append(body.Steps, d)
	}
	body.WithinMillis, err = millis("the plan's Within", p.Within, withinMax)
	return steps, mustEncode(body), err
}

// millis refuses less than a millisecond, which is a number without its unit.
func millis(what string, duration, most time.Duration) (int64, error) {
	if duration != 0 && (duration < time.Millisecond || duration > most) {
		return 0, refusedf("%s is from 1ms to %v, not %v", what, most, duration)
	}
	return duration.Milliseconds(), nil
}
