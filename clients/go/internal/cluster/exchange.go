package cluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"triumvir.dev/triumvir/internal/jsontext"
)

const (
	// A replica gives up after 10 seconds itself.
	answerTimeout = 15 * time.Second
	// A claim waits for a second, and no other replica is asked meanwhile.
	claimTimeout = 5 * time.Second
	// The code of a name that is no participant.
	CodeUnknownParticipant = "TV0006"
	// The code of a participant that is down.
	CodeDown = "TV0057"
	// The code of a request that a replica does not understand.
	CodeMalformed = "TV0012"
	// The code of a heuristic outcome.
	CodeEndedOtherwise = "TV0047"
	// The code of a caller whose token has expired, who is revoked, or who lacks a permission.
	CodeDenied = "TV0053"
	// The reason with which a replica refuses the result of a step.
	ReasonBadResult = "bad-result"
)

// A Call is a kind of request.
type Call int

const (
	CallBegin Call = iota
	CallCommit
	CallAbort
	CallClaim    // an attempt at a step
	CallRenew    // the leases of attempts, or the time of a call
	CallDescribe // sagas, schedules, or the statements for markers
	CallChange   // a saga, or a schedule
	callTurn
)

// An Exchange is one request, which may be sent several times.
type Exchange struct {
	Call         Call
	Method, Path string
	Txn          string
	Body         []byte
	Patience     time.Duration
	Wait         time.Duration // for which the replica is asked to hold its answer back
	HoldsLocks   bool          // then it does not wait for a participant that is down
	InDoubt      bool          // whether it may have been applied. A refusal says nothing about the times before

	lastReason string // of the last problem with which a replica has answered
}

// changes reports whether it matters that a request without an answer may have been applied.
func (e *Exchange) changes() bool {
	return e.Call == CallCommit || e.Call == CallAbort || e.Call == CallChange
}

// mayOverlap reports whether a slow request is also sent to the next replica. A second claim would take a second
// attempt, and a second request for a turn would repeat its report.
func (e *Exchange) mayOverlap() bool {
	return e.Call != CallClaim && (e.Call != callTurn || e.Method != "PUT")
}

// An Answer is a document from a replica.
type Answer struct {
	Status int    `json:"-"`
	Body   []byte `json:"-"`

	Participants, Results, Outcome, State, Cause, Lost, Sagas, Schedules, Postgres json.RawMessage
	Leader                                                                         *bool
	Retry, Applied, Code, Title, Detail, Reason, Field                             string
	Next                                                                           json.RawMessage // what to do after an error, or the next attempt after a commit
}

// isOurs tells the answer of a replica from that of a gateway.
func (a *Answer) isOurs(to Call) bool {
	switch {
	case a.Status >= 300:
		return a.Retry != ""
	case to == CallBegin:
		return a.Participants != nil
	case to == CallCommit:
		return a.Results != nil
	case to == CallAbort:
		return a.Outcome != nil
	case to == CallClaim:
		return a.Leader != nil
	case to == CallRenew:
		return a.Lost != nil
	case to == callTurn:
		return true
	}
	return a.State != nil || a.Sagas != nil || a.Schedules != nil || a.Postgres != nil
}

func (a *Answer) MayBeApplied() bool { return a.Applied == "applied" || a.Applied == "unknown" }

func (a *Answer) Explain() string {
	var next string
	_ = json.Unmarshal(a.Next, &next) // It may be missing.
	return fmt.Sprintf("%s (%s). Next: %s", strings.Trim(a.Title+": "+a.Detail, ": "), a.Code, next)
}

// noAnswer says that a replica has sent none. It may have received the request, if that wasSent.
type noAnswer struct {
	error
	wasSent       bool
	isMisdirected bool // whether something else has refused the request
}

func (e *Exchange) UnlessInDoubt(err error) error {
	if e.InDoubt && (e.Call == CallCommit || e.Call == CallChange) {
		return &Error{Kind: ErrUnknown, Txn: e.Txn, Text: err.Error(), Reason: ReasonOf(err)}
	}
	return err
}

func (l *Link) givenUp(e *Exchange, why string) error {
	if e.Call != CallClaim && e.Call != CallRenew {
		l.clock.Store(nil)
		why = fmt.Sprintf("none of the replicas %s could answer in time: %s", l.Addresses(), why)
	}
	if e.Call == CallAbort {
		return &Error{Kind: ErrUnknown, Txn: e.Txn, Text: why, Reason: e.lastReason}
	}
	return e.UnlessInDoubt(&Error{Kind: ErrUnavailable, Text: why + l.replicas.advice(), Reason: e.lastReason})
}

// ask sends the request once. It uses no http.Client, which would follow redirects.
func (l *Link) ask(ctx context.Context, replica string, e *Exchange) (*Answer, error) {
	timeout := answerTimeout
	if e.Call == CallClaim {
		timeout = claimTimeout
	} else if e.Call == callTurn {
		timeout = e.Wait + claimTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	// The transport adds TLS.
	request, err := http.NewRequestWithContext(ctx, cmp.Or(e.Method, "POST"), "http://"+replica+e.Path, bytes.NewReader(e.Body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	if e.Call == CallCommit || e.Call == CallChange {
		for name, value := range TraceOf(ctx, l.Trace) {
			request.Header.Set(name, value)
		}
	}
	response, err := l.Transport.RoundTrip(request)
	if err != nil {
		return nil, &noAnswer{error: err, wasSent: !isDialError(err)}
	}
	defer response.Body.Close()
	a := &Answer{Status: response.StatusCode}
	if a.Body, err = io.ReadAll(response.Body); err != nil {
		return nil, &noAnswer{error: err, wasSent: true}
	}
	if json.Unmarshal(a.Body, a) == nil && a.isOurs(e.Call) {
		return a, nil
	}
	err = fmt.Errorf("status %d without a document of Triumvir", a.Status)
	if a.Status < 300 || a.Status >= 499 || a.Status == 408 || a.Status == 429 {
		// From a gateway, which may have forwarded the request.
		return nil, &noAnswer{error: err, wasSent: true}
	}
	err = fmt.Errorf("%w: is this the HTTP address of a replica?", err)
	if e.changes() {
		// A gateway may have forwarded this one, too.
		return nil, &noAnswer{error: err, wasSent: true, isMisdirected: true}
	}
	return nil, refusedf("%v", err)
}

// TraceOf returns the application's trace context. It comes from outside, and must not make a request invalid.
func TraceOf(ctx context.Context, write func(context.Context, http.Header)) map[string]string {
	if write == nil {
		return nil
	}
	given, trace := http.Header{}, map[string]string{}
	write(ctx, given)
	for _, name := range []string{"traceparent", "tracestate"} {
		if value := given.Get(name); value != "" && jsontext.IsText(value) {
			trace[name] = value
		}
	}
	return trace
}
