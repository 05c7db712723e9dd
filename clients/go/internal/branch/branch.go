// Package branch runs one block on one database connection, and names the application's mistakes.
package branch

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"triumvir.dev/triumvir/internal/sqltext"
)

// CleanUp is how long a rollback may take, and a PREPARE after its context has ended.
const CleanUp = 5 * time.Second

// A Conn is a driver's connection, and the application's work for it.
type Conn interface {
	// Acquire takes the connection. If it succeeds, Release follows.
	Acquire(ctx context.Context, b *Branch) error
	// Begin begins a transaction in PostgreSQL, and runs first in the same round trip. That may be the one of
	// the next statement.
	Begin(ctx context.Context, first []string) error
	// BeginLocal begins an ordinary transaction, for the fake.
	BeginLocal(ctx context.Context) (driver.Tx, error)
	// Exec returns the number of rows.
	Exec(ctx context.Context, statement string) (int64, error)
	// Ask returns the text in the first row, or "".
	Ask(ctx context.Context, statement string) (string, error)
	// Work calls the application. Afterwards, even after a panic, its handle no longer reaches the connection.
	Work(ctx context.Context) error
	// Release gives the connection back, or closes it.
	Release(keep bool)
}

// A dialect has the statements of one kind of server.
type dialect interface {
	begin(ctx context.Context) error
	// prepare releases the connection if it succeeds.
	prepare(ctx context.Context) error
	rollBack(ctx context.Context) error
	// Take tries to become the holder of the message, without a long wait.
	Take(ctx context.Context) (bool, error)
	// Holder returns the id of the transaction that holds the message, if that is prepared.
	Holder(ctx context.Context) (string, error)
}

// A Branch is the work of one block. Its names and ids are safe between quotes.
type Branch struct {
	Participant, Txn string
	Kind             string        // the participant's, as the cluster names it
	Isolation        string        // as in SQL, or empty
	StepTimeout      time.Duration // of the attempt at a saga's step
	Message          *Message      // of Once in this block, or in one that is open around it
	HasOnce          bool          // whether it is this block
	Fake             Fake

	Guard    string // the name of the guard, if Conn.Acquire has chosen one
	Unfence  string // undoes what Conn.Begin has set in the session
	NotBegun error  // why a BEGIN has failed that Conn.Begin has deferred
	IsFenced bool   // whether the session is read-only outside this transaction
	WasLost  bool   // whether the connection has failed
	Leak     error  // why work may have been committed outside the transaction

	dialect
	conn       Conn
	hasEnded   bool // see FoundEnded
	mistake    atomic.Pointer[error]
	isPostgres atomic.Bool // whether a statement has failed with an SQLSTATE
}

// Begin takes the connection and begins. Whatever it returns, Close must follow.
func (b *Branch) Begin(ctx context.Context, conn Conn) error {
	switch {
	case b.Fake != nil:
		b.dialect = &local{Branch: b}
	case b.Kind == "postgres":
		b.dialect = postgres{b}
	default:
		b.dialect = &mysql{Branch: b}
	}
	if err := conn.Acquire(ctx, b); err != nil {
		b.WasLost = true
		return err
	}
	b.conn = conn
	return b.explain(b.begin(ctx))
}

// Work calls the application. Its own error wins over a mistake that it has made before.
func (b *Branch) Work(ctx context.Context) error {
	err := b.explain(b.conn.Work(ctx))
	switch {
	case b.NotBegun != nil && !errors.Is(err, b.NotBegun):
		// The application may have replaced it by its own error. With both, a lost connection is still retried.
		return errors.Join(b.NotBegun, err)
	case err == nil || errors.Is(err, sql.ErrTxDone):
		return cmp.Or(b.Mistake(), ctx.Err(), err)
	case b.hasEnded && sqlState(err) == "25006":
		return b.Mistake()
	case ctx.Err() != nil && (sqlState(err) == "57014" || errors.Is(err, driver.ErrBadConn)):
		// Some drivers report only what the end of the context has caused.
		return fmt.Errorf("%w: %w", ctx.Err(), err)
	}
	return err
}

// Prepare outlasts ctx for a while. Otherwise the abort could overtake it, and the rows would stay locked.
func (b *Branch) Prepare(ctx context.Context) error {
	if ctx.Done() != nil {
		later, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		defer context.AfterFunc(ctx, func() { time.AfterFunc(CleanUp, cancel) })()
		ctx = later
	}
	err := b.prepare(ctx)
	if sqlState(err) == "34000" {
		return b.FoundEnded()
	}
	return b.explain(err)
}

// Close rolls back unless the work is prepared, and never touches the connection again.
func (b *Branch) Close(ctx context.Context) {
	if b.conn == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), CleanUp)
	defer cancel()
	b.WasLost = b.rollBack(ctx) != nil
	b.release(!b.WasLost)
}

func (b *Branch) release(keep bool) {
	b.conn.Release(keep)
	b.conn = nil
}

func (b *Branch) exec(ctx context.Context, statements ...string) error {
	for _, statement := range statements {
		if _, err := b.conn.Exec(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

// Check is called before each statement of the application. One that would end the transaction is never sent, because
// those after it would commit by themselves.
func (b *Branch) Check(statement string) error {
	dialect := sqltext.Postgres
	if b.Kind == "mariadb" {
		dialect = sqltext.MySQL
	}
	switch sqltext.Ends(statement, dialect) {
	case sqltext.Commit:
		return b.Refuse(Committed)
	case sqltext.Rollback:
		return b.Refuse(RolledBack)
	}
	return b.Mistake()
}

// Observe is called with the error of each statement, and returns it. A server remembers only the errors that it has
// sent itself.
func (b *Branch) Observe(err error) error {
	switch {
	case err == nil || err == driver.ErrSkip:
	case sqlState(err) != "":
		b.isPostgres.Store(true)
	case mysqlNumber(err) == myDeadlock:
		b.Fail(fmt.Errorf("%w: %w", b.named(deadlock), err))
	case mysqlNumber(err) == myWrongState:
		b.Fail(b.explain(err))
	case mysqlNumber(err) == 0 && b.Fake == nil:
		b.Fail(fmt.Errorf("%w: %w", b.named("a statement has failed in the driver, and the program went on"), err))
	}
	return err
}

// Refuse makes the block fail, and returns its first mistake.
func (b *Branch) Refuse(mistake string) error { return b.Fail(b.named(mistake)) }

// FoundEnded is Refuse for a transaction that the application has ended unseen.
func (b *Branch) FoundEnded() error {
	b.hasEnded = true
	if b.IsFenced {
		return b.Refuse(RolledBack)
	}
	b.Leak = b.named(RolledBack + ". Later statements on the bare connection may have committed by themselves")
	return b.Fail(b.Leak)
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

// explain names the mistake that an error of the server or of database/sql stands for.
func (b *Branch) explain(err error) error {
	if err == nil || errors.Is(err, ErrNotPrepared) {
		return err
	}
	var mistake string
	switch state, number, text := sqlState(err), mysqlNumber(err), err.Error(); {
	case state == "22P02" && strings.Contains(text, guardText):
		mistake = Committed
	case number == myOutside:
		mistake = AlreadyOpen
	case state == "25P02":
		mistake = Failed
	case number == myWrongState && strings.Contains(text, "ROLLBACK ONLY"):
		mistake = deadlock
	case number == myWrongState:
		mistake = notInXA
	case strings.Contains(text, "sql: Tx.Stmt: statement from different database"):
		mistake = foreignStmt
	default:
		return err
	}
	return fmt.Errorf("%w (%w)", b.named(mistake), err)
}
