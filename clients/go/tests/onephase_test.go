package tests

// Which transactions commit in one phase, and what they leave. settling_test.go has the commits without an answer.

import (
	"cmp"
	"database/sql"
	"fmt"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/lib/pq"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/libraries"
	"triumvir.dev/triumvir/triumvirtest"
)

const keyPattern = `[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}`

// noCluster returns the address of a port that refuses connections, and that no other program can take.
func noCluster(t *testing.T) []string {
	socket := must(syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0))
	t.Cleanup(func() { syscall.Close(socket) })
	ok(t, syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	return []string{fmt.Sprint("127.0.0.1:", must(syscall.Getsockname(socket)).(*syscall.SockaddrInet4).Port)}
}

// inOnePhase gives the shop a new client with the setting, and returns its log.
func (s *shop) inOnePhase(replicas []string, changes ...func(*triumvir.Config)) *diary {
	config, log := s.config(), &diary{}
	config.OnePhase, config.Replicas, config.Logger = true, replicas, slog.New(slog.NewTextHandler(logTo{log}, nil))
	for _, change := range changes {
		change(&config)
	}
	s.Client = must(triumvir.New(config))
	s.t.Cleanup(s.Client.Close)
	return log
}

func impatient(config *triumvir.Config) { config.Patience = 300 * time.Millisecond }

type logTo struct{ *diary }

func (l logTo) Write(line []byte) (int, error) { l.note(string(line)); return len(line), nil }

// reopen replaces the pool for orders.
func (s *shop) reopen(dsn string) {
	s.orders.Close()
	s.orders = s.library.Open(dsn, 1)
}

func asNarrow(dsn string) string {
	return either(dsn+" user=narrow", strings.Replace(dsn, "app@", "narrow@", 1))
}

// placing writes the row to orders, and then calls the function, if there is one.
func (s *shop) placing(r row, then triumvir.Work) triumvir.Work {
	return func(ctx Context, txn *Transaction) error {
		if err := s.orders.Write(ctx, r.n()); err != nil || then == nil {
			return err
		}
		return then(ctx, txn)
	}
}

// idAfter commits the work, and returns the id that its hook gets.
func (s *shop) idAfter(work triumvir.Work) (id string) {
	s.t.Helper()
	ok(s.t, s.Transact(limited(s.t), func(ctx Context, txn *Transaction) error {
		return cmp.Or(work(ctx, txn), txn.OnCommit(func() { id = txn.ID() }))
	}))
	return id
}

func (s *shop) commitsAlone(work triumvir.Work) (id string) {
	s.t.Helper()
	id = s.idAfter(work)
	contains(s.t, id, "^orders/"+keyPattern+"$")
	equal(s.t, hasMarker(id, false), true)
	return id
}

func (s *shop) commitsInTheCluster(work triumvir.Work) {
	s.t.Helper()
	before := countCommits()
	equal(s.t, must(client.Abort(s.t.Context(), s.idAfter(work))), triumvir.Committed)
	equal(s.t, countCommits(), before)
}

func hasMarker(id string, isTombstone bool) bool {
	_, key, _ := strings.Cut(id, "/")
	return hasRow("orders", fmt.Sprintf("select 1 from triumvir_commit where id = '%s' and aborted = %v", key, isTombstone))
}

// countCommits counts a table that is missing as empty.
func countCommits() (total int) {
	for _, name := range databases {
		var count int
		_ = auditors[name].QueryRow("select count(*) from triumvir_commit").Scan(&count)
		total += count
	}
	return total
}

// newCommitTable lets a client create the table, which then has one row, and drops it at the end of the test.
func newCommitTable(t *testing.T, changes ...string) {
	drop := func() { execute("orders", "drop table if exists triumvir_commit") }
	drop()
	t.Cleanup(drop)
	s := plainShop(t)
	s.inOnePhase(noCluster(t))
	s.commitsAlone(s.placing(newRow(), nil))
	execute("orders", changes...)
}

func keyOfAge(age time.Duration) string {
	millis := time.Now().Add(-age).UnixMilli()
	return fmt.Sprintf("%08x-%04x-8000-8000-%012x", millis>>16, millis&0xffff, int64(newRow()))
}

func TestOnePhaseNeedsNoCluster(t *testing.T) {
	eachShop(t, func(t *testing.T, s *shop) {
		execute("orders", "drop table if exists triumvir_commit")
		log := s.inOnePhase(noCluster(t))
		kept, inner, undone, lost := newRow(), newRow(), newRow(), newRow()
		s.commitsAlone(s.placing(kept, func(ctx Context, _ *Transaction) error {
			fails(t, s.orders.Inner(ctx, func(h Handle) error { return cmp.Or(h.Write(ctx, undone.n()), errOutOfStock) }), errOutOfStock, "")
			return s.Transact(ctx, s.placing(inner, nil))
		}))
		fails(t, s.Transact(t.Context(), s.placing(lost, outOfStockAfterHook(t))), errOutOfStock, "")
		kept.isIn(t, "orders")
		inner.isIn(t, "orders")
		undone.isNowhere(t)
		lost.isNowhere(t)
		equal(t, hasRow("orders", "select 1 from triumvir_commit having count(*) = 1"), true)
		equal(t, log.all(), nil)
	})
}

func outOfStockAfterHook(t *testing.T) triumvir.Work {
	return func(_ Context, txn *Transaction) error {
		return cmp.Or(txn.OnCommit(func() { t.Error("the hook has run") }), errOutOfStock)
	}
}

func TestOnePhaseFromManyGoroutinesAtTheFirstUse(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		execute("orders", "drop table if exists triumvir_commit")
		s.orders.Close()
		s.orders = s.library.Open(dsn("orders"), 6)
		s.inOnePhase(noCluster(t))
		var group sync.WaitGroup
		for range 6 {
			group.Go(func() { equal(t, s.Transact(limited(t), s.placing(newRow(), nil)), nil) })
		}
		group.Wait()
		equal(t, hasRow("orders", "select 1 from triumvir_commit having count(*) = 6"), true)
	})
}

func TestOnePhaseNeverShowsAnIdThatTheClusterWouldCallAborted(t *testing.T) {
	s := plainShop(t)
	log := s.inOnePhase(noCluster(t))
	var ended *Transaction
	id := s.commitsAlone(s.placing(newRow(), func(_ Context, txn *Transaction) error { ended = txn; return nil }))
	equal(t, ended.FirstAttempt(), id)
	fails(t, ended.OnCommit(func() {}), triumvir.ErrNotPrepared, "has ended")
	contains(t, strings.Join(log.all(), ""), "too late.* id="+id)
	fails(t, s.Join(t.Context(), id, nil), triumvir.ErrRefused, "not the id of a transaction")
	ok(t, s.Begin(t.Context(), id, s.placing(newRow(), nil)))

	empty := s.idAfter(func(Context, *Transaction) error { return nil })
	contains(t, empty, "^"+keyPattern+"$")
	fails(t, errorOf(s.Abort(t.Context(), empty)), triumvir.ErrRefused, "has written nothing")
}

func TestOnePhaseLeavesToTheCluster(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		s.inOnePhase(cluster.Replicas)
		inStock := func(statement string) triumvir.Work {
			return func(ctx Context, _ *Transaction) error { return s.stock.Exec(ctx, statement) }
		}
		locked := newRow()
		execute("stock", locked.insert())
		// Its database is the nested client's own.
		other := must(triumvir.New(triumvir.Config{Replicas: cluster.Replicas, Databases: map[string]any{"stock": s.stock.Registered}}))
		cases := map[string]triumvir.Work{
			"the id":            func(_ Context, txn *Transaction) error { txn.ID(); return nil },
			"the first attempt": func(_ Context, txn *Transaction) error { txn.FirstAttempt(); return nil },
			"a part": func(_ Context, txn *Transaction) error {
				return txn.Add("keys", triumvir.Operations(triumvir.Operation{"put": {"key": newKind(), "value": "1"}}))
			},
			"a start":          func(ctx Context, _ *Transaction) error { return errorOf(s.Saga(newKind()).Start(ctx, "1", nil)) },
			"a second writer":  inStock(newRow().insert()),
			"a row lock":       inStock(locked.query() + " for update"),
			"an unseen writer": inStock(either("with new as ("+newRow().insert()+") select 1", "select 1")),
			"a serializable reader": func(ctx Context, txn *Transaction) error {
				return txn.In(ctx, "stock", func(ctx Context) error { return s.stock.Exec(ctx, "select 1") }, triumvir.Isolation(sql.LevelSerializable))
			},
			"a signal": func(_ Context, txn *Transaction) error {
				return txn.SignalOrStart(s.Saga(newKind()), "1", triumvir.Signal{Name: "paid", Value: 1}, nil)
			},
		}
		for name, then := range cases {
			t.Log(name)
			r := newRow()
			s.commitsInTheCluster(s.placing(r, then))
			r.isIn(t, "orders")
		}
		s.commitsAlone(s.placing(newRow(), nil))

		s.inOnePhase(cluster.Replicas, func(config *triumvir.Config) { delete(config.Databases, "stock") })
		s.commitsInTheCluster(func(ctx Context, _ *Transaction) error { return other.Transact(ctx, inStock(newRow().insert())) })
	})
}

func TestOnePhaseLeavesStepsJoinsAndRetriesToTheCluster(t *testing.T) {
	s := plainShop(t)
	s.inOnePhase(cluster.Replicas)
	stepped, joined, before := newRow(), newRow(), countCommits()
	ctx, order := workingWith(t, s.Client, triumvir.Step{Name: "place", Do: func(ctx Context, _ *Attempt) (any, error) {
		return nil, s.orders.Write(ctx, stepped.n())
	}})
	reaches(t, must(order.Start(ctx, "1", nil)), "done")
	stepped.isIn(t, "orders")
	fails(t, client.Transact(ctx, func(_ Context, txn *Transaction) error {
		return cmp.Or(txn.Add("orders", triumvir.Prepared()), s.Join(ctx, txn.ID(), s.placing(joined, nil)), errOutOfStock)
	}), errOutOfStock, "")
	joined.isNowhere(t)

	var first string
	s.commitsInTheCluster(s.placing(newRow(), func(_ Context, txn *Transaction) error {
		if first != "" {
			return nil
		}
		first = txn.ID()
		return triumvir.ErrConflict
	}))
	ok(t, s.Begin(ctx, first, s.placing(newRow(), nil)))
	equal(t, countCommits(), before)
}

func TestOnePhaseCatchesUpBeforeItPrepares(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		r := newRow()
		// With autocommit off, the check must not end the transaction.
		s.reopen(dsn("orders") + either("", "?autocommit=0"))
		s.inOnePhase(cluster.Replicas)
		s.commitsInTheCluster(s.order(r, nil))
		r.isEverywhere(t)
		s.commitsAlone(s.placing(newRow(), nil))

		s.inOnePhase(noCluster(t), impatient)
		s.refuses(triumvir.ErrUnavailable, "", nil)

		r = newRow()
		s.reopen(dsn("stock"))
		s.inOnePhase(cluster.Replicas)
		fails(t, s.Transact(t.Context(), s.placing(r, putKey)), triumvir.ErrNotPrepared, "another database")
		r.isNowhere(t)
	})
}

func TestOnePhaseRetriesAnIdFromAWrongClock(t *testing.T) {
	// This cluster's time is 20 seconds behind.
	times := regexp.MustCompile(`"id": ?"[0-9a-f]{8}-[0-9a-f]{4}`)
	behind := gateway(t, func(p passage) (int, string) {
		status, body := p.forward()
		if p.call != "transactions" {
			return status, body
		}
		return status, times.ReplaceAllStringFunc(body, func(id string) string {
			millis := must(strconv.ParseInt(strings.ReplaceAll(id[len(id)-13:], "-", ""), 16, 64)) - 20_000
			return fmt.Sprintf(`"id":"%08x-%04x`, millis>>16, millis&0xffff)
		})
	})
	s, r := plainShop(t), newRow()
	log := s.inOnePhase([]string{behind})
	s.commitsInTheCluster(s.placing(r, putKey))
	contains(t, strings.Join(log.all(), ""), "retrying the work.*differs from that of the cluster")
	r.isIn(t, "orders")
}

func TestOnePhaseWithoutAWriter(t *testing.T) {
	onlyWithPostgres(t) // Each branch in MariaDB counts as a writer.
	eachDriver(t, func(t *testing.T, s *shop) {
		s.inOnePhase(noCluster(t))
		before := countCommits()
		contains(t, s.idAfter(func(ctx Context, _ *Transaction) error {
			return cmp.Or(s.orders.Exec(ctx, "set transaction read only"), s.orders.Exec(ctx, "table t"), s.stock.Exec(ctx, "table t"))
		}), "^"+keyPattern+"$")
		equal(t, countCommits(), before)

		// These count as writers, but can have no marker.
		s.inOnePhase(cluster.Replicas)
		s.commitsInTheCluster(s.ignoring("set transaction isolation level serializable, read only", "table t"))
		newCommitTable(t)
		s.commitsInTheCluster(s.placing(newRow(), s.ignoring("set local role narrow")))
		s.commitsAlone(s.placing(newRow(), s.ignoring("set local search_path = tenant")))
	})
}

func TestOnePhaseWithoutTheTable(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		execute("orders", "drop table if exists triumvir_commit", "grant select on t to narrow")
		t.Cleanup(func() {
			execute("orders", "revoke select, insert on t from narrow", "drop table if exists triumvir_commit")
		})
		s.reopen(asNarrow(dsn("orders")))
		read := func(ctx Context, _ *Transaction) error { return s.orders.Exec(ctx, "select 1 from t") }
		if isMySQL {
			execute("orders", "grant insert on triumvir_branch to narrow")
			defer execute("orders", "revoke insert on triumvir_branch from narrow")
			s.inOnePhase(cluster.Replicas)
			s.commitsInTheCluster(read)
		} else {
			log := s.inOnePhase(noCluster(t))
			s.idAfter(read)
			equal(t, log.all(), nil)
		}

		execute("orders", "grant insert on t to narrow")
		log := s.inOnePhase(cluster.Replicas)
		s.commitsInTheCluster(s.placing(newRow(), nil))
		s.commitsInTheCluster(s.placing(newRow(), nil))
		warnings := regexp.MustCompile(`go through the cluster.* create="([^"]+)"`).FindAllStringSubmatch(strings.Join(log.all(), "\n"), -1)
		if len(warnings) != 1 {
			t.Fatal(log.all())
		}

		// It needs all three rights.
		execute("orders", warnings[0][1], "grant select, insert on triumvir_commit to narrow")
		defer execute("orders", "revoke select, insert, delete on triumvir_commit from narrow")
		s.inOnePhase(cluster.Replicas)
		s.commitsInTheCluster(s.placing(newRow(), nil))
		execute("orders", "grant delete on triumvir_commit to narrow")
		s.inOnePhase(noCluster(t))
		s.commitsAlone(s.placing(newRow(), nil))
	})
}

func TestOnePhaseAfterTheTableIsDropped(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		s.inOnePhase(noCluster(t))
		s.commitsAlone(s.placing(newRow(), nil))
		execute("orders", "drop table triumvir_commit")
		lost := newRow()
		fails(t, s.Transact(t.Context(), s.placing(lost, nil)), nil, "triumvir_commit.* exist")
		lost.isNowhere(t)
		s.commitsAlone(s.placing(newRow(), nil))
	})
}

func TestOnePhaseKeepsTheGuard(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		s.inOnePhase(noCluster(t))
		r := newRow()
		fails(t, s.Transact(t.Context(), s.placing(r, s.ignoring("commit"))), triumvir.ErrNotPrepared, "orders: COMMIT")
		// The package cannot see these in the text.
		unseen := func(statement string) triumvir.Work {
			return func(ctx Context, _ *Transaction) error {
				driver, isDriver := s.orders.Registered.(triumvir.Driver)
				if !isDriver {
					driver = s.orders.Registered.(*sql.DB).Driver().(triumvir.Driver)
				}
				return must(triumvir.Find(ctx, driver, sql.LevelDefault)).Run(ctx, "", func(ctx Context, conn triumvir.Conn) error {
					return errorOf(conn.Exec(ctx, statement))
				})
			}
		}
		fails(t, s.Transact(t.Context(), s.placing(r, unseen("commit"))), triumvir.ErrNotPrepared, "COMMIT")
		fails(t, s.Transact(t.Context(), s.placing(r, unseen("rollback"))), triumvir.ErrNotPrepared, "(?i)rollback")
		// After that rollback, the branch must not pass for a reader.
		fails(t, s.Transact(t.Context(), unseen(either(r.insert()+"; ", "")+"rollback")), triumvir.ErrNotPrepared, "(?i)rollback")
		r.isNowhere(t)
		s.commitsAlone(s.placing(r, nil))
	})
}

func TestOnePhaseRefusesAConnectionWithAnOpenTransaction(t *testing.T) {
	s, foreign := plainShop(t), newRow()
	pool := must(sql.Open(either("pgx", "mysql"), dsn("orders")))
	pool.SetMaxOpenConns(1)
	db := triumvir.Wrap(pool)
	t.Cleanup(func() { db.Close() })
	s.inOnePhase(noCluster(t), func(config *triumvir.Config) { config.Databases["orders"] = db })
	write := func(ctx Context, _ *Transaction) error { return errorOf(db.ExecContext(ctx, newRow().insert())) }
	s.commitsAlone(write)
	conn := must(pool.Conn(t.Context()))
	must(conn.ExecContext(t.Context(), "begin"))
	must(conn.ExecContext(t.Context(), foreign.insert()))
	ok(t, conn.Close())
	// A driver may replace such a connection by itself.
	if err := s.Transact(t.Context(), write); err != nil {
		fails(t, err, triumvir.ErrNotPrepared, "open transaction")
	}
	foreign.isNowhere(t)
	s.commitsAlone(write)
}

func TestOnePhaseWithADeferredConstraint(t *testing.T) {
	onlyWithPostgres(t)
	execute("orders", "create table if not exists late (n int unique deferrable initially deferred)")
	eachDriver(t, func(t *testing.T, s *shop) {
		newCommitTable(t)
		s.inOnePhase(noCluster(t))
		r, before := newRow(), countCommits()
		switch err := s.Transact(t.Context(), s.placing(r, s.ignoring("insert into late values (1), (1)"))).(type) {
		case *pgconn.PgError:
			equal(t, []string{err.Code, err.ConstraintName, err.Severity}, []string{"23505", "late_n_key", "ERROR"})
		case *pq.Error:
			equal(t, err.Constraint, "late_n_key")
		default:
			t.Errorf("got %T: %[1]v", err)
		}
		r.isNowhere(t)
		equal(t, countCommits(), before)
	})
}

func TestOnePhaseReturnsTheConnectionAsItCame(t *testing.T) {
	timeout := either("current_setting('lock_timeout')", "@@innodb_lock_wait_timeout")
	session := "select concat_ws(' ', " + timeout + either(
		", pg_backend_pid(), current_setting('synchronous_commit'), current_setting('client_min_messages'), "+
			"current_setting('transaction_isolation'), (select count(*) from pg_cursors where is_holdable))",
		", connection_id(), @@autocommit, @@sql_mode)")
	sessions := either(
		map[string]string{"": "5s", " lock_timeout=7s synchronous_commit=off": "7s", " default_transaction_isolation=serializable": "5s"},
		map[string]string{"": "5", "?innodb_lock_wait_timeout=7": "7", "?autocommit=0&completion_type=CHAIN": "5"})
	if isMariaDB() {
		sessions["?sql_mode='ORACLE'"] = "5"
	}
	eachDriver(t, func(t *testing.T, s *shop) {
		for options, want := range sessions {
			s.reopen(dsn("orders") + options)
			s.inOnePhase(noCluster(t))
			var before, inside, after string
			ok(t, s.orders.Ask(t.Context(), session, &before))
			for _, level := range []sql.IsolationLevel{sql.LevelDefault, sql.LevelSerializable, sql.LevelDefault} {
				s.commitsAlone(func(ctx Context, txn *Transaction) error {
					return txn.In(ctx, "orders", func(ctx Context) error {
						return cmp.Or(s.orders.Write(ctx, newRow().n()), s.orders.Ask(ctx, "select "+timeout, &inside))
					}, triumvir.Isolation(level))
				})
				equal(t, inside, want)
			}
			fails(t, s.Transact(t.Context(), s.placing(newRow(), outOfStockAfterHook(t))), errOutOfStock, "")
			ok(t, s.orders.Ask(t.Context(), session, &after))
			equal(t, after, before)
		}
	})
}

func TestOnePhaseHasTheIsolationLevel(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		s.inOnePhase(noCluster(t))
		read := newRow()
		execute("orders", read.insert())
		s.commitsAlone(func(ctx Context, txn *Transaction) error {
			return txn.In(ctx, "orders", func(ctx Context) error {
				var level string
				ok(t, s.orders.Ask(ctx, either("show transaction_isolation", read.query()), &level))
				equal(t, level == "serializable" || errorOf(auditors["orders"].Exec(read.query()+" for update nowait")) != nil, true)
				return nil
			}, triumvir.Isolation(sql.LevelSerializable))
		})
		// The transaction begins again for the lock, and has no guard at its end.
		s.commitsAlone(s.ignoring(either([]string{"set transaction isolation level serializable", "lock table t in row share mode"}, []string{"do 1"})...))
	})
}

func TestOnePhaseWithoutPreparedStatements(t *testing.T) {
	onlyWithPostgres(t)
	const prepared = "select count(*)::text from pg_prepared_statements where statement like 'INSERT INTO %triumvir_commit%'"
	eachDriver(t, func(t *testing.T, s *shop) {
		if s.library.Name == "pq" {
			return
		}
		for mode, want := range map[string]string{"cache_statement": "1", "exec": "0", "simple_protocol": "0"} {
			s.reopen(dsn("orders") + " default_query_exec_mode=" + mode)
			s.inOnePhase(noCluster(t))
			s.commitsAlone(s.ignoring(newRow().insert()))
			var count string
			ok(t, s.orders.Ask(t.Context(), prepared, &count))
			equal(t, count, want)
		}
		for _, isInside := range []bool{false, true} {
			s.reopen(dsn("orders"))
			s.inOnePhase(noCluster(t))
			s.commitsAlone(s.ignoring(newRow().insert()))
			for range 2 {
				r := newRow()
				if isInside {
					s.commitsAlone(s.ignoring(r.insert(), "deallocate all"))
				} else {
					ok(t, s.orders.Exec(t.Context(), "deallocate all"))
					s.commitsAlone(s.ignoring(r.insert()))
				}
				r.isIn(t, "orders")
			}
		}
	})
}

func TestOnePhaseBehindAPooler(t *testing.T) {
	onlyWithPostgres(t)
	pooler, _ := startPooler(t, "1")
	eachDriver(t, func(t *testing.T, s *shop) {
		s.reopen(dsn("orders") + pooler)
		s.inOnePhase(noCluster(t))
		s.commitsAlone(s.ignoring(newRow().insert()))
		s.commitsAlone(s.ignoring(newRow().insert()))
	})
}

// Proves: such a server prepares the work, because its crash would take back a commit in one phase.
func TestOnePhaseWithABinaryLog(t *testing.T) {
	if !isMySQL || !hasRow("orders", "select 1 from dual where 0 /*M! or @@log_bin */") {
		t.Skip("this belongs to the run with MariaDB and a binary log")
	}
	eachDriver(t, func(t *testing.T, s *shop) {
		log := s.inOnePhase(cluster.Replicas)
		for _, r := range []row{newRow(), newRow()} {
			s.commitsInTheCluster(s.placing(r, nil))
			r.isIn(t, "orders")
		}
		equal(t, strings.Count(fmt.Sprint(log.all()), "has a binary log"), 1)
	})
}

func TestTheRoundTripsOfAOnePhaseCommit(t *testing.T) {
	wants := either(
		map[string][]string{"": {"BEGIN; DECLARE; SELECT", "insert", "SELECT", "CLOSE; INSERT; COMMIT"}}, // The recorder hides warnings.
		map[string][]string{
			"":                            {"SET", "XA START", "insert", "INSERT", "SET", "XA END", "XA COMMIT"},
			"?innodb_lock_wait_timeout=5": {"XA START", "insert", "INSERT", "XA END", "XA COMMIT"},
		})
	if isMariaDB() {
		wants = map[string][]string{
			"":                            {"BEGIN NOT ATOMIC SET; XA START; END", "insert", "BEGIN NOT ATOMIC INSERT; SET; XA END; XA COMMIT; END"},
			"?innodb_lock_wait_timeout=5": {"XA START", "insert", "BEGIN NOT ATOMIC INSERT; XA END; XA COMMIT; END"},
		}
	}
	for options, want := range wants {
		s, texts := plainShop(t), &recorder{Connector: connectorTo("orders" + options)}
		db := triumvir.Wrap(sql.OpenDB(texts))
		t.Cleanup(func() { db.Close() })
		s.inOnePhase(noCluster(t), func(config *triumvir.Config) { config.Databases["orders"] = db })
		write := func(ctx Context, _ *Transaction) error { return errorOf(db.ExecContext(ctx, newRow().insert())) }
		s.commitsAlone(write)
		texts.take()
		s.commitsAlone(write)
		got := texts.take()
		if isMySQL && got[len(got)-1] == "SELECT" {
			got = got[:len(got)-1] // Once a second, it asks about semi-synchronous replication.
		}
		equal(t, got, want)
	}
}

func TestOnePhaseDeletesOnlyExpiredMarkers(t *testing.T) {
	young := keyOfAge(85 * time.Minute)
	rows := []string{"('" + young + "', false)"}
	for range 1100 {
		rows = append(rows, "('"+keyOfAge(95*time.Minute)+"', false)")
	}
	newCommitTable(t, "insert into triumvir_commit values "+strings.Join(rows, ", "))
	expired := func() (count int) {
		ok(t, auditors["orders"].QueryRow("select count(*) from triumvir_commit where id < '"+young+"'").Scan(&count))
		return count
	}
	s := plainShop(t)
	s.inOnePhase(noCluster(t))
	for range 256 {
		ok(t, s.Transact(t.Context(), s.placing(newRow(), nil)))
	}
	equal(t, expired(), 100)
	s.commitsAlone(s.placing(newRow(), nil))
	equal(t, expired(), 0)
	equal(t, hasRow("orders", "select 1 from triumvir_commit having count(*) = 259"), true)
}

func TestOnePhaseOnlyLogsASweepThatFails(t *testing.T) {
	old := keyOfAge(2 * time.Hour)
	newCommitTable(t, "insert into triumvir_commit values ('"+old+"', false)",
		"create table pinned (id "+either("uuid", "char(36) charset ascii")+", foreign key (id) references triumvir_commit (id))",
		"insert into pinned values ('"+old+"')")
	t.Cleanup(func() { execute("orders", "drop table pinned") })
	s := plainShop(t)
	log := s.inOnePhase(noCluster(t))
	s.commitsAlone(s.placing(newRow(), nil))
	contains(t, strings.Join(log.all(), ""), "expired markers cannot be deleted")
}

func TestOnePhaseWithOnceAndTheOutbox(t *testing.T) {
	newOutbox("orders")
	eachDriver(t, func(t *testing.T, s *shop) {
		execute("orders", "drop table if exists triumvir_received")
		s.inOnePhase(noCluster(t))
		once := triumvir.Once("packer", newKind())
		pack := func(ctx Context, txn *Transaction) error {
			return txn.In(ctx, "orders", func(ctx Context) error { return writeThree(ctx, s.orders.Execer) }, once)
		}
		s.commitsAlone(pack)
		fails(t, s.Transact(t.Context(), pack), triumvir.ErrAlreadyDone, "")
		equal(t, takeRows(t), threeRows)
	})
}

func TestOnePhaseHasNoEffectInOuterTransactions(t *testing.T) {
	newCommitTable(t)
	before := countCommits()
	for name, open := range libraries.Outer {
		t.Run(name, func(t *testing.T) {
			s, r := &shop{t: t, orders: open(dsn("orders"))}, newRow()
			t.Cleanup(s.orders.Close)
			s.inOnePhase(triumvirtest.NewServer(t).Replicas, func(config *triumvir.Config) { delete(config.Databases, "stock") })
			ok(t, s.Transact(t.Context(), s.placing(r, nil)))
			fails(t, errorOf(s.Abort(t.Context(), "orders/"+keyOfAge(0))), triumvir.ErrRefused, "")
			s.sees(true, r)
		})
	}
	equal(t, countCommits(), before)
}
