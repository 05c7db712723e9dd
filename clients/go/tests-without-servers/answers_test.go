package tests

// Runs the scripted answers that all packages share. The file explains itself.

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/tuning"
)

type scriptedAnswer struct {
	Status      int
	Location    string
	Body        any
	Cut, Silent bool
}

type script struct {
	t       *testing.T
	answers map[string]scriptedAnswer
	part    triumvir.Part
	ended   chan struct{}

	mu             sync.Mutex
	steps          [][]string
	runs           []string
	server, commit string // of the last request, and the path of the last commit
}

func isOptional(step []string) bool { return slices.Contains(step, "any") }

func (s *script) work(_ Context, txn *Transaction) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	equal(s.t, slices.Contains(s.runs, txn.ID()), false)
	s.runs = append(s.runs, txn.ID())
	return txn.Add("stock", s.part)
}

// read returns the kind of a request, and the id for its answer.
func (s *script) read(path, body string) (kind, id string) {
	if path == "/v1/transactions" {
		return "begin", fmt.Sprintf("00000000-0001-7000-8000-%012x", newRow())
	}
	id = s.runs[len(s.runs)-1]
	if kind = strings.TrimPrefix(path, "/v1/transactions/"+id+"/"); kind != "commit" {
		equal(s.t, body, `{"participants":["stock"]}`)
		return kind, id
	}
	equal(s.t, body, fmt.Sprintf(`{"parts":[{"at":"stock",%s],"first_attempt":%q}`, must(json.Marshal(s.part))[1:], s.runs[0]))
	if s.commit == path {
		return "resend", id
	}
	s.commit = path
	return kind, id
}

func (s *script) next(kind, server string) (answer string) {
	steps := s.steps
	for len(steps) > 0 && isOptional(steps[0]) && steps[0][0] != kind {
		steps = steps[1:]
	}
	isExpected := len(steps) > 0 && steps[0][0] == kind
	if !isExpected && kind == "begin" {
		return "begun"
	}
	s.steps = steps
	defer func() { s.server = server }()
	if !isExpected || slices.Contains(s.steps[0], "elsewhere") && server == s.server {
		s.t.Errorf("got %s at %s after %s, want %v", kind, server, s.server, s.steps)
		return "forbidden"
	}
	if answer = s.steps[0][1]; !isOptional(s.steps[0]) {
		s.steps = s.steps[1:]
	}
	return answer
}

func (s *script) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == "PRI" {
		// The preface of HTTP/2: a process of another test looks for the peer that had this port before.
		panic(http.ErrAbortHandler)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	kind, id := s.read(r.URL.Path, string(must(io.ReadAll(r.Body))))
	answer := s.answers[s.next(kind, r.Host)]
	if answer.Silent {
		s.mu.Unlock()
		<-s.ended
		s.mu.Lock()
	}
	if answer.Status == 0 {
		panic(http.ErrAbortHandler)
	}
	text, _ := answer.Body.(string)
	text = strings.ReplaceAll(cmp.Or(text, string(must(json.Marshal(answer.Body)))), "$ID", id)
	if answer.Cut {
		w.Header().Set("Content-Length", fmt.Sprint(len(text)+1))
	}
	w.Header().Set("Location", answer.Location)
	w.WriteHeader(answer.Status)
	io.WriteString(w, text)
}

func TestTheSharedAnswers(t *testing.T) {
	var shared struct {
		Answers map[string]scriptedAnswer
		Cases   []struct {
			Name, Result string
			Prepared     bool
			Patience     *float64
			Hedge        float64
			Runs         int
			Steps        []string
		}
	}
	ok(t, json.Unmarshal(must(os.ReadFile("../../answers.json")), &shared))
	equal(t, len(shared.Cases) > 0, true)
	for _, c := range shared.Cases {
		t.Run(c.Name, func(t *testing.T) {
			s, config := &script{t: t, answers: shared.Answers, part: triumvir.Request(1)}, triumvir.Config{Patience: 3 * time.Minute}
			if c.Prepared {
				s.part = triumvir.Prepared()
			}
			if c.Patience != nil {
				config.Patience = max(1, time.Duration(*c.Patience*float64(time.Second)))
			}
			for _, step := range c.Steps {
				if !strings.Contains(step, "+java") {
					s.steps = append(s.steps, strings.Fields(step))
				}
			}
			for range 3 {
				server := httptest.NewServer(s)
				defer server.Close()
				config.Replicas = append(config.Replicas, server.URL)
			}
			s.ended = make(chan struct{})
			defer close(s.ended)
			defer func(usual time.Duration) { tuning.Hedge = usual }(tuning.Hedge)
			tuning.Hedge = cmp.Or(time.Duration(c.Hedge*float64(time.Second)), time.Hour)
			err := must(triumvir.New(config)).Transact(t.Context(), s.work)
			s.mu.Lock()
			defer s.mu.Unlock()
			equal(t, fmt.Sprint(slices.DeleteFunc(s.steps, isOptional)), "[]")
			equal(t, len(s.runs), c.Runs)
			equal(t, resultOf(err), c.Result)
			if unknown, is := err.(*triumvir.UnknownError); is {
				equal(t, unknown.ID, s.runs[len(s.runs)-1])
			}
		})
	}
}

func resultOf(err error) string {
	switch {
	case err == nil:
		return "committed"
	case errors.Is(err, triumvir.ErrConflict):
		return "conflict"
	case errors.Is(err, triumvir.ErrRefused):
		return "refused"
	case errors.Is(err, triumvir.ErrUnavailable):
		return "unavailable"
	case errors.Is(err, triumvir.ErrUnknown):
		return "unknown"
	}
	return err.Error()
}
