package triumvir

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/tasks"
)

// A BlockOption is an option of [Transaction.In] and [Transaction.At].
type BlockOption func(*block) error

type block struct {
	branch.Branch
	hasSavepoint bool
	additions    int // those of the transaction when the block began

	// These are unused. BlockOption exposes this type, so its exported fields are part of the released interface.
	Guard    string
	NotBegun error
}

func (t *Transaction) newBlock(participant string) *block {
	b := &block{Branch: branch.Branch{
		Participant: participant, Txn: t.id, Fake: t.client.fake, Cluster: describer{t.client},
		IsLocal: t.localDatabase != nil, Database: t.localDatabase,
	}}
	if t.attempt != nil {
		b.StepTimeout = t.attempt.Timeout()
	}
	return b
}

func (b *block) apply(options []BlockOption) error {
	for _, option := range options {
		if err := option(b); err != nil {
			return err
		}
	}
	if b.HasOnce && b.hasSavepoint {
		return mistakef("Once cannot have a Savepoint: the rest could commit without it, and so commit twice")
	}
	return nil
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

// Savepoint lets an error roll back only this block. Nothing else may be added to the transaction while it runs, and
// it may use no other database.
func Savepoint() BlockOption {
	return func(b *block) error {
		b.hasSavepoint = true
		return nil
	}
}

// At runs a block of work on a connection from db, which need not be registered, and prepares it at once. It is
// committed with the whole transaction, so work must neither commit nor roll back. The transaction can do no other work
// in that database. Blocks can be nested, or run concurrently.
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

// begin begins a branch, and makes it the holder of its message.
func (t *Transaction) begin(ctx context.Context, b *branch.Branch, conn branch.Conn) (err error) {
	if !b.IsLocal {
		if b.Database, err = t.client.database(ctx, b.Participant); err != nil {
			return err
		}
	}
	b.Kind = b.Database.Kind
	begin := func(ctx context.Context) error { return b.Begin(ctx, conn) }
	if err := t.needs.Bound(branch.Independent(ctx), b.Participant, begin); err != nil {
		return err
	}
	return t.takeMessage(ctx, b)
}

func (t *Transaction) runBlock(ctx context.Context, b *branch.Branch, conn branch.Conn) (err error) {
	if err := t.begin(ctx, b, conn); err != nil {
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
	return nil
}

// shareOnce gives the message to a branch that may stay prepared while the one with Once is not. It needs the lock.
func (t *Transaction) shareOnce(b *block) error {
	switch {
	case b.HasOnce && t.once != nil:
		return mistakef("%s has Once already, and that covers all others", blockAt(t.once.Participant))
	case b.HasOnce:
		t.once = &b.Branch
	case t.once == nil || b.IsPrompt:
	case t.branches[t.once.Participant] != nil || t.openBlocks[t.once.Participant]:
		b.Message = t.once.Message
	}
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
	delete(t.openBlocks, b.Participant)
	t.leave(blockAt(b.Participant), err)
}

// checkNew needs the lock.
func (t *Transaction) checkNew(participant string) error {
	if t.isCall {
		return mistakef("a saga's call has no parts: move the work at %s into a step", participant)
	}
	if t.localAt != "" {
		return t.notLocal("a part or a block of its own at " + participant)
	}
	if t.parts[participant] != nil || t.branches[participant] != nil || t.openBlocks[participant] {
		return mistakef("%s already has its part of this transaction: register the database and use only its "+
			"wrapper, or do all its work in one block", participant)
	}
	return nil
}

func (t *Transaction) notLocal(what string) error {
	return mistakef("a local step has only the statements on its registered database %s, and cannot have %s. Use a Step for that. "+
		"To send a message, or to start or signal a saga, from a local step, use an Outbox on that database", t.localAt, what)
}
