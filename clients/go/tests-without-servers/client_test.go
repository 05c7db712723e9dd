package tests

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"triumvir.dev/triumvir"
)

func TestVariablesOfTheApplication(t *testing.T) {
	t.Setenv("REPLICAS", "3")
	t.Setenv("CREDENTIALS", "user:secret")
	must(triumvir.New(triumvir.Config{}))

	t.Setenv("HTTP_PROXY", gateway(t, func(passage) (int, string) { t.Error("the proxy is used"); return 0, "" }))
	silent := throughGateway(t, triumvir.Config{Patience: 1}, func(passage) (int, string) { return 0, "" })
	fails(t, silent.Transact(t.Context(), putKey), triumvir.ErrUnavailable, "does not use HTTP_PROXY")
}

func TestVariablesWithoutThePrefixAreRefused(t *testing.T) {
	directory, given := t.TempDir(), []string{gateway(t, nil)}
	t.Setenv("TRIUMVIR_REPLICAS", "")
	t.Setenv("TRIUMVIR_CREDENTIALS", "")
	t.Setenv("REPLICAS", given[0])
	fails(t, errorOf(triumvir.New(triumvir.Config{})), nil, "set TRIUMVIR_REPLICAS")
	must(triumvir.New(triumvir.Config{Replicas: given}))
	t.Setenv("TRIUMVIR_REPLICAS", given[0])
	must(triumvir.New(triumvir.Config{}))

	write(filepath.Join(directory, "ca.crt"), "")
	t.Setenv("CREDENTIALS", directory)
	fails(t, errorOf(triumvir.New(triumvir.Config{})), nil, "set TRIUMVIR_CREDENTIALS")
	fails(t, errorOf(triumvir.New(triumvir.Config{Credentials: directory})), nil, "tls.crt")
}

func TestTheMessagesOfAPart(t *testing.T) {
	var sent atomic.Value
	client := throughGateway(t, triumvir.Config{}, func(p passage) (int, string) {
		sent.Store(string(p.body))
		return 200, `{"id": "00000000-0001-7000-8000-000000000001", "participants": [], "results": {}}`
	})
	ok(t, client.Transact(t.Context(), func(_ Context, txn *Transaction) error {
		return txn.Add("events", triumvir.Publish(
			triumvir.Message{To: "a", Data: []byte{255}, Headers: map[string]string{"h": "\x00"}},
			triumvir.Message{To: "b", Key: "k", Tombstone: true, Partition: new(uint32)},
		))
	}))
	contains(t, sent.Load().(string), regexp.QuoteMeta(
		`"publish":[{"base64":"/w==","headers":{"h":{"hex":"00"}},"to":"a"},{"key":"k","partition":0,"to":"b","tombstone":true}]`))
}

func TestMessageID(t *testing.T) {
	record := triumvir.Received{Topic: "a", Partition: 1, Offset: 2, Timestamp: time.UnixMilli(3)}
	for want, headers := range map[string]map[string]string{
		"alone":   {"triumvir_id": "alone"},
		"own":     {"triumvir_id": "own", "triumvir_topic": "a"},
		"a/1/2/3": {"triumvir_id": "copied", "triumvir_topic": "b"},
	} {
		record.Headers = headers
		equal(t, must(triumvir.MessageID(record, "")), want)
		equal(t, must(triumvir.MessageID(record, "triumvir_id")), headers["triumvir_id"])
		fails(t, errorOf(triumvir.MessageID(record, "id")), nil, "lacks the header")
	}
	equal(t, must(triumvir.MessageID(triumvir.Received{Headers: map[string]string{"Nats-Msg-Id": "n"}}, "")), "n")
	fails(t, errorOf(triumvir.MessageID(triumvir.Received{}, "")), nil, "has no id")
}

func TestANewTokenGetsOneMoreTryAndEndsNoDoubt(t *testing.T) {
	const denial = `{"code": "TV0053", "applied": "not-applied", "retry": "no"}`
	for _, c := range []struct {
		status   int
		body     string
		want     error
		requests int32
	}{{401, denial, triumvir.ErrRefused, 2}, {401, "{}", triumvir.ErrUnknown, 1}, {502, "{}", triumvir.ErrUnknown, 3}} {
		directory := t.TempDir()
		var requests atomic.Int32
		var last atomic.Value
		server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			status, body := c.status, c.body
			if requests.Add(1) > 1 {
				status, body = 401, denial
			}
			last.Store(r.Header.Get("Authorization"))
			write(filepath.Join(directory, "token"), fmt.Sprint(requests.Load()))
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		}))
		defer server.Close()
		write(filepath.Join(directory, "token"), "0")
		write(filepath.Join(directory, "ca.crt"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
		web := must(triumvir.New(triumvir.Config{Replicas: []string{server.Listener.Addr().String()}, Credentials: directory}))
		fails(t, errorOf(web.Saga("order").Start(t.Context(), "1", nil)), c.want, "")
		equal(t, requests.Load(), c.requests)
		equal(t, last.Load(), any(fmt.Sprint("Bearer ", c.requests-1)))
	}
}

// A change whose first request has no answer is unknown, whatever refuses its retry.
func TestTheRefusalOfARetryDoesNotDenyAnEarlierRequest(t *testing.T) {
	for status, code := range map[int]string{404: "TV0063", 409: "TV0064", 429: "TV0065", 400: "TV0012"} {
		var requests atomic.Int32
		client := throughGateway(t, triumvir.Config{}, func(passage) (int, string) {
			if requests.Add(1)%3 == 1 {
				return 502, "{}"
			}
			return status, `{"code": "` + code + `", "applied": "not-applied", "retry": "no"}`
		})
		calls := []func() error{
			func() error { return errorOf(client.Saga("order").Start(t.Context(), "1", nil)) },
			func() error { return errorOf(client.Saga("order").Handle("1").Cancel(t.Context())) },
		}
		if status != 409 {
			calls = append(calls, func() error { return errorOf(client.Abort(t.Context(), "0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21")) })
		}
		for _, call := range calls {
			fails(t, call(), triumvir.ErrUnknown, "")
			fails(t, call(), triumvir.ErrRefused, "")
		}
	}
}

func TestMistakesWithSagas(t *testing.T) {
	client := throughGateway(t, triumvir.Config{}, func(p passage) (int, string) {
		t.Error("the client has sent", p.URL)
		return http.StatusNotFound, ""
	})
	ctx, order := t.Context(), client.Saga("order")
	fails(t, errorOf(client.Saga("a/b").Start(ctx, "1", nil)), triumvir.ErrRefused, "kind has")
	fails(t, errorOf(order.Start(ctx, "..", nil)), triumvir.ErrRefused, "key has")
	fails(t, errorOf(order.Start(ctx, "1", strings.Repeat("a", 20_000))), triumvir.ErrRefused, "store it elsewhere")
	fails(t, errorOf(order.Handle("1").Signal(ctx, "../cancel", nil)), triumvir.ErrRefused, "name has")
	for pattern, steps := range map[string][]triumvir.AnyStep{
		"has Steps":       nil,
		"lacks Do":        {triumvir.Call{Name: "a"}},
		"two steps":       {triumvir.Wait{Name: "a"}, triumvir.Wait{Name: "a"}},
		"not 30ns":        {triumvir.Wait{Name: "a", Within: 30}},
		"different names": {triumvir.WaitAny{Name: "a"}},
		"belongs to the":  {triumvir.Wait{Name: "a"}, triumvir.WaitAny{Name: "b", Signals: []string{"a"}}},
		"AtOnce and":      {triumvir.Call{Name: "a", Do: returning(nil, nil), AtOnce: -1}},
		"needs a Version": {triumvir.Elsewhere("a")},
		"not in Config":   {triumvir.Local{Name: "a", Database: "orders", Do: returning(nil, nil)}},
		"Attempts is":     {triumvir.Call{Name: "a", Do: returning(nil, nil), Retry: triumvir.Retry{Attempts: -1}}},
		"Pause is from":   {triumvir.Step{Name: "a", Do: returning(nil, nil), Retry: triumvir.Retry{Pause: 25 * time.Hour}}},
	} {
		fails(t, order.Work(ctx, triumvir.Plan{Steps: steps}), triumvir.ErrRefused, pattern)
	}
	wait := steps(triumvir.Wait{Name: "a"})
	fails(t, order.Work(ctx, triumvir.Plan{Steps: wait, Lease: 2000}), triumvir.ErrRefused, "Lease is from")
	fails(t, order.Work(ctx, triumvir.Plan{Steps: wait, Worker: "a\nb"}), triumvir.ErrRefused, "Worker has")
}
