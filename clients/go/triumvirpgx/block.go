// Package triumvirpgx enlists pgx and its pool in Triumvir's transactions. It needs pgx 5.7.2 or later.
package triumvirpgx

import (
	"context"
	"fmt"
	"sync"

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
	session
	work   func(pgx.Tx) error
	pool   *pgxpool.Pool
	branch *branch.Branch
	inner  pgx.Tx
	ctx    context.Context // of the work, for calls that have none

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
		return nil
	}
	if of.IsOwn = true; b.conn == nil {
		return of.Refuse("the pool or the connection is nil")
	}
	if _, isOwned := owners.LoadOrStore(b.conn, b); isOwned {
		return of.Refuse(branch.InUse)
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

func (b *block) Work(ctx context.Context) error {
	defer func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		_ = b.check() // The branch keeps the mistake.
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

// check says why no statement may be sent.
func (b *block) check() error {
	switch session := b.conn.PgConn(); {
	case b.hasEnded:
		return fmt.Errorf("%w: the block at %s has ended: %w", triumvir.ErrNotPrepared, b.branch.Participant, pgx.ErrTxClosed)
	case session.IsBusy():
		return b.branch.Refuse(branch.OpenRows)
	case session.TxStatus() == idle:
		return b.branch.FoundEnded()
	}
	return b.branch.Mistake()
}

func (b *block) Release(keep bool) {
	if b.pooled != nil {
		owners.Delete(b.conn)
	} else {
		defer owners.Delete(b.conn)
	}
	b.session.Release(keep)
}
