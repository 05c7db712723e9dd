package triumvirtest

import (
	"context"
	"database/sql"
	"encoding/json"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirtest/internal/fake"
)

// A Fake is a cluster inside the test's process. It is the Transport of a [triumvir.Config], which can also have
// Databases. It gets no new features: use [NewServer] in new tests.
//
// Each branch is an ordinary transaction that keeps its connection until the commit, so no database needs prepared
// transactions. The client refuses the same mistakes. Parts are recorded, but not run. Isolation levels are ignored,
// and a deferred constraint can fail after another database has committed.
//
// Sagas run without pauses between attempts: see [Fake.Run]. A step that no retry policy limits is stuck after 20
// failures, and [triumvir.SagaHandle.Wait] fails for a stuck saga. Local steps write no markers. AtOnce and
// PerSecond are ignored, and a schedule needs [Fake.Fire].
//
// The skipped pauses count towards a Deadline. No attempt is ever taken back. The fake refuses what feature level 11 and
// later ones have added. Time passes only with [Fake.Advance] and [Fake.RunFor].
//
// This lets the first commit fail, so that the work is retried:
//
//	fake := triumvirtest.NewFake(t)
//	client, err := triumvir.New(triumvir.Config{Transport: fake, Databases: databases})
//	fake.Fail(triumvirtest.AtCommit, triumvir.ErrConflict)
type Fake struct {
	*frozen
	// Client uses this fake.
	Client *triumvir.Client

	t testing.TB
}

type frozen = fake.Fake

// A Commit is a committed transaction.
type Commit struct {
	ID    string
	Parts map[string]map[string]json.RawMessage // by participant, with the fields of the HTTP API
}

// A Row is a row of the outbox.
type Row struct {
	At   string // a broker, or saga.KIND
	Part string // its JSON
}

// A Worker is a kind of sagas with its plan, for [Fake.RunFor].
type Worker struct {
	Saga *triumvir.Saga
	Plan triumvir.Plan
}

// A Point is where [Fake.Fail] makes a transaction fail.
type Point int

const (
	AtBegin   Point = iota // before the work, for example with triumvir.ErrUnavailable
	AtPrepare              // when the work in a database is prepared
	AtCommit               // before the decision, for example with triumvir.ErrConflict
	AtAnswer               // after the commit. Any error becomes triumvir.ErrUnknown
)

// NewFake returns a fake that rolls back, at the end of the test, what nobody has committed.
func NewFake(t testing.TB) *Fake {
	t.Helper()
	f, client := fake.New(t)
	return &Fake{f, client, t}
}

// Now returns the fake's time. That begins with the real one, and stands still unless the test moves it.
func (f *Fake) Now() (now time.Time) { return f.frozen.Now() }

// Advance lets time pass for timers, waits and the time limits of sagas. Each fires at its own time, but no worker
// runs in between: see [Fake.RunFor].
func (f *Fake) Advance(by time.Duration) { f.frozen.Advance(by) }

// RunFor lets time pass, and runs each step of these workers at the time at which it is due. It returns when the time
// has passed, and none is due. With zero, it is [Fake.Run] for several kinds.
func (f *Fake) RunFor(ctx context.Context, duration time.Duration, workers ...Worker) error {
	return f.frozen.RunFor(ctx, duration, converted(workers, func(w Worker) fake.Worker { return fake.Worker(w) })...)
}

// Fail makes the next transaction that reaches the point fail once.
func (f *Fake) Fail(at Point, err error) { f.frozen.Fail(fake.Point(at), err) }

// Allow accepts fields in the parts of your own participants. Other unknown fields are refused as misspelt.
func (f *Fake) Allow(fields ...string) { f.frozen.Allow(fields...) }

// Committed returns the committed transactions that have done something, in their order.
func (f *Fake) Committed() []Commit {
	return converted(f.frozen.Committed(), func(c fake.Commit) Commit { return Commit(c) })
}

// Started returns the inputs of the started sagas, by KIND/KEY.
func (f *Fake) Started() map[string]json.RawMessage { return f.frozen.Started() }

// Relay delivers the committed rows of the outbox in db, and deletes them. It starts and signals the fake's sagas, and
// only records messages. It stops with an error at a row that it cannot deliver. A row of
// [triumvir.NotBefore] stays until [Fake.Now] has reached its time.
func (f *Fake) Relay(ctx context.Context, db *sql.DB) error { return f.frozen.Relay(ctx, db) }

// ExecContext makes the fake a [triumvir.Execer], for tests without a database. It takes only the statement of a
// [triumvir.Outbox], and delivers that row at once, or else when the transaction in ctx commits. A row of
// [triumvir.NotBefore] then waits until [Fake.Advance] or [Fake.RunFor] reaches its time.
func (f *Fake) ExecContext(ctx context.Context, statement string, args ...any) (sql.Result, error) {
	return f.frozen.ExecContext(ctx, statement, args...)
}

// Relayed returns the rows of the outbox that the fake has delivered, in their order.
func (f *Fake) Relayed() []Row {
	return converted(f.frozen.Relayed(), func(r fake.Row) Row { return Row(r) })
}

// Run is a worker that returns when none of its steps is due. Sagas then have ended, are stuck, or wait for a signal,
// for time or for a step elsewhere. [triumvir.Saga.Work] works with the fake, too.
func (f *Fake) Run(ctx context.Context, kind *triumvir.Saga, plan triumvir.Plan) error {
	return f.frozen.Run(ctx, kind, plan)
}

// Elsewhere gives a step that no worker has its outcome, in all sagas of the kind. That is a result, or the error of
// [triumvir.Refuse]. Until then, sagas wait at that step.
func (f *Fake) Elsewhere(kind, step string, outcome any) {
	f.t.Helper()
	f.frozen.Elsewhere(kind, step, outcome)
}

// Fire starts the saga of a schedule for the fake's time, and returns it. The fake does not read cron expressions, so
// no schedule fires by itself. Within one second of that time, it is the same saga.
func (f *Fake) Fire(kind, schedule string) *triumvir.SagaHandle {
	f.t.Helper()
	return f.frozen.Fire(kind, schedule)
}

func converted[From, To any](all []From, convert func(From) To) (result []To) {
	for _, one := range all {
		result = append(result, convert(one))
	}
	return result
}
