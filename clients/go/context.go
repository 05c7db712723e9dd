package triumvir

import "context"

type contextKey struct{}

func innermost(ctx context.Context) *Transaction {
	t, _ := ctx.Value(contextKey{}).(*Transaction)
	return t
}

// Independent returns ctx without its transaction. What uses it commits by itself, and can wait for that
// transaction's locks.
func Independent(ctx context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, nil)
}

// around returns the transaction of the same cluster that a nested call must join, or nil.
func (c *Client) around(ctx context.Context) *Transaction {
	for t := innermost(ctx); t != nil; t = t.outer {
		if t.client.replicas.overlap(c.replicas) && t.binds(ctx) {
			return t
		}
	}
	return nil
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
