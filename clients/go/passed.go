package triumvir

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/ledger"
	"triumvir.dev/triumvir/internal/passed"
	"triumvir.dev/triumvir/internal/tasks"
)

// At runs a block of work on a connection from db, which need not be registered, and prepares it at once. It is
// committed with the whole transaction, so work must neither commit nor roll back. The transaction can do no other work
// in that database. Blocks can be nested, or run concurrently.
//
// Only what uses the Tx is part of the transaction: see [Open]. [sql.Tx.Stmt] refuses statements of db. A lock is
// waited for at most five seconds, unless the session has changed the server's default.
func (t *Transaction) At(
	ctx context.Context, participant string, db *sql.DB, work func(*sql.Tx) error, options ...BlockOption,
) error {
	return t.Enlist(ctx, participant, &passed.SQL{Pool: func() (*sql.DB, error) { return db, nil }, Func: work}, options...)
}

// Enlist is how triumvirpgx and triumvirgorm run their blocks. Applications call At.
func (t *Transaction) Enlist(ctx context.Context, participant string, conn branch.Conn, options ...BlockOption) (err error) {
	b := t.newBlock(participant)
	what := blockAt(participant)
	if err := t.change(what, func() error { return t.enter(b, options) }); err != nil {
		return err
	}
	defer func() {
		b.Close(ctx)
		if b.Leak != nil && !errors.Is(err, b.Leak) {
			err = errors.Join(err, b.Leak)
		}
		t.exit(b, err)
	}()
	err = tasks.ErrInterrupted
	return t.runBlock(ctx, &b.Branch, conn)
}

func (t *Transaction) runBlock(ctx context.Context, b *branch.Branch, conn branch.Conn) (err error) {
	if t.mayBeAlone {
		if err := t.useCluster(ctx); err != nil {
			return err
		}
	}
	driver := passed.DriverOf(conn)
	if registered := t.client.drivers[b.Participant]; ledger.IsOuter(registered) {
		take := sourceOf(registered).Acquire
		driver, b.TakeOuter = registered, &take
	}
	if err := t.begin(ctx, b, conn, driver); err != nil {
		return err
	}
	if err := b.Work(ctx); err != nil {
		return err
	}
	if err := t.change("", func() error { t.prepared = append(t.prepared, b.Participant); t.additions++; return nil }); err != nil {
		return err
	}
	if err := b.Prepare(ctx); err != nil {
		return err
	}
	err = t.change("", func() error { t.parts[b.Participant] = preparedFields; return nil })
	if err != nil && !t.isForeign {
		// The transaction has ended meanwhile, and its abort may have come before PREPARE.
		_, _ = t.abort(ctx, err)
	}
	return err
}

// enter needs the lock.
func (t *Transaction) enter(b *block, options []BlockOption) error {
	if err := cmp.Or(t.checkNew(b.Participant), b.apply(options)); err != nil {
		return err
	}
	if err := t.shareOnce(b); err != nil {
		return err
	}
	b.additions, t.running = t.additions, append(t.running, blockAt(b.Participant))
	t.openBlocks[b.Participant] = true
	t.noteUse(b.Participant)
	return nil
}

func (t *Transaction) exit(b *block, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leak, t.wasLost = cmp.Or(t.leak, b.Leak), t.wasLost || b.WasLost
	if b.hasSavepoint && err != nil && err != tasks.ErrInterrupted && b.Leak == nil {
		if b.additions == t.additions {
			err = nil
		} else {
			err = fmt.Errorf("its savepoint cannot take back what was added or prepared meanwhile: %w", err)
		}
	}
	if err != nil && t.failure == nil {
		t.noteUse(b.Participant) // A block inside it may have succeeded.
	}
	delete(t.openBlocks, b.Participant)
	t.leave(blockAt(b.Participant), err)
}
