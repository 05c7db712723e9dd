package triumvirtest

import (
	"testing"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirtest/internal/fake"
)

// A Fake is a cluster inside the test's process. It is the Transport of a [triumvir.Config], which can also have
// Databases. It has the methods of [fake.Fake], and gets no new features: use [NewServer] in new tests.
type Fake struct {
	*frozen
	// Client uses this fake.
	Client *triumvir.Client
}

type frozen = fake.Fake

// A Commit is a transaction that a [Fake] has committed.
type Commit = fake.Commit

// A Row is a row of the outbox that a [Fake] has delivered.
type Row = fake.Row

// A Worker is a kind of sagas with its plan, for a [Fake].
type Worker = fake.Worker

// A Point is where a [Fake] makes a transaction fail.
type Point = fake.Point

// These are the values of a [fake.Point].
const (
	AtBegin   = fake.AtBegin
	AtPrepare = fake.AtPrepare
	AtCommit  = fake.AtCommit
	AtAnswer  = fake.AtAnswer
)

// NewFake returns a fake that rolls back, at the end of the test, what nobody has committed.
func NewFake(t testing.TB) *Fake {
	t.Helper()
	f, client := fake.New(t)
	return &Fake{f, client}
}
