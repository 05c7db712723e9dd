package tests

import (
	"context"
	"database/sql"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"
	gormmysql "gorm.io/driver/mysql"
	gormpostgres "gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirgorm"
	"triumvir.dev/triumvir/triumvirpgx"
)

// A handle is what a block gets from any driver.
type handle struct {
	exec             func(statement string, args ...any) error
	ask              func(query string, into *string) error
	leaveOpen        func(query string) error
	commit, rollback func() error
	execer           triumvir.Execer
}

// A pool has a guard and one connection, so a test meets whatever an earlier block has left on it.
type pool struct {
	at   func(Context, *Transaction, string, func(handle) error, ...triumvir.BlockOption) error
	exec func(ctx Context, statement string) error
	ask  func(query string, into *string) error
	stop func()
}

// A stack is a driver, with a pool for each database.
type stack struct {
	name  string
	open  func(dsn string) pool
	pools map[string]pool
}

var stacks = either(
	[]*stack{
		{name: "pgx", open: pgxPool},
		{name: "stdlib", open: func(dsn string) pool { return sqlPool(openSQL(dsn)) }},
		{name: "pq", open: func(dsn string) pool { return sqlPool(guarded("postgres", dsn)) }},
		{name: "gorm", open: gormPool},
	},
	[]*stack{
		{name: "mysql", open: func(dsn string) pool { return sqlPool(openSQL(dsn)) }},
		{name: "gorm", open: gormPool},
	},
)

func each(t *testing.T, test func(*testing.T, *stack)) {
	for _, s := range stacks {
		t.Run(s.name, func(t *testing.T) { test(t, s) })
	}
}

// another returns the driver with pools of its own, and with more text at the end of the DSN.
func (s *stack) another(t *testing.T, more string) *stack {
	other := &stack{name: s.name, open: s.open}
	other.connect(more)
	for _, pool := range other.pools {
		t.Cleanup(pool.stop)
	}
	return other
}

func (s *stack) connect(more string) {
	s.pools = map[string]pool{"orders": s.open(dsn("orders") + more), "stock": s.open(dsn("stock") + more)}
}

// write inserts the row in a block, and then calls the function, if there is one.
func (s *stack) write(ctx Context, txn *Transaction, at string, r row, then func(handle) error, options ...triumvir.BlockOption) error {
	return s.pools[at].at(ctx, txn, at, func(h handle) error {
		if err := h.exec(r.insert()); err != nil || then == nil {
			return err
		}
		return then(h)
	}, options...)
}

// order writes the row to both databases. Stock is prepared when the function is called, in the block at orders.
func (s *stack) order(r row, then func(handle) error, options ...triumvir.BlockOption) triumvir.Work {
	return func(ctx Context, txn *Transaction) error {
		if err := s.write(ctx, txn, "stock", r, nil, options...); err != nil {
			return err
		}
		return s.write(ctx, txn, "orders", r, then)
	}
}

// refuses expects that an order with careless code commits nothing.
func (s *stack) refuses(t *testing.T, kind error, pattern string, careless func(handle) error) {
	t.Helper()
	r := newRow()
	fails(t, client.Transact(t.Context(), s.order(r, careless)), kind, pattern)
	r.isNowhere(t)
}

func (s *stack) commits(t *testing.T, then func(handle) error) row {
	t.Helper()
	r := newRow()
	ok(t, client.Transact(t.Context(), s.order(r, then)))
	r.isEverywhere(t)
	return r
}

func outOfStock(handle) error { return errOutOfStock }

func guarded(driver, dsn string) *sql.DB {
	db := must(triumvir.Open(driver, dsn))
	db.SetMaxOpenConns(1)
	return db
}

func openSQL(dsn string) *sql.DB { return guarded(either("pgx", "mysql"), dsn) }

func openGORM(db *sql.DB, config gorm.Config) *gorm.DB {
	config.Logger = logger.Discard
	return must(gorm.Open(either(gormpostgres.New(gormpostgres.Config{Conn: db}), gormmysql.New(gormmysql.Config{Conn: db})), &config))
}

func sqlPool(db *sql.DB) pool {
	return pool{
		at: func(ctx Context, txn *Transaction, at string, block func(handle) error, options ...triumvir.BlockOption) error {
			return txn.At(ctx, at, db, func(tx *sql.Tx) error {
				return block(handle{
					exec:      func(text string, args ...any) error { return errorOf(tx.ExecContext(ctx, text, args...)) },
					ask:       func(text string, into *string) error { return tx.QueryRow(text).Scan(into) },
					leaveOpen: func(text string) error { return errorOf(tx.Query(text)) },
					commit:    tx.Commit, rollback: tx.Rollback, execer: tx,
				})
			}, options...)
		},
		exec: func(ctx Context, text string) error { return errorOf(db.ExecContext(ctx, text)) },
		ask:  func(text string, into *string) error { return db.QueryRow(text).Scan(into) },
		stop: func() { db.Close() },
	}
}

func gormPool(dsn string) pool {
	below := openSQL(dsn)
	db, p := openGORM(below, gorm.Config{}), sqlPool(below)
	p.exec = func(ctx Context, text string) error { return db.WithContext(ctx).Exec(text).Error }
	p.at = func(ctx Context, txn *Transaction, at string, block func(handle) error, options ...triumvir.BlockOption) error {
		return triumvirgorm.At(ctx, txn, at, db, func(tx *gorm.DB) error {
			return block(handle{
				exec:      func(text string, args ...any) error { return tx.Exec(text, args...).Error },
				ask:       func(text string, into *string) error { return tx.Raw(text).Scan(into).Error },
				leaveOpen: func(text string) error { return errorOf(tx.Raw(text).Rows()) },
				commit:    func() error { return tx.Commit().Error },
				rollback:  func() error { return tx.Rollback().Error },
				execer:    tx.Statement.ConnPool,
			})
		}, options...)
	}
	return p
}

func pgxPool(dsn string) pool {
	config := must(pgxpool.ParseConfig(dsn))
	config.MaxConns, config.PrepareConn = 1, triumvirpgx.Guard
	db := must(pgxpool.NewWithConfig(context.Background(), config))
	return pool{
		at: func(ctx Context, txn *Transaction, at string, block func(handle) error, options ...triumvir.BlockOption) error {
			return triumvirpgx.At(ctx, txn, at, db, func(tx pgx.Tx) error {
				return block(handle{
					exec:      func(text string, args ...any) error { return errorOf(tx.Exec(ctx, text, args...)) },
					ask:       func(text string, into *string) error { return tx.QueryRow(ctx, text).Scan(into) },
					leaveOpen: func(text string) error { return errorOf(tx.Query(ctx, text)) },
					commit:    func() error { return tx.Commit(ctx) },
					rollback:  func() error { return tx.Rollback(ctx) },
					execer:    triumvirpgx.Execer(tx),
				})
			}, options...)
		},
		exec: func(ctx Context, text string) error { return errorOf(db.Exec(ctx, text)) },
		ask:  func(text string, into *string) error { return db.QueryRow(context.Background(), text).Scan(into) },
		stop: db.Close,
	}
}
