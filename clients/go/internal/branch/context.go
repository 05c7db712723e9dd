package branch

import (
	"context"
	"sync/atomic"
)

// TransactionKey is the key of the transaction in a context.
type TransactionKey struct{}

// Independent returns ctx without its transaction.
func Independent(ctx context.Context) context.Context {
	if ctx.Value(TransactionKey{}) == nil {
		return ctx
	}
	return context.WithValue(ctx, TransactionKey{}, nil)
}

// A Strand is a block or a goroutine of a transaction. It tells whose statements a rollback to a savepoint would undo.
// The work itself has the strand nil.
type Strand struct {
	parent   *Strand
	born     int64
	saves    *Shared     // the branch in which the block has a savepoint
	isSpread atomic.Bool // whether that block has used another branch
}

type strandKey struct{}

// ticks orders the births of strands and savepoints.
var ticks atomic.Int64

// Fork returns ctx with a new strand inside its own.
func Fork(ctx context.Context) context.Context {
	return context.WithValue(ctx, strandKey{}, &Strand{parent: strandOf(ctx), born: ticks.Add(1)})
}

func strandOf(ctx context.Context) *Strand {
	strand, _ := ctx.Value(strandKey{}).(*Strand)
	return strand
}
