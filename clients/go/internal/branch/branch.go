// Package branch runs a transaction's work on one database connection, and names the application's mistakes.
package branch

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"triumvir.dev/triumvir/internal/cluster"
	"triumvir.dev/triumvir/internal/sqltext"
)

// CleanUp is how long a rollback may take, and a PREPARE after its context has ended.
const CleanUp = 5 * time.Second

// How long the end of a savepoint may take. Libraries give it no context.
const savepointTimeout = time.Minute

// A Session is a connection of a driver. The root package documents it as Conn.
type Session interface {
	Exec(ctx context.Context, statement string) (int64, error)
	Ask(ctx context.Context, statement string) (string, error)
	Key() any
	Release(keep bool)
}

// A dialect has the statements of one kind of server.
type dialect interface {
	begin(ctx context.Context) error
	// prepare releases the connection if it succeeds.
	prepare(ctx context.Context) error
	rollBack(ctx context.Context) error
	// level returns the session's isolation level.
	level(ctx context.Context) (string, error)
	// Take tries to become the holder of the message, without a long wait.
	Take(ctx context.Context) (bool, error)
	// Holder returns the id of the transaction that holds the message, if that is prepared.
	Holder(ctx context.Context) (string, error)
}

// A Branch is a transaction's work in one database. Its names and ids are safe between quotes.
type Branch struct {
	Participant, Txn string
	Kind             string        // the participant's, as the cluster names it
	Isolation        string        // as in SQL, or empty
	StepTimeout      time.Duration // of the attempt at a saga's step
	Message          *Message      // of Once in this block, or in one that is open around it
	HasOnce          bool          // whether it is this block
	Ledger           Ledger        // if its connection is a transaction that a test rolls back
	Database         *Database
	Cluster          Cluster
	IsPrompt         bool // whether the commit request follows PREPARE at once
	IsLocal          bool // whether it is a local step, which commits with a marker

	WasLost bool // whether the connection has failed

	dialect
	snapshot
	conn           Session
	marker         *Marker
	commits        *commitTable // if it has begun without the cluster, and so may commit in one phase
	key            any          // of the connection
	wasReadOnly    atomic.Bool
	isChanged      bool // whether the application has changed a setting of the session
	wasLent        bool // whether the application has had the bare connection
	hasVoted       bool // whether the work is prepared, and the connection is kept for its commit
	mistake        atomic.Pointer[error]
	wasInterrupted atomic.Bool // whether the end of a context has made a call fail
	hadConflict    atomic.Bool // whether MariaDB may have rolled back by itself
	leak           atomic.Pointer[error]
}

// beginOn begins on a connection that has just been taken.
func (b *Branch) beginOn(ctx context.Context, conn Session) error {
	switch {
	case b.Ledger != nil:
		b.dialect = &unprepared{Branch: b}
	case b.IsLocal && b.Kind == "postgres":
		b.dialect = markedPostgres{postgres{b}}
	case b.IsLocal:
		b.dialect = markedMySQL{&mysql{Branch: b, ownID: cluster.RandomID()}}
	case b.Kind == "postgres":
		b.dialect = postgres{b}
	default:
		b.dialect = &mysql{Branch: b}
	}
	b.conn, b.key = conn, conn.Key()
	err := b.begin(ctx)
	if mysqlNumber(err) == myInProgress {
		return fmt.Errorf("%w (%w)", b.named(AlreadyOpen), err)
	}
	return b.interrupted(ctx, b.explain(err))
}

// interrupted adds the end of ctx to an error that it has caused. Some drivers report only that error.
func (b *Branch) interrupted(ctx context.Context, err error) error {
	if err == nil || ctx.Err() == nil {
		return err
	}
	if b.wasInterrupted.Store(true); !errors.Is(err, ctx.Err()) && (sqlState(err) == "57014" || errors.Is(err, driver.ErrBadConn)) {
		return fmt.Errorf("%w: %w", ctx.Err(), err)
	}
	return err
}

// Outlasting returns a context that ends a while after ctx. Drivers close a connection to interrupt a statement.
func Outlasting(ctx context.Context) (context.Context, context.CancelFunc) {
	if ctx.Done() == nil {
		return ctx, func() {}
	}
	later, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(CleanUp, cancel) })
	return later, func() { stop(); cancel() }
}

// Prepare outlasts ctx for a while. Otherwise the abort could overtake it, and the rows would stay locked.
func (b *Branch) Prepare(ctx context.Context) error {
	ctx, cancel := Outlasting(ctx)
	defer cancel()
	return b.finish(ctx)
}

func (b *Branch) finish(ctx context.Context) error { return b.explainEnd(b.prepare(ctx)) }

// explainEnd is explain for statements that need the guard.
func (b *Branch) explainEnd(err error) error {
	if sqlState(err) == "34000" {
		return b.foundEnded()
	}
	return b.explain(err)
}

// Close rolls back unless the work is prepared, and never touches the connection again.
func (b *Branch) Close(ctx context.Context) {
	if b.conn == nil {
		return
	}
	if b.hasVoted {
		// MariaDB lets the adapter end the work only after its session has ended.
		b.release(false)
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), CleanUp)
	defer cancel()
	err := b.rollBack(ctx)
	// Drivers close a connection to interrupt a statement. The reason for that may be the error of any other socket.
	b.WasLost = err != nil && !b.wasInterrupted.Load()
	b.release(err == nil)
}

func (b *Branch) release(keep bool) {
	// The pool's next user must get neither the application's settings, nor what may be the former primary.
	if keep = keep && (b.Ledger != nil || !(b.isChanged || b.wasReadOnly.Load())); !keep {
		b.Database.checked.forget(b.key)
		if b.commits != nil {
			b.commits.forget(b.key)
		}
	}
	b.conn.Release(keep)
	b.conn = nil
}

func (b *Branch) exec(ctx context.Context, statements ...string) error {
	err := execAll(ctx, b.conn, statements...)
	b.noteConflict(err)
	return err
}

func execAll(ctx context.Context, conn Session, statements ...string) error {
	for _, statement := range statements {
		if _, err := conn.Exec(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

func (b *Branch) read(statement string) sqltext.Facts {
	if b.Kind == "mariadb" {
		return sqltext.Read(statement, sqltext.MySQL)
	}
	return sqltext.Read(statement, sqltext.Postgres)
}

// check refuses a statement that would end the transaction, because those after it would commit by themselves.
func (b *Branch) check(facts sqltext.Facts) error {
	switch facts.Ends {
	case sqltext.Commit:
		return b.Refuse(Committed)
	case sqltext.Rollback:
		return b.Refuse(RolledBack)
	}
	return b.Mistake()
}

// Refuse makes the block fail, and returns its first mistake.
func (b *Branch) Refuse(mistake string) error { return b.Fail(b.named(mistake)) }

// foundEnded is Refuse for a transaction that the application has ended unseen.
func (b *Branch) foundEnded() error {
	if !b.wasLent {
		return b.Refuse(RolledBack)
	}
	return b.Fail(b.noteLeak(endedBare))
}

func (b *Branch) noteLeak(mistake string) error {
	err := b.named(mistake)
	b.leak.Store(&err)
	return err
}

// Leak returns why work may have been committed outside the transaction, or nil.
func (b *Branch) Leak() error {
	if err := b.leak.Load(); err != nil {
		return *err
	}
	return nil
}

// Mistake returns the first mistake, or nil.
func (b *Branch) Mistake() error {
	if err := b.mistake.Load(); err != nil {
		return *err
	}
	return nil
}

// Fail makes the block fail, and returns its first error.
func (b *Branch) Fail(err error) error {
	b.mistake.CompareAndSwap(nil, &err)
	return b.Mistake()
}

func (b *Branch) named(mistake string) error {
	return fmt.Errorf("%w: %s: %s", ErrNotPrepared, b.Participant, mistake)
}

func (b *Branch) wrongDriver() error {
	return b.named("it is of the kind " + b.Kind + ", but the connection is for another server")
}

// explain names the mistake that an error of the server stands for.
func (b *Branch) explain(err error) error {
	if err == nil || errors.Is(err, ErrNotPrepared) {
		return err
	}
	if isReadOnly(err) {
		b.wasReadOnly.Store(true)
	}
	b.noteConflict(err)
	var mistake string
	switch state, number, text := sqlState(err), mysqlNumber(err), err.Error(); {
	case state == "22P02" && strings.Contains(text, guardText):
		mistake = Committed
	case number == myOutside:
		mistake = AlreadyOpen
	case number == myInProgress, state == "25001" && strings.Contains(text, "SET TRANSACTION ISOLATION LEVEL"):
		mistake = lateLevel
	case state == "25P02":
		mistake = Failed
	case number == myWrongState && strings.Contains(text, "ROLLBACK ONLY"):
		mistake = deadlock
	case number == myWrongState:
		mistake = notInXA
	default:
		return err
	}
	return fmt.Errorf("%w (%w)", b.named(mistake), err)
}
