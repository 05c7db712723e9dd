package libraries

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirpgx"
	"triumvir.dev/triumvir/triumvirtest"
)

// Outer has, for each driver, a function that begins the transaction of a test. Close rolls that back.
var Outer = Either(
	map[string]func(string) Database{"sql": outerSQL(driver), "pq": outerSQL("postgres"), "pgx": outerPgx},
	map[string]func(string) Database{"sql": outerSQL(driver)})

func outerSQL(driver string) func(string) Database {
	return func(dsn string) Database {
		pool := must(triumvir.Open(driver, dsn))
		tx := must(pool.Begin())
		db := triumvirtest.WrapTx(tx)
		return Database{ofSQL(db), db, func() { must(0, errors.Join(db.Close(), tx.Rollback(), pool.Close())) }}
	}
}

func outerPgx(dsn string) Database {
	ctx := context.Background()
	conn := must(pgx.Connect(ctx, dsn))
	tx := must(conn.Begin(ctx))
	db := triumvirpgx.WrapTx(tx)
	return Database{ofPgx(db), db, func() { must(0, errors.Join(tx.Rollback(ctx), conn.Close(ctx))) }}
}
