package tests

import (
	"database/sql"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// sagaExample builds a program of the manual. The result runs it, and returns what it has printed.
func sagaExample(t *testing.T, name string) func(args ...string) string {
	onlyWithPostgres(t)
	program := filepath.Join(t.TempDir(), name)
	run(t, "go", "build", "-race", "-ldflags=-s -w", "-o", program, "../../../docs/examples/sagas/go/"+name+"/main.go")
	return func(args ...string) string {
		command := exec.CommandContext(limited(t), program, args...)
		command.Env = append(os.Environ(), "TRIUMVIR_REPLICAS="+strings.Join(cluster.Replicas, ","), "GORACE=atexit_sleep_ms=0")
		command.Stderr = t.Output()
		output, err := command.Output()
		ok(t, err)
		return string(output)
	}
}

func TestTheExampleOfATransfer(t *testing.T) {
	transfer := sagaExample(t, "transfer")
	banks := map[string]*sql.DB{}
	for bank, account := range map[string]string{"north": "ann", "south": "bob"} {
		execute("orders", "drop database if exists "+bank+" with (force)", "create database "+bank)
		db := must(sql.Open("postgres", dsn(bank)))
		defer db.Close()
		must(db.Exec("create table accounts (name text primary key, balance int not null); insert into accounts values ('" + account + "', 100)"))
		banks[bank] = db
	}
	equal(t, transfer("1", "ann", "bob"), "done\n")
	equal(t, transfer("1", "ann", "bob"), "done\n")
	equal(t, transfer("2", "ann", "nobody"), "undone\n")
	for bank, want := range map[string]int{"north": 70, "south": 130} {
		var balance int
		ok(t, banks[bank].QueryRow("select balance from accounts").Scan(&balance))
		equal(t, balance, want)
	}
}

func TestTheExampleOfChildren(t *testing.T) {
	t.Parallel()
	contains(t, sagaExample(t, "fanout")(), `^done \["label for book", ?"label for lamp", ?"label for mug"\]\nundone\n$`)
	equal(t, must(client.Saga("parcel").Handle("2-0").Describe(t.Context())).State, "undone")
}

func TestTheExampleOfAHeartbeat(t *testing.T) {
	t.Parallel()
	contains(t, sagaExample(t, "heartbeat")(), `(?s)^beginning at part 0\n.*beginning at part [1-9]\d*\ndone "holiday.mp4"\n$`)
}

func TestTheExampleOfPolling(t *testing.T) {
	t.Parallel()
	contains(t, sagaExample(t, "polling")(), `^not ready\nnot ready\n(ready at https://exports.example/job-.*\n)+done\n$`)
}
