package tests

// One-phase commits whose answer does not arrive.

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/libraries"
)

// A wiretap is a TCP proxy to the database, which can hold a commit back.
type wiretap struct {
	isArmed, isDown atomic.Bool
	held            chan *heldCommit
}

// A heldCommit has not been passed on. Its client gets no more answers.
type heldCommit struct {
	client, server net.Conn
	request        []byte
	answered       chan struct{}
}

// A prepared statement has no text, so the marker's key shows the commit.
var isOnePhaseCommit = regexp.MustCompile(either(keyPattern, "XA COMMIT")).Match

// pgx sends this after it has lost a connection. It would end a commit that a test wants to go on.
var cancelRequest = binary.BigEndian.AppendUint32(nil, 80877102)

// throughWiretap lets the shop reach orders through a new one, with these options in its DSN.
func (s *shop) throughWiretap(options string) *wiretap {
	w, listener := &wiretap{held: make(chan *heldCommit, 1)}, must(net.Listen("tcp", "127.0.0.1:0"))
	s.t.Cleanup(func() { listener.Close() })
	target := os.ExpandEnv(either("$PGHOST:$PGPORT", "127.0.0.1:$MYSQL_TCP_PORT"))
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			if w.isDown.Load() {
				client.Close()
			} else {
				go w.pass(client, must(net.Dial("tcp", target)))
			}
		}
	}()
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	s.reopen(either(dsn("orders")+" host=127.0.0.1 port="+port, strings.Replace(dsn("orders"), target, listener.Addr().String(), 1)) + options)
	return w
}

func (w *wiretap) pass(client, server net.Conn) {
	h := &heldCommit{client: client, server: server, answered: make(chan struct{})}
	var isHeld atomic.Bool
	go func() {
		defer close(h.answered)
		for answer := make([]byte, 1<<16); ; {
			size, err := server.Read(answer)
			if isHeld.Load() {
				return
			} else if client.Write(answer[:size]); err != nil {
				client.Close()
				return
			}
		}
	}()
	for request := make([]byte, 1<<16); ; {
		size, err := client.Read(request)
		if h.request = request[:size]; isOnePhaseCommit(h.request) && w.isArmed.Swap(false) {
			isHeld.Store(true)
			w.held <- h
			return
		} else if err != nil || bytes.Contains(h.request[:min(size, 8)], cancelRequest) {
			server.Close()
			return
		}
		server.Write(h.request)
	}
}

func (h *heldCommit) send()    { must(h.server.Write(h.request)) }
func (h *heldCommit) deliver() { h.send(); <-h.answered }
func (h *heldCommit) cut()     { h.client.Close(); h.server.Close() }

// A heldOrder is a call of Transact whose first commit is held. Each attempt writes its own row.
type heldOrder struct {
	*heldCommit
	t      *testing.T
	result func() error
	// These are valid after result.
	rows  []row
	hooks []string // the ids that they have got
}

func (s *shop) hold(ctx Context, w *wiretap, then triumvir.Work) *heldOrder {
	o, ended := &heldOrder{t: s.t}, make(chan error, 1)
	go func() {
		ended <- s.Transact(ctx, func(ctx Context, txn *Transaction) error {
			o.rows = append(o.rows, newRow())
			defer w.isArmed.Store(len(o.rows) == 1)
			return cmp.Or(s.placing(o.rows[len(o.rows)-1], then)(ctx, txn), txn.OnCommit(func() { o.hooks = append(o.hooks, txn.ID()) }))
		})
	}()
	o.result = sync.OnceValue(func() error { return <-ended })
	select {
	case o.heldCommit = <-w.held:
		s.t.Cleanup(o.cut)
	case err := <-ended:
		s.t.Fatal("no commit was held: ", err)
	}
	return o
}

// commitsAt expects that this attempt, counted from 1, is the last and the only one that has committed.
func (o *heldOrder) commitsAt(attempt int) {
	o.t.Helper()
	ok(o.t, o.result())
	if len(o.rows) != attempt || len(o.hooks) != 1 {
		o.t.Fatal("attempts and hooks:", o.rows, o.hooks)
	}
	equal(o.t, hasMarker(o.hooks[0], false), true)
	o.rows[attempt-1].isIn(o.t, "orders")
	for _, r := range o.rows[:attempt-1] {
		r.isNowhere(o.t)
	}
}

func TestOnePhaseLosesTheAnswerOrTheCommit(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		w := s.throughWiretap("")
		s.inOnePhase(noCluster(t))
		o := s.hold(limited(t), w, nil)
		o.deliver()
		o.cut()
		o.commitsAt(1)

		o = s.hold(limited(t), w, nil)
		o.cut()
		o.commitsAt(2)
	})
}

func TestOnePhaseKeepsALateCommitOut(t *testing.T) {
	if isMySQL && !isMariaDB() {
		t.Skip("MySQL has the marker before the commit, so the tombstone waits")
	}
	eachDriver(t, func(t *testing.T, s *shop) {
		w := s.throughWiretap("")
		s.inOnePhase(noCluster(t))
		o := s.hold(limited(t), w, nil)
		o.client.Close()
		ok(t, o.result())
		equal(t, hasMarker("orders/"+regexp.MustCompile(keyPattern).FindString(string(o.request)), true), true)
		o.deliver()
		o.commitsAt(2)
	})
}

func TestOnePhaseWaitsForACommitThatIsUnderWay(t *testing.T) {
	waits := func(count string) func() bool {
		return func() bool {
			return hasRow("orders", either(
				"select from pg_stat_activity where wait_event_type = 'Lock' and query like '%triumvir_commit%'",
				"select 1 from information_schema.processlist where info like 'INSERT INTO %triumvir_commit%' or info like 'update t set%'",
			)+" having count(*) = "+count)
		}
	}
	eachDriver(t, func(t *testing.T, s *shop) {
		// After its insert, the marker waits for this row. MySQL needs no such help.
		gate, hasGate := newRow(), !isMySQL || isMariaDB()
		update := "update t set n = n where n = " + gate.text()
		newCommitTable(t, gate.insert())
		w := s.throughWiretap(either(" lock_timeout=1min", "?innodb_lock_wait_timeout=60"))
		s.inOnePhase(noCluster(t))
		s.commitsAlone(s.placing(newRow(), nil))
		if !isMySQL {
			execute("orders", "create or replace function gate() returns trigger language plpgsql as $$ begin "+update+"; return null; end $$")
		}
		if hasGate {
			execute("orders", "create trigger gate after insert on triumvir_commit for each row "+either("execute function gate()", update))
		}
		holder := must(auditors["orders"].Begin())
		defer holder.Rollback()
		must(holder.Exec(update))

		o := s.hold(limited(t), w, nil)
		if hasGate {
			o.send()
			until(t, "the marker is inserted", waits("1"))
		}
		o.client.Close()
		until(t, "the tombstone waits", waits(map[bool]string{true: "2", false: "1"}[hasGate]))
		if ok(t, holder.Rollback()); !hasGate {
			o.send()
		}
		o.commitsAt(1)
	})
}

func TestOnePhaseWhileTheDatabaseStaysDown(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		w := s.throughWiretap("")
		s.inOnePhase(noCluster(t), impatient, func(config *triumvir.Config) { config.RetryOn = func(error) bool { return true } })
		// It has neither the setting nor a cluster.
		second := newShop(t, s.library)
		second.inOnePhase(noCluster(t), func(config *triumvir.Config) { config.OnePhase = false })
		for want, places := range map[triumvir.Outcome][]string{triumvir.Committed: {"orders"}, triumvir.Aborted: nil} {
			w.isDown.Store(false)
			o := s.hold(limited(t), w, nil)
			if w.isDown.Store(true); want == triumvir.Committed {
				o.deliver()
			}
			o.cut()
			unknown, is := errors.AsType[*triumvir.UnknownError](o.result())
			if !is {
				t.Fatal(o.result())
			}
			contains(t, unknown.ID, "^orders/"+keyPattern+"$")
			equal(t, []int{len(o.rows), len(o.hooks)}, []int{1, 0})
			equal(t, errors.Is(unknown, context.DeadlineExceeded), false)
			fails(t, errorOf(s.Abort(t.Context(), unknown.ID)), triumvir.ErrUnknown, unknown.ID)
			for range 2 {
				equal(t, must(second.Abort(limited(t), unknown.ID)), want)
			}
			o.rows[0].isIn(t, places...)
		}
	})
}

func TestOnePhaseIsCancelledDuringTheCommit(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		w := s.throughWiretap("")
		for _, want := range []triumvir.Outcome{triumvir.Committed, triumvir.Aborted} {
			log := s.inOnePhase(noCluster(t))
			ctx, cancel := context.WithCancel(t.Context())
			o := s.hold(ctx, w, nil)
			if want == triumvir.Committed {
				o.deliver()
			}
			cancel()
			o.cut()
			if want == triumvir.Committed {
				o.commitsAt(1)
			} else {
				fails(t, o.result(), context.Canceled, "orders/.* is aborted")
				equal(t, []int{len(o.rows), len(o.hooks)}, []int{1, 0})
				o.rows[0].isNowhere(t)
			}
			contains(t, strings.Join(log.all(), ""), "was interrupted.* id=orders/"+keyPattern+" outcome="+string(want))
		}
	})
}

func TestOnePhaseReadersKeepTheirLocks(t *testing.T) {
	onlyWithPostgres(t)
	eachDriver(t, func(t *testing.T, s *shop) {
		w, lock := s.throughWiretap(""), newRow().text()
		s.inOnePhase(noCluster(t))
		isFree := func() bool { return hasRow("stock", "select where pg_try_advisory_xact_lock("+lock+")") }
		var inside, after string
		o := s.hold(limited(t), w, func(ctx Context, _ *Transaction) error {
			return s.stock.Ask(ctx, "select pg_backend_pid()::text from pg_advisory_xact_lock("+lock+")", &inside)
		})
		equal(t, isFree(), false)
		o.deliver()
		equal(t, isFree(), false)
		o.cut()
		o.commitsAt(1)
		equal(t, isFree(), true)
		ok(t, s.stock.Ask(t.Context(), "select pg_backend_pid()::text", &after))
		equal(t, after, inside)
	})
}

func TestAbortWithTheIdOfAOnePhaseCommit(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		kept, gone := keyOfAge(70*time.Minute), keyOfAge(70*time.Minute)
		newCommitTable(t, "insert into triumvir_commit values ('"+kept+"', false)")
		s.inOnePhase(noCluster(t))
		for key, want := range map[string]triumvir.Outcome{
			strings.ToUpper(kept): triumvir.Committed, gone: triumvir.Expired, keyOfAge(-2 * time.Hour): triumvir.Expired,
			keyOfAge(50 * time.Minute): triumvir.Aborted,
		} {
			equal(t, must(s.Abort(limited(t), "orders/"+key)), want)
		}
		fails(t, errorOf(s.Abort(t.Context(), "payments/"+gone)), triumvir.ErrRefused, "not in Config.Databases")
		fails(t, errorOf(s.Abort(t.Context(), "orders/"+gone+"'")), triumvir.ErrRefused, "not the id")

		// A new table would call the commit aborted.
		execute("orders", "drop table triumvir_commit")
		s.inOnePhase(noCluster(t), impatient)
		fails(t, errorOf(s.Abort(t.Context(), "orders/"+keyOfAge(0))), triumvir.ErrUnknown, "")
		equal(t, errorOf(auditors["orders"].Exec("select 1 from triumvir_commit")) != nil, true)
	})
}

func TestOnePhaseWithWaitsThatAreCancelled(t *testing.T) {
	onlyWithPostgres(t) // MariaDB with a replica has a binary log, and so no one-phase commits.
	p := startPrimary(t)
	open := func(t *testing.T, library libraries.Library) *shop {
		s := newShop(t, library)
		s.reopen(p.owner)
		s.inOnePhase(noCluster(t))
		s.idAfter(s.placing(newRow(), nil))
		return s
	}
	eachWarned(t, func(t *testing.T, library libraries.Library) {
		s, r := open(t, library), newRow()
		stop := p.cancelWaits(t)
		s.inOnePhase(noCluster(t), impatient)
		err := s.Transact(limited(t), s.placing(r, nil))
		unknown, is := errors.AsType[*triumvir.UnknownError](err)
		if !is {
			t.Fatal("the commit was believed: ", err)
		}
		stop()
		s.inOnePhase(noCluster(t))
		equal(t, must(s.Abort(limited(t), unknown.ID)), triumvir.Committed)
		ok(t, p.QueryRow(r.query()).Scan(new(int)))
	})
	t.Run("a driver that hides warnings", func(t *testing.T) {
		s, r := open(t, libraries.All[0]), newRow()
		db := triumvir.Wrap(sql.OpenDB(disguised{must(p.Driver().(driver.DriverContext).OpenConnector(p.owner)), nil}))
		t.Cleanup(func() { db.Close() })
		write := func(ctx Context, _ *Transaction) error { return errorOf(db.ExecContext(ctx, r.insert())) }
		s.inOnePhase(noCluster(t), impatient, func(config *triumvir.Config) { config.Databases["orders"] = db })
		stop := p.cancelWaits(t)
		fails(t, s.Transact(limited(t), write), triumvir.ErrUnavailable, "")
		stop()
		until(t, "it needs no cluster", func() bool { return s.Transact(limited(t), write) == nil })
	})
}
