package tests

// A marker counts only if it is durable. The repository's tests/clients/failover.rs has real standby servers.

import (
	"cmp"
	"database/sql"
	"database/sql/driver"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/libraries"
)

// changeMarkers changes the table triumvir_step until the end of the test.
func changeMarkers(t *testing.T, statements ...string) {
	order := plainShop(t).Saga(newKind())
	work(t, order, triumvir.Plan{Steps: steps(local(returning(nil, nil)))})
	reaches(t, must(order.Start(t.Context(), "creates the table", nil)), "done")
	t.Cleanup(func() { execute("orders", "drop table triumvir_step") })
	execute("orders", statements...)
}

// atCommit lets PostgreSQL run code in the COMMIT of each row of triumvir_step.
func atCommit(t *testing.T, code string) {
	changeMarkers(t, "create or replace function at_commit() returns trigger language plpgsql as $$ begin "+code+"; return null; end $$",
		"create constraint trigger at_commit after insert on triumvir_step initially deferred for each row execute function at_commit()")
}

func ordersWith(t *testing.T, library libraries.Library, dsn string) (libraries.Database, triumvir.Config) {
	orders := library.Open(dsn, 1)
	t.Cleanup(orders.Close)
	return orders, triumvir.Config{Replicas: cluster.Replicas, Databases: map[string]any{"orders": orders.Registered}}
}

// losingOneReport returns a client whose second attempt finds the marker of the first.
func losingOneReport(t *testing.T, config triumvir.Config) *triumvir.Client {
	var isLost atomic.Bool
	return throughGateway(t, config, func(p passage) (int, string) {
		if p.call == "commit" && !isLost.Swap(true) {
			return 400, `{"retry": "no"}`
		}
		return p.forward()
	})
}

// staysUnconfirmed waits until an attempt has failed with this text.
func staysUnconfirmed(t *testing.T, saga *triumvir.SagaHandle, text string) {
	t.Helper()
	until(t, "the confirmation has failed", func() bool {
		now := must(saga.Describe(t.Context()))
		if now.State == "done" || now.State == "undone" {
			t.Fatal("the marker was believed")
		}
		return strings.Contains(now.Error, text)
	})
}

const (
	forbidConfirming = "alter table triumvir_step add constraint no_confirming check (at_millis > 0)"
	allowConfirming  = "alter table triumvir_step drop constraint no_confirming"
)

func TestAMarkerThatIsFoundCountsOnlyAfterAWrite(t *testing.T) {
	session := either(" user=narrow", "?autocommit=0&transaction_isolation='READ-UNCOMMITTED'")
	if isMariaDB() {
		session = "?autocommit=0&tx_isolation='READ-UNCOMMITTED'&sql_mode='ORACLE'"
	}
	settings := either("show client_min_messages", "select concat(@@autocommit, @@sql_mode)")
	eachShop(t, func(t *testing.T, s *shop) {
		changeMarkers(t, forbidConfirming, "grant select, insert, delete on triumvir_step to narrow")
		orders, config := ordersWith(t, s.library, strings.Replace(dsn("orders"), "app@", "narrow@", 1)+session)
		var before, after string
		ok(t, orders.Ask(t.Context(), settings, &before))
		ctx, order := workingWith(t, losingOneReport(t, config), local(returning(7, nil)))
		saga := must(order.Start(ctx, "1", nil))
		staysUnconfirmed(t, saga, "no_confirming")
		execute("orders", allowConfirming)
		equal(t, string(reaches(t, saga, "done").Results["place"]), "7")
		ok(t, orders.Ask(ctx, settings, &after))
		equal(t, after, before)
		equal(t, markersOf(""), 0)
	})
}

func TestAConfirmationWhoseWaitIsCancelled(t *testing.T) {
	onlyWithPostgres(t)
	eachDriver(t, func(t *testing.T, s *shop) {
		atCommit(t, "if new.at_millis = 0 then raise warning 'cancelled'; end if")
		_, config := ordersWith(t, s.library, dsn("orders")+" client_min_messages=error")
		ctx, order := workingWith(t, losingOneReport(t, config), local(returning(nil, nil)))
		saga := must(order.Start(ctx, "1", nil))
		staysUnconfirmed(t, saga, "standby server may lack")
		execute("orders", "drop trigger at_commit on triumvir_step")
		reaches(t, saga, "done")
	})
}

func TestMarkersWaitForTheStandbyInAnySession(t *testing.T) {
	onlyWithPostgres(t)
	eachDriver(t, func(t *testing.T, s *shop) {
		atCommit(t, "insert into effects values (new.kind || ' ' || current_setting('synchronous_commit'))")
		for level, want := range map[string]string{"off": "on", "local": "on", "remote_apply": "remote_apply"} {
			_, config := ordersWith(t, s.library, dsn("orders")+" synchronous_commit="+level)
			ctx, order := workingWith(t, losingOneReport(t, config), local(returning(nil, nil)))
			kind, _, _ := strings.Cut(reaches(t, must(order.Start(ctx, "1", nil)), "done").Name, "/")
			const levels = "select string_agg(distinct saga, ', ') from effects where starts_with(saga, $1)"
			var got string
			ok(t, auditors["orders"].QueryRow(levels, kind+" ").Scan(&got))
			equal(t, got, kind+" "+want)
		}
	})
}

// disturbed is a connector whose first commit succeeds, and then returns what answer does.
type disturbed struct {
	driver.Connector
	answer  func() error
	hasDone atomic.Bool
}

type disturbedConn struct {
	driver.Conn
	*disturbed
}

var isCommit = regexp.MustCompile(`(^|; |XA )COMMIT\b`).MatchString

func (d *disturbed) Connect(ctx Context) (driver.Conn, error) {
	conn, err := d.Connector.Connect(ctx)
	return &disturbedConn{conn, d}, err
}

func (d *disturbedConn) ExecContext(ctx Context, text string, args []driver.NamedValue) (driver.Result, error) {
	result, err := d.Conn.(driver.ExecerContext).ExecContext(ctx, text, args)
	if err == nil && isCommit(text) && !d.hasDone.Swap(true) {
		err = d.answer()
	}
	return result, err
}

func slowly() error { time.Sleep(101 * time.Millisecond); return nil }

// startDisturbed starts a saga whose step writes the row, and then calls the function.
func startDisturbed(t *testing.T, answer func() error, r row, then func(*Attempt) error) *triumvir.SagaHandle {
	pool := sql.OpenDB(&disturbed{Connector: connectorTo("orders"), answer: answer})
	pool.SetMaxOpenConns(1)
	db := triumvir.Wrap(pool)
	t.Cleanup(func() { db.Close() })
	own := must(triumvir.New(triumvir.Config{Replicas: cluster.Replicas, Databases: map[string]any{"orders": db}}))
	ctx, order := workingWith(t, own, local(func(ctx Context, a *Attempt) (any, error) {
		return nil, cmp.Or(errorOf(db.ExecContext(ctx, r.insert())), then(a))
	}))
	return must(order.Start(ctx, "1", nil))
}

func TestHooksRunIfTheMarkerShowsTheirCommit(t *testing.T) {
	for name, answer := range map[string]func() error{"slow": slowly, "lost": func() error { return io.ErrUnexpectedEOF }} {
		t.Run(name, func(t *testing.T) {
			var hooks atomic.Int32
			r := newRow()
			reaches(t, startDisturbed(t, answer, r, func(a *Attempt) error { return a.OnCommit(func() { hooks.Add(1) }) }), "done")
			until(t, "the hook has run", func() bool { return hooks.Load() == 1 })
			r.isIn(t, "orders")
		})
	}
}

func TestMarkersWithAndWithoutPreparedStatements(t *testing.T) {
	onlyWithPostgres(t)
	pgx := libraries.All[slices.IndexFunc(libraries.All, func(l libraries.Library) bool { return l.Name == "pgx" })]
	for _, mode := range []string{"cache_statement", "simple_protocol"} {
		orders, config := ordersWith(t, pgx, dsn("orders")+" default_query_exec_mode="+mode)
		ctx, order := workingWith(t, losingOneReport(t, config), local(func(ctx Context, _ *Attempt) (any, error) {
			return `it's \ é`, orders.Exec(ctx, "deallocate all")
		}))
		for _, key := range []string{"1", "2"} {
			equal(t, string(reaches(t, must(order.Start(ctx, key, nil)), "done").Results["place"]), `"it's \\ é"`)
		}
	}
}

func TestMarkersWithABinaryLogOfStatements(t *testing.T) {
	if !isMySQL || !isMariaDB() {
		t.Skip("this belongs to the run with MariaDB")
	}
	p := startPrimary(t)
	own, config := ordersWith(t, libraries.All[0], p.owner+"?binlog_format=STATEMENT")
	config.Databases = map[string]any{"private": own.Registered} // The cluster's orders is another database.
	run := func(t *testing.T, kind string, result error) string {
		order := losingOneReport(t, config).Saga(kind)
		step := local(returning(nil, result))
		step.Database = "private"
		work(t, order, triumvir.Plan{Steps: steps(step)})
		return must(must(order.Start(t.Context(), "1", nil)).Wait(limited(t)))
	}
	equal(t, run(t, newKind(), nil), "done")
	t.Run("a refusal", func(t *testing.T) { equal(t, run(t, newKind(), triumvir.Refuse("no")), "undone") })
	t.Run("an expired marker", func(t *testing.T) {
		kind := newKind()
		must(p.Exec("insert into triumvir_step values ('old', ?, 1, '-', '-', false, 'null')", kind))
		run(t, kind, nil)
		until(t, "it is gone", func() bool {
			return p.QueryRow("select 1 from triumvir_step where id = 'old'").Scan(new(int)) == sql.ErrNoRows
		})
	})
}

func TestAConnectionToAReadOnlyServerDoesNotStayInThePool(t *testing.T) {
	orders, config := ordersWith(t, libraries.All[0], dsn("orders"))
	session := either("select pg_backend_pid()", "select connection_id()")
	var before, after string
	ok(t, orders.Ask(t.Context(), session, &before))
	err := must(triumvir.New(config)).Transact(t.Context(), func(ctx Context, _ *Transaction) error {
		// The server is shared, so only this statement gets its error.
		return orders.Exec(ctx, either("do $$begin raise sqlstate '25006'; end$$", "signal sqlstate 'HY000' set mysql_errno = 1290"))
	})
	ok(t, orders.Ask(t.Context(), session, &after))
	equal(t, err != nil && after != before, true)
}

func TestASessionThatHasBecomeReadOnlyIsReplaced(t *testing.T) {
	demote := "set session " + either("characteristics as ", "") + "transaction read only"
	for _, library := range libraries.All {
		t.Run(library.Name, func(t *testing.T) {
			orders, config := ordersWith(t, library, dsn("orders"))
			own := must(triumvir.New(config))
			write := func(ctx Context, _ *Transaction) error { return orders.Write(ctx, newRow().n()) }
			ok(t, orders.Exec(t.Context(), demote))
			equal(t, own.Transact(t.Context(), write) != nil, true)
			ok(t, own.Transact(t.Context(), write))

			ctx, order := workingWith(t, own, local(func(ctx Context, _ *Attempt) (any, error) { return nil, write(ctx, nil) }))
			reaches(t, must(order.Start(ctx, "before", nil)), "done")
			ok(t, orders.Exec(t.Context(), demote))
			reaches(t, must(order.Start(ctx, "after", nil)), "done")
		})
	}
}
