package triumvir

import (
	"cmp"
	"errors"
	"fmt"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/jsontext"
	"triumvir.dev/triumvir/internal/worker"
)

// futile is a failure that a retry cannot cure.
type futile struct{ error }

func (f futile) Unwrap() error { return f.error }

// tookEffect is the failure of a call, or of a local step that has committed, whose result or choice the cluster
// cannot take.
type tookEffect struct{ error }

func (t tookEffect) Unwrap() error { return t.error }

// abortFields returns the fields of an abort that say what the failure of an attempt means for its saga. It returns none
// for other transactions.
func (t *Transaction) abortFields(err error) fields {
	r := t.attempt
	if r == nil {
		return nil
	}
	how, leak := "error", t.leak()
	isHandedBack, unsent, isCancelled := r.Interruption()
	switch refused := as[*RefusedError](err); {
	case leak != nil || refused != nil && refused.Word == "not-prepared":
		how, err = "stuck", fmt.Errorf("work may be committed outside the transaction: %w", cmp.Or(leak, err))
	case isHandedBack && !isLater(err):
		return fields{"step": jsontext.Must(fields{"later": jsontext.Must(later{Progress: unsent})})}
	case isCancelled:
		// Even after a refusal, the call may have done a part of its work, which its compensation must undo.
		return fields{"step": jsontext.Must(fields{"later": jsontext.Must(later{})})}
	case t.refuses(err):
		how = "refused"
	case isLater(err) && !t.isSpoiled():
		return fields{"step": jsontext.Must(fields{"later": jsontext.Must(as[*later](err))})}
	case t.isSpoiled():
	case is[tookEffect](err):
		how = "took_effect"
	case is[futile](err), errors.Is(err, ErrAlreadyDone), r.Failures >= 2 && branch.IsDuplicate(err):
		how = "fatal"
	}
	body := fields{"step": jsontext.Must(map[string]string{how: worker.Summary(err)})}
	if how != "refused" {
		body["traceback"] = jsontext.Must(worker.Traceback(err))
	}
	return body
}

// refuses reports whether err is the application's refusal, and not only the consequence of a transient failure.
func (t *Transaction) refuses(err error) bool { return undoesSaga(err) && !t.isSpoiled() }

// undoesSaga reports whether err is that of [Refuse], and is joined with no other error.
func undoesSaga(err error) bool {
	return worker.IsOnly(err, func(err error) bool { refused, is := err.(*RefusedError); return is && refused.undoesSaga })
}
