// Package passed runs blocks on a pool or a connection of pgx that the application passes with each call. Registered
// databases supersede it.
package passed

import (
	"context"
	"fmt"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/triumvirpgx/internal/pgxconn"
)

// The status of a session without a transaction, and with a failed one.
const idle, failed = 'I', 'E'

// owners has the block of each connection that is in one.
var owners sync.Map

// block implements [branch.Conn].
type block struct {
	pgxconn.Session
	work   func(pgx.Tx) error
	pool   *pgxpool.Pool
	branch *branch.Branch
	inner  pgx.Tx
	ctx    context.Context // of the work, for calls that have none

	mu       sync.Mutex // held during each call of the application
	hasEnded bool
	isLent   bool // whether the application has inner, in its LargeObjects
}

// New returns the block for a pool or a connection.
func New(db any, work func(pgx.Tx) error) branch.Conn {
	b := &block{work: work}
	b.pool, _ = db.(*pgxpool.Pool)
	b.Pgx, _ = db.(*pgx.Conn)
	return b
}

func (b *block) Acquire(ctx context.Context, of *branch.Branch) (err error) {
	b.branch = of
	if of.TakeOuter != nil {
		b.Session, err = branch.OuterAs[pgxconn.Session](ctx, of)
		b.inner = b.Outer
		return err
	}
	if b.pool != nil {
		pooled, err := b.pool.Acquire(triumvir.Independent(ctx))
		if err != nil {
			return err
		}
		b.Pgx, b.Pooled = pooled.Conn(), pooled
		owners.Store(b.Pgx, b)
		return nil
	}
	if of.IsOwn = true; b.Pgx == nil {
		return of.Refuse("the pool or the connection is nil")
	}
	if _, isOwned := owners.LoadOrStore(b.Pgx, b); isOwned {
		return of.Refuse(branch.InUse)
	}
	switch session := b.Pgx.PgConn(); {
	case session.IsClosed():
		err = of.Refuse("the connection is closed. A pool would open a new one")
	case session.IsBusy():
		err = of.Refuse(branch.OpenRows)
	case session.TxStatus() != idle:
		err = of.Refuse(branch.AlreadyOpen)
	}
	if err != nil {
		owners.Delete(b.Pgx)
	}
	return err
}

func (b *block) Work(ctx context.Context) error {
	defer func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		_ = b.check() // The branch keeps the mistake.
		b.hasEnded = true
		if session := b.Pgx.PgConn(); session.TxStatus() == failed && !session.IsClosed() {
			b.branch.Refuse(branch.Failed)
		}
		if b.isLent && b.Outer == nil {
			// Sends an empty statement, and closes the driver's Tx.
			b.branch.Observe(b.inner.Commit(ctx))
		}
	}()
	b.ctx = ctx
	return b.work(&tx{block: b})
}

// check says why no statement may be sent.
func (b *block) check() error {
	switch session := b.Pgx.PgConn(); {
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
	if b.Pooled != nil {
		owners.Delete(b.Pgx)
	} else {
		defer owners.Delete(b.Pgx)
	}
	b.Session.Release(keep)
}
