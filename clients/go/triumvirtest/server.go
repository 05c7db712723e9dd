// Package triumvirtest runs Triumvir for the tests of applications. Most tests need only [NewServer].
package triumvirtest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"sync"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/jsontext"
	"triumvir.dev/triumvir/internal/ledger"
)

// A Server is `triumvir test-server`: the real engine in memory, with a clock that the test can move. It has no TLS
// and takes no token, so TRIUMVIR_TOKEN_FILE is unset in this process while it runs.
type Server struct {
	Replicas []string // its HTTP address, for triumvir.Config
	// Patience is the real time without progress after which Advance gives up: by default 30 seconds, and at most 10 minutes.
	Patience time.Duration

	t    testing.TB
	held *ledger.Ledger
}

// NewServer starts a server that runs until the end of the test, and then rolls back what is left prepared. It needs
// triumvir in PATH. A test that fails gets the server's log.
func NewServer(t testing.TB, options ...Option) *Server {
	t.Helper()
	t.Cleanup(hideToken())
	var p process
	var ready struct{ HTTP string }
	line, err := p.start(context.Background(), t.TempDir(), exec.Command("triumvir", "test-server"), options)
	if err = cmp.Or(err, json.Unmarshal(line, &ready)); err != nil {
		t.Fatal("triumvirtest: the server does not start:", errors.Join(err, p.stop()))
	}
	held := ledger.New()
	ledger.Servers.Store(ready.HTTP, held)
	t.Cleanup(func() {
		ledger.Servers.Delete(ready.HTTP)
		for _, id := range held.Unfinished() {
			_ = held.End(id, false) // The test may have rolled back its transaction already.
		}
		if err := p.stop(); err != nil {
			t.Error("triumvirtest: the server has failed:", err)
		}
		if t.Failed() && p.log() != "" {
			t.Log(p.log())
		}
	})
	return &Server{Replicas: []string{ready.HTTP}, t: t, held: held}
}

// Client returns a client of the server, with the Databases of a [triumvir.Config]. It ignores TRIUMVIR_CREDENTIALS.
func (s *Server) Client(databases map[string]any) *triumvir.Client {
	s.t.Helper()
	transport := &http.Transport{MaxIdleConnsPerHost: 256}
	s.t.Cleanup(transport.CloseIdleConnections)
	client, err := triumvir.New(triumvir.Config{Replicas: s.Replicas, Databases: databases, Transport: transport})
	if err != nil {
		s.t.Fatal(err)
	}
	return client
}

// Work runs a worker in the background until the test ends, or until stop is called. Both wait for its running steps.
// If the worker returns an error, the test fails.
func (s *Server) Work(kind *triumvir.Saga, plan triumvir.Plan) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := kind.Work(ctx, plan); err != nil {
			s.t.Error("triumvirtest: a worker has stopped:", err)
		}
	})
	stop = func() { cancel(); running.Wait() }
	s.t.Cleanup(stop)
	return stop
}

// Advance lets the sagas' clock skip this time, from one timer to the next, and returns its new time. Before each jump,
// and at the end, it waits until no step is due or running. So zero lets the workers finish. At the end, it also
// waits for the steps' functions for OnCommit.
//
// It waits only for these kinds of sagas, if there are any. If a step stays due, the test fails with its last error.
func (s *Server) Advance(by time.Duration, kinds ...string) time.Time {
	s.t.Helper()
	for ; ; by = 0 {
		// A function for OnCommit can make more steps due.
		if now := s.move(by, kinds); !s.finishSteps() {
			return now
		}
	}
}

// finishSteps reports whether functions for OnCommit have run.
func (s *Server) finishSteps() bool {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), max(s.Patience, 30*time.Second))
	defer cancel()
	_, err := s.held.Commits.Wait(ctx)
	hasRun, failure := s.held.Hooks.Wait(ctx)
	if err != nil || failure != nil {
		s.t.Fatal("triumvirtest: the commit of a step, or its function for OnCommit, does not end")
	}
	return hasRun
}

func (s *Server) move(by time.Duration, kinds []string) time.Time {
	s.t.Helper()
	body := map[string]any{"advance_millis": by.Milliseconds()}
	if kinds != nil {
		body["kinds"] = kinds
	}
	if s.Patience != 0 {
		body["wait_millis"] = s.Patience.Milliseconds()
	}
	// The request is not idempotent, so it does not go through the retries of a client.
	once := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := once.Post("http://"+s.Replicas[0]+"/v1/clock", "application/json", bytes.NewReader(jsontext.Must(body)))
	var answer struct {
		NowMillis      int64 `json:"now_millis"`
		Reason, Detail string
	}
	if err == nil {
		defer response.Body.Close()
		if err = json.NewDecoder(response.Body).Decode(&answer); response.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s (%s)", answer.Detail, cmp.Or(answer.Reason, response.Status))
		}
	}
	if err != nil {
		s.t.Fatal("triumvirtest: the clock cannot advance:", err)
	}
	return time.UnixMilli(answer.NowMillis)
}

// Skip is [Server.Advance] without waiting for any step, as if all workers were down.
func (s *Server) Skip(by time.Duration) time.Time {
	s.t.Helper()
	return s.move(by, []string{})
}
