// Runs the random programs of tests/clients/careless/run.py, which describes them.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/libraries"
)

const poolSize = 4

var (
	errThrown   = errors.New("thrown")
	errConflict = errors.New("conflict")
)

type op struct {
	Op, Database, Text string
	N                  int64
	Body               []op
	Bodies             [][]op
}

type result struct {
	Outcome  string `json:"outcome"`
	Attempts int64  `json:"attempts"`
	Error    string `json:"error,omitempty"`
}

type stack struct {
	client    *triumvir.Client
	databases map[string]libraries.Database
}

func main() {
	var offered []map[string]any
	for _, library := range libraries.All {
		offered = append(offered, map[string]any{"name": library.Name, "lacks": []string{}})
	}
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	check(output.Encode(map[string]any{"stacks": offered}))
	stacks := map[string]*stack{}
	for {
		var request struct {
			Stack    string
			Programs [][]op
		}
		err := input.Decode(&request)
		if err == io.EOF {
			return
		}
		if check(err); stacks[request.Stack] == nil {
			stacks[request.Stack] = open(request.Stack)
		}
		results := make([]result, len(request.Programs))
		var group sync.WaitGroup
		for i, program := range request.Programs {
			group.Go(func() { results[i] = stacks[request.Stack].transact(program) })
		}
		group.Wait()
		check(output.Encode(map[string]any{"results": results}))
	}
}

func open(name string) *stack {
	s, registered := &stack{databases: map[string]libraries.Database{}}, map[string]any{}
	for _, library := range libraries.All {
		for _, database := range []string{"orders", "stock"} {
			if library.Name == name {
				s.databases[database] = library.Open(libraries.DSN(database), poolSize)
				registered[database] = s.databases[database].Registered
			}
		}
	}
	var err error
	s.client, err = triumvir.New(triumvir.Config{
		Databases: registered, Logger: slog.New(slog.DiscardHandler),
		RetryOn: func(err error) bool { return errors.Is(err, errConflict) },
	})
	check(err)
	return s
}

func (s *stack) transact(program []op) (r result) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	err := s.client.Transact(ctx, func(ctx context.Context, t *triumvir.Transaction) error {
		r.Attempts++
		return (&attempt{stack: s, t: t, number: r.Attempts - 1, cancel: cancel}).run(ctx, libraries.Handle{}, program)
	})
	switch {
	case err == nil:
		r.Outcome = "committed"
	case errors.Is(err, triumvir.ErrUnknown):
		r.Outcome, r.Error = "unknown", err.Error()
	default:
		r.Outcome, r.Error = "failed", err.Error()
	}
	return r
}

type attempt struct {
	*stack
	t      *triumvir.Transaction
	number int64
	cancel func()
	late   atomic.Pointer[func(n int64) error] // writes through the block that has ended last
}

func (a *attempt) run(ctx context.Context, h libraries.Handle, body []op) error {
	for _, o := range body {
		if err := a.do(ctx, h, o); err != nil {
			return err
		}
	}
	return nil
}

func (a *attempt) do(ctx context.Context, h libraries.Handle, o op) error {
	switch o.Op {
	case "at":
		return a.t.In(ctx, o.Database, func(ctx context.Context) error {
			h := a.databases[o.Database].Handle
			late := func(n int64) error { return h.Write(ctx, n) }
			defer a.late.Store(&late)
			return a.run(ctx, h, o.Body)
		})
	case "write":
		return h.Write(ctx, o.N+a.number)
	case "sql":
		return h.Exec(ctx, o.Text)
	case "inner":
		return h.Inner(ctx, func(h libraries.Handle) error { return a.run(ctx, h, o.Body) })
	case "nested":
		return a.client.Transact(ctx, func(ctx context.Context, _ *triumvir.Transaction) error { return a.run(ctx, h, o.Body) })
	case "try":
		_ = a.run(ctx, h, o.Body)
	case "throw":
		return errThrown
	case "conflict":
		if a.number == 0 {
			return errConflict
		}
	case "stray":
		return a.databases[o.Database].Write(ctx, o.N+a.number)
	case "late":
		if late := a.late.Load(); late != nil {
			return (*late)(o.N + a.number)
		}
		return errThrown
	case "parallel":
		ends := make(chan error)
		for _, body := range o.Bodies {
			a.t.Go(ctx, func(ctx context.Context) error { ends <- a.run(ctx, h, body); return nil })
		}
		var first error
		for range o.Bodies {
			first = cmp.Or(first, <-ends)
		}
		return first
	case "cancel":
		a.cancel()
	default:
		log.Fatal("unknown op ", o.Op)
	}
	return nil
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
