package tests

import (
	"cmp"
	"encoding/json"
	"math"
	"net/http"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirtest"
)

type Row = triumvirtest.Row

const (
	hostile     = "'); drop table t; -- \\' \" ? $1 :x @y %s <é> 😀 \x00"
	hostileJSON = `"'); drop table t; -- \\' \" ? $1 :x @y %s <é> 😀 \u0000"`
)

// writeThree writes threeRows.
func writeThree(ctx Context, tx triumvir.Execer) error {
	return cmp.Or(
		outbox.Publish(ctx, tx, "events",
			triumvir.Message{To: "orders", Key: "4'2", Data: hostile, Headers: map[string]string{"kind": "?"}},
			triumvir.Message{To: "raw", Data: []byte{0, 255}}),
		outbox.Start(ctx, tx, "order", "a/'b", []any{uint64(math.MaxUint64), hostile}),
		outbox.Signal(ctx, tx, "order", "a/'b", "paid", nil))
}

var threeRows = []Row{
	{At: "events", Part: `{"publish":[{"data":` + hostileJSON + `,"headers":{"kind":"?"},"key":"4'2","to":"orders"},{"base64":"AP8=","to":"raw"}]}`},
	{At: "saga.order", Part: `{"start":{"input":[18446744073709551615,` + hostileJSON + `],"key":"a/'b"}}`},
	{At: "saga.order", Part: `{"signal":{"key":"a/'b","name":"paid","value":null}}`},
}

// isPaid expects the saga of threeRows.
func isPaid(t *testing.T, order *triumvir.Saga) {
	t.Helper()
	end := reaches(t, order.Handle("a/'b"), "done")
	var number uint64
	var text string
	ok(t, json.Unmarshal(end.Input, &[]any{&number, &text}))
	equal(t, []any{number, text, string(end.Results["paid"])}, []any{uint64(math.MaxUint64), hostile, "null"})
}

var payment = triumvir.Plan{Steps: steps(triumvir.Wait{Name: "paid"})}

func TestMessagesOfTheOutboxHaveTheTraceContext(t *testing.T) {
	fake := triumvirtest.NewFake(t)
	traced := triumvir.Outbox{Trace: func(_ Context, header http.Header) {
		header.Set("traceparent", "00-a-b-01")
		header.Set("tracestate", "a\nb")
		header.Set("baggage", "secret")
	}}
	messages := []triumvir.Message{
		{To: "a", Data: 1, Headers: map[string]string{"kind": "book"}},
		{To: "a", Data: 2, Headers: map[string]string{"Traceparent": "own"}},
	}
	ok(t, traced.Publish(t.Context(), fake, "events", messages...))
	equal(t, fake.Relayed()[0].Part, `{"publish":[{"data":1,"headers":{"kind":"book","traceparent":"00-a-b-01"},"to":"a"},`+
		`{"data":2,"headers":{"Traceparent":"own"},"to":"a"}]}`)
	equal(t, len(messages[0].Headers), 1)
}

func TestTheFakeTakesRowsWithoutADatabase(t *testing.T) {
	ctx, fake := t.Context(), triumvirtest.NewFake(t)
	fake.Fail(triumvirtest.AtCommit, triumvir.ErrConflict)
	ok(t, fake.Client.Transact(ctx, func(ctx Context, txn *Transaction) error { return cmp.Or(writeThree(ctx, fake), putKey(ctx, txn)) }))
	equal(t, fake.Relayed(), threeRows)
	ok(t, fake.Run(ctx, fake.Client.Saga("order"), payment))
	isPaid(t, fake.Client.Saga("order"))
	fails(t, outbox.Signal(ctx, fake, "order", "other", "paid", nil), nil, "no saga")
	fails(t, errorOf(fake.ExecContext(ctx, "delete from t")), nil, "only rows of the outbox")
}

func TestAWrapperDoesNotDropTheTimeOfARow(t *testing.T) {
	fake := triumvirtest.NewFake(t)
	wrapper := struct{ triumvir.Execer }{triumvir.NotBefore(fake, fake.Now().Add(time.Hour))}
	fails(t, outbox.Start(t.Context(), wrapper, "order", "1", nil), triumvir.ErrRefused, "directly")
	equal(t, len(fake.Relayed()), 0)
}

func TestTheFakeKeepsARowUntilItsTime(t *testing.T) {
	for _, own := range []triumvir.Outbox{{}, {MySQL: true}} {
		ctx, fake := t.Context(), triumvirtest.NewFake(t)
		ok(t, own.Start(ctx, triumvir.NotBefore(fake, fake.Now().Add(time.Hour)), "order", "later", nil))
		ok(t, own.Start(ctx, triumvir.NotBefore(fake, fake.Now()), "order", "now", nil))
		fake.Advance(time.Hour - time.Millisecond)
		equal(t, len(fake.Relayed()), 1)
		fake.Advance(time.Millisecond)
		equal(t, len(fake.Relayed()), 2)
	}
}
