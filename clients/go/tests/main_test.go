// These tests need a database server. They share one cluster, and are a module of their own, which has the drivers.
// The files shared_*_test.go are links into ../tests-without-servers.
package tests

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/tuning"
	"triumvir.dev/triumvir/tests/internal/libraries"
	"triumvir.dev/triumvir/triumvirtest"
)

var (
	isMySQL   = libraries.IsMySQL
	databases = []string{"orders", "stock"}
	auditors  = map[string]*sql.DB{}
	cluster   *triumvirtest.LocalCluster
	client    *triumvir.Client
)

func TestMain(m *testing.M) {
	if !isMySQL && os.Getenv("PGHOST") == "" {
		log.Fatal("the tests need a server with the databases orders and stock: set PGHOST, PGPORT and PGUSER, or MYSQL_TCP_PORT")
	}
	if os.Getenv(victim) != "" {
		orderAsVictim()
		return
	}
	if os.Getenv(workerVictim) != "" {
		workAsVictim()
		return
	}
	service := httptest.NewServer(http.HandlerFunc(payments))
	defer service.Close()
	participants := map[string]string{"keys": "kv", "payments": service.URL}
	for _, name := range databases {
		auditors[name] = must(sql.Open(either("postgres", "mysql"), dsn(name)))
		execute(name, "drop table if exists t, late, exact, effects, triumvir_step", "create table t (n int primary key)",
			"create table effects (saga varchar(200), is_undo boolean)")
		participants[name] = os.ExpandEnv(either("postgres://$PGUSER@$PGHOST:$PGPORT/", "mysql://app@127.0.0.1:$MYSQL_TCP_PORT/")) + name
	}
	cluster = must(triumvirtest.StartLocalCluster(context.Background(), participants))
	defer func() { must(0, cluster.Close()) }()
	client = must(triumvir.New(triumvir.Config{Replicas: cluster.Replicas}))
	slog.SetDefault(slog.New(slog.DiscardHandler))
	if canCarry() {
		awaitOffers()
	}
	tuning.PoolTimeout = patientPools
	m.Run()
	workers.Wait()
}

// No test gives up on a pool because the machine is slow.
const patientPools = time.Minute

// hastily calls f, which waits for a pool in vain.
func hastily(f func() error) error {
	defer func() { tuning.PoolTimeout = patientPools }()
	tuning.PoolTimeout = time.Millisecond
	return f()
}

func either[T any](postgres, mysql T) T { return libraries.Either(postgres, mysql) }
func dsn(database string) string        { return libraries.DSN(database) }

func onlyWithPostgres(t *testing.T) {
	if isMySQL {
		t.Skip("this belongs to the run with PostgreSQL")
	}
}

func execute(database string, statements ...string) {
	for _, statement := range statements {
		must(auditors[database].Exec(statement))
	}
}

func hasRow(database, query string, args ...any) bool {
	rows := must(auditors[database].Query(query, args...))
	defer rows.Close()
	return must(rows.Next(), rows.Err())
}

// settle waits until nothing is prepared. The cluster answers an abort before the databases have rolled back.
func settle(t *testing.T) {
	t.Helper()
	until(t, "nothing is prepared", func() bool { return !hasRow("orders", either("table pg_prepared_xacts", "xa recover")) })
}

func (r row) text() string   { return fmt.Sprint(int64(r)) }
func (r row) insert() string { return fmt.Sprintf("insert into t values (%d)", r) }
func (r row) query() string  { return fmt.Sprintf("select n from t where n = %d", r) }

func (r row) isIn(t *testing.T, want ...string) {
	t.Helper()
	settle(t)
	var got []string
	for _, name := range databases {
		if hasRow(name, r.query()) {
			got = append(got, name)
		}
	}
	equal(t, got, want)
}

func (r row) isEverywhere(t *testing.T) { t.Helper(); r.isIn(t, databases...) }
func (r row) isNowhere(t *testing.T)    { t.Helper(); r.isIn(t) }

func (p passage) forward() (int, string) {
	request := must(http.NewRequest(p.Method, "http://"+cluster.Replicas[0]+p.RequestURI, bytes.NewReader(p.body)))
	request.Header = p.Header
	response := must(http.DefaultClient.Do(request))
	defer response.Body.Close()
	return response.StatusCode, string(must(io.ReadAll(response.Body)))
}
