package triumvir

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/url"
	"regexp"
	"strings"
	"time"
)

const (
	keyMax  = 200
	dataMax = 16 << 10
	// How long one request waits for a saga's end. With the replica's own 10 seconds, it is below answerTimeout.
	endWait = 4 * time.Second
)

var wordPattern = regexp.MustCompile(`^\w[\w.-]{0,63}$`)

// A Saga is a kind of sagas: lists of steps that can take days, and hold no locks between them.
type Saga struct {
	client *Client
	kind   string
}

// Saga returns a kind of sagas. Only its workers need its steps: see [Saga.Work].
func (c *Client) Saga(kind string) *Saga { return &Saga{c, kind} }

// A SagaHandle is one saga. Every call can be retried after [ErrUnknown], but a signal that queues needs an ID for that.
type SagaHandle struct {
	client *Client
	path   string
	err    error // if its name is wrong
}

// Handle returns the saga with this key. It sends no request.
func (s *Saga) Handle(key string) *SagaHandle {
	return &SagaHandle{s.client, "/v1/sagas/" + s.kind + "/" + url.PathEscape(key), checkSaga(s.kind, key)}
}

func checkSaga(kind, key string) error {
	if key == "" || key == "." || key == ".." || len(key) > keyMax || !isText(key) {
		return refusedf("a saga's key has 1 to %d bytes of UTF-8 without control characters, and is not . or ..: %.80q", keyMax, key)
	}
	return checkWord("a saga's kind", kind)
}

// Start starts a saga, or finds the one with this key and input. The input is sent as JSON.
//
// If ctx carries a transaction, the start is sent with the commit, and holds only if that succeeds.
func (s *Saga) Start(ctx context.Context, key string, input any) (*SagaHandle, error) {
	h := s.Handle(key)
	encoded, err := encodeData("the input", input, dataMax)
	err = cmp.Or(h.err, err)
	if t, failure := s.client.around(ctx); failure != nil {
		return h, failure
	} else if t != nil {
		return h, t.add("the start of "+s.kind, func() error {
			if t.localAt != "" {
				return t.notLocal("the start of a saga")
			}
			t.starts = append(t.starts, start{h, encoded})
			return err
		})
	}
	if err != nil {
		return h, err
	}
	return h, h.change(ctx, "PUT", "", mustEncode(fields{"input": encoded}), &struct{}{})
}

// A start waits for the commit of its transaction.
type start struct {
	saga  *SagaHandle
	input json.RawMessage
}

// tellSagas sends the starts, and then the signals.
func (t *Transaction) tellSagas(ctx context.Context) error {
	for _, start := range t.starts {
		t.mayBeBound = true
		var saga struct{ Transaction string }
		if err := t.bind(ctx, start.saga, "PUT", "", fields{"input": start.input, "transaction": mustEncode(t.id)}, &saga); err != nil {
			return err
		}
		if saga.Transaction == t.id {
			t.needCommit()
		}
	}
	return t.sendSignals(ctx)
}

// bind sends a change that holds only if the transaction commits.
func (t *Transaction) bind(ctx context.Context, saga *SagaHandle, method, below string, body fields, into any) error {
	err := saga.change(ctx, method, below, mustEncode(body), into)
	if errors.Is(err, ErrUnknown) {
		return cmp.Or[error](ctx.Err(), &UnavailableError{message: "nothing is committed: a saga's start or signal had no answer"})
	}
	return err
}

// needCommit gives the commit request a step, because only then does it commit without parts.
func (t *Transaction) needCommit() {
	if len(t.parts) == 0 && t.stepResult == nil {
		t.stepResult = mustEncode(nil)
	}
}

// Describe returns where the saga is now.
func (h *SagaHandle) Describe(ctx context.Context) (SagaDescription, error) {
	return h.describe(ctx, 0, h.client.config.Patience)
}

// Wait returns "done" or "undone". It waits until ctx ends, also through an outage, or while the saga is stuck.
// Once the cluster has answered, it also outlasts an expired token or a revocation.
// If an operator ends the saga, it returns "terminated" and [ErrTerminated].
func (h *SagaHandle) Wait(ctx context.Context) (string, error) {
	var pause backoff
	for wasAccepted := false; ; wasAccepted = true {
		saga, err := h.describe(ctx, endWait, math.MaxInt64)
		if wasAccepted && isDenied(err) {
			if pause == (backoff{}) {
				h.client.log().WarnContext(ctx, "triumvir: a wait goes on, and needs new credentials", "error", err)
			}
			if pause.wait(ctx); ctx.Err() != nil {
				return "", fmt.Errorf("%w, after: %v", ctx.Err(), err)
			}
			continue
		}
		pause = backoff{}
		if saga.State == "terminated" {
			err = ErrTerminated
		}
		if err != nil || saga.State == "done" || saga.State == "undone" {
			return saga.State, err
		}
	}
}

// Cancel undoes the saga, unless the running attempt takes it past its pivot. After the pivot, it is refused.
func (h *SagaHandle) Cancel(ctx context.Context) (saga SagaDescription, err error) {
	if err = h.err; err == nil {
		e := &exchange{call: callChange, method: "POST", path: h.path + "/cancel", body: []byte("{}"),
			patience: h.client.config.Patience, isCancel: true}
		err = h.client.fetch(ctx, e, &saga)
	}
	return saga, err
}

func (h *SagaHandle) describe(ctx context.Context, wait, patience time.Duration) (saga SagaDescription, err error) {
	if err = h.err; err == nil {
		e := &exchange{call: callDescribe, method: "GET", path: h.path, patience: patience, wait: wait}
		if wait > 0 {
			e.path += "?wait=" + wait.String()
		}
		err = h.client.fetch(ctx, e, &saga)
	}
	return saga, err
}

func (h *SagaHandle) change(ctx context.Context, method, below string, body []byte, into any) error {
	if h.err != nil {
		return h.err
	}
	e := &exchange{call: callChange, method: method, path: h.path + below, body: body, patience: h.client.config.Patience}
	return h.client.fetch(ctx, e, into)
}

func (c *Client) fetch(ctx context.Context, e *exchange, into any) error {
	a, err := c.send(ctx, e)
	if err != nil {
		return err
	}
	if isDenial(a.status) {
		// It says nothing about an earlier request.
		return e.unlessInDoubt(a.refusal())
	}
	if a.status != 200 {
		refused := a.refusal()
		refused.isInDoubt = e.inDoubt
		if a.Code == codeMalformed && strings.HasSuffix(a.Detail, " does not exist") {
			// The replica is older than this path.
			refused.message += ". This call " + needsLevelNine
		}
		return refused
	}
	return json.Unmarshal(a.body, into)
}

func checkWord(what, text string) error {
	if !wordPattern.MatchString(text) {
		return refusedf("%s has 1 to 64 of A-Z a-z 0-9 _ . -, and does not begin with . or -: %.80q", what, text)
	}
	return nil
}

// encodeData returns the JSON of an input, a result or a signal.
func encodeData(what string, value any, most int) (json.RawMessage, error) {
	text, err := exact{allowsBytes: true}.encode(value)
	if err == nil {
		err = checkData(text)
	}
	if err != nil {
		return nil, refusedf("%s is no JSON value: %v", what, err)
	}
	if len(text) > most {
		return nil, refusedf("%s has %d bytes, and may have %d: store it elsewhere, and pass its id", what, len(text), most)
	}
	return text, nil
}
