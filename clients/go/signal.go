package triumvir

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"slices"

	"triumvir.dev/triumvir/internal/cluster"
	"triumvir.dev/triumvir/internal/jsontext"
)

// With these codes, the cluster says that a saga does not take a signal.
var notTaken = []string{"TV0063", "TV0064", "TV0065"}

// A Signal is for a [Wait] with its name, or for a [WaitAny] that lists it.
type Signal struct {
	Name  string
	Value any // it is sent as JSON
	// A saga ignores a signal whose ID it has had among its last 256. It has up to 200 bytes. By default, each call draws
	// one. So set it if you may send the signal again, also after [ErrUnknown].
	ID string
}

// encode returns the fields name and value, and id if it has one.
func (s Signal) encode() (fields, error) {
	value, err := encodeData("the signal", s.Value, dataMax)
	if len(s.ID) > keyMax || !jsontext.IsText(s.ID) {
		err = refusedf("a signal's ID has up to %d bytes of UTF-8 without control characters: %.80q", keyMax, s.ID)
	}
	encoded := fields{"name": jsontext.Must(s.Name), "value": value}
	if s.ID != "" {
		encoded["id"] = jsontext.Must(s.ID)
	}
	return encoded, cmp.Or(checkWord("a signal's name", s.Name), err)
}

// encodeWithStart adds the field start.
func (s Signal) encodeWithStart(input any) (fields, error) {
	encoded, err := s.encode()
	start, failure := encodeData("the input", input, dataMax)
	encoded["start"] = jsontext.Must(map[string]json.RawMessage{"input": start})
	return encoded, cmp.Or(err, failure)
}

func (s Signal) withID() Signal {
	s.ID = cmp.Or(s.ID, cluster.RandomID())
	return s
}

// Signal is [SagaHandle.Send] without an ID.
func (h *SagaHandle) Signal(ctx context.Context, name string, value any) (saga SagaDescription, err error) {
	return h.Send(ctx, Signal{Name: name, Value: value})
}

// Send sends a signal, which may come before the saga reaches its wait. For a [Wait], the first one wins. For a
// [WaitAny], they queue. It is sent at once.
//
// Inside a transaction, a [Step] or a [Local] step, it is refused with [ErrNotPrepared], and the transaction
// fails. Use [Transaction.Signal] or [Outbox.Send] there, or pass [Independent] to send it at once on purpose.
func (h *SagaHandle) Send(ctx context.Context, signal Signal) (saga SagaDescription, err error) {
	if err := checkAtOnce(ctx, "a signal", signalAdvice("Transaction.Signal", "Outbox.Send")); err != nil {
		return saga, err
	}
	signal = signal.withID()
	encoded, err := signal.encode()
	if err == nil {
		err = h.change(ctx, "POST", "/signals/"+signal.Name+"?id="+url.QueryEscape(signal.ID), encoded["value"], &saga)
	}
	return saga, err
}

// SignalOrStart starts the saga unless it exists, whatever its input is, and signals it. Unlike [Saga.Start], it is
// sent at once, so it is refused inside a transaction: see [Transaction.SignalOrStart].
func (s *Saga) SignalOrStart(ctx context.Context, key string, signal Signal, input any) (*SagaHandle, error) {
	h := s.Handle(key)
	if err := checkAtOnce(ctx, "a signal", signalAdvice("Transaction.SignalOrStart", "Outbox.SignalOrStart")); err != nil {
		return h, err
	}
	encoded, err := signal.withID().encodeWithStart(input)
	if err != nil {
		return h, err
	}
	return h, h.change(ctx, "POST", "/signals", jsontext.Must(encoded), &struct{}{})
}

// checkAtOnce fails the transaction of ctx, because no rollback would take the request back.
// advice returns what the program should do instead.
func checkAtOnce(ctx context.Context, what string, advice func(*Transaction) string) error {
	for t := innermost(ctx); t != nil && !t.isCall; t = t.outer {
		if t.binds(ctx) {
			return t.change(what, func() error {
				return mistakef("%s would be sent at once, even if the transaction around it rolls back: %s. "+
					"To send it at once on purpose, pass triumvir.Independent(ctx)", what, advice(t))
			})
		}
	}
	return nil
}

// signalAdvice names the second method where a transaction can only work in databases.
func signalAdvice(ofTransaction, ofOutbox string) func(*Transaction) string {
	return func(t *Transaction) string {
		if t.isForeign || t.localAt != "" {
			return "use " + ofOutbox
		}
		return "use " + ofTransaction
	}
}

func cancelAdvice(t *Transaction) string {
	switch {
	case t.isForeign:
		return "leave it to the service that commits"
	case t.attempt != nil:
		return "move it into a Call step"
	}
	return "call Cancel in a function for OnCommit"
}

// Signal sends a signal if and only if the transaction commits. A [Local] step needs an [Outbox] for that.
//
// In a step, the cluster checks it at once, unless the step has a start or a SignalOrStart for that saga. If the saga
// does not take it, the error is a [RefusedError] with the Code TV0063, TV0064 or TV0065, and the step can still commit.
func (t *Transaction) Signal(ctx context.Context, saga *SagaHandle, signal Signal) error {
	encoded, err := signal.withID().encode()
	if err != nil || t.defersSignalFor(saga) {
		return t.addSignal(saga, encoded, err)
	}
	var refusal error
	err = t.during("a signal", func() error {
		err := t.sendSignal(ctx, boundSignal{saga, encoded})
		if refused := as[*RefusedError](err); refused != nil && slices.Contains(notTaken, refused.Code) {
			refusal = err
			return nil
		}
		// It counts as an addition, which a savepoint cannot take back.
		return t.add("a signal", func() error { return err })
	})
	return cmp.Or(err, refusal)
}

// defersSignalFor reports whether a signal must wait for the commit. It must not overtake what already waits.
func (t *Transaction) defersSignalFor(saga *SagaHandle) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.attempt == nil || t.localAt != "" ||
		slices.ContainsFunc(t.starts, func(one start) bool { return one.saga.path == saga.path }) ||
		slices.ContainsFunc(t.signals, func(one boundSignal) bool { return one.saga.path == saga.path })
}

// SignalOrStart is [Saga.SignalOrStart] if and only if the transaction commits.
func (t *Transaction) SignalOrStart(kind *Saga, key string, signal Signal, input any) error {
	encoded, err := signal.withID().encodeWithStart(input)
	return t.addSignal(kind.Handle(key), encoded, err)
}

func (t *Transaction) addSignal(saga *SagaHandle, encoded fields, err error) error {
	return t.add("a signal", func() error {
		if t.localAt != "" {
			return t.notLocal("a signal")
		}
		t.signals = append(t.signals, boundSignal{saga, encoded})
		return cmp.Or(saga.err, err)
	})
}

// A boundSignal arrives with the commit of its transaction.
type boundSignal struct {
	saga *SagaHandle
	body fields
}

func (t *Transaction) sendSignals(ctx context.Context) error {
	for _, signal := range t.signals {
		t.mayBeBound = true
		if err := t.sendSignal(ctx, signal); err != nil {
			return err
		}
		t.isBound = true
	}
	return nil
}

func (t *Transaction) sendSignal(ctx context.Context, signal boundSignal) error {
	if isOther, err := publicly(signal.saga.client.link.IsApartFrom(ctx, t.client.link)); err != nil {
		return err
	} else if isOther {
		return mistakef("a transaction cannot signal a saga of another cluster")
	}
	signal.body["transaction"] = jsontext.Must(t.id)
	return t.bind(ctx, signal.saga, "POST", "/signals", signal.body, &struct{}{})
}
