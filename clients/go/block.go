package triumvir

import (
	"context"
	"database/sql"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/ledger"
)

// A BlockOption is an option of [Transaction.In].
type BlockOption func(*block) error

type block struct {
	branch.Branch
	hasSavepoint bool
}

func (t *Transaction) newBlock(participant string) *block {
	b := &block{Branch: branch.Branch{
		Participant: participant, Txn: t.id, Cluster: describer{t.client},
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

// begin begins a branch, and makes it the holder of its message.
func (t *Transaction) begin(ctx context.Context, shared *branch.Shared, driver Driver) (err error) {
	b := shared.Branch
	switch isOuter := ledger.IsOuter(driver); {
	case isOuter && t.client.testLedger == nil:
		return mistakef("%s: the result of WrapTx works only with a client of triumvirtest.NewServer", b.Participant)
	case isOuter:
		t.client.testLedger.Enter(b)
	case !b.IsLocal:
		if b.Database, err = t.client.database(ctx, b.Participant); err != nil {
			return err
		}
	}
	b.Kind = b.Database.Kind
	if err := t.needs.Bound(branch.Independent(ctx), b.Participant, shared.Start); err != nil {
		return err
	}
	return t.takeMessage(ctx, b)
}

// shareOnce gives the message to a branch that may stay prepared while the one with Once is not. It needs the lock.
func (t *Transaction) shareOnce(b *block) error {
	switch {
	case b.HasOnce && t.once != nil:
		return mistakef("%s has Once already, and that covers all others", blockAt(t.once.Participant))
	case b.HasOnce:
		t.once = &b.Branch
	case t.once == nil || b.IsPrompt:
	case t.branches[t.once.Participant] != nil:
		b.Message = t.once.Message
	}
	return nil
}

// checkNew needs the lock.
func (t *Transaction) checkNew(participant string) error {
	if t.isCall {
		return mistakef("a saga's call has no parts: move the work at %s into a step", participant)
	}
	if t.localAt != "" {
		return t.notLocal("a part at " + participant)
	}
	if t.parts[participant] != nil || t.branches[participant] != nil {
		return mistakef("%s already has its part of this transaction: use either Add or the registered database "+
			"for all work there", participant)
	}
	return nil
}

func (t *Transaction) notLocal(what string) error {
	return mistakef("a local step has only the statements on its registered database %s, and cannot have %s. Use a Step for that. "+
		"To send a message, or to start or signal a saga, from a local step, use an Outbox on that database", t.localAt, what)
}
