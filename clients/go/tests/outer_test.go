package tests

import (
	"cmp"
	"database/sql"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/libraries"
	"triumvir.dev/triumvir/triumvirpgx"
	"triumvir.dev/triumvir/triumvirtest"
)

// A test that rolls back its own transaction, against the test server.

// inOuter gives the test a shop whose database orders is such a transaction. The server does not know that database.
func inOuter(t *testing.T, test func(*testing.T, *shop, *triumvirtest.Server)) {
	for name, open := range libraries.Outer {
		t.Run(name, func(t *testing.T) {
			s := &shop{t: t, orders: open(dsn("orders"))}
			t.Cleanup(s.orders.Close)
			server := triumvirtest.NewServer(t, triumvirtest.Participant("keys", "kv"))
			s.Client = server.Client(map[string]any{"orders": s.orders.Registered})
			test(t, s, server)
		})
	}
}

// sees checks whether the outer transaction has the rows. No other session may have them.
func (s *shop) sees(want bool, rows ...row) {
	s.t.Helper()
	for _, r := range rows {
		var count string
		ok(s.t, s.orders.Ask(limited(s.t), "select concat(count(*)) from t where n = "+r.text(), &count))
		equal(s.t, count == "1", want)
		r.isNowhere(s.t)
	}
}

func TestTransactionsInAnOuterOne(t *testing.T) {
	inOuter(t, func(t *testing.T, s *shop, _ *triumvirtest.Server) {
		ctx, own, kept, joined, lost := limited(t), newRow(), newRow(), newRow(), newRow()
		write := func(r row, then triumvir.Work) triumvir.Work {
			return func(ctx Context, txn *Transaction) error { return cmp.Or(s.orders.Write(ctx, r.n()), then(ctx, txn)) }
		}
		ok(t, s.orders.Inner(ctx, func(h Handle) error { return h.Write(ctx, own.n()) }))
		fails(t, s.orders.Inner(ctx, func(h Handle) error { return cmp.Or(h.Write(ctx, lost.n()), errOutOfStock) }), errOutOfStock, "")
		var last *Transaction
		once := func(ctx Context, txn *Transaction) error {
			last = txn
			return txn.In(ctx, "orders", func(ctx Context) error { return write(kept, putKey)(ctx, txn) }, triumvir.Once("a", "1"))
		}
		ok(t, s.Transact(ctx, once))
		equal(t, must(s.Abort(ctx, last.ID())), triumvir.Committed)
		fails(t, s.Transact(ctx, once), triumvir.ErrAlreadyDone, "")
		fails(t, s.Transact(ctx, write(lost, s.ignoring("commit"))), triumvir.ErrNotPrepared, "COMMIT")
		fails(t, s.Transact(ctx, write(lost, s.ignoring(own.insert()))), triumvir.ErrNotPrepared, "has failed")
		fails(t, s.Transact(ctx, write(lost, func(_ Context, txn *Transaction) error {
			return txn.Add("nobody", triumvir.Request(1))
		})), triumvir.ErrRefused, "nobody")
		ok(t, s.Transact(ctx, func(_ Context, txn *Transaction) error {
			return cmp.Or(txn.Add("orders", triumvir.Prepared()), s.Join(ctx, txn.ID(), s.ignoring(joined.insert())))
		}))
		other := must(triumvir.New(triumvir.Config{Replicas: cluster.Replicas, Databases: map[string]any{"orders": s.orders.Registered}}))
		fails(t, other.Transact(ctx, s.ignoring(lost.insert())), triumvir.ErrNotPrepared, "NewServer")
		s.sees(true, own, kept, joined)
		s.sees(false, lost)
	})
}

func TestSagasInAnOuterTransaction(t *testing.T) {
	inOuter(t, func(t *testing.T, s *shop, server *triumvirtest.Server) {
		ctx, order := limited(t), s.Saga("order")
		rows := map[string][]row{"done": {newRow(), newRow(), newRow()}, "undone": {newRow(), newRow(), newRow()}}
		reserve := local(func(ctx Context, a *Attempt) (any, error) {
			return nil, cmp.Or(s.orders.Write(ctx, rows[a.SagaKey()][1].n()), map[int]error{0: errOutOfStock}[a.Failures()])
		})
		reserve.Undo = func(ctx Context, a *Attempt) error {
			return s.orders.Exec(ctx, "delete from t where n = "+rows[a.SagaKey()][1].text())
		}
		server.Work(order, triumvir.Plan{Steps: steps(reserve, triumvir.Step{Name: "ship", Do: func(ctx Context, a *Attempt) (any, error) {
			refusal := map[string]error{"undone": triumvir.Refuse("no")}[a.SagaKey()]
			return nil, cmp.Or(s.orders.Write(ctx, rows[a.SagaKey()][2].n()), putKey(ctx, a.Transaction), refusal)
		}})})
		for key := range rows {
			ok(t, s.Transact(ctx, func(ctx Context, _ *Transaction) error {
				return cmp.Or(s.orders.Write(ctx, rows[key][0].n()), errorOf(order.Start(ctx, key, nil)))
			}))
		}
		server.Advance(time.Minute)
		for key := range rows {
			equal(t, must(order.Handle(key).Describe(ctx)).State, key)
			s.sees(true, rows[key][0])
			s.sees(key == "done", rows[key][1:]...)
		}
	})
}

func TestTheServerCommitsInADatabaseAndRelaysItsOutbox(t *testing.T) {
	onlyWithPostgres(t) // In MySQL, the tests' user cannot create a database.
	execute("orders", "drop database if exists served with (force)", "create database served")
	ctx, db := limited(t), libraries.All[0].Open(dsn("served"), 1)
	t.Cleanup(db.Close)
	ok(t, db.Exec(ctx, run(t, "triumvir", "outbox", "table", "postgres")))
	own := triumvirtest.NewServer(t, triumvirtest.Outbox("served", "saga.order"),
		triumvirtest.Participant("served", os.ExpandEnv("postgres://$PGUSER@$PGHOST:$PGPORT/served")),
	).Client(map[string]any{"served": db.Registered})
	ok(t, own.Transact(ctx, func(ctx Context, _ *Transaction) error { return outbox.Start(ctx, db.Execer, "order", "1", nil) }))
	until(t, "the saga has started", func() bool { return errorOf(own.Saga("order").Handle("1").Describe(ctx)) == nil })
}

func TestAStepThatOutlastsTheOuterTransactionCommitsNothing(t *testing.T) {
	onlyWithPostgres(t) // A Tx of database/sql does not show its connection.
	ctx, late := limited(t), newRow()
	conn := must(pgx.Connect(ctx, dsn("orders")))
	defer conn.Close(ctx)
	tx := must(conn.Begin(ctx))
	db, server := triumvirpgx.WrapTx(tx), triumvirtest.NewServer(t)
	order := server.Client(map[string]any{"orders": db}).Saga("order")
	running, rolledBack := make(chan error, 100), make(chan struct{})
	stop := server.Work(order, triumvir.Plan{Steps: steps(local(func(ctx Context, _ *Attempt) (any, error) {
		running <- errorOf(db.Exec(ctx, "select 1"))
		<-rolledBack
		return nil, errorOf(db.Exec(ctx, late.insert()))
	}))})
	must(order.Start(ctx, "1", nil))
	ok(t, cmp.Or(<-running, tx.Rollback(ctx)))
	close(rolledBack)
	stop()
	late.isNowhere(t)
	ok(t, conn.Ping(ctx))
}

func TestIsolationInAnOuterTransaction(t *testing.T) {
	inOuter(t, func(t *testing.T, s *shop, _ *triumvirtest.Server) {
		const isolate = "set transaction isolation level serializable"
		ctx, isolated, inBlock := limited(t), newRow(), newRow()
		ok(t, s.Transact(ctx, s.ignoring(isolate, isolated.insert())))
		ok(t, s.orders.Inner(ctx, func(h Handle) error { return h.Exec(ctx, isolate) }))
		ok(t, s.Transact(ctx, func(ctx Context, txn *Transaction) error {
			return txn.In(ctx, "orders", func(ctx Context) error {
				return cmp.Or(s.orders.Exec(ctx, isolate), s.orders.Write(ctx, inBlock.n()))
			}, triumvir.Isolation(sql.LevelSerializable))
		}))
		s.sees(true, isolated, inBlock)
	})
}

// lateAnswers delays the answer to each commit, and notes when it has arrived.
type lateAnswers struct{ seen *diary }

func (l lateAnswers) RoundTrip(request *http.Request) (*http.Response, error) {
	if strings.HasSuffix(request.URL.Path, "/commit") {
		defer l.seen.note("answer")
		defer time.Sleep(100 * time.Millisecond)
	}
	return http.DefaultTransport.RoundTrip(request)
}

func TestWaitFollowsTheCommitAndAdvanceTheHooks(t *testing.T) {
	ctx, server, seen := limited(t), triumvirtest.NewServer(t), &diary{}
	order := must(triumvir.New(triumvir.Config{Replicas: server.Replicas, Transport: lateAnswers{seen}})).Saga("order")
	server.Work(order, triumvir.Plan{Steps: steps(triumvir.Step{Name: "one", Do: func(_ Context, a *Attempt) (any, error) {
		return nil, a.OnCommit(func() {
			time.Sleep(100 * time.Millisecond)
			seen.note(a.SagaKey())
			_, _ = order.Start(ctx, "second", nil) // The diary shows whether it has started.
		})
	}})})
	must(must(order.Start(ctx, "first", nil)).Wait(ctx))
	equal(t, len(seen.all()) > 0, true)
	server.Advance(0)
	equal(t, seen.all(), []string{"answer", "first", "answer", "second"})
}
