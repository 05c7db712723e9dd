package triumvir

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"triumvir.dev/triumvir/internal/branch"
)

// A BlockOption is an option of [Transaction.At].
type BlockOption func(*block) error

type block struct {
	branch.Branch
	hasSavepoint bool
	additions    int // those of the transaction when the block began
}

func blockAt(participant string) string { return "the block at " + participant }

// Isolation sets the level: read committed, repeatable read or serializable. The default is the connection's.
func Isolation(level sql.IsolationLevel) BlockOption {
	return func(b *block) error {
		switch level {
		case sql.LevelDefault:
		case sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable:
			b.Isolation = level.String()
		default:
			return mistakef("the isolation level is read committed, repeatable read or serializable, not %v", level)
		}
		return nil
	}
}

// Savepoint lets an error roll back only this block. Nothing else may be added to the transaction while it runs.
func Savepoint() BlockOption {
	return func(b *block) error {
		b.hasSavepoint = true
		return nil
	}
}

// At runs a block of work on a connection from db, and prepares it. It is committed with the whole transaction, so
// work must neither commit nor roll back. A transaction has one block at each database. Blocks can be nested, or run
// concurrently.
//
// Only what uses the Tx is part of the transaction: see [Open]. [sql.Tx.Stmt] refuses statements of db. A lock is
// waited for at most five seconds, unless the session has changed the server's default.
func (t *Transaction) At(
	ctx context.Context, participant string, db *sql.DB, work func(*sql.Tx) error, options ...BlockOption,
) error {
	return t.Enlist(ctx, participant, &branch.SQL{Pool: func() (*sql.DB, error) { return db, nil }, Func: work}, options...)
}

// Enlist is how triumvirpgx and triumvirgorm run their blocks. Applications call At.
func (t *Transaction) Enlist(ctx context.Context, participant string, conn branch.Conn, options ...BlockOption) (err error) {
	b := &block{Branch: branch.Branch{Participant: participant, Txn: t.id, StepTimeout: t.stepTimeout, Fake: t.client.fake}}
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
	err = errInterrupted
	return t.visit(ctx, &b.Branch, conn)
}

func (t *Transaction) visit(ctx context.Context, b *branch.Branch, conn branch.Conn) (err error) {
	if b.Kind, err = t.client.kindOf(ctx, b.Participant); err != nil {
		return err
	}
	if err := b.Begin(Independent(ctx), conn); err != nil {
		return err
	}
	if err := t.claim(ctx, b); err != nil {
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
	if err := t.checkNew(b.Participant); err != nil {
		return err
	}
	for _, option := range options {
		if err := option(b); err != nil {
			return err
		}
	}
	switch {
	case b.HasOnce && b.hasSavepoint:
		return mistakef("Once cannot have a Savepoint: the rest could commit without it, and so commit twice")
	case b.HasOnce && t.once != nil:
		return mistakef("%s has Once already, and that covers all others", blockAt(t.once.Participant))
	case b.HasOnce:
		t.once = &b.Branch
	case t.once != nil && slices.Contains(t.running, blockAt(t.once.Participant)):
		b.Message = t.once.Message
	}
	b.additions, t.running = t.additions, append(t.running, blockAt(b.Participant))
	return nil
}

func (t *Transaction) exit(b *block, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leak, t.wasLost = cmp.Or(t.leak, b.Leak), t.wasLost || b.WasLost
	if b.hasSavepoint && err != nil && err != errInterrupted && b.Leak == nil {
		if b.additions == t.additions {
			err = nil
		} else {
			err = fmt.Errorf("its savepoint cannot take back what was added or prepared meanwhile: %w", err)
		}
	}
	t.leave(blockAt(b.Participant), err)
}

// checkNew needs the lock.
func (t *Transaction) checkNew(participant string) error {
	if t.isCall {
		return mistakef("a saga's call has no parts: move the work at %s into a step", participant)
	}
	if t.parts[participant] != nil || slices.Contains(t.running, blockAt(participant)) {
		return mistakef("%s already has its part of this transaction: do all its work in one block, and pass the Tx "+
			"to the functions that need it", participant)
	}
	return nil
}
