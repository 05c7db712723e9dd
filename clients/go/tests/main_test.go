// The tests of the whole module. They share one cluster, and are a module of their own, which has the drivers.
package tests

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"reflect"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/tuning"
	"triumvir.dev/triumvir/tests/internal/libraries"
	"triumvir.dev/triumvir/triumvirtest"
)

type (
	Context     = context.Context
	Transaction = triumvir.Transaction
	Attempt     = triumvir.Attempt
)

var (
	isMySQL   = libraries.IsMySQL
	databases = []string{"orders", "stock"}
	auditors  = map[string]*sql.DB{}
	cluster   *triumvirtest.LocalCluster
	client    *triumvir.Client
	workers   errgroup.Group // Each needs up to a second to stop, for which no test waits.

	errOutOfStock = errors.New("out of stock")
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
	for _, s := range stacks {
		s.connect("")
	}
	tuning.PoolTimeout = patientPools
	m.Run()
	must(0, workers.Wait())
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

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func errorOf[T any](_ T, err error) error { return err }

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// fails expects an error with this text, and of this kind unless that is nil.
func fails(t *testing.T, err, kind error, pattern string) {
	t.Helper()
	if err == nil || kind != nil && !errors.Is(err, kind) || !regexp.MustCompile(pattern).MatchString(err.Error()) {
		t.Errorf("got the error %v, want %v with %q", err, kind, pattern)
	}
}

func until(t *testing.T, what string, happened func() bool) {
	t.Helper()
	end := time.Now().Add(90 * time.Second)
	for pause := time.Millisecond; !happened(); pause = min(2*pause, 20*time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("waited in vain until", what)
		}
		time.Sleep(pause)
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

// A row is a number in the table t. Each test has its own.
type row int64

var lastRow atomic.Int64

func newRow() row            { return row(lastRow.Add(1)) }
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

// A passage is a request at a gateway.
type passage struct {
	*http.Request
	call string // the end of its path
	body []byte
}

func (p passage) forward() (int, string) {
	request := must(http.NewRequest(p.Method, "http://"+cluster.Replicas[0]+p.RequestURI, bytes.NewReader(p.body)))
	request.Header = p.Header
	response := must(http.DefaultClient.Do(request))
	defer response.Body.Close()
	return response.StatusCode, string(must(io.ReadAll(response.Body)))
}

// throughGateway returns a client whose requests handle answers.
func throughGateway(t *testing.T, config triumvir.Config, handle func(passage) (int, string)) *triumvir.Client {
	config.Replicas = []string{gateway(t, handle)}
	return must(triumvir.New(config))
}

// gateway returns the address of a server whose requests handle answers. With the status 0, the connection is cut.
func gateway(t *testing.T, handle func(passage) (int, string)) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, body := handle(passage{r, path.Base(r.URL.Path), must(io.ReadAll(r.Body))})
		if status == 0 {
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(status)
		io.WriteString(w, body)
	}))
	t.Cleanup(server.Close)
	return server.URL
}
