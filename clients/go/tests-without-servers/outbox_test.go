package tests

import (
	"database/sql"
	"database/sql/driver"
	"net/http"
	"testing"
	"time"

	"triumvir.dev/triumvir"
)

// A recorder is a transaction that keeps the part of each row.
type recorder struct{ parts []string }

func (r *recorder) ExecContext(_ Context, _ string, args ...any) (sql.Result, error) {
	r.parts = append(r.parts, args[1].(string))
	return driver.RowsAffected(1), nil
}

var outbox triumvir.Outbox

func TestMessagesOfTheOutboxHaveTheTraceContext(t *testing.T) {
	tx := &recorder{}
	traced := triumvir.Outbox{Trace: func(_ Context, header http.Header) {
		header.Set("traceparent", "00-a-b-01")
		header.Set("tracestate", "a\nb")
		header.Set("baggage", "secret")
	}}
	messages := []triumvir.Message{
		{To: "a", Data: 1, Headers: map[string]string{"kind": "book"}},
		{To: "a", Data: 2, Headers: map[string]string{"Traceparent": "own"}},
	}
	ok(t, traced.Publish(t.Context(), tx, "events", messages...))
	equal(t, tx.parts[0], `{"publish":[{"data":1,"headers":{"kind":"book","traceparent":"00-a-b-01"},"to":"a"},`+
		`{"data":2,"headers":{"Traceparent":"own"},"to":"a"}]}`)
	equal(t, len(messages[0].Headers), 1)
}

func TestAWrapperDoesNotDropTheTimeOfARow(t *testing.T) {
	tx := &recorder{}
	wrapper := struct{ triumvir.Execer }{triumvir.NotBefore(tx, time.Now().Add(time.Hour))}
	fails(t, outbox.Start(t.Context(), wrapper, "order", "1", nil), triumvir.ErrRefused, "directly")
	equal(t, len(tx.parts), 0)
}

func TestASignalThatMayStartItsSaga(t *testing.T) {
	tx := &recorder{}
	ok(t, outbox.SignalOrStart(t.Context(), tx, "cart", "1", triumvir.Signal{Name: "add", Value: 1, ID: "event"}, "ann"))
	equal(t, tx.parts, []string{`{"signal":{"id":"event","key":"1","name":"add","start":{"input":"ann"},"value":1}}`})
}
