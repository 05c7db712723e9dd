package triumvir

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/cluster"
	"triumvir.dev/triumvir/internal/worker"
)

// The errors of this package, for [errors.Is]. Only after ErrUnknown may the transaction be committed. Errors of your
// code and your driver pass through unchanged.
var (
	// ErrNotPrepared is a mistake in the work. The message names it.
	ErrNotPrepared = branch.ErrNotPrepared
	// ErrAlreadyDone says that a committed transaction has handled the message of [Once]. Acknowledge the message.
	ErrAlreadyDone = branch.ErrAlreadyDone
	// ErrRefused matches each [RefusedError].
	ErrRefused = cluster.ErrRefused
	// ErrConflict matches a transient [RefusedError]. [Client.Transact] retries it.
	ErrConflict = errors.New("triumvir: conflict")
	// ErrUnavailable matches each [UnavailableError].
	ErrUnavailable = cluster.ErrUnavailable
	// ErrUnknown matches each [UnknownError].
	ErrUnknown = cluster.ErrUnknown
	// ErrTerminated is the error of [SagaHandle.Wait] for a saga that an operator has ended. It may be half done.
	ErrTerminated = errors.New("triumvir: an operator has terminated the saga")
	// ErrCancelled is the error of [Attempt.Heartbeat] if the saga is to be undone, or the worker is stopping.
	ErrCancelled = worker.ErrCancelled
	// ErrLost is the error of [Attempt.Heartbeat], and the cause of the function's context, if the attempt was taken back.
	ErrLost = worker.ErrLost
)

// A RefusedError says that the cluster or a participant refuses, or would refuse. Nothing is committed.
type RefusedError struct {
	Participant string          // which has refused its part, if it was one
	Word        string          // the participant's word for the reason, such as "no-money"
	Reason      string          // what to tell a user
	Code        string          // the cluster's error code, such as "TV0064", if there is one
	Answer      json.RawMessage // the whole answer of the cluster, if there is one

	// ClusterReason is the cluster's word for the problem, such as "queue-full" or "unknown-field". The set of words is
	// open. It is empty without an answer.
	ClusterReason string
	// Field is the name that "unknown-field" means, or the value that "unknown-variant" means.
	Field string

	message    string
	isConflict bool
	hasCause   bool
	undoesSaga bool
}

// Refuse returns the error with which a step undoes its saga. Any other error makes the saga retry the step.
func Refuse(reason string) error { return &RefusedError{Reason: reason, undoesSaga: true} }

func (e *RefusedError) Error() string {
	if e.message == "" {
		return e.Reason
	}
	return "triumvir: " + e.message
}

// Is matches [ErrRefused], and [ErrConflict] if the same work may succeed in a new transaction.
func (e *RefusedError) Is(target error) bool {
	return target == ErrRefused || target == ErrConflict && e.isConflict
}

// An UnavailableError says that no replica answers, or that a participant is down. Nothing is committed.
type UnavailableError struct {
	Participants  []string // those of the work, if one of them is down
	ClusterReason string   // as in a [RefusedError]

	message string
}

func (e *UnavailableError) Error() string { return fmt.Sprintf("%v: %s", ErrUnavailable, e.message) }

// Is matches [ErrUnavailable].
func (e *UnavailableError) Is(target error) bool { return target == ErrUnavailable }

// An UnknownError says that the transaction may be committed. Ask [Client.Abort] before you do the work again. It
// never matches the error of a context, which would look like a rollback.
type UnknownError struct {
	ID            string          // of the transaction. Empty for a call about a saga: retry that call
	Answer        json.RawMessage // the final answer of the cluster, if one came
	ClusterReason string          // as in a [RefusedError]

	message string
}

func (e *UnknownError) Error() string {
	if e.ID == "" {
		return "triumvir: the saga may be started or changed, and the call can be retried: " + e.message
	}
	return fmt.Sprintf("triumvir: transaction %s may be committed: %s", e.ID, e.message)
}

// Is matches [ErrUnknown].
func (e *UnknownError) Is(target error) bool { return target == ErrUnknown }

// public turns an error of the package cluster into the type that applications get. Others pass through.
func public(err error) error {
	switch e, ok := err.(*cluster.Error); {
	case !ok:
		return err
	case e.Kind == ErrUnknown:
		return &UnknownError{ID: e.Txn, ClusterReason: e.Reason, message: e.Text}
	case e.Kind == ErrUnavailable:
		return &UnavailableError{e.Down, e.Reason, e.Text}
	default:
		return refusalOf(e)
	}
}

func publicly[T any](result T, err error) (T, error) { return result, public(err) }

func refusalOf(e *cluster.Error) *RefusedError {
	refused := &RefusedError{
		Reason: e.Text, Code: e.Answer.Code, Answer: e.Answer.Body, ClusterReason: e.Reason, Field: e.Answer.Field,
		message: e.Text,
	}
	var cause *struct{ Participant, Word, Text string }
	if json.Unmarshal(e.Answer.Cause, &cause) == nil && cause != nil {
		refused.Participant, refused.Word, refused.hasCause = cause.Participant, cause.Word, true
		refused.Reason = cmp.Or(cause.Text, refused.Reason)
	}
	return refused
}

func refusedf(format string, args ...any) *RefusedError {
	text := fmt.Sprintf(format, args...)
	return &RefusedError{Reason: text, message: text}
}

func conflictf(format string, args ...any) error {
	conflict := refusedf(format, args...)
	conflict.isConflict = true
	return conflict
}

func mistakef(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrNotPrepared, fmt.Errorf(format, args...))
}

// as returns the error of this type in err, or nil.
func as[E error](err error) E {
	found, _ := errors.AsType[E](err)
	return found
}

// is reports whether err has an error of this type.
func is[E error](err error) bool {
	_, found := errors.AsType[E](err)
	return found
}
