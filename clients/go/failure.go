package triumvir

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"unicode"

	"triumvir.dev/triumvir/internal/branch"
)

// How much of a traceback's beginning, and of its end, is sent. The cluster keeps less.
const tracebackHalf = 4 << 10

// futile is a failure that a retry cannot cure.
type futile struct{ error }

func (f futile) Unwrap() error { return f.error }

// malformed is the failure of a call or a local step whose commit request the cluster cannot read.
func malformed(detail string) error {
	// The cluster recognizes the last sentence.
	const why = "the cluster refuses the commit request as malformed: %.200s. The step itself has taken effect"
	return futile{refusedf(why, detail)}
}

// catch turns a panic into an error.
func catch(err *error) {
	if value := recover(); value != nil {
		*err = fmt.Errorf("panic: %v\n%s", value, debug.Stack())
	}
}

// release returns the fields of an abort that say what the failure of an attempt means for its saga. It returns none
// for other transactions.
func (t *Transaction) release(err error) (_ fields, isStuck bool) {
	r := t.attempt
	if r == nil {
		return nil, false
	}
	t.mu.Lock()
	leak := t.leak
	t.mu.Unlock()
	how := "error"
	switch refused := as[*RefusedError](err); {
	case leak != nil || refused != nil && refused.Word == "not-prepared":
		how, err = "stuck", fmt.Errorf("work may be committed outside the transaction: %w", cmp.Or(leak, err))
	case r.isHandedBack.Load() && !isLater(err):
		progress := cmp.Or(r.pulse.unsent.Load(), new(json.RawMessage))
		return fields{"step": mustEncode(fields{"later": mustEncode(later{Progress: *progress})})}, false
	case r.pulse.cancellation() != nil:
		// Even after a refusal, the call may have done a part of its work, which its compensation must undo.
		return fields{"step": mustEncode(fields{"later": mustEncode(later{})})}, false
	case t.refuses(err):
		how = "refused"
	case isLater(err) && r.claimed.Visit > 0 && !t.isSpoiled():
		return fields{"step": mustEncode(fields{"later": mustEncode(as[*later](err))})}, false
	case !r.hasLease() || t.isSpoiled():
	case errors.As(err, new(futile)), errors.Is(err, ErrAlreadyDone), r.claimed.Failures >= 2 && branch.IsDuplicate(err):
		how = "fatal"
	}
	body := fields{"step": mustEncode(map[string]string{how: reasonOf(err)})}
	if r.hasLease() && how != "refused" {
		body["traceback"] = mustEncode(traceback(err))
	}
	return body, how == "stuck"
}

// refuses reports whether err is the application's refusal, and not only the consequence of a transient failure.
func (t *Transaction) refuses(err error) bool { return undoesSaga(err) && !t.isSpoiled() }

// undoesSaga reports whether err is that of [Refuse], and is joined with no other error.
func undoesSaga(err error) bool {
	return isOnly(err, func(err error) bool { refused, is := err.(*RefusedError); return is && refused.undoesSaga })
}

// isOnly reports whether each innermost cause of err matches.
func isOnly(err error, matches func(error) bool) bool {
	causes := causesOf(err)
	if len(causes) == 0 {
		return matches(err)
	}
	return !slices.ContainsFunc(causes, func(err error) bool { return !isOnly(err, matches) })
}

// reasonOf returns one line of text, without a stack.
func reasonOf(err error) string {
	why, _, _ := strings.Cut(fmt.Sprintf("%.1000v", err), "\ngoroutine ")
	why = strings.Join(strings.FieldsFunc(strings.ToValidUTF8(why, "\uFFFD"), unicode.IsControl), " ")
	return cmp.Or(strings.TrimSpace(why), "the worker gave no reason")
}

// traceback has the error with its stack, if it has one, and the types of its causes.
func traceback(err error) string {
	text := fmt.Sprintf("%T: %+[1]v", err)
	for causes := causesOf(err); len(causes) > 0 && len(text) < 4*tracebackHalf; causes = append(causesOf(causes[0]), causes[1:]...) {
		text += fmt.Sprintf("\ncaused by %T: %+[1]v", causes[0])
	}
	if len(text) > 2*tracebackHalf {
		return text[:tracebackHalf] + "\n…\n" + text[len(text)-tracebackHalf:]
	}
	return text
}

func causesOf(err error) []error {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return slices.Clone(joined.Unwrap())
	}
	if cause := errors.Unwrap(err); cause != nil {
		return []error{cause}
	}
	return nil
}
