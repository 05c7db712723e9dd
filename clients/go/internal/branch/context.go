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

type reportKey struct{}

// Report makes err count as the failure of a statement, although the driver has not seen it. send must pass its
// statement on the way that the failed one has taken, because only that way leads to the right savepoint. A registered
// database does not run the statement.
func Report(ctx context.Context, err error, send func(ctx context.Context, statement string)) {
	ctx, cancel := context.WithTimeout(context.WithValue(context.WithoutCancel(ctx), reportKey{}, err), CleanUp)
	defer cancel()
	send(ctx, "SELECT 1")
}

// Reported returns the error for which [Report] has made ctx, or nil.
func Reported(ctx context.Context) error {
	err, _ := ctx.Value(reportKey{}).(error)
	return err
}
