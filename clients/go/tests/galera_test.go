package tests

import (
	"cmp"
	"database/sql"
	"os"
	"os/exec"
	"os/user"
	"strings"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/libraries"
)

// startMariaDB runs a server with these options. It returns a pool and the DSN of a database with the table t.
func startMariaDB(t *testing.T, options ...string) (*sql.DB, string) {
	if !isMySQL || !isMariaDB() {
		t.Skip("this belongs to the run with MariaDB")
	}
	directory := must(os.MkdirTemp("", "galera")) // The path of a socket must be short.
	t.Cleanup(func() { os.RemoveAll(directory) })
	ok(t, cmp.Or(os.Mkdir(directory+"/mysql", 0o700), os.Mkdir(directory+"/orders", 0o700)))
	program, _ := exec.LookPath("mariadbd")
	server := exec.Command(cmp.Or(program, "/usr/sbin/mariadbd"), "--no-defaults", "--datadir="+directory,
		"--socket="+directory+"/socket", "--user="+must(user.Current()).Username, "--skip-networking", "--skip-grant-tables",
		"--innodb-log-file-size=8M", "--binlog-format=row")
	server.Args = append(server.Args, options...)
	var log strings.Builder
	server.Stderr = &log
	ok(t, server.Start())
	dsn, isUp := "root@unix("+directory+"/socket)/orders", false
	auditor := must(sql.Open("mysql", dsn))
	t.Cleanup(func() {
		auditor.Close()
		server.Process.Kill()
		if server.Wait(); !isUp {
			t.Log(log.String())
		}
	})
	until(t, "the server is ready", func() bool { isUp = errorOf(auditor.Exec("create table t (n int)")) == nil; return isUp })
	return auditor, dsn
}

func TestLocalStepsOnGalera(t *testing.T) {
	auditor, dsn := startMariaDB(t, "--wsrep-on", "--wsrep-provider=/usr/lib/galera/libgalera_smm.so",
		"--wsrep-cluster-address=gcomm://", "--wsrep-node-address=127.0.0.1",
		"--wsrep-provider-options=gmcast.listen_addr=tcp://127.0.0.1:0;gcache.size=1M")
	fails(t, errorOf(auditor.Exec("xa start 'a'")), nil, "1235")
	localStepsWithoutXA(t, auditor, dsn, true)
}

// Proves: such a server gets no XA COMMIT, which its crash would take back, and the steps stay all or nothing.
func TestLocalStepsWithABinaryLog(t *testing.T) {
	auditor, dsn := startMariaDB(t, "--log-bin")
	localStepsWithoutXA(t, auditor, dsn, false)
	var name, commits string
	ok(t, auditor.QueryRow("show global status like 'Com_xa_commit'").Scan(&name, &commits))
	equal(t, commits, "0")
}

func localStepsWithoutXA(t *testing.T, auditor *sql.DB, dsn string, isGalera bool) {
	orders, config := ordersWith(t, libraries.All[0], dsn)
	own := withoutIdentities(t, config)
	commit := func(ctx Context) error { return orders.Exec(ctx, "execute immediate 'commit'") }
	// A change of the schema aborts all transactions that use the table, as a write on another node does.
	conflict := func(a *Attempt) {
		if a.Failures() == 0 {
			must(auditor.Exec("alter table t comment 'changed'"))
		}
	}
	for name, c := range map[string]struct {
		state          string
		rows, failures int
		then           func(Context, *Attempt) error
	}{
		"success":            {"done", 1, 0, func(Context, *Attempt) error { return nil }},
		"refusal":            {"undone", 0, 0, func(Context, *Attempt) error { return triumvir.Refuse("no") }},
		"cancel":             {"undone", 0, 0, func(Context, *Attempt) error { return triumvir.Later(time.Hour) }},
		"commit":             {"stuck", 1, 1, func(ctx Context, _ *Attempt) error { return commit(ctx) }},
		"commit and error":   {"stuck", 1, 1, func(ctx Context, _ *Attempt) error { return cmp.Or(commit(ctx), errOutOfStock) }},
		"commit and refusal": {"stuck", 1, 1, func(ctx Context, _ *Attempt) error { return cmp.Or(commit(ctx), triumvir.Refuse("no")) }},
		"change of the schema": {"done", 1, 1, func(ctx Context, a *Attempt) error {
			if a.Failures() == 0 {
				_ = orders.Exec(ctx, "create table late (n int)")
			}
			return nil
		}},
		"hidden rollback": {"stuck", 0, 1, func(ctx Context, _ *Attempt) error {
			return cmp.Or(orders.Exec(ctx, "execute immediate 'rollback'"), orders.Write(ctx, -1))
		}},
		"conflict at the end": {"done", 1, 1, func(_ Context, a *Attempt) error { conflict(a); return nil }},
		"ignored conflict":    {"done", 1, 1, func(ctx Context, a *Attempt) error { conflict(a); orders.Write(ctx, 0); return nil }},
		"conflict in a savepoint": {"done", 1, 1, func(ctx Context, a *Attempt) error {
			return orders.Inner(ctx, func(Handle) error { conflict(a); return nil })
		}},
	} {
		if !isGalera && strings.Contains(name, "conflict") {
			continue
		}
		t.Run(name, func(t *testing.T) {
			r, began := newRow(), make(chan bool, 100)
			ctx, order := workingWith(t, own, local(func(ctx Context, a *Attempt) (any, error) {
				began <- true
				return nil, cmp.Or(orders.Write(ctx, r.n()), c.then(ctx, a))
			}))
			saga := must(order.Start(ctx, "1", nil))
			if name == "cancel" {
				until(t, "the step has begun", func() bool { return len(began) > 0 })
				must(saga.Cancel(ctx))
			}
			end := reaches(t, saga, c.state)
			var rows int
			ok(t, auditor.QueryRow("select count(*) from t where n in (-1, "+r.text()+")").Scan(&rows))
			equal(t, []any{rows, len(end.Failed), strings.Contains(end.Stuck, "may be committed")}, []any{c.rows, c.failures, c.state == "stuck"})
		})
	}
}
