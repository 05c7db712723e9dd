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

// startGalera runs a Galera cluster with one node. It returns a pool and the DSN of a database with the table t.
func startGalera(t *testing.T) (*sql.DB, string) {
	if !isMySQL || !isMariaDB() {
		t.Skip("this belongs to the run with MariaDB")
	}
	directory := must(os.MkdirTemp("", "galera")) // The path of a socket must be short.
	t.Cleanup(func() { os.RemoveAll(directory) })
	ok(t, cmp.Or(os.Mkdir(directory+"/mysql", 0o700), os.Mkdir(directory+"/orders", 0o700)))
	program, _ := exec.LookPath("mariadbd")
	server := exec.Command(cmp.Or(program, "/usr/sbin/mariadbd"), "--no-defaults", "--datadir="+directory,
		"--socket="+directory+"/socket", "--user="+must(user.Current()).Username, "--skip-networking", "--skip-grant-tables",
		"--innodb-log-file-size=8M", "--binlog-format=row", "--wsrep-on", "--wsrep-provider=/usr/lib/galera/libgalera_smm.so",
		"--wsrep-cluster-address=gcomm://", "--wsrep-node-address=127.0.0.1",
		"--wsrep-provider-options=gmcast.listen_addr=tcp://127.0.0.1:0;gcache.size=1M")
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
	until(t, "Galera is ready", func() bool { isUp = errorOf(auditor.Exec("create table t (n int)")) == nil; return isUp })
	fails(t, errorOf(auditor.Exec("xa start 'a'")), nil, "1235")
	return auditor, dsn
}

func TestLocalStepsOnGalera(t *testing.T) {
	auditor, dsn := startGalera(t)
	orders, config := ordersWith(t, libraries.All[0], dsn)
	own := withoutIdentities(t, config)
	commit := func(ctx Context) error { return orders.Exec(ctx, "create table if not exists late (n int)") }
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
		"success":             {"done", 1, 0, func(Context, *Attempt) error { return nil }},
		"refusal":             {"undone", 0, 0, func(Context, *Attempt) error { return triumvir.Refuse("no") }},
		"cancel":              {"undone", 0, 0, func(Context, *Attempt) error { return triumvir.Later(time.Hour) }},
		"commit":              {"stuck", 1, 1, func(ctx Context, _ *Attempt) error { return commit(ctx) }},
		"commit and error":    {"stuck", 1, 1, func(ctx Context, _ *Attempt) error { return cmp.Or(commit(ctx), errOutOfStock) }},
		"commit and refusal":  {"stuck", 1, 1, func(ctx Context, _ *Attempt) error { return cmp.Or(commit(ctx), triumvir.Refuse("no")) }},
		"conflict at the end": {"done", 1, 1, func(_ Context, a *Attempt) error { conflict(a); return nil }},
		"ignored conflict":    {"done", 1, 1, func(ctx Context, a *Attempt) error { conflict(a); orders.Write(ctx, 0); return nil }},
		"conflict in a savepoint": {"done", 1, 1, func(ctx Context, a *Attempt) error {
			return orders.Inner(ctx, func(Handle) error { conflict(a); return nil })
		}},
	} {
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
			ok(t, auditor.QueryRow("select count(*) from t where n = "+r.text()).Scan(&rows))
			equal(t, []any{rows, len(end.Failed), strings.Contains(end.Stuck, "may be committed")}, []any{c.rows, c.failures, c.state == "stuck"})
		})
	}
}
