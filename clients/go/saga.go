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
	"time"

	"triumvir.dev/triumvir/internal/cluster"
	"triumvir.dev/triumvir/internal/jsontext"
	"triumvir.dev/triumvir/internal/tasks"
	"triumvir.dev/triumvir/internal/worker"
)

const (
	keyMax  = 200
	dataMax = 16 << 10
	// How long one request waits for a saga's end. With the replica's own 10 seconds, it is below the timeout of a request.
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
	if key == "" || key == "." || key == ".." || len(key) > keyMax || !jsontext.IsText(key) {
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
			for _, shared := range t.branches {
				shared.NoteStart(ctx)
			}
			return err
		})
	}
	if err != nil {
		return h, err
	}
	return h, s.startAlone(ctx, h, fields{"input": encoded})
}

// startAlone takes the claim of a free slot along, if this client has a worker for the saga.
func (s *Saga) startAlone(ctx context.Context, h *SagaHandle, body fields) error {
	var answer struct{ Next json.RawMessage }
	if idle, hasWorker := s.client.idleSlots.Load(s.kind); hasWorker {
		claim, passOn := idle.(*worker.Idle).Borrow()
		defer func() { passOn(answer.Next) }()
		if claim != nil {
			body["claim"] = claim
		}
	}
	return h.change(ctx, "PUT", "", jsontext.Must(body), &answer)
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
		if err := t.bind(ctx, start.saga, "PUT", "", fields{"input": start.input, "transaction": jsontext.Must(t.id)}, &saga); err != nil {
			return err
		}
		if saga.Transaction == t.id {
			t.isBound = true
		}
	}
	return t.sendSignals(ctx)
}

// bind sends a change that holds only if the transaction commits.
func (t *Transaction) bind(ctx context.Context, saga *SagaHandle, method, below string, body fields, into any) error {
	err := saga.change(ctx, method, below, jsontext.Must(body), into)
	if errors.Is(err, ErrUnknown) {
		return cmp.Or[error](ctx.Err(), &UnavailableError{message: "nothing is committed: a saga's start or signal had no answer"})
	}
	return err
}

// Describe returns where the saga is now.
func (h *SagaHandle) Describe(ctx context.Context) (SagaDescription, error) {
	return h.describe(ctx, 0, h.client.link.Patience)
}

// Wait returns "done" or "undone". It waits until ctx ends, also through an outage, or while the saga is stuck.
// Once the cluster has answered, it also outlasts an expired token or a revocation.
// If an operator ends the saga, it returns "terminated" and [ErrTerminated].
func (h *SagaHandle) Wait(ctx context.Context) (string, error) {
	var pause tasks.Backoff
	for wasAccepted := false; ; wasAccepted = true {
		saga, err := h.describe(ctx, endWait, math.MaxInt64)
		if refused := as[*RefusedError](err); wasAccepted && refused != nil && refused.Code == cluster.CodeDenied {
			if pause == (tasks.Backoff{}) {
				h.client.link.Log().WarnContext(ctx, "triumvir: a wait goes on, and needs new credentials", "error", err)
			}
			if pause.Wait(ctx); ctx.Err() != nil {
				return "", fmt.Errorf("%w, after: %v", ctx.Err(), err)
			}
			continue
		}
		pause = tasks.Backoff{}
		if saga.State == "terminated" {
			err = ErrTerminated
		}
		if err != nil || saga.State == "done" || saga.State == "undone" {
			return saga.State, err
		}
	}
}

// Cancel undoes the saga, or is refused because it comes too late. The field Cancel of its result says whether a running
// step can still prevent that. The retries within one call never reach the saga's successor.
//
// It is sent at once, so it is refused inside a transaction. Call it in a function for
// [Transaction.OnCommit] or in a [Call], or pass [Independent].
func (h *SagaHandle) Cancel(ctx context.Context) (saga SagaDescription, err error) {
	if err = cmp.Or(checkAtOnce(ctx, "a cancel", cancelAdvice), h.err); err == nil {
		e := &cluster.Exchange{Call: cluster.CallChange, Method: "POST", Path: h.path + "/cancel?id=" + cluster.RandomID(), Body: []byte("{}"),
			Patience: h.client.link.Patience}
		err = h.client.fetch(ctx, e, &saga)
	}
	return saga, err
}

func (h *SagaHandle) describe(ctx context.Context, wait, patience time.Duration) (saga SagaDescription, err error) {
	if err = h.err; err == nil {
		e := &cluster.Exchange{Call: cluster.CallDescribe, Method: "GET", Path: h.path, Patience: patience, Wait: wait}
		if wait > 0 {
			e.Path += "?wait=" + wait.String()
		}
		err = h.client.fetch(ctx, e, &saga)
	}
	if held := h.client.testLedger; held != nil && err == nil && !isAwaited(ctx) {
		_, err = held.Commits.Wait(ctx)
	}
	return saga, err
}

func (h *SagaHandle) change(ctx context.Context, method, below string, body []byte, into any) error {
	if h.err != nil {
		return h.err
	}
	e := &cluster.Exchange{Call: cluster.CallChange, Method: method, Path: h.path + below, Body: body, Patience: h.client.link.Patience}
	return h.client.fetch(ctx, e, into)
}

func checkWord(what, text string) error {
	if !wordPattern.MatchString(text) {
		return refusedf("%s has 1 to 64 of A-Z a-z 0-9 _ . -, and does not begin with . or -: %.80q", what, text)
	}
	return nil
}

// encodeData returns the JSON of an input, a result or a signal.
func encodeData(what string, value any, most int) (json.RawMessage, error) {
	text, err := jsontext.Exact{AllowsBytes: true}.Encode(value)
	if err == nil {
		err = jsontext.CheckData(text)
	}
	if err != nil {
		return nil, refusedf("%s is no JSON value: %v", what, err)
	}
	if len(text) > most {
		return nil, refusedf("%s has %d bytes, and may have %d: store it elsewhere, and pass its id", what, len(text), most)
	}
	return text, nil
}

func (c *Client) fetch(ctx context.Context, e *cluster.Exchange, into any) error {
	return public(c.link.Fetch(ctx, e, into))
}
