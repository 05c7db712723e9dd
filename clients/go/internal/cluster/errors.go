package cluster

import (
	"errors"
	"fmt"
)

// The root package exports and documents these.
var (
	ErrRefused     = errors.New("triumvir: refused")
	ErrUnavailable = errors.New("triumvir: unavailable")
	ErrUnknown     = errors.New("triumvir: outcome unknown")
)

// An Error says why a request has failed. The root package turns it into the public type of its Kind.
type Error struct {
	Kind   error // one of the three above
	Text   string
	Reason string   // the cluster's word for the problem, if it has given one
	Answer Answer   // which has refused, if it was one
	Txn    string   // whose outcome is unknown
	Down   []string // the participants of which one is down
}

func (e *Error) Error() string { return "triumvir: " + e.Text }
func (e *Error) Unwrap() error { return e.Kind }

// refusedf returns a refusal that needs no answer of the cluster.
func refusedf(format string, args ...any) *Error {
	return &Error{Kind: ErrRefused, Text: fmt.Sprintf(format, args...)}
}

// Refusal returns the error for an answer that is a problem.
func (a *Answer) Refusal() *Error {
	return &Error{Kind: ErrRefused, Text: a.Explain(), Reason: a.Reason, Answer: *a}
}

// ReasonOf returns the cluster's word for the problem behind err, or "".
func ReasonOf(err error) string {
	if e, ok := err.(*Error); ok {
		return e.Reason
	}
	return ""
}

// IsDenied reports whether the cluster refuses the caller. New credentials may end that.
func IsDenied(err error) bool {
	e, ok := err.(*Error)
	return ok && e.Answer.Code == CodeDenied
}
