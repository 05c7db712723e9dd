package triumvir

import (
	"cmp"
	"context"

	"triumvir.dev/triumvir/internal/branch"
)

type contextKey = branch.TransactionKey

func innermost(ctx context.Context) *Transaction {
	t, _ := ctx.Value(contextKey{}).(*Transaction)
	return t
}

// carries reports whether ctx is inside the transaction with this id.
func carries(ctx context.Context, id string) bool {
	t := innermost(ctx)
	for t != nil && t.id != id {
		t = t.outer
	}
	return t != nil
}

// isOutside reports whether a statement with ctx belongs to no transaction.
func isOutside(ctx context.Context) bool {
	t := innermost(ctx)
	return t == nil || t.isCall || !t.binds(ctx)
}

// Independent returns ctx without its transaction. What uses it commits by itself, and can wait for that
// transaction's locks.
func Independent(ctx context.Context) context.Context {
	t := innermost(ctx)
	if t == nil {
		return ctx
	}
	suspended := context.WithValue(branch.Independent(ctx), suspendedKey{}, t)
	return branch.Beside(suspended, func(d any) error { return cmp.Or(t.blocks(d), branch.Blocker(ctx, d)) })
}

// suspendedKey has the transaction that Independent has taken out of a context.
type suspendedKey struct{}

// isAwaited reports whether an open transaction may be waiting for the work with ctx, while it has locks or a turn.
func isAwaited(ctx context.Context) bool {
	suspended, _ := ctx.Value(suspendedKey{}).(*Transaction)
	waits := func(t *Transaction) bool { return t != nil && !t.isCall && t.currentPhase() == open }
	return waits(innermost(ctx)) || waits(suspended)
}

// around returns the transaction of the same cluster that a nested call must join, or nil.
func (c *Client) around(ctx context.Context) (*Transaction, error) {
	for t := innermost(ctx); t != nil; t = t.outer {
		if !t.binds(ctx) {
			continue
		}
		if isOther, err := publicly(c.link.IsApartFrom(ctx, t.client.link)); err != nil {
			return nil, t.change("a nested transaction", func() error { return err })
		} else if !isOther {
			return t, nil
		}
	}
	return nil, nil
}

// binds reports whether work with the transaction's context belongs to it. A goroutine that is left over must not
// commit its share unless the transaction has committed, so it waits for the outcome.
func (t *Transaction) binds(ctx context.Context) bool {
	if t.currentPhase() == committing {
		select {
		case <-t.ended:
		case <-ctx.Done():
		}
	}
	phase := t.currentPhase()
	return phase != committed && phase != handedOver
}

// blocks returns the error for independent work that finds no connection while the transaction has one of that driver.
func (t *Transaction) blocks(d any) error {
	if name := t.needs.NameOf(d); name != "" && t.currentPhase() == open {
		return conflictf("%s: the pool has no free connection for independent work, while the transaction around it "+
			"holds one. Give that work a pool of its own", name)
	}
	return nil
}
