package triumvirpgx

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirpgx/internal/passed"
)

// At is [triumvir.Transaction.At] for pgx. Begin on the block's Tx makes a savepoint. A Conn must have no open
// transaction, and is closed if it cannot be restored.
func At[DB *pgxpool.Pool | *pgx.Conn](
	ctx context.Context, t *triumvir.Transaction, participant string, db DB,
	work func(pgx.Tx) error, options ...triumvir.BlockOption,
) error {
	return t.Enlist(ctx, participant, passed.New(db, work), options...)
}
