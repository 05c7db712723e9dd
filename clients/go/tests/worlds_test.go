package tests

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirtest"
)

// A world is a shop with the cluster, or with the test server.
type world struct {
	*shop
	ctx Context
}

// inCluster is for tests that use the databases, which are participants of the cluster.
func inCluster(t *testing.T) world { return world{plainShop(t), limited(t)} }

// inBothWorlds is for tests that do not depend on the database.
func inBothWorlds(t *testing.T, test func(*testing.T, world)) {
	onlyWithPostgres(t)
	t.Parallel()
	t.Run("cluster", func(t *testing.T) { test(t, inCluster(t)) })
	t.Run("server", func(t *testing.T) {
		s := plainShop(t)
		s.Client = triumvirtest.NewServer(t).Client(s.config().Databases)
		test(t, world{s, limited(t)})
	})
}

func (w world) kind(steps ...triumvir.AnyStep) *triumvir.Saga {
	_, kind := workingWith(w.t, w.Client, steps...)
	return kind
}

func (w world) reaches(saga *triumvir.SagaHandle, state string) triumvir.SagaDescription {
	w.t.Helper()
	return reaches(w.t, saga, state)
}

func (w world) start(kind *triumvir.Saga, key string) *triumvir.SagaHandle {
	return must(kind.Start(w.ctx, key, nil))
}

// A diary has what functions have seen. It leaves out an entry that repeats the last, as a further attempt does.
type diary struct {
	mu      sync.Mutex
	entries []string
}

func (d *diary) note(words ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.entries = slices.Compact(append(d.entries, strings.TrimSpace(fmt.Sprintln(words...))))
}

func (d *diary) all() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.entries)
}

func choosing(name string, choose func(*Attempt) error) triumvir.Step {
	return triumvir.Step{Name: name, Do: func(_ Context, a *Attempt) (any, error) { return name, choose(a) }}
}

func earlier[T any](a *Attempt, step string) (result T) {
	must(0, a.ResultOf(step, &result))
	return result
}

func compact(text json.RawMessage) string { return string(must(json.Marshal(text))) }
