// Package triumvirpgx enlists pgx and its pool in Triumvir's transactions.
package triumvirpgx

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/branch"
)

// At is [triumvir.Transaction.At] for pgx. Begin on the block's Tx makes a savepoint. A Conn must have no open
// transaction, and is closed if it cannot be restored.
func At[DB *pgxpool.Pool | *pgx.Conn](
	ctx context.Context, t *triumvir.Transaction, participant string, db DB,
	work func(pgx.Tx) error, options ...triumvir.BlockOption,
) error {
	b := &block{work: work}
	b.pool, _ = any(db).(*pgxpool.Pool)
	b.conn, _ = any(db).(*pgx.Conn)
	return t.Enlist(ctx, participant, b, options...)
}

// Guard makes a pool refuse the context of a transaction, as [triumvir.Open] does:
//
//	config.PrepareConn = triumvirpgx.Guard
func Guard(ctx context.Context, _ *pgx.Conn) (bool, error) { return true, triumvir.CheckOutside(ctx) }

// The status of a session without a transaction, and with a failed one.
const idle, failed = 'I', 'E'

// owners has the block of each connection that is in one.
var owners sync.Map

// block implements [branch.Conn].
type block struct {
	work   func(pgx.Tx) error
	pool   *pgxpool.Pool
	pooled *pgxpool.Conn
	conn   *pgx.Conn
	branch *branch.Branch
	inner  pgx.Tx

	opening    []string        // the statements after BEGIN
	mayDefer   bool            // see canDefer
	isDeferred atomic.Bool     // whether they have yet to be sent
	ctx        context.Context // of the work, for calls that have none

	mu       sync.Mutex // held during each call of the application
	hasEnded bool
	isLent   bool // whether the application has inner, in its LargeObjects
}

func (b *block) Acquire(ctx context.Context, of *branch.Branch) (err error) {
	b.branch = of
	if b.pool != nil {
		if b.pooled, err = b.pool.Acquire(triumvir.Independent(ctx)); err != nil {
			return err
		}
		b.conn = b.pooled.Conn()
		owners.Store(b.conn, b)
		if b.mayDefer = b.canDefer(); b.mayDefer {
			// With the same name in each block, pgx prepares the guard only once.
			of.Guard = "triumvir_guard"
		}
		return nil
	}
	if b.conn == nil {
		return of.Refuse("the pool or the connection is nil")
	}
	if _, isOwned := owners.LoadOrStore(b.conn, b); isOwned {
		return of.Refuse(branch.Shared)
	}
	switch session := b.conn.PgConn(); {
	case session.IsClosed():
		err = of.Refuse("the connection is closed. A pool would open a new one")
	case session.IsBusy():
		err = of.Refuse(branch.OpenRows)
	case session.TxStatus() != idle:
		err = of.Refuse(branch.AlreadyOpen)
	}
	if err != nil {
		owners.Delete(b.conn)
	}
	return err
}

func (b *block) BeginLocal(ctx context.Context) (driver.Tx, error) {
	return local{b.conn}, b.begin(ctx)
}

func (b *block) Exec(ctx context.Context, statement string) (int64, error) {
	if err := b.catchUp(ctx); err != nil {
		return 0, err
	}
	tag, err := b.conn.Exec(ctx, statement)
	return tag.RowsAffected(), err
}

func (b *block) Ask(ctx context.Context, statement string) (text string, err error) {
	if err := b.catchUp(ctx); err != nil {
		return "", err
	}
	err = b.conn.QueryRow(ctx, statement, pgx.QueryExecModeExec).Scan(&text)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", nil
	}
	return text, err
}

func (b *block) Work(ctx context.Context) error {
	defer func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		_ = b.check("") // The branch keeps the mistake.
		b.hasEnded = true
		if session := b.conn.PgConn(); session.TxStatus() == failed && !session.IsClosed() {
			b.branch.Refuse(branch.Failed)
		}
		if b.isLent {
			// Sends an empty statement, and closes the driver's Tx.
			b.branch.Observe(b.inner.Commit(ctx))
		}
	}()
	b.ctx = ctx
	return b.work(&tx{block: b})
}

// check says why the statement must not be sent.
func (b *block) check(statement string) error {
	switch session := b.conn.PgConn(); {
	case b.hasEnded:
		return fmt.Errorf("%w: the block at %s has ended: %w", triumvir.ErrNotPrepared, b.branch.Participant, pgx.ErrTxClosed)
	case session.IsBusy():
		return b.branch.Refuse(branch.OpenRows)
	case session.TxStatus() == idle && !b.isDeferred.Load():
		return b.branch.FoundEnded()
	}
	return b.branch.Check(statement)
}

func (b *block) Release(keep bool) {
	if !keep {
		b.close()
	}
	owners.Delete(b.conn)
	if b.pooled != nil {
		b.pooled.Release()
	}
}

func (b *block) close() {
	ctx, cancel := context.WithTimeout(context.Background(), branch.CleanUp)
	defer cancel()
	_ = b.conn.Close(ctx)
}

// local is an ordinary transaction, for the fake.
type local struct{ conn *pgx.Conn }

func (l local) Commit() error   { return l.end("COMMIT") }
func (l local) Rollback() error { return l.end("ROLLBACK") }

func (l local) end(statement string) error {
	_, err := l.conn.Exec(context.Background(), statement)
	return err
}
