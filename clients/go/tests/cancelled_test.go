package tests

// These tests have a server of their own. Its standby server never answers, and each wait for it is cancelled at once.

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/stdlib"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/changed/pq"
	"triumvir.dev/triumvir/tests/internal/libraries"
)

// A primary has the database orders. The user narrow has only the rights that the manual asks for.
type primary struct {
	*sql.DB
	owner, narrow string // the DSNs
}

func startPrimary(t *testing.T) *primary {
	dir := must(os.MkdirTemp("", "primary"))
	t.Cleanup(func() { os.RemoveAll(dir) })
	free := must(net.Listen("tcp", "127.0.0.1:0"))
	port := fmt.Sprint(free.Addr().(*net.TCPAddr).Port)
	free.Close()
	server := exec.Command("../../../crates/triumvir-testkit/src/database.sh", "--light", "run", either("postgres", "mariadb"), dir, port)
	server.Args = append(server.Args, strings.Fields(either("--fsync=off", "--log-bin --rpl-semi-sync-master-timeout=3600000"))...)
	server.Stderr = t.Output()
	ok(t, server.Start())
	t.Cleanup(func() { server.Process.Signal(either(syscall.SIGQUIT, syscall.SIGKILL)); server.Wait() })
	as := func(user, database string) string {
		return fmt.Sprintf(either("user=%s host=127.0.0.1 port=%s dbname=%s sslmode=disable", "%s@tcp(127.0.0.1:%s)/%s"), user, port, database)
	}
	owner := either("postgres", "root")
	first := must(sql.Open(either("pgx", "mysql"), as(owner, either("postgres", "mysql"))))
	defer first.Close()
	until(t, "the server runs", func() bool { return first.Ping() == nil })
	must(first.Exec("create database orders"))
	must(first.Exec("create user narrow"))
	p := &primary{owner: as(owner, "orders")}
	p.narrow = as("narrow", "orders") + either(" client_min_messages=error synchronous_commit=local", "?autocommit=0")
	p.DB = must(sql.Open(either("pgx", "mysql"), p.owner))
	t.Cleanup(func() { p.Close() })
	must(p.Exec("create table t (n int primary key)"))
	return p
}

// cancelWaits lets commits wait, and cancels each wait, until stop is called.
func (p *primary) cancelWaits(t *testing.T) (stop func()) {
	set := func(value string) {
		must(p.Exec(either("alter system set synchronous_standby_names = ", "set global rpl_semi_sync_master_enabled = ") + value))
		must(p.Exec(either("select pg_reload_conf()", "do 0")))
	}
	waiting := either("select pid from pg_stat_activity where wait_event = 'SyncRep'",
		"select query_id from information_schema.processlist where state like 'Waiting for semi-sync%'")
	ctx, cancel := context.WithCancel(t.Context())
	hasWaited, noteWait := context.WithCancel(context.Background())
	var canceller sync.WaitGroup
	canceller.Go(func() {
		for id := 0; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
			if p.QueryRow(waiting).Scan(&id) == nil {
				noteWait()
				p.Exec(fmt.Sprintf(either("select pg_cancel_backend(%d)", "kill query id %d"), id))
			}
		}
	})
	stop = sync.OnceFunc(func() { cancel(); canceller.Wait(); set(either("''", "off")) })
	t.Cleanup(stop)
	set(either("'nobody'", "on"))
	until(t, "commits wait", func() bool { p.Exec(newRow().insert()); return hasWaited.Err() != nil })
	return stop
}

func onlyWhereCancelsShow(t *testing.T) {
	if isMySQL && !isMariaDB() {
		t.Skip("MySQL goes on waiting")
	}
}

func TestWaitsThatAreCancelledAtOnce(t *testing.T) {
	onlyWhereCancelsShow(t)
	p := startPrimary(t)
	t.Run("local steps", p.localSteps)
	t.Run("Once", p.once)
	for name, below := range map[string]driver.Conn{"unknown": struct{ driver.Conn }{}, "nil": nil, "pq": pq.Conn(), "pgx": &stdlib.Conn{}} {
		t.Run("a driver that hides warnings: "+name, func(t *testing.T) { p.blind(t, below) })
	}
}

// disguised is a connector whose connections claim to wrap below.
type disguised struct {
	driver.Connector
	below driver.Conn
}

type disguisedConn struct {
	driver.Conn
	driver.ExecerContext
	below driver.Conn
}

func (d disguised) Connect(ctx Context) (driver.Conn, error) {
	conn, err := d.Connector.Connect(ctx)
	execer, _ := conn.(driver.ExecerContext)
	return &disguisedConn{conn, execer, d.below}, err
}

func (d *disguisedConn) Raw() driver.Conn { return d.below }

func (p *primary) blind(t *testing.T, below driver.Conn) {
	onlyWithPostgres(t)
	connector := must(p.Driver().(driver.DriverContext).OpenConnector(p.owner))
	db := triumvir.Wrap(sql.OpenDB(disguised{connector, below}))
	t.Cleanup(func() { db.Close() })
	stop := p.cancelWaits(t)
	own := withoutIdentities(t, triumvir.Config{Databases: map[string]any{"orders": db}})
	ctx, order := workingWith(t, own, local(returning(nil, nil)))
	saga := must(order.Start(ctx, "1", nil))
	staysUnconfirmed(t, saga, "Use pgx or lib/pq")
	stop()
	reaches(t, saga, "done")
}

// eachWarned has each way to a driver that shows a cancelled wait.
func eachWarned(t *testing.T, test func(*testing.T, libraries.Library)) {
	for _, library := range libraries.All {
		if name := library.Name; name == "sql" || name == "pgx" || name == "gorm" || name == "pq" {
			t.Run(library.Name, func(t *testing.T) { test(t, library) })
		}
	}
}

func (p *primary) localSteps(t *testing.T) {
	_, config := ordersWith(t, libraries.All[0], p.owner)
	ctx, order := workingWith(t, withoutIdentities(t, config), local(returning(nil, nil)))
	reaches(t, must(order.Start(ctx, "creates the table", nil)), "done")
	must(p.Exec("grant select, insert, delete on triumvir_step to narrow"))
	must(p.Exec("grant select, insert on t to narrow"))
	eachWarned(t, func(t *testing.T, library libraries.Library) {
		for end, result := range map[string]error{"done": nil, "undone": triumvir.Refuse("no")} {
			stop, r := p.cancelWaits(t), newRow()
			orders, config := ordersWith(t, library, p.narrow)
			ctx, order := workingWith(t, withoutIdentities(t, config), local(func(ctx Context, _ *Attempt) (any, error) {
				return nil, cmp.Or(orders.Write(ctx, r.n()), result)
			}))
			saga := must(order.Start(ctx, "1", nil))
			staysUnconfirmed(t, saga, "standby server may lack")
			stop()
			reaches(t, saga, end)
			equal(t, p.QueryRow(r.query()).Scan(new(int)) == nil, result == nil)
		}
	})
}

// withoutIdentities returns a client that takes any server for the participant orders. It must prepare nothing.
func withoutIdentities(t *testing.T, config triumvir.Config) *triumvir.Client {
	return throughGateway(t, config, func(p passage) (int, string) {
		status, body := p.forward()
		return status, strings.ReplaceAll(body, `"identity"`, `"hidden"`)
	})
}

func (p *primary) once(t *testing.T) {
	once := triumvir.Once("packer", "1")
	delivery := func(t *testing.T, library libraries.Library, dsn string) func() error {
		_, config := ordersWith(t, library, dsn)
		own := withoutIdentities(t, config)
		return func() error {
			return own.Begin(t.Context(), "", func(ctx Context, txn *Transaction) error {
				return txn.In(ctx, "orders", func(Context) error { return errOutOfStock }, once)
			})
		}
	}
	fails(t, delivery(t, libraries.All[0], p.owner)(), errOutOfStock, "") // It creates the table.
	must(p.Exec("grant select, insert on triumvir_received to narrow"))
	must(p.Exec("insert into triumvir_received values ('packer', '1', " + either("now())", "'', now())")))
	confirms := func(t *testing.T, deliver func() error) {
		stop := p.cancelWaits(t)
		// A cancel that comes late can hit another statement.
		until(t, "the confirmation has failed", func() bool {
			err := deliver()
			if errors.Is(err, triumvir.ErrAlreadyDone) {
				t.Fatal("the row was believed")
			}
			return errors.Is(err, triumvir.ErrConflict) && strings.Contains(err.Error(), "standby server may lack")
		})
		stop()
		fails(t, deliver(), triumvir.ErrAlreadyDone, "packer")
	}
	eachWarned(t, func(t *testing.T, library libraries.Library) { confirms(t, delivery(t, library, p.narrow)) })
}
