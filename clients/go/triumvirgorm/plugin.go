// Package triumvirgorm lets Triumvir's transactions see the errors of GORM.
package triumvirgorm

import (
	"context"
	"errors"

	"gorm.io/gorm"

	"triumvir.dev/triumvir/internal/branch"
)

// Plugin makes each error of a call of GORM count as a failed statement, so that a transaction does not commit if the
// application ignores it. That includes the errors of hooks, of an ended context, and of a write that GORM has rolled
// back by itself. It excludes a query's [gorm.ErrRecordNotFound]. To go on after an error, use [gorm.DB.Transaction].
//
// It is for a database that stands on a result of [triumvir.Wrap]:
//
//	err := db.Use(triumvirgorm.Plugin{})
type Plugin struct{}

// Name implements [gorm.Plugin].
func (Plugin) Name() string { return "triumvir" }

// Initialize implements [gorm.Plugin].
func (Plugin) Initialize(db *gorm.DB) error {
	const name, all = "triumvir:report", "*"
	on := db.Callback()
	return errors.Join(
		on.Create().After(all).Register(name, report),
		on.Update().After(all).Register(name, report),
		on.Delete().After(all).Register(name, report),
		on.Raw().After(all).Register(name, report),
		on.Row().After(all).Register(name, report),
		on.Query().After(all).Register(name, func(db *gorm.DB) {
			if !errors.Is(db.Error, gorm.ErrRecordNotFound) {
				report(db)
			}
		}))
}

func report(db *gorm.DB) {
	ctx, pool := db.Statement.Context, db.Statement.ConnPool
	if db.Error == nil || db.DryRun || ctx.Value(branch.TransactionKey{}) == nil {
		return
	}
	// All transactions share GORM's cache of statements, so one report could get the error of another.
	switch cached := pool.(type) {
	case *gorm.PreparedStmtDB:
		pool = cached.ConnPool
	case *gorm.PreparedStmtTX:
		pool = cached.Tx
	}
	branch.Report(ctx, db.Error, func(ctx context.Context, statement string) { _, _ = pool.ExecContext(ctx, statement) })
}
