package triumvir

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"
)

const (
	// A replica gives up after 10 seconds itself.
	answerTimeout = 15 * time.Second
	// A claim waits for a second, and no other replica is asked meanwhile.
	claimTimeout = 5 * time.Second
	// The code of a participant that is down.
	codeDown = "TV0057"
	// The code of a request that a replica does not understand.
	codeMalformed = "TV0012"
	// The code of a caller whose token has expired, who is revoked, or who lacks a permission.
	codeDenied = "TV0053"
)

type call int

const (
	callBegin call = iota
	callCommit
	callAbort
	callClaim    // an attempt at a step
	callRenew    // the leases of attempts, or the time of a call
	callDescribe // a saga, or schedules
	callChange   // a saga, or a schedule
)

// An exchange is one request, which may be sent several times.
type exchange struct {
	call         call
	method, path string
	txn          string
	body         []byte
	patience     time.Duration
	wait         time.Duration // for which the replica is asked to hold its answer back
	holdsLocks   bool          // then it does not wait for a participant that is down
	isCancel     bool          // of a saga
	inDoubt      bool          // whether it may have been applied. A refusal says nothing about the times before
}

// changes reports whether it matters that a request without an answer may have been applied.
func (e *exchange) changes() bool {
	return e.call == callCommit || e.call == callAbort || e.call == callChange
}

// mayOverlap reports whether a slow request is also sent to the next replica. A second claim would take a second
// attempt, and a second cancel could undo the saga's successor.
func (e *exchange) mayOverlap() bool { return e.call != callClaim && !e.isCancel }

// An answer is a document from a replica.
type answer struct {
	status int
	body   []byte

	Participants, Results, Outcome, State, Cause, Lost, Schedules json.RawMessage
	Leader                                                        *bool
	Retry, Applied, Code, Title, Detail                           string
	Next                                                          json.RawMessage // what to do after an error, or the next attempt after a commit
}

// isOurs tells the answer of a replica from that of a gateway.
func (a *answer) isOurs(to call) bool {
	switch {
	case a.status >= 300:
		return a.Retry != ""
	case to == callBegin:
		return a.Participants != nil
	case to == callCommit:
		return a.Results != nil
	case to == callAbort:
		return a.Outcome != nil
	case to == callClaim:
		return a.Leader != nil
	case to == callRenew:
		return a.Lost != nil
	}
	return a.State != nil || a.Schedules != nil
}

func (a *answer) mayBeApplied() bool { return a.Applied == "applied" || a.Applied == "unknown" }

func (a *answer) explain() string {
	var next string
	_ = json.Unmarshal(a.Next, &next) // It may be missing.
	return fmt.Sprintf("%s (%s). Next: %s", strings.Trim(a.Title+": "+a.Detail, ": "), a.Code, next)
}

func (a *answer) refusal() *RefusedError {
	var cause *struct{ Participant, Word, Text string }
	refused := refusedf("%s", a.explain())
	refused.Code, refused.Answer = a.Code, a.body
	if json.Unmarshal(a.Cause, &cause) == nil && cause != nil {
		refused.Participant, refused.Word, refused.hasCause = cause.Participant, cause.Word, true
		refused.Reason = cmp.Or(cause.Text, refused.Reason)
	}
	return refused
}

// noAnswer says that a replica has sent none. It may have received the request, if that wasSent.
type noAnswer struct {
	error
	wasSent       bool
	isMisdirected bool // whether something else has refused the request
}

func (e *exchange) unlessInDoubt(err error) error {
	if e.inDoubt && (e.call == callCommit || e.call == callChange) {
		return &UnknownError{ID: e.txn, message: err.Error()}
	}
	return err
}

func (c *Client) givenUp(e *exchange, reason string) error {
	if e.call != callClaim && e.call != callRenew {
		c.clock.Store(nil)
		reason = fmt.Sprintf("none of the replicas %s could answer in time: %s", strings.Join(c.replicas.given, ", "), reason)
	}
	if e.call == callAbort {
		return &UnknownError{ID: e.txn, message: reason}
	}
	return e.unlessInDoubt(&UnavailableError{message: reason + c.replicas.advice()})
}

// ask sends the request once. It uses no http.Client, which would follow redirects.
func (c *Client) ask(ctx context.Context, replica string, e *exchange) (*answer, error) {
	timeout := answerTimeout
	if e.call == callClaim {
		timeout = claimTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	// The transport adds TLS.
	request, err := http.NewRequestWithContext(ctx, cmp.Or(e.method, "POST"), "http://"+replica+e.path, bytes.NewReader(e.body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	if e.call == callCommit {
		for name, value := range traceOf(ctx, c.config.Trace) {
			request.Header.Set(name, value)
		}
	}
	response, err := c.config.Transport.RoundTrip(request)
	if err != nil && c.fake != nil {
		return nil, err
	} else if err != nil {
		return nil, &noAnswer{error: err, wasSent: !isDialError(err)}
	}
	defer response.Body.Close()
	a := &answer{status: response.StatusCode}
	if a.body, err = io.ReadAll(response.Body); err != nil {
		return nil, &noAnswer{error: err, wasSent: true}
	}
	if json.Unmarshal(a.body, a) == nil && a.isOurs(e.call) {
		return a, nil
	}
	err = fmt.Errorf("status %d without a document of Triumvir", a.status)
	if a.status < 300 || a.status >= 499 || a.status == 408 || a.status == 429 {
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

// traceOf returns the application's trace context. It comes from outside, and must not make a request invalid.
func traceOf(ctx context.Context, write func(context.Context, http.Header)) map[string]string {
	if write == nil {
		return nil
	}
	given, trace := http.Header{}, map[string]string{}
	write(ctx, given)
	for _, name := range []string{"traceparent", "tracestate"} {
		if value := given.Get(name); value != "" && isText(value) {
			trace[name] = value
		}
	}
	return trace
}

// A backoff is a pause that doubles, by default up to a second.
type backoff struct{ last, most time.Duration }

// wait returns early if ctx ends.
func (b *backoff) wait(ctx context.Context) {
	select {
	case <-time.After(b.next()):
	case <-ctx.Done():
	}
}

func (b *backoff) next() time.Duration {
	most := cmp.Or(b.most, time.Second)
	b.last = min(max(2*b.last, most/20), most)
	return b.last - rand.N(b.last/2)
}
