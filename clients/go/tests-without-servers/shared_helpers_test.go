package tests

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"reflect"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"triumvir.dev/triumvir"
)

type (
	Context     = context.Context
	Transaction = triumvir.Transaction
	Attempt     = triumvir.Attempt
)

var errOutOfStock = errors.New("out of stock")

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

func contains(t *testing.T, text, pattern string) {
	t.Helper()
	fails(t, errors.New(text), nil, pattern)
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

// A row is a number in the table t. Each test has its own.
type row int64

var lastRow atomic.Int64

func newRow() row { return row(lastRow.Add(1)) }

// A passage is a request at a gateway.
type passage struct {
	*http.Request
	call string // the end of its path
	body []byte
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

func putKey(_ Context, txn *Transaction) error {
	return txn.Add("keys", triumvir.Operations(triumvir.Operation{"put": {"key": txn.ID(), "value": []byte{0, 255}}}))
}

func run(t *testing.T, program string, args ...string) string {
	output, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", program, err, output)
	}
	return string(output)
}

func write(file, content string) { must(0, os.WriteFile(file, []byte(content), 0o600)) }
