package triumvir

import (
	"cmp"
	"errors"
	"fmt"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/jsontext"
	"triumvir.dev/triumvir/internal/released"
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
func (t *Transaction) abortFields(err error) (_ fields, isStuck bool) {
	r := t.attempt
	if r == nil {
		return nil, false
	}
	t.mu.Lock()
	leak := cmp.Or(t.leak, t.localLeak())
	t.mu.Unlock()
	how := "error"
	isHandedBack, unsent, isCancelled := r.Interruption()
	switch refused := as[*RefusedError](err); {
	case leak != nil || refused != nil && refused.Word == "not-prepared":
		how, err = "stuck", fmt.Errorf("work may be committed outside the transaction: %w", cmp.Or(leak, err))
	case isHandedBack && !isLater(err):
		return fields{"step": jsontext.Must(fields{"later": jsontext.Must(later{Progress: unsent})})}, false
	case isCancelled:
		// Even after a refusal, the call may have done a part of its work, which its compensation must undo.
		return fields{"step": jsontext.Must(fields{"later": jsontext.Must(later{})})}, false
	case t.refuses(err):
		how = "refused"
	case isLater(err) && r.Level >= worker.LevelPaths && !t.isSpoiled():
		return fields{"step": jsontext.Must(fields{"later": jsontext.Must(as[*later](err))})}, false
	case r.Level < worker.LevelLeases || t.isSpoiled():
	case errors.As(err, new(tookEffect)) && r.Level >= worker.LevelFields:
		how = "took_effect"
	case errors.As(err, new(tookEffect)):
		how, err = "fatal", errors.New(released.SayTookEffect(worker.Summary(err)))
	case errors.As(err, new(futile)), errors.Is(err, ErrAlreadyDone), r.Failures >= 2 && branch.IsDuplicate(err):
		how = "fatal"
	}
	body := fields{"step": jsontext.Must(map[string]string{how: worker.Summary(err)})}
	if r.Level >= worker.LevelLeases && how != "refused" {
		body["traceback"] = jsontext.Must(worker.Traceback(err))
	}
	return body, how == "stuck"
}

// refuses reports whether err is the application's refusal, and not only the consequence of a transient failure.
func (t *Transaction) refuses(err error) bool { return undoesSaga(err) && !t.isSpoiled() }

// undoesSaga reports whether err is that of [Refuse], and is joined with no other error.
func undoesSaga(err error) bool {
	return worker.IsOnly(err, func(err error) bool { refused, is := err.(*RefusedError); return is && refused.undoesSaga })
}
