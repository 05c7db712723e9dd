package triumvir

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"
)

// An Attempt is one run of a step's function, and a transaction whose commit also moves the saga.
type Attempt struct {
	*Transaction
	claim claim
}

// A claim is an attempt as the cluster hands it out. Without an ID, there was no work.
type claim struct {
	ID, Saga, Step, Key string
	StepKey             string `json:"step_key"`
	Undo                bool
	GivenUp             bool `json:"given_up"`
	Failures            int
	TimeoutMillis       int64 `json:"timeout_millis"`
	LeaseMillis         int64 `json:"lease_millis"` // older clusters grant none
	Input               json.RawMessage
	Results             map[string]json.RawMessage
	Visit               int   // older clusters count none
	NowMillis           int64 `json:"now_millis"`
	Progress            json.RawMessage
	Parent              string
	Notice              string
	Local               *struct {
		AtMillis            int64 `json:"at_millis"`
		RefusalUndoes       bool  `json:"refusal_undoes"`
		Close               *string
		ExpiredBeforeMillis int64 `json:"expired_before_millis"`
	}
}

// Saga returns the saga's name, KIND/KEY.
func (a *Attempt) Saga() string { return a.claim.Saga }

// SagaKey returns the key that [Saga.Start] was given.
func (a *Attempt) SagaKey() string {
	_, key, _ := strings.Cut(a.claim.Saga, "/")
	return key
}

// Key returns the idempotency key: the same for all attempts at this visit, and another for its compensation.
func (a *Attempt) Key() string { return a.claim.Key }

// StepKey returns, in a compensation, the [Attempt.Key] that its step had.
func (a *Attempt) StepKey() string { return a.claim.StepKey }

// GivenUp reports, in a compensation, whether its call was given up. That has no result, and may have had its effect.
func (a *Attempt) GivenUp() bool { return a.claim.GivenUp }

// Failures returns how many attempts at this visit have failed before.
func (a *Attempt) Failures() int { return a.claim.Failures }

// Visit returns how often the saga has come to this step, from 1. A compensation has the number of the visit that it undoes.
func (a *Attempt) Visit() int { return cmp.Or(a.claim.Visit, 1) }

// Now returns the cluster's time at the beginning of the attempt. Below feature level 9, it is that of this machine.
func (a *Attempt) Now() time.Time { return time.UnixMilli(a.claim.NowMillis) }

// Parent returns the name of the saga's parent, KIND/KEY, or "" if it is no child.
func (a *Attempt) Parent() string { return a.claim.Parent }

// Input decodes the saga's input.
func (a *Attempt) Input(into any) error { return decode(a.claim.Input, into) }

// HasResultOf reports whether an earlier step was done. A saga that is older than the step lacks it.
func (a *Attempt) HasResultOf(step string) bool { return a.claim.Results[step] != nil }

// ResultOf decodes what the latest visit of a step has returned, or the signal of a wait.
func (a *Attempt) ResultOf(step string, into any) error {
	switch {
	case a.HasResultOf(step):
		return decode(a.claim.Results[step], into)
	case a.claim.GivenUp && step == a.claim.Step:
		return fmt.Errorf("triumvir: %s has no result of %q, because that call was given up. Check GivenUp, and undo "+
			"whatever it has done under StepKey", a.claim.Saga, step)
	}
	return fmt.Errorf("triumvir: %s has no result of %q", a.claim.Saga, step)
}
