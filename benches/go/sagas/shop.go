package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirpgx"
)

// A step has one statement, which is not idempotent.
type step struct{ name, database, statement, audit string }

var steps = []step{
	{"reserve", "stock", "update items set taken = taken + 1 where id = mod($1::bigint, 1000)", "select sum(taken), sum(taken) from items"},
	{"pay", "orders", "insert into paid values ($1)", "select count(*), count(distinct number) from paid"},
	{"ship", "stock", "insert into shipped values ($1)", "select count(*), count(distinct number) from shipped"},
}

var (
	tables = map[string]string{
		"orders": "create table paid (number bigint)",
		"stock": "create table shipped (number bigint); create table items (id bigint primary key, taken int); " +
			"insert into items select generate_series(0, 999), 0",
	}
	quiet = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))
)

type shop struct {
	client *triumvir.Client
	pools  map[string]*pgxpool.Pool
	joined map[string]*triumvirpgx.Pool
}

func openPool(server, database string) *pgxpool.Pool {
	return must(pgxpool.New(context.Background(), fmt.Sprint(url(server, database), "&pool_max_conns=", clientsMax+4)))
}

// newShop uses the replicas whose ports are so far above the usual ones.
func newShop(above int) *shop {
	s := &shop{pools: map[string]*pgxpool.Pool{}, joined: map[string]*triumvirpgx.Pool{}}
	config := triumvir.Config{Replicas: []string{address(above + 100), address(above + 101), address(above + 102)}, Databases: map[string]any{}, Logger: quiet}
	for _, name := range databases {
		s.pools[name] = openPool(name, "postgres")
		s.joined[name] = triumvirpgx.Wrap(s.pools[name])
		config.Databases[name] = s.joined[name]
	}
	s.client = must(triumvir.New(config))
	return s
}

func (s *shop) createTables() {
	for name, pool := range s.pools {
		must(pool.Exec(context.Background(), tables[name]+`; create table seen (key text collate "C" primary key); analyze`))
	}
}

func (s *shop) audit() {
	for _, step := range steps {
		var all, distinct int64
		check(s.pools[step.database].QueryRow(context.Background(), step.audit).Scan(&all, &distinct))
		if placed := lastNumber.Load(); all != placed || distinct != placed {
			check(fmt.Errorf("%d orders were placed, but %s has happened %d times, for %d orders", placed, step.name, all, distinct))
		}
	}
}

// A kind of sagas has only steps of one kind.
type kind string

const (
	localSteps   kind = "local"
	transactions kind = "transactions"
	calls        kind = "calls"
)

func (s *shop) declare(kind kind, step step) triumvir.AnyStep {
	const timeout = time.Minute
	do := func(ctx context.Context, a *triumvir.Attempt) (_ any, err error) {
		var number int64
		if err := a.Input(&number); err != nil {
			return nil, err
		}
		if kind == calls {
			return nil, s.byHand(ctx, step, a.Key(), number)
		}
		_, err = s.joined[step.database].Exec(ctx, step.statement, number)
		return nil, err
	}
	switch kind {
	case localSteps:
		return triumvir.Local{Name: step.name, Database: step.database, Do: do, Timeout: timeout}
	case transactions:
		return triumvir.Step{Name: step.name, Do: do, Timeout: timeout}
	}
	return triumvir.Call{Name: step.name, Do: do, Timeout: timeout}
}

func (s *shop) byHand(ctx context.Context, step step, key string, number int64) error {
	return pgx.BeginFunc(ctx, s.pools[step.database], func(tx pgx.Tx) error {
		tag, err := tx.Exec(ctx, "insert into seen values ($1) on conflict do nothing", key)
		if err == nil && tag.RowsAffected() > 0 {
			_, err = tx.Exec(ctx, step.statement, number)
		}
		return err
	})
}

func (s *shop) work(ctx context.Context, kind kind) {
	plan := triumvir.Plan{Concurrency: clientsMax}
	for _, step := range steps {
		plan.Steps = append(plan.Steps, s.declare(kind, step))
	}
	check(s.client.Saga(string(kind)).Work(ctx, plan))
}

func (s *shop) place(kind kind, number int64) error {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	saga, err := s.client.Saga(string(kind)).Start(ctx, fmt.Sprint(number), number)
	if err != nil {
		return err
	}
	if end, err := saga.Wait(ctx); end != "done" {
		return fmt.Errorf("%s/%d is not done, but %q: %v", kind, number, end, err)
	}
	return nil
}

func (s *shop) side(name string, kind kind) side {
	return side{name, func() (func(int64) error, func()) {
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan bool)
		go func() { s.work(ctx, kind); close(done) }()
		return func(number int64) error { return s.place(kind, number) }, func() { cancel(); <-done }
	}}
}
