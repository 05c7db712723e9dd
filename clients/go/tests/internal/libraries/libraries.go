// Package libraries sets up each supported library on a registered database, as the manual does.
package libraries

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"os"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"
	_ "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/jmoiron/sqlx"
	_ "github.com/lib/pq"
	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/mysqldialect"
	"github.com/uptrace/bun/dialect/pgdialect"
	"github.com/uptrace/bun/schema"
	gormmysql "gorm.io/driver/mysql"
	gormpostgres "gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirgorm"
	"triumvir.dev/triumvir/triumvirpgx"
)

type Context = context.Context

// A Handle is a library's object for a database, or for a transaction of its own.
type Handle struct {
	Write func(ctx Context, n int64) error // inserts into the table t
	Exec  func(ctx Context, statement string) error
	Ask   func(ctx Context, query string, into *string) error
	Inner func(ctx Context, body func(Handle) error) error

	Execer triumvir.Execer // for the outbox
}

// A Database is a pool with its library.
type Database struct {
	Handle
	Registered any
	Close      func()
}

// A Library opens a pool of this size.
type Library struct {
	Name string
	Open func(dsn string, size int) Database
}

// IsMySQL says which server the tests have.
var IsMySQL = os.Getenv("MYSQL_TCP_PORT") != ""

// Either returns what suits the server.
func Either[T any](postgres, mysql T) T {
	if IsMySQL {
		return mysql
	}
	return postgres
}

// DSN returns the address of a database for any driver.
func DSN(database string) string {
	return os.ExpandEnv(Either("sslmode=disable dbname=", "app@tcp(127.0.0.1:$MYSQL_TCP_PORT)/")) + database
}

var (
	driver = Either("pgx", "mysql")
	insert = "insert into t values " + Either("($1)", "(?)")
)

// All has the libraries for the server. The first is database/sql.
var All = append([]Library{
	{"sql", wrapped(driver, func(db *sql.DB) Handle { return ofSQL(db) })},
	{"sqlx", wrapped(driver, func(db *sql.DB) Handle { return ofSqlx(sqlx.NewDb(db, driver)) })},
	{"bun", wrapped(driver, func(db *sql.DB) Handle {
		return ofBun(bun.NewDB(db, Either[schema.Dialect](pgdialect.New(), mysqldialect.New())))
	})},
	{"ent", wrapped(driver, func(db *sql.DB) Handle { return ofEnt(entsql.OpenDB(Either(dialect.Postgres, dialect.MySQL), db)) })},
	{"gorm", wrapped(driver, withGORM(false))},
	{"gorm-prepared", wrapped(driver, withGORM(true))},
}, Either([]Library{{"pq", wrapped("postgres", func(db *sql.DB) Handle { return ofSQL(db) })}, {"pgx", openPgx}}, nil)...)

func wrapped(driver string, handle func(*sql.DB) Handle) func(string, int) Database {
	return func(dsn string, size int) Database {
		pool := must(triumvir.Open(driver, dsn))
		pool.SetMaxOpenConns(size)
		db := triumvir.Wrap(pool)
		return Database{handle(db), db, func() { db.Close() }}
	}
}

// sqlHandle is a pool or a transaction of database/sql.
type sqlHandle interface {
	ExecContext(Context, string, ...any) (sql.Result, error)
	QueryRowContext(Context, string, ...any) *sql.Row
}

func ofSQL(db sqlHandle) (h Handle) {
	h.Execer = db
	h.Write = func(ctx Context, n int64) error { return errorOf(db.ExecContext(ctx, insert, n)) }
	h.Exec = func(ctx Context, text string) error { return errorOf(db.ExecContext(ctx, text)) }
	h.Ask = func(ctx Context, text string, into *string) error { return db.QueryRowContext(ctx, text).Scan(into) }
	h.Inner = func(ctx Context, body func(Handle) error) error {
		pool, isPool := db.(*sql.DB)
		if !isPool {
			return h.ByStatements(ctx, body)
		}
		tx, err := pool.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		return finish(tx, func() error { return body(ofSQL(tx)) })
	}
	return h
}

func finish(tx ender, body func() error) error {
	defer tx.Rollback()
	if err := body(); err != nil {
		return err
	}
	return tx.Commit()
}

type ender interface {
	Commit() error
	Rollback() error
}

// ByStatements is Inner with plain statements.
func (h Handle) ByStatements(ctx Context, body func(Handle) error) error {
	if err := h.Exec(ctx, "begin"); err != nil {
		return err
	}
	if err := body(h); err != nil {
		return cmp.Or(err, h.Exec(ctx, "rollback"))
	}
	return h.Exec(ctx, "commit")
}

// An item is a row of t.
type item struct {
	bun.BaseModel `bun:"table:t" gorm:"-" db:"-"`
	N             int64 `gorm:"primaryKey;autoIncrement:false"`
}

func (item) TableName() string { return "t" }

func ofSqlx(db sqlx.ExtContext) (h Handle) {
	h.Execer = db
	h.Write = func(ctx Context, n int64) error {
		return errorOf(sqlx.NamedExecContext(ctx, db, "insert into t values (:n)", item{N: n}))
	}
	h.Exec = func(ctx Context, text string) error { return errorOf(db.ExecContext(ctx, text)) }
	h.Ask = func(ctx Context, text string, into *string) error { return sqlx.GetContext(ctx, db, into, text) }
	h.Inner = func(ctx Context, body func(Handle) error) error {
		pool, isPool := db.(*sqlx.DB)
		if !isPool {
			return h.ByStatements(ctx, body)
		}
		tx, err := pool.BeginTxx(ctx, nil)
		if err != nil {
			return err
		}
		return finish(tx, func() error { return body(ofSqlx(tx)) })
	}
	return h
}

func ofBun(db bun.IDB) Handle {
	var execer triumvir.Execer
	if tx, isTx := db.(bun.Tx); isTx {
		execer = tx.Tx
	} else {
		execer = db.(*bun.DB).DB
	}
	return Handle{
		Execer: execer,
		Write:  func(ctx Context, n int64) error { return errorOf(db.NewInsert().Model(&item{N: n}).Exec(ctx)) },
		Exec:   func(ctx Context, text string) error { return errorOf(db.ExecContext(ctx, text)) },
		Ask:    func(ctx Context, text string, into *string) error { return db.NewRaw(text).Scan(ctx, into) },
		Inner: func(ctx Context, body func(Handle) error) error {
			return db.RunInTx(ctx, nil, func(_ Context, tx bun.Tx) error { return body(ofBun(tx)) })
		},
	}
}

// ofEnt uses the driver through which all code that ent generates reaches the database.
func ofEnt(db dialect.ExecQuerier) (h Handle) {
	h.Execer = db.(triumvir.Execer)
	h.Write = func(ctx Context, n int64) error {
		text, args := entsql.Dialect(Either(dialect.Postgres, dialect.MySQL)).Insert("t").Columns("n").Values(n).Query()
		return db.Exec(ctx, text, args, nil)
	}
	h.Exec = func(ctx Context, text string) error { return db.Exec(ctx, text, []any{}, nil) }
	h.Ask = func(ctx Context, text string, into *string) (err error) {
		var rows entsql.Rows
		if err = db.Query(ctx, text, []any{}, &rows); err == nil {
			defer rows.Close()
			*into, err = entsql.ScanString(rows)
		}
		return err
	}
	h.Inner = func(ctx Context, body func(Handle) error) error {
		pool, isPool := db.(dialect.Driver)
		if !isPool {
			return h.ByStatements(ctx, body)
		}
		tx, err := pool.Tx(ctx)
		if err != nil {
			return err
		}
		return finish(tx, func() error { return body(ofEnt(tx)) })
	}
	return h
}

func withGORM(prepares bool) func(*sql.DB) Handle {
	return func(db *sql.DB) Handle {
		dialector := Either(gormpostgres.New(gormpostgres.Config{Conn: db}), gormmysql.New(gormmysql.Config{Conn: db}))
		opened := must(gorm.Open(dialector, &gorm.Config{Logger: logger.Discard, PrepareStmt: prepares}))
		return ofGORM(must(opened, opened.Use(triumvirgorm.Plugin{})))
	}
}

func ofGORM(db *gorm.DB) Handle {
	return Handle{
		Execer: db.Statement.ConnPool,
		Write:  func(ctx Context, n int64) error { return db.WithContext(ctx).Create(&item{N: n}).Error },
		Exec:   func(ctx Context, text string) error { return db.WithContext(ctx).Exec(text).Error },
		Ask: func(ctx Context, text string, into *string) error {
			return db.WithContext(ctx).Raw(text).Scan(into).Error
		},
		Inner: func(ctx Context, body func(Handle) error) error {
			return db.WithContext(ctx).Transaction(func(tx *gorm.DB) error { return body(ofGORM(tx)) })
		},
	}
}

func openPgx(dsn string, size int) Database {
	pool := must(pgxpool.New(context.Background(), fmt.Sprint(dsn, " pool_max_conns=", size)))
	db := triumvirpgx.Wrap(pool)
	return Database{ofPgx(db), db, pool.Close}
}

// pgxHandle is a pool or a transaction of pgx.
type pgxHandle interface {
	Exec(Context, string, ...any) (pgconn.CommandTag, error)
	QueryRow(Context, string, ...any) pgx.Row
	Begin(Context) (pgx.Tx, error)
}

func ofPgx(db pgxHandle) Handle {
	return Handle{
		Execer: triumvirpgx.Execer(db),
		Write:  func(ctx Context, n int64) error { return errorOf(db.Exec(ctx, insert, n)) },
		Exec:   func(ctx Context, text string) error { return errorOf(db.Exec(ctx, text)) },
		Ask:    func(ctx Context, text string, into *string) error { return db.QueryRow(ctx, text).Scan(into) },
		Inner: func(ctx Context, body func(Handle) error) error {
			return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error { return body(ofPgx(tx)) })
		},
	}
}

func errorOf[T any](_ T, err error) error { return err }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
