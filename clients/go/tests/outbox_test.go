package tests

import (
	"cmp"
	"database/sql"
	"encoding/json"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/generated/ent"
	"triumvir.dev/triumvir/tests/internal/libraries"
	"triumvir.dev/triumvir/triumvirtest"
)

var outbox = triumvir.Outbox{MySQL: isMySQL}

// A Row is one of the outbox.
type Row struct{ At, Part string }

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

func newOutbox(database string) {
	execute(database, "drop table if exists triumvir_outbox", "create table triumvir_outbox "+either(
		"(id bigint generated always as identity, at text not null, part text not null)",
		"(id bigint auto_increment primary key, at varchar(200) not null, part longtext not null) charset utf8mb4"))
}

// takeRows empties the outbox.
func takeRows(t *testing.T) (all []Row) {
	t.Helper()
	settle(t)
	rows := must(auditors["orders"].Query("select at, part from triumvir_outbox order by id"))
	defer rows.Close()
	for rows.Next() {
		var row Row
		ok(t, rows.Scan(&row.At, &row.Part))
		all = append(all, row)
	}
	ok(t, rows.Err())
	execute("orders", "delete from triumvir_outbox")
	return all
}

// followsItsTransaction expects that run ends its transaction as its body says.
func followsItsTransaction(t *testing.T, run func(body func(Context, triumvir.Execer) error) error) {
	t.Helper()
	fails(t, run(func(ctx Context, tx triumvir.Execer) error { return cmp.Or(writeThree(ctx, tx), errOutOfStock) }), errOutOfStock, "")
	equal(t, takeRows(t), nil)
	ok(t, run(writeThree))
	equal(t, takeRows(t), threeRows)
}

func TestTheOutboxWithEachLibrary(t *testing.T) {
	newOutbox("orders")
	eachShop(t, func(t *testing.T, s *shop) {
		followsItsTransaction(t, func(body func(Context, triumvir.Execer) error) error {
			return s.orders.Inner(t.Context(), func(h Handle) error { return body(t.Context(), h.Execer) })
		})
		followsItsTransaction(t, func(body func(Context, triumvir.Execer) error) error {
			return s.Transact(t.Context(), s.order(newRow(), func(ctx Context, _ *Transaction) error { return body(ctx, s.orders.Execer) }))
		})
		ctx, order := workingWith(t, s.Client, local(func(ctx Context, a *Attempt) (any, error) {
			return nil, cmp.Or(writeThree(ctx, s.orders.Execer), map[string]error{"undone": triumvir.Refuse("no")}[a.SagaKey()])
		}))
		for _, end := range []string{"undone", "done"} {
			reaches(t, must(order.Start(ctx, end, nil)), end)
		}
		equal(t, takeRows(t), threeRows)
	})
}

func TestTheOutboxWithEnt(t *testing.T) {
	newOutbox("orders")
	pool := must(sql.Open(either("pgx", "mysql"), dsn("orders")))
	defer pool.Close()
	db := ent.NewClient(ent.Driver(entsql.OpenDB(either(dialect.Postgres, dialect.MySQL), pool)))
	followsItsTransaction(t, func(body func(Context, triumvir.Execer) error) error {
		tx := must(db.Tx(t.Context()))
		defer tx.Rollback()
		if err := body(t.Context(), tx); err != nil {
			return err
		}
		return tx.Commit()
	})
}

func TestTheOutboxRefusesWhatIsNeverDelivered(t *testing.T) {
	newOutbox("orders")
	ctx, db := t.Context(), auditors["orders"]
	publish := func(data any) error { return outbox.Publish(ctx, db, "events", triumvir.Message{To: "a", Data: data}) }
	one := triumvir.Message{To: "a", Data: 1}
	const room = 2<<20 - len(`{"publish":[{"data":"","to":"a"}]}`)
	for pattern, err := range map[string]error{
		`hyphens: "Events"`:     outbox.Publish(ctx, db, "Events", one),
		`hyphens: "saga.order"`: outbox.Publish(ctx, db, "saga.order", one),
		"not 0":                 outbox.Publish(ctx, db, "events"),
		"not 1001":              outbox.Publish(ctx, db, "events", slices.Repeat([]triumvir.Message{one}, 1001)...),
		"has To":                publish(nil),
		"NaN":                   publish(math.NaN()),
		`"\\xff" is not UTF-8`:  publish("\xff"),
		"JSON .* is not UTF-8":  publish(json.RawMessage("\"\xff\"")),
		"end of JSON":           publish(json.RawMessage("{")),
		"2097153 bytes":         publish(strings.Repeat("a", room+1)),
		`kind has .*"a b"`:      outbox.Start(ctx, db, "a b", "1", nil),
		`key has .*"\.\."`:      outbox.Start(ctx, db, "order", "..", nil),
		"input is no JSON":      outbox.Start(ctx, db, "order", "1", func() {}),
		"input has 16385":       outbox.Start(ctx, db, "order", "1", strings.Repeat("a", 16383)),
		`key has .*""`:          outbox.Signal(ctx, db, "order", "", "paid", nil),
		"name has":              outbox.Signal(ctx, db, "order", "1", "../cancel", nil),
		"signal has 16385":      outbox.Signal(ctx, db, "order", "1", "paid", strings.Repeat("a", 16383)),
	} {
		fails(t, err, triumvir.ErrRefused, pattern)
	}
	equal(t, takeRows(t), nil)
	ok(t, cmp.Or(publish(strings.Repeat("a", room)), outbox.Publish(ctx, db, "events", slices.Repeat([]triumvir.Message{one}, 1000)...)))
	equal(t, len(takeRows(t)[0].Part), 2<<20)
}

func newOutboxWithTimes(database string) {
	newOutbox(database)
	execute(database, "alter table triumvir_outbox add column not_before "+either("timestamptz", "timestamp(6) null"))
}

func loadAutumn() {
	root := must(sql.Open("mysql", os.ExpandEnv("root@tcp(127.0.0.1:$MYSQL_TCP_PORT)/mysql?multiStatements=true")))
	defer root.Close()
	must(root.Exec(string(must(os.ReadFile("../../autumn.sql")))))
}

func TestARowKeepsItsTimeInAnyTimeZone(t *testing.T) {
	newOutboxWithTimes("orders")
	if isMySQL {
		loadAutumn()
	}
	exact, repeated := time.Unix(2_000_000_000, 1).In(time.FixedZone("", -7*3600)), time.Unix(1_900_000_600, 0)
	count := func(seconds string) (rows int) {
		stored := either("(extract(epoch from not_before) * 1e6)::bigint / 1e6", "unix_timestamp(not_before)")
		ok(t, auditors["orders"].QueryRow("select count(*) from triumvir_outbox where "+stored+" = "+seconds).Scan(&rows))
		return rows
	}
	eachShop(t, func(t *testing.T, s *shop) {
		ctx := t.Context()
		ok(t, s.orders.Inner(ctx, func(h Handle) error {
			later := triumvir.NotBefore(h.Execer, exact)
			return cmp.Or(
				errorOf(h.Execer.ExecContext(ctx, either("set local timezone = 'Asia/Tokyo'", "set time_zone = 'Autumn'"))),
				outbox.Publish(ctx, later, "events", triumvir.Message{To: "a", Data: 1}),
				outbox.Start(ctx, later, "order", "1", nil),
				outbox.Signal(ctx, later, "order", "1", "paid", nil),
				outbox.Start(ctx, triumvir.NotBefore(later, time.Time{}), "order", "2", nil),
				outbox.Start(ctx, triumvir.NotBefore(later, repeated), "order", "3", nil),
				errorOf(h.Execer.ExecContext(ctx, either("select 1", "set time_zone = default"))))
		}))
		equal(t, count("2000000000.000001"), 3)
		stored := "1900000600"
		// MariaDB 11.8 is exact. Older versions and MySQL are an hour late.
		if isMySQL && !hasRow("orders", "select 1 from dual where false /*M!110800 or true */") {
			stored = "1900004200"
		}
		equal(t, count(stored), 1)
		equal(t, len(takeRows(t)), 5)
	})
	ok(t, outbox.Start(t.Context(), triumvir.NotBefore(auditors["orders"], time.Unix(-5, 0)), "order", "1", nil))
	equal(t, count("1"), 1)
	if isMySQL {
		err := outbox.Start(t.Context(), triumvir.NotBefore(auditors["orders"], time.Unix(1<<31, 0)), "order", "1", nil)
		fails(t, err, triumvir.ErrRefused, "at most 2038")
		manual := must(sql.Open("mysql", dsn("orders")+"?autocommit=0"))
		defer manual.Close()
		err = outbox.Start(t.Context(), triumvir.NotBefore(manual, exact), "order", "1", nil)
		fails(t, err, triumvir.ErrRefused, "autocommit off")
	}
}

func TestTheServerRelaysCommittedRowsAtTheirTime(t *testing.T) {
	onlyWithPostgres(t) // In MySQL, the tests' user cannot create a database.
	execute("orders", "drop database if exists relayed with (force)", "create database relayed")
	ctx, db := limited(t), libraries.All[0].Open(dsn("relayed"), 1)
	t.Cleanup(db.Close)
	ok(t, db.Exec(ctx, run(t, "triumvir", "outbox", "table", "postgres")))
	ok(t, db.Exec(ctx, run(t, "triumvir", "outbox", "migration", "postgres")))
	server := triumvirtest.NewServer(t, triumvirtest.Outbox("relayed", "saga.order"),
		triumvirtest.Participant("relayed", os.ExpandEnv("postgres://$PGUSER@$PGHOST:$PGPORT/relayed")))
	order := server.Client(nil).Saga("order")
	server.Work(order, payment)
	hasStarted := func(key string) bool { return errorOf(order.Handle(key).Describe(ctx)) == nil }

	ok(t, outbox.Start(ctx, triumvir.NotBefore(db.Execer, time.Now().Add(time.Hour)), "order", "later", nil))
	fails(t, db.Inner(ctx, func(h Handle) error {
		return cmp.Or(outbox.Start(ctx, h.Execer, "order", "rolled back", nil), errOutOfStock)
	}), errOutOfStock, "")
	ok(t, db.Inner(ctx, func(h Handle) error { return writeThree(ctx, h.Execer) }))
	until(t, "the saga has started", func() bool { return hasStarted("a/'b") })
	isPaid(t, order)
	equal(t, []bool{hasStarted("later"), hasStarted("rolled back")}, []bool{false, false})
}
