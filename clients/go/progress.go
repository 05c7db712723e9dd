package triumvir

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"triumvir.dev/triumvir/internal/jsontext"
	"triumvir.dev/triumvir/internal/worker"
)

// A later is the error of [Later], and the field of an abort.
type later struct {
	AfterMillis int64           `json:"after_millis"`
	Progress    json.RawMessage `json:"progress,omitempty"`
}

func (l *later) Error() string {
	return fmt.Sprint("triumvir: the step asks for another attempt in ", time.Duration(l.AfterMillis)*time.Millisecond)
}

// Later returns the error with which a function ends its attempt without a failure. Its work is rolled back, and the
// same visit gets another attempt after this time.
func Later(after time.Duration) error { return LaterWith(after, nil) }

// LaterWith is [Later] with a value for [Attempt.Progress]. With nil, the earlier one stays.
func LaterWith(after time.Duration, progress any) error {
	var asked later
	var err error
	if asked.AfterMillis, err = delayMillis("Later", after); err == nil {
		asked.Progress, err = encodeProgress(progress)
	}
	if err != nil {
		return futile{err}
	}
	return &asked
}

func isLater(err error) bool {
	return worker.IsOnly(err, func(err error) bool { _, is := err.(*later); return is })
}

func encodeProgress(progress any) (json.RawMessage, error) {
	if progress == nil {
		return nil, nil
	}
	return encodeData("the progress", progress, dataMax)
}

// Progress decodes what an earlier attempt at this visit has left with [Attempt.Heartbeat] or [LaterWith]. If there is
// nothing, into stays as it is.
func (a *Attempt) Progress(into any) error {
	if a.assigned.Progress == nil {
		return nil
	}
	return jsontext.Decode(a.assigned.Progress, into)
}

// Heartbeat gives a [Call] its whole Timeout again, and stores its progress unless that is nil. At most one is sent in
// a second, or in a quarter of the timeout, and the others are dropped. A call that fails first sends its last
// progress. It is no error if the cluster is unreachable, or refuses the worker's credentials.
//
// Let its error end the function. That is [ErrCancelled] if the saga is to be undone or the worker is stopping, and
// [ErrLost] if the attempt was taken back.
func (a *Attempt) Heartbeat(ctx context.Context, progress any) error {
	r := a.attempt
	encoded, err := encodeProgress(progress)
	switch {
	case !a.isCall:
		err = futile{refusedf("only a Call can send a heartbeat")}
	case err != nil:
		err = futile{err}
	}
	if err != nil {
		return a.change("Heartbeat", func() error { return err })
	}
	return public(r.Heartbeat(ctx, encoded))
}
