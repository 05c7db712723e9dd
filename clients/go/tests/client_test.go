package tests

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/tuning"
)

// payments is a service that refuses amounts above 100.
func payments(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Call    string
		Request int
	}
	if json.NewDecoder(r.Body).Decode(&body); body.Call == "prepare" && body.Request > 100 {
		http.Error(w, `{"word": "no-money", "text": "too much", "retryable": false}`, http.StatusConflict)
		return
	}
	fmt.Fprintf(w, `{"reserved": %d}`, body.Request)
}

func TestPartsResultsAndHooks(t *testing.T) {
	var key, payment json.RawMessage
	s, r, afterwards := plainShop(t), newRow(), newRow()
	pay := func(amount int) error {
		return s.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
			putKey(ctx, txn)
			txn.Add("keys", triumvir.Operations(triumvir.Operation{"get": {"key": txn.ID()}}))
			txn.Add("payments", triumvir.Request(amount))
			txn.OnCommit(func() {
				ok(t, errors.Join(txn.Result("keys", &key), txn.Result("payments", &payment)))
				ok(t, s.Transact(ctx, s.order(afterwards, nil)))
				equal(t, must(client.Abort(ctx, txn.ID())), triumvir.Committed)
			})
			return s.order(r, nil)(ctx, txn)
		})
	}
	refused := pay(200).(*triumvir.RefusedError)
	equal(t, []string{refused.Participant, refused.Word, refused.Reason}, []string{"payments", "no-money", "payments refused: no-money: too much"})
	r.isNowhere(t)
	afterwards.isNowhere(t)
	ok(t, pay(20))
	r.isEverywhere(t)
	afterwards.isEverywhere(t)
	equal(t, strings.Contains(string(key), "00ff") && strings.Contains(string(payment), "reserved"), true)
}

func TestOneRequestWithTheTraceContext(t *testing.T) {
	const parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	var others atomic.Int32
	s := plainShop(t)
	traced := throughGateway(t, triumvir.Config{Databases: s.config().Databases, Trace: func(_ Context, header http.Header) {
		header.Set("traceparent", parent)
		header.Set("tracestate", "two\r\nlines")
		header.Set("Idempotency-Key", "would let net/http replay the request")
	}}, func(p passage) (int, string) {
		if p.call == "commit" {
			equal(t, p.Header.Get("traceparent")+p.Header.Get("tracestate")+p.Header.Get("Idempotency-Key"), parent)
		} else {
			others.Add(1)
		}
		return p.forward()
	})
	until(t, "a transaction needs only its commit request", func() bool {
		ok(t, traced.Transact(t.Context(), s.order(newRow(), nil)))
		return others.Swap(0) == 0
	})
}

// If net/http sent the request again by itself, the client would see only the refusal.
func TestNoReplayAndNoRedirect(t *testing.T) {
	var commits atomic.Int32
	fails(t, throughGateway(t, triumvir.Config{}, func(p passage) (int, string) {
		if p.call != "commit" {
			return p.forward()
		} else if commits.Add(1) == 1 {
			return 0, ""
		}
		return http.StatusTemporaryRedirect, ""
	}).Transact(t.Context(), putKey), triumvir.ErrUnknown, "status 307")
}

// On a connection that the replica has closed, the commit would count as sent, and its outcome as unknown.
func TestAClosedConnectionIsNotUsed(t *testing.T) {
	// The news of the close can be late.
	until(t, "the client knows that nothing was sent", func() bool {
		var connections atomic.Int32
		server := httptest.NewUnstartedServer(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: cluster.Replicas[0]}))
		server.Config.ConnContext = func(ctx Context, _ net.Conn) Context { connections.Add(1); return ctx }
		server.Start()
		defer server.Close()
		hasty := must(triumvir.New(triumvir.Config{Replicas: []string{server.URL}, Patience: 1}))
		if hasty.Transact(t.Context(), putKey) != nil {
			return false
		}
		equal(t, connections.Load(), 1)
		return errors.Is(hasty.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
			server.Close()
			return putKey(ctx, txn)
		}), triumvir.ErrUnavailable)
	})
}

func TestRetryOn(t *testing.T) {
	once := func(failure error) triumvir.Work {
		return func(_ Context, txn *Transaction) error {
			if txn.ID() == txn.FirstAttempt() {
				return failure
			}
			return nil
		}
	}
	always := must(triumvir.New(triumvir.Config{Replicas: cluster.Replicas, RetryOn: func(error) bool { return true }}))
	defer always.Close()
	fails(t, client.Transact(t.Context(), once(io.ErrUnexpectedEOF)), io.ErrUnexpectedEOF, "")
	ok(t, always.Transact(t.Context(), once(io.ErrUnexpectedEOF)))
	fails(t, always.Transact(t.Context(), once(triumvir.ErrUnknown)), triumvir.ErrUnknown, "")
}

func TestSettings(t *testing.T) {
	for _, address := range []string{"", "localhost", "localhost:99999", "localhost:1/path"} {
		fails(t, errorOf(triumvir.New(triumvir.Config{Replicas: []string{address}})), nil, "HOST:PORT")
	}
	fails(t, errorOf(triumvir.New(triumvir.Config{Credentials: t.TempDir()})), nil, "tls.crt")

	t.Setenv("REPLICAS", "3")
	t.Setenv("TRIUMVIR_REPLICAS", fmt.Sprint("127.0.0.1:", netip.MustParseAddrPort(cluster.Replicas[0]).Port()-100))
	var warnings strings.Builder
	searching := must(triumvir.New(triumvir.Config{Logger: slog.New(slog.NewTextHandler(&warnings, nil))}))
	ok(t, searching.Transact(t.Context(), putKey))
	equal(t, strings.Contains(warnings.String(), "malformed"), false)
}

func TestCallersWhoGiveUpBeforeASecondReplicaIsAsked(t *testing.T) {
	var asked atomic.Int32
	silent := gateway(t, func(p passage) (int, string) { asked.Add(1); <-p.Context().Done(); return 0, "" })
	t.Setenv("TRIUMVIR_REPLICAS", silent+","+gateway(t, passage.forward))
	defer func(hedge time.Duration) { tuning.Hedge = hedge }(tuning.Hedge)
	tuning.Hedge = time.Hour
	impatient := must(triumvir.New(triumvir.Config{}))
	for wait := 50 * time.Millisecond; asked.Load() == 0 && wait < time.Minute; wait *= 2 {
		impatient = must(triumvir.New(triumvir.Config{}))
		ctx, cancel := context.WithTimeout(t.Context(), wait)
		fails(t, impatient.Transact(ctx, putKey), context.DeadlineExceeded, "")
		cancel()
	}
	before := asked.Load()
	ok(t, impatient.Transact(t.Context(), putKey))
	equal(t, asked.Load(), before)
}

func TestMutualTLS(t *testing.T) {
	onlyWithPostgres(t)
	ours, theirs, members := t.TempDir(), t.TempDir(), "1="+spareAddress(1)
	for _, directory := range []string{ours, theirs} {
		run(t, "triumvir", "cert", "init", directory, "--replicas", members, "--clients", "web=saga.order")
	}
	background(t, "triumvir", "server", "--replica", "1", "--initial-cluster", members, "--listen", spareAddress(1),
		"--http-listen", spareAddress(2), "--data", t.TempDir(), "--tls", filepath.Join(ours, "replica-1"))
	config := triumvir.Config{Replicas: []string{spareAddress(2)}, Credentials: filepath.Join(ours, "client-web")}
	web := must(triumvir.New(config))
	until(t, "a transaction commits", func() bool {
		return web.Transact(t.Context(), func(ctx Context, _ *Transaction) error { return errorOf(web.Saga("order").Start(ctx, "1", nil)) }) == nil
	})
	// The certificate allows no worker.
	fails(t, web.Saga("order").Work(t.Context(), triumvir.Plan{Steps: []triumvir.AnyStep{triumvir.Wait{Name: "a"}}}), triumvir.ErrRefused, "worker")

	config.Credentials, config.Patience = filepath.Join(theirs, "client-web"), 1
	fails(t, errorOf(must(triumvir.New(config)).Saga("order").Start(t.Context(), "2", nil)), triumvir.ErrUnavailable, "certificate|deadline|timeout")
}

func TestTheProgramsOfThePages(t *testing.T) {
	onlyWithPostgres(t)
	t.Setenv("TRIUMVIR_REPLICAS", strings.Join(cluster.Replicas, ","))
	t.Setenv("GORACE", "atexit_sleep_ms=0")
	for page, example := range map[string]string{"go.md": "client", "drivers-go.md": "driver"} {
		program := "../../../docs/examples/go/" + example + "/main.go"
		equal(t, strings.Contains(string(must(os.ReadFile("../../../docs/use/"+page))), "```go\n"+string(must(os.ReadFile(program)))+"```"), true)
		execute("orders", "drop table if exists placed_orders", "create table placed_orders (number int primary key, item text)")
		execute("stock", "drop table if exists items", "create table items as select 'book' as name, 10 as in_stock")
		run(t, "go", "run", "-race", program)
		settle(t)
		equal(t, hasRow("orders", "table placed_orders") && hasRow("stock", "select from items where in_stock = 9"), true)
	}
}

func TestASilentReplicaIsOvertaken(t *testing.T) {
	s, r := plainShop(t), newRow()
	var asked, ended atomic.Int32
	wake := make(chan bool)
	defer close(wake)
	config := s.config()
	config.Replicas = append([]string{gateway(t, func(p passage) (int, string) {
		asked.Add(1)
		defer ended.Add(1)
		select {
		case <-wake:
		case <-p.Context().Done():
		}
		return 0, ""
	})}, cluster.Replicas...)
	hedging := must(triumvir.New(config))
	until(t, "a call ends while its first request is open", func() bool {
		before := ended.Load()
		ok(t, must(triumvir.New(config)).Transact(t.Context(), putKey))
		return asked.Load() > 0 && ended.Load() == before
	})
	ok(t, hedging.Transact(t.Context(), s.order(r, nil)))
	r.isEverywhere(t)
	until(t, "the replica is avoided", func() bool {
		before := asked.Load()
		ok(t, hedging.Transact(t.Context(), putKey))
		return asked.Load() == before
	})
}

func TestAForeignAnswerMayHideACommit(t *testing.T) {
	s, r := plainShop(t), newRow()
	refusing := throughGateway(t, s.config(), func(p passage) (int, string) {
		if status, body := p.forward(); p.call == "transactions" {
			return status, body
		}
		return http.StatusForbidden, "<html>"
	})
	fails(t, refusing.Transact(t.Context(), s.order(r, nil)), triumvir.ErrUnknown, "address of a replica")
	r.isEverywhere(t)
	fails(t, errorOf(refusing.Saga("hidden").Start(t.Context(), "1", nil)), triumvir.ErrUnknown, "address of a replica")
}

func TestANestedCallJoinsTheSameClusterOnly(t *testing.T) {
	s, joined, separate := plainShop(t), newRow(), newRow()
	respelt := throughGateway(t, s.config(), passage.forward)
	apart := plainShop(t)
	another := throughGateway(t, apart.config(), func(p passage) (int, string) {
		status, body := p.forward()
		return status, strings.Replace(body, `"cluster":"`, `"cluster":"another`, 1)
	})
	fails(t, client.Transact(t.Context(), func(ctx Context, _ *Transaction) error {
		ok(t, respelt.Transact(ctx, s.order(joined, nil)))
		ok(t, another.Transact(ctx, apart.order(separate, nil)))
		return errOutOfStock
	}), errOutOfStock, "")
	joined.isNowhere(t)
	separate.isEverywhere(t)
}

func TestAHookThatPanicsSkipsNoOther(t *testing.T) {
	var calls []int
	defer func() { equal(t, recover(), "a bug"); equal(t, calls, []int{1, 2}) }()
	client.Transact(t.Context(), func(_ Context, txn *Transaction) error {
		txn.OnCommit(func() { calls = append(calls, 1); panic("a bug") })
		return txn.OnCommit(func() { calls = append(calls, 2) })
	})
}
