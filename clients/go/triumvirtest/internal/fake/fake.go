// Package fake is the engine of triumvirtest.Fake, which documents the exported names. It gets no new features.
package fake

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/ledger"
)

type Fake struct {
	*fakeCluster
	client *triumvir.Client
}

type Commit struct {
	ID    string
	Parts map[string]map[string]json.RawMessage
}

type Point int

const (
	AtBegin Point = iota
	AtPrepare
	AtCommit
	AtAnswer
)

// New is called by triumvirtest.NewFake.
func New(t testing.TB) (*Fake, *triumvir.Client) {
	t.Helper()
	f := &fakeCluster{
		fields:   []string{"prepared", "sql", "publish", "request", "operations"},
		failures: map[Point][]error{}, outcomes: map[string]triumvir.Outcome{}, ledger: ledger.New(),
		kinds: map[string]*kind{}, onIdle: map[string]func(){}, t: t,
		now: time.Now().UnixMilli(),
	}
	client, err := triumvir.New(triumvir.Config{Transport: f})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, id := range f.ledger.Unfinished() {
			f.abort(id)
		}
	})
	return &Fake{f, client}, client
}

func (f *Fake) Fail(at Point, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failures[at] = append(f.failures[at], err)
}

func (f *Fake) Allow(fields ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fields = append(f.fields, fields...)
}

func (f *Fake) Committed() []Commit {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.committed)
}

func (f *Fake) Started() map[string]json.RawMessage {
	f.mu.Lock()
	defer f.mu.Unlock()
	started := map[string]json.RawMessage{}
	for _, s := range f.sagas {
		if f.hasStarted(s) {
			started[s.name] = s.Input
		}
	}
	return started
}

// fakeCluster is the side that the client uses.
type fakeCluster struct {
	t         testing.TB
	mu        sync.Mutex
	fields    []string
	begun     int
	committed []Commit
	relayed   []Row
	later     []laterRow // in the order in which they were written
	failures  map[Point][]error
	outcomes  map[string]triumvir.Outcome
	ledger    *ledger.Ledger
	sagas     []*saga // in the order of their starts
	kinds     map[string]*kind
	onIdle    map[string]func() // by the name of the worker
	now       int64             // in Unix milliseconds
	claimed   int               // how many plans and attempts workers have given or taken
}

type fakeStart struct {
	Input       json.RawMessage
	Transaction string
}

type document = map[string]any

func (f *fakeCluster) commit(id string, parts []map[string]json.RawMessage) error {
	commit := Commit{id, map[string]map[string]json.RawMessage{}}
	for _, part := range parts {
		commit.Parts[strings.Trim(string(part["at"]), `"`)] = part
		delete(part, "at")
	}
	err := f.check(commit)
	if err == nil {
		err = f.ledger.End(id, true)
	}
	if err != nil {
		f.abort(id)
	} else {
		f.outcomes[id], f.committed = triumvir.Committed, append(f.committed, commit)
		f.endSignals(id)
	}
	if errors.Is(err, triumvir.ErrUnknown) || err == nil && f.reach(AtAnswer) != nil {
		return &triumvir.UnknownError{ID: id}
	}
	return err
}

// check refuses what a cluster would refuse.
func (f *fakeCluster) check(commit Commit) error {
	if f.outcomes[commit.ID] == triumvir.Aborted {
		return refused("transaction %s is aborted", commit.ID)
	}
	for _, name := range f.ledger.Held(commit.ID) {
		if commit.Parts[name]["prepared"] == nil {
			return refused("work is prepared at %s, but the transaction lacks Add(%[1]q, triumvir.Prepared())", name)
		}
	}
	for name, part := range commit.Parts {
		for field := range part {
			if !slices.Contains(f.fields, field) {
				return refused("%s: unknown field %q. If the participant is your own, call Fake.Allow", name, field)
			}
		}
	}
	if err := f.checkSignals(commit.ID); err != nil {
		return err
	}
	return f.reach(AtCommit)
}

func (f *fakeCluster) abort(id string) {
	_ = f.ledger.End(id, false) // If this fails, the connection is closed.
	f.outcomes[id] = triumvir.Aborted
	f.endSignals(id)
	f.sagas = slices.DeleteFunc(f.sagas, func(s *saga) bool { return s.Transaction == id })
}

func (f *fakeCluster) reach(at Point) (err error) {
	if failures := f.failures[at]; len(failures) > 0 {
		err, f.failures[at] = failures[0], failures[1:]
	}
	return err
}

// Take is for the client.
func (f *fakeCluster) Take(b *branch.Branch) (bool, error) { return f.ledger.Take(b) }

// Drop is for the client.
func (f *fakeCluster) Drop(b *branch.Branch) { f.ledger.Drop(b) }

// Hold is for the client.
func (f *fakeCluster) Hold(b *branch.Branch, end func(commit bool) error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.outcomes[b.Txn] != "" || slices.Contains(f.ledger.Held(b.Txn), b.Participant) {
		return refused("transaction %s has ended, or has its work at %s already", b.Txn, b.Participant)
	}
	if err := f.reach(AtPrepare); err != nil {
		return err
	}
	return f.ledger.Hold(b, end)
}

const (
	codeUnknownSaga  = "TV0063"
	codeSagaConflict = "TV0064"
	codeNotNow       = "TV0065"
)

func refused(format string, args ...any) error { return refusedWith("", format, args...) }

func refusedWith(code, format string, args ...any) error {
	return &triumvir.RefusedError{Code: code, Reason: fmt.Sprintf(format, args...)}
}
