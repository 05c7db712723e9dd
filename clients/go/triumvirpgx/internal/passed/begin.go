package passed

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
)

const readOnly = "default_transaction_read_only"

func (b *block) Begin(ctx context.Context, first []string) (err error) {
	if first != nil {
		first = append(b.fence(), first...)
	}
	// The transaction of the driver sends nothing that ends the real one.
	b.inner, err = b.Pgx.BeginTx(ctx, pgx.TxOptions{BeginQuery: "BEGIN; " + strings.Join(first, "; "), CommitQuery: ";"})
	b.branch.IsFenced = b.branch.Unfence != "" && b.Pgx.PgConn().ParameterStatus(readOnly) == "on"
	return err
}

// fence makes the session read-only, except for the block's own transaction. Through Tx.Conn, the application can
// end that unseen, and what follows must not commit.
func (b *block) fence() []string {
	conn := b.Pgx.PgConn()
	before := "'off'"
	switch conn.ParameterStatus(readOnly) {
	case "on":
		return nil
	case "": // PostgreSQL 13 does not report it.
		before = "NULL"
	}
	// Behind a pooler, the driver knows another number. There, a setting would stay behind for other clients.
	const set = "SELECT set_config('" + readOnly + "', %s, false) WHERE pg_backend_pid() = %d"
	b.branch.Unfence = fmt.Sprintf(set, before, conn.PID()) + "; "
	return []string{fmt.Sprintf(set, "'on'", conn.PID()), "COMMIT AND CHAIN"}
}
