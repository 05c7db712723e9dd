package triumvirpgx

import (
	"context"
	"database/sql"
	"database/sql/driver"

	"github.com/jackc/pgx/v5/pgconn"

	"triumvir.dev/triumvir"
)

// A Target is a pgx.Tx, a result of [Wrap], or the DBTX of sqlc.
type Target interface {
	Exec(ctx context.Context, statement string, args ...any) (pgconn.CommandTag, error)
}

// Execer lets a [triumvir.Outbox] write in a transaction of pgx.
func Execer(tx Target) triumvir.Execer { return execer(tx.Exec) }

type execer func(context.Context, string, ...any) (pgconn.CommandTag, error)

func (e execer) ExecContext(ctx context.Context, statement string, args ...any) (sql.Result, error) {
	tag, err := e(ctx, statement, args...)
	return driver.RowsAffected(tag.RowsAffected()), err
}
