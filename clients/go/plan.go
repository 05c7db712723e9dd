package triumvir

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"triumvir.dev/triumvir/internal/jsontext"
)

const (
	stepsMax     = 32
	otherwiseMax = 256
	attemptsMax  = 1_000_000
	limitMax     = 100_000
	workerMax    = 128
	timeoutMax   = 5 * time.Minute
	pauseMax     = 24 * time.Hour
	withinMax    = 36500 * 24 * time.Hour
	leaseMin     = 500 * time.Millisecond
)

// A Plan is what a worker knows about a kind of sagas.
type Plan struct {
	Steps       []AnyStep
	Within      time.Duration // a saga is undone unless it passes its pivot in this time. Zero is no limit
	Concurrency int           // how many attempts run at once. The default is 8
	Version     int           // new sagas get the plan with the highest. Zero is none, and below all others
	Worker      string        // the name that operators see. The default is HOST:PID
	Lease       time.Duration // after which a dead worker loses its attempts: 500ms to 5 minutes, by default 2 seconds
	AtOnce      int           // how many attempts are out at once, over all workers. Zero is no limit
	PerSecond   int           // how many begin within any second, over all workers. Zero is no limit
	History     string        // the kind of which a saga is started when one of these ends, with a [SagaHistory] as its input
}

// AnyStep is a [Local], a [Step], a [Call], a [Wait], a [WaitAny], a [Join] or an [Elsewhere].
type AnyStep interface{ declare() (declaration, error) }

// A Step is a transaction that commits exactly once. Its functions may run several times.
type Step struct {
	// Name is how running sagas find their code.
	Name string
	// Do returns a result for later steps. The error of [Refuse] undoes the saga. Any other error, or a panic, is
	// retried. Its context ends with the attempt.
	Do func(ctx context.Context, a *Attempt) (any, error)
	// Undo is the optional compensation. It runs only if Do was done, or is a [Call] that was given up.
	Undo func(ctx context.Context, a *Attempt) error

	Pivot   bool          // once it is done, the saga is never undone
	Retired bool          // new sagas do not get it
	Timeout time.Duration // of a first attempt: 10 seconds by default, and at most 5 minutes
	Retry   Retry

	AtOnce, PerSecond int // as in a [Plan], for this step and its compensation
}

// A Call is a request to an ordinary API, made at least once. It sends [Attempt.Key], and has no parts.
type Call Step

// A Local is a step in one database. It takes effect exactly once, with an ordinary commit that includes a row in the
// table triumvir_step. It cannot use another database, add a part, call [Saga.Start] or have [Once]. The other fields
// are those of a [Step].
type Local struct {
	Name     string
	Database string // its name in [Config].Databases. It need not be a participant
	Do       func(ctx context.Context, a *Attempt) (any, error)
	Undo     func(ctx context.Context, a *Attempt) error

	Pivot   bool
	Retired bool
	Timeout time.Duration
	Retry   Retry

	AtOnce, PerSecond int
}

// Retry is the retry policy of a step. A step that is given up undoes its saga.
type Retry struct {
	Attempts int           // the step is given up when so many have failed. Zero is no limit
	Deadline time.Duration // or if its next attempt would be due later than this after its first. Zero is no limit
	Pause    time.Duration // after the first failure, by default 100ms. It doubles with each further one
	PauseMax time.Duration // by default 5 minutes, or Pause if that is longer
}

// Elsewhere is the name of a step that another service runs. A plan with one needs a Version.
type Elsewhere string

// A declaration is a step as in a claim, with its code.
type declaration struct {
	Name           string          `json:"name"`
	Kind           string          `json:"kind"`
	Undo           bool            `json:"undo,omitempty"`
	Pivot          bool            `json:"pivot,omitempty"`
	Retired        bool            `json:"retired,omitempty"`
	TimeoutMillis  int64           `json:"timeout_millis,omitempty"`
	WithinMillis   int64           `json:"within_millis,omitempty"`
	Otherwise      json.RawMessage `json:"otherwise,omitempty"`
	Attempts       int             `json:"attempts,omitempty"`
	DeadlineMillis int64           `json:"deadline_millis,omitempty"`
	PauseMillis    int64           `json:"pause_millis,omitempty"`
	PauseMaxMillis int64           `json:"pause_max_millis,omitempty"`
	Signals        []string        `json:"signals,omitempty"`
	Children       bool            `json:"children,omitempty"`
	limits

	code     Step
	database string // of a local step
}

type limits struct {
	AtOnce    int `json:"at_once,omitempty"`
	PerSecond int `json:"per_second,omitempty"`
}

func (l limits) check(owner string) error {
	if min(l.AtOnce, l.PerSecond) < 0 || max(l.AtOnce, l.PerSecond) > limitMax {
		return refusedf("%s: AtOnce and PerSecond are from 1 to %d, or zero for no limit", owner, limitMax)
	}
	return nil
}

func (s Step) declare() (d declaration, err error) {
	switch retry := s.Retry; {
	case s.Do == nil:
		return d, refusedf("the step %q lacks Do", s.Name)
	case retry.Attempts < 0 || retry.Attempts > attemptsMax:
		return d, refusedf("%s: Attempts is from 1 to %d, not %d", s.Name, attemptsMax, retry.Attempts)
	case retry.PauseMax > 0 && retry.PauseMax < retry.Pause:
		return d, refusedf("%s: PauseMax is less than Pause", s.Name)
	}
	checked := func(field string, duration, most time.Duration) int64 {
		count, failure := millis(s.Name+": "+field, duration, most)
		err = cmp.Or(err, failure)
		return count
	}
	d = declaration{
		Name: s.Name, Kind: "step", Undo: s.Undo != nil, Pivot: s.Pivot, Retired: s.Retired, code: s,
		TimeoutMillis:  checked("Timeout", s.Timeout, timeoutMax),
		Attempts:       s.Retry.Attempts,
		DeadlineMillis: checked("Deadline", s.Retry.Deadline, withinMax),
		PauseMillis:    checked("Pause", s.Retry.Pause, pauseMax),
		PauseMaxMillis: checked("PauseMax", s.Retry.PauseMax, pauseMax),
		limits:         limits{s.AtOnce, s.PerSecond},
	}
	return d, cmp.Or(err, d.check(s.Name))
}

func (c Call) declare() (declaration, error) {
	d, err := Step(c).declare()
	d.Kind = "call"
	return d, err
}

func (l Local) declare() (declaration, error) {
	d, err := Step{l.Name, l.Do, l.Undo, l.Pivot, l.Retired, l.Timeout, l.Retry, l.AtOnce, l.PerSecond}.declare()
	d.Kind, d.database = "local", l.Database
	return d, err
}

func (e Elsewhere) declare() (declaration, error) {
	return declaration{Name: string(e), Kind: "elsewhere"}, nil
}

// A claimBody is a plan as in a claim, without the claim's own text.
type claimBody struct {
	Steps        []declaration `json:"steps"`
	WithinMillis int64         `json:"within_millis,omitempty"`
	Version      int           `json:"version,omitempty"`
	Worker       string        `json:"worker,omitempty"`
	LeaseMillis  int64         `json:"lease_millis,omitempty"`
	History      string        `json:"history,omitempty"`
	limits
}

// declare also returns the steps by name.
func (p Plan) declare(drivers map[string]Driver) (body claimBody, steps map[string]declaration, err error) {
	switch {
	case len(p.Steps) == 0 || p.Concurrency < 0 || p.Version < 0:
		return body, nil, refusedf("a plan has Steps, and no negative Concurrency or Version")
	case len(p.Worker) > workerMax || !jsontext.IsText(p.Worker):
		return body, nil, refusedf("the plan's Worker has up to %d bytes of UTF-8 without control characters", workerMax)
	case p.Lease != 0 && (p.Lease < leaseMin || p.Lease > timeoutMax):
		return body, nil, refusedf("the plan's Lease is from %v to %v, not %v", leaseMin, timeoutMax, p.Lease)
	}
	body = claimBody{Version: p.Version, Worker: cmp.Or(p.Worker, processName()), LeaseMillis: cmp.Or(p.Lease, 2*time.Second).Milliseconds()}
	steps, counts := map[string]declaration{}, map[bool]int{}
	for _, step := range p.Steps {
		d, err := step.declare()
		counts[d.Retired]++
		switch _, isTaken := steps[d.Name]; {
		case err != nil:
		case isTaken:
			err = refusedf("two steps are named %s", d.Name)
		case counts[d.Retired] > stepsMax:
			err = refusedf("a saga has at most %d steps", stepsMax)
		case d.Kind == "elsewhere" && p.Version == 0:
			err = refusedf("%s runs elsewhere, so the plan needs a Version", d.Name)
		case d.Kind == "local" && drivers[d.database] == nil:
			err = refusedf("%s: its Database %q is not in Config.Databases", d.Name, d.database)
		}
		if err = cmp.Or(err, checkWord("a step's name", d.Name)); err != nil {
			return body, nil, err
		}
		steps[d.Name], body.Steps = d, append(body.Steps, d)
	}
	body.WithinMillis, err = millis("the plan's Within", p.Within, withinMax)
	body.History, body.limits = p.History, limits{p.AtOnce, p.PerSecond}
	if p.History != "" {
		err = cmp.Or(err, checkWord("the plan's History", p.History))
	}
	return body, steps, cmp.Or(err, body.check("the plan"), checkSignals(body.Steps, steps))
}

func processName() string {
	host, _ := os.Hostname() // The id alone is a name, too.
	if !jsontext.IsText(host) {
		host = ""
	}
	name := []rune(fmt.Sprint(host, ":", os.Getpid()))
	for len(string(name)) > workerMax {
		name = name[1:]
	}
	return string(name)
}

// millis refuses less than a millisecond, which is a number without its unit.
func millis(what string, duration, most time.Duration) (int64, error) {
	if duration != 0 && (duration < time.Millisecond || duration > most) {
		return 0, refusedf("%s is from 1ms to %v, not %v", what, most, duration)
	}
	return duration.Milliseconds(), nil
}
