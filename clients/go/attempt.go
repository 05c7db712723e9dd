package triumvir

import (
	"fmt"
	"strings"
	"time"

	"triumvir.dev/triumvir/internal/jsontext"
	"triumvir.dev/triumvir/internal/worker"
)

// An Attempt is one run of a step's function, and a transaction whose commit also moves the saga.
type Attempt struct {
	*Transaction
	assigned worker.Assignment
}

// Saga returns the saga's name, KIND/KEY.
func (a *Attempt) Saga() string { return a.assigned.Saga }

// SagaKey returns the key that [Saga.Start] was given.
func (a *Attempt) SagaKey() string {
	_, key, _ := strings.Cut(a.assigned.Saga, "/")
	return key
}

// Key returns the idempotency key: the same for all attempts at this visit, and another for its compensation.
func (a *Attempt) Key() string { return a.assigned.Key }

// StepKey returns, in a compensation, the [Attempt.Key] that its step had.
func (a *Attempt) StepKey() string { return a.assigned.StepKey }

// GivenUp reports, in a compensation, whether its call was given up. That has no result, and may have had its effect.
func (a *Attempt) GivenUp() bool { return a.assigned.GivenUp }

// Failures returns how many attempts at this visit have failed before.
func (a *Attempt) Failures() int { return a.assigned.Failures }

// Visit returns how often the saga has come to this step, from 1. A compensation has the number of the visit that it undoes.
func (a *Attempt) Visit() int { return a.assigned.Visit }

// Now returns the cluster's time at the beginning of the attempt.
func (a *Attempt) Now() time.Time { return time.UnixMilli(a.assigned.NowMillis) }

// Parent returns the name of the saga's parent, KIND/KEY, or "" if it is no child.
func (a *Attempt) Parent() string { return a.assigned.Parent }

// Traceparent returns the W3C trace context with which the saga, or the one that has caused it, was started. It is
// empty unless that trace was sampled.
func (a *Attempt) Traceparent() string { return a.assigned.Traceparent }

// Input decodes the saga's input.
func (a *Attempt) Input(into any) error { return jsontext.Decode(a.assigned.Input, into) }

// HasResultOf reports whether an earlier step was done. A saga that is older than the step lacks it.
func (a *Attempt) HasResultOf(step string) bool { return a.assigned.Results[step] != nil }

// ResultOf decodes what the latest visit of a step has returned, or the signal of a wait.
func (a *Attempt) ResultOf(step string, into any) error {
	switch {
	case a.HasResultOf(step):
		return jsontext.Decode(a.assigned.Results[step], into)
	case a.assigned.GivenUp && step == a.assigned.Step:
		return fmt.Errorf("triumvir: %s has no result of %q, because that call was given up. Check GivenUp, and undo "+
			"whatever it has done under StepKey", a.assigned.Saga, step)
	}
	return fmt.Errorf("triumvir: %s has no result of %q", a.assigned.Saga, step)
}
