package tests

import (
	"bufio"
	"cmp"
	"database/sql"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/libraries"
	"triumvir.dev/triumvir/triumvirtest"
)

// A stream is the address of a NATS server with the stream and the subject "orders".
type stream string

func startStream(t *testing.T) stream {
	directory := t.TempDir()
	program, _ := exec.LookPath("nats-server")
	server := exec.CommandContext(t.Context(), cmp.Or(program, "/usr/sbin/nats-server"),
		"-js", "-sd", directory, "-a", "127.0.0.1", "-p", "-1", "--ports_file_dir", directory)
	ok(t, server.Start())
	t.Cleanup(func() { server.Wait() })
	var ports struct{ Nats []string }
	until(t, "NATS listens", func() bool {
		text, _ := os.ReadFile(filepath.Join(directory, fmt.Sprintf("nats-server_%d.ports", server.Process.Pid)))
		return json.Unmarshal(text, &ports) == nil
	})
	s := stream(strings.TrimPrefix(ports.Nats[0], "nats://"))
	contains(t, string(s.api("CREATE", `{"name": "orders"}`)), `"created"`)
	return s
}

// api calls JetStream, and returns its answer.
func (s stream) api(call, body string) []byte {
	connection := must(net.Dial("tcp", string(s)))
	defer connection.Close()
	must(0, connection.SetDeadline(time.Now().Add(time.Minute)))
	must(fmt.Fprintf(connection, "CONNECT {}\r\nSUB answer 1\r\nPUB $JS.API.STREAM.%s.orders answer %d\r\n%s\r\n", call, len(body), body))
	lines := bufio.NewReader(connection)
	for !strings.HasPrefix(must(lines.ReadString('\n')), "MSG ") {
	}
	return must(lines.ReadBytes('\n'))
}

func (s stream) messages() (all []string) {
	for {
		var answer struct{ Message *struct{ Data []byte } }
		must(0, json.Unmarshal(s.api("MSG.GET", fmt.Sprintf(`{"seq": %d}`, len(all)+1)), &answer))
		if answer.Message == nil {
			return all
		}
		all = append(all, string(answer.Message.Data))
	}
}

// relaying returns a client of a cluster that relays the outbox of a new database, which is registered as orders.
func relaying(t *testing.T, events stream) (*triumvir.Client, libraries.Database, *sql.DB) {
	execute("orders", "drop database if exists relayed", "create database relayed")
	auditor := must(sql.Open("postgres", dsn("relayed")))
	t.Cleanup(func() { auditor.Close() })
	must(auditor.Exec(run(t, "triumvir", "outbox", "table", "postgres")))
	own := must(triumvirtest.StartLocalClusterWithOutboxes(limited(t),
		map[string]string{"orders": os.ExpandEnv("postgres://$PGUSER@$PGHOST:$PGPORT/relayed"), "events": "nats://" + string(events)},
		map[string][]string{"orders": {"events", "saga.order", "saga.cart"}}))
	t.Cleanup(func() { ok(t, own.Close()) })
	orders := libraries.All[0].Open(dsn("relayed"), 1)
	client := must(triumvir.New(triumvir.Config{Replicas: own.Replicas, Databases: map[string]any{"orders": orders.Registered}}))
	t.Cleanup(func() { orders.Close(); client.Close() })
	return client, orders, auditor
}

func TestTheRelayDeliversEachCommittedRowOnce(t *testing.T) {
	onlyWithPostgres(t) // In MySQL, the tests' user cannot create a database.
	ctx, events := t.Context(), startStream(t)
	own, orders, auditor := relaying(t, events)
	const key = "'ä/😀"
	publish := func(ctx Context, tx triumvir.Execer, data string) error {
		return outbox.Publish(ctx, tx, "events", triumvir.Message{To: "orders", Key: key, Data: data})
	}
	write := func(text string) *sql.Tx {
		tx := must(auditor.Begin())
		ok(t, cmp.Or(publish(ctx, tx, text), outbox.Start(ctx, tx, "order", key, text), outbox.Signal(ctx, tx, "order", key, "paid", text)))
		return tx
	}
	ok(t, write("rolled back").Rollback())
	ok(t, write(hostile).Commit())
	until(t, "the rows are relayed", func() (isEmpty bool) {
		ok(t, auditor.QueryRow("select count(*) = 0 from triumvir_outbox").Scan(&isEmpty))
		return isEmpty
	})

	order := own.Saga("order")
	defer work(t, order, triumvir.Plan{Steps: steps(triumvir.Wait{Name: "paid"}, local(func(ctx Context, a *Attempt) (any, error) {
		if a.Failures() == 0 {
			return nil, cmp.Or(publish(ctx, orders.Execer, "failed"), errOutOfStock)
		}
		return nil, publish(ctx, orders.Execer, "shipped")
	}))})()
	end := reaches(t, order.Handle(key), "done")
	contains(t, end.Failed[0].Error, errOutOfStock.Error())
	var input, paid string
	ok(t, cmp.Or(json.Unmarshal(end.Input, &input), json.Unmarshal(end.Results["paid"], &paid)))
	equal(t, []string{input, paid}, []string{hostile, hostile})

	cart, add := own.Saga("cart"), triumvir.Signal{Name: "add", Value: 1, ID: "event"}
	defer work(t, cart, triumvir.Plan{Steps: steps(triumvir.WaitAny{Name: "first", Signals: []string{"add"}},
		triumvir.WaitAny{Name: "second", Signals: []string{"add"}})})()
	ok(t, cmp.Or(outbox.SignalOrStart(ctx, auditor, "cart", key, add, "ann"), outbox.Send(ctx, auditor, "cart", key, add),
		outbox.Signal(ctx, auditor, "cart", key, "add", 2)))
	until(t, "the cart has started", func() bool { return errorOf(cart.Handle(key).Describe(ctx)) == nil })
	contains(t, compact(reaches(t, cart.Handle(key), "done").Results["second"]), `"value":2`)

	ok(t, publish(ctx, auditor, "last"))
	until(t, "the last message has arrived", func() bool { return slices.Contains(events.messages(), "last") })
	equal(t, events.messages(), []string{hostile, "shipped", "last"})
}
