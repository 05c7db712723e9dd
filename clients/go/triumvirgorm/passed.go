// Package triumvirgorm enlists GORM in Triumvir's transactions.
package triumvirgorm

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"sync/atomic"

	"gorm.io/gorm"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/passed"
)

var errPrepareStmt = fmt.Errorf("%w: a session with PrepareStmt cannot begin inside a block", triumvir.ErrNotPrepared)

// At is [triumvir.Transaction.At] for GORM. As in [gorm.DB.Transaction], hooks and associations are part of the block,
// and a nested Transaction is a savepoint. The block does not use the statements that PrepareStmt has cached.
func At(
	ctx context.Context, t *triumvir.Transaction, participant string, db *gorm.DB,
	work func(*gorm.DB) error, options ...triumvir.BlockOption,
) error {
	hasWorked := false
	err := t.Enlist(ctx, participant, &passed.SQL{
		Pool: func() (*sql.DB, error) {
			if _, isOpen := db.Statement.ConnPool.(gorm.TxCommitter); isOpen {
				return nil, fmt.Errorf("%w: %s: %s", triumvir.ErrNotPrepared, participant, branch.AlreadyOpen)
			}
			pool, err := db.DB()
			return pool, cmp.Or(db.Error, err)
		},
		Func: func(tx *sql.Tx) error {
			// With a context, the session has its own copies of both fields.
			session, conn := db.WithContext(ctx), &conn{Tx: tx}
			session.ConnPool, session.Statement.ConnPool, session.PrepareStmt = conn, conn, false
			err := work(session)
			if conn.wasPrepared.Load() {
				return errPrepareStmt
			}
			hasWorked = err == nil
			return err
		},
	}, options...)
	if hasWorked && err != nil {
		// Applies TranslateError, as GORM's own commit does.
		return db.WithContext(ctx).AddError(err)
	}
	return err
}

// conn keeps the block's statements out of GORM's cache, where they would fail for all other transactions.
type conn struct {
	*sql.Tx
	wasPrepared atomic.Bool
}

func (c *conn) PrepareContext(context.Context, string) (*sql.Stmt, error) {
	c.wasPrepared.Store(true)
	return nil, errPrepareStmt
}

func (c *conn) StmtContext(ctx context.Context, stmt *sql.Stmt) *sql.Stmt {
	c.wasPrepared.Store(true)
	return c.Tx.StmtContext(ctx, stmt)
}
