package tests

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"gorm.io/gorm"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/sqltext"
	"triumvir.dev/triumvir/triumvirgorm"
	"triumvir.dev/triumvir/triumvirpgx"
)

// What careless code can do in Go, and with single drivers.

func TestPanicAndGoexitRollBack(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		r := newRow()
		var group sync.WaitGroup
		group.Go(func() { client.Transact(t.Context(), s.order(r, func(handle) error { runtime.Goexit(); return nil })) })
		group.Wait()
		fails(t, client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
			defer func() { equal(t, recover(), "a bug") }()
			return s.order(r, func(handle) error { panic("a bug") })(ctx, txn)
		}), triumvir.ErrNotPrepared, "panic")
		r.isNowhere(t)
	})
}

func TestUnclosedRows(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		leaveOpen := func(h handle) error { return h.leaveOpen("select n from t") }
		s.refuses(t, triumvir.ErrNotPrepared, "still open", func(h handle) error { return cmp.Or(leaveOpen(h), h.exec("select 1")) })
		// As with the driver's own commit.
		if strings.HasPrefix(s.name, "pgx") {
			s.refuses(t, triumvir.ErrNotPrepared, "still open", leaveOpen)
		} else {
			s.commits(t, leaveOpen)
		}
	})
}

func TestThePoolIsRefusedOnlyWithTheTransactionsContext(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		caught, missed := newRow(), newRow()
		fails(t, client.Transact(t.Context(), func(ctx Context, _ *Transaction) error {
			s.pools["orders"].exec(ctx, caught.insert())
			return s.pools["orders"].exec(t.Context(), missed.insert())
		}), triumvir.ErrNotPrepared, "a pool is used")
		caught.isNowhere(t)
		missed.isIn(t, "orders")
	})
}

func atOrders(t *testing.T, db *sql.DB, block func(*sql.Tx) error) error {
	return client.Transact(t.Context(), func(ctx Context, txn *Transaction) error { return txn.At(ctx, "orders", db, block) })
}

func TestStatementsOfDatabaseSQL(t *testing.T) {
	db, r, insert := auditors["orders"], newRow(), "insert into t values "+either("($1)", "(?)")
	outside := must(db.Prepare(insert))
	defer outside.Close()
	fails(t, atOrders(t, db, func(tx *sql.Tx) error { return errorOf(tx.Stmt(outside).Exec(r)) }), triumvir.ErrNotPrepared, "Tx.Prepare")
	ok(t, atOrders(t, db, func(tx *sql.Tx) error {
		rows := must(tx.Query("select n from t"))
		equal(t, must(rows.ColumnTypes())[0].DatabaseTypeName(), either("INT4", "INT"))
		rows.Close()
		inside := must(tx.Prepare(either("COPY t (n) FROM STDIN", insert)))
		return errors.Join(errorOf(inside.Exec(r)), inside.Close())
	}))
	r.isIn(t, "orders")
}

func TestATransactionThatWasLeftInThePoolIsNotPrepared(t *testing.T) {
	db, r := must(sql.Open(either("postgres", "mysql"), dsn("orders"))), newRow()
	defer db.Close()
	must(db.Exec("begin"))
	must(db.Exec(r.insert()))
	fails(t, atOrders(t, db, func(*sql.Tx) error { return nil }), triumvir.ErrNotPrepared, "open transaction")
	if isMySQL {
		// The server refuses the level before it refuses XA START.
		must(db.Exec("begin"))
		fails(t, client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
			return txn.At(ctx, "orders", db, func(*sql.Tx) error { return nil }, triumvir.Isolation(sql.LevelSerializable))
		}), triumvir.ErrNotPrepared, "open transaction")
	}
	r.isNowhere(t)
}

func atConn(t *testing.T, conn *pgx.Conn, block func(pgx.Tx) error) error {
	return client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
		return triumvirpgx.At(ctx, txn, "orders", conn, block)
	})
}

func TestPgx(t *testing.T) {
	onlyWithPostgres(t)
	ctx, kept, lost := t.Context(), newRow(), newRow()
	conn := must(pgx.Connect(ctx, dsn("orders")))
	defer conn.Close(ctx)
	for _, end := range []string{"rollback", "commit"} {
		fails(t, atConn(t, conn, func(tx pgx.Tx) error {
			tx.Conn().Exec(ctx, lost.insert()+";"+end)
			return errorOf(tx.Conn().Exec(ctx, lost.insert()))
		}), triumvir.ErrNotPrepared, "a rollback or a refused commit")
	}
	fails(t, atConn(t, conn, func(tx pgx.Tx) error {
		return tx.SendBatch(ctx, &pgx.Batch{QueuedQueries: []*pgx.QueuedQuery{{SQL: "abort"}, {SQL: lost.insert()}}}).Close()
	}), triumvir.ErrNotPrepared, "a rollback")

	var objects pgx.LargeObjects
	ok(t, atConn(t, conn, func(tx pgx.Tx) error {
		fails(t, atConn(t, conn, nil), triumvir.ErrNotPrepared, "same connection")
		objects = tx.LargeObjects()
		must(objects.Create(ctx, 0))
		pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error { return errorOf(tx.Exec(ctx, lost.insert()+", (null)")) })
		return pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error {
			return errorOf(tx.CopyFrom(ctx, pgx.Identifier{"t"}, []string{"n"}, pgx.CopyFromRows([][]any{{kept}})))
		})
	}))
	fails(t, errorOf(objects.Create(ctx, 0)), pgx.ErrTxClosed, "")
	must(conn.Begin(ctx))
	fails(t, atConn(t, conn, nil), triumvir.ErrNotPrepared, "open transaction")
	kept.isIn(t, "orders")
	lost.isNowhere(t)
}

// A model's hook writes another row.
type model struct {
	N    row `gorm:"primaryKey;autoIncrement:false"`
	also row
}

func (model) TableName() string                { return "t" }
func (m *model) AfterCreate(tx *gorm.DB) error { return tx.Exec(m.also.insert()).Error }

func TestGORM(t *testing.T) {
	pool := openSQL(dsn("orders"))
	defer pool.Close()
	db, kept, lost := openGORM(pool, gorm.Config{PrepareStmt: true}), &model{newRow(), newRow()}, &model{newRow(), newRow()}
	at := func(db *gorm.DB, block func(*gorm.DB) error) error {
		return client.Transact(t.Context(), func(ctx Context, txn *Transaction) error { return triumvirgorm.At(ctx, txn, "orders", db, block) })
	}
	failing := func(tx *gorm.DB) error { return cmp.Or(tx.Create(lost).Error, errOutOfStock) }
	fails(t, at(db, failing), errOutOfStock, "")
	fails(t, at(db, func(tx *gorm.DB) error { tx.Begin().Create(lost).Commit(); return nil }), triumvir.ErrNotPrepared, "COMMIT")
	fails(t, db.Transaction(func(tx *gorm.DB) error { return at(tx, failing) }), triumvir.ErrNotPrepared, "open transaction")
	for range 2 { // The second time, the statement is in the cache.
		fails(t, at(db, func(tx *gorm.DB) error {
			tx.Session(&gorm.Session{PrepareStmt: true}).Create(lost)
			return nil
		}), triumvir.ErrNotPrepared, "PrepareStmt")
		ok(t, db.Create(&model{newRow(), newRow()}).Error)
	}
	ok(t, at(db, func(tx *gorm.DB) error {
		fails(t, tx.Transaction(failing), errOutOfStock, "")
		return tx.Transaction(func(tx *gorm.DB) error { return tx.Create(kept).Error })
	}))
	kept.N.isIn(t, "orders")
	kept.also.isIn(t, "orders")
	lost.N.isNowhere(t)
	lost.also.isNowhere(t)
}

// background runs a program until the end of the test.
func background(t *testing.T, program string, args ...string) {
	command := exec.CommandContext(t.Context(), program, args...)
	command.Env = []string{} // A replica refuses variables of other tests, such as TRIUMVIR_TEST_POSTGRES.
	command.Stderr = t.Output()
	ok(t, command.Start())
	t.Cleanup(func() { command.Wait() })
}

// spareAddress is free: the cluster has that port on another loopback address.
func spareAddress(number int) string {
	return strings.Replace(cluster.Replicas[number], "127.0.0.1", "127.0.0.2", 1)
}

// startPooler runs PgBouncer with so many connections for each database. It returns the end of a DSN, and a connection.
func startPooler(t *testing.T, size string) (string, *pgx.Conn) {
	host, port, _ := strings.Cut(spareAddress(0), ":")
	config := os.ExpandEnv("[databases]\n* = host=$PGHOST port=$PGPORT user=$PGUSER\n[pgbouncer]\n") +
		"pool_mode = transaction\ndefault_pool_size = " + size + "\nauth_type = any\nignore_startup_parameters = extra_float_digits\n" +
		"unix_socket_dir =\nlisten_addr = " + host + "\nlisten_port = " + port + "\n"
	if os.Getuid() == 0 {
		config += "user = nobody\n"
	}
	file, pooler := filepath.Join(t.TempDir(), "pgbouncer.ini"), " host="+host+" port="+port
	ok(t, os.WriteFile(file, []byte(config), 0o644))
	program, _ := exec.LookPath("pgbouncer")
	background(t, cmp.Or(program, "/usr/sbin/pgbouncer"), file)
	var conn *pgx.Conn
	until(t, "the pooler listens", func() bool { conn, _ = pgx.Connect(t.Context(), dsn("orders")+pooler); return conn != nil })
	t.Cleanup(func() { conn.Close(context.Background()) })
	return pooler, conn
}

func TestBehindAPooler(t *testing.T) {
	onlyWithPostgres(t)
	pooler, conn := startPooler(t, "1")
	each(t, func(t *testing.T, s *stack) {
		s = s.another(t, pooler)
		endsEarly(t, s, "a rollback", func(h handle) error { return h.exec("select 1; rollback") })
		s.commits(t, nil)
	})
	// The limit: it is named, and the work is not retried.
	alone := newRow()
	fails(t, atConn(t, conn, func(tx pgx.Tx) error {
		must(tx.Conn().Exec(t.Context(), "rollback;"+alone.insert()))
		return triumvir.ErrConflict
	}), triumvir.ErrNotPrepared, "may have committed")
	alone.isIn(t, "orders")
}

// The server is the judge of what ends a transaction.
func TestStatementsThatEndATransaction(t *testing.T) {
	onlyWithPostgres(t)
	conn := must(pgx.Connect(t.Context(), dsn("orders")))
	defer conn.Close(t.Context())
	const function = "create or replace function pg_temp.f() returns int begin atomic select 1; end"
	texts := []string{
		"", ";;Commit", "END work", "abort", "rollback work", "rollback work to a", "rollback/**/to savepoint a",
		"select '; commit'", `select '\'; commit`, `select e'\'; commit'`, `select E'''\'; commit'`, `select 1 as ";end"`,
		"select $$;end$$", "select $é$ $$;end $é$", "select 1 as a$$;end", "select case when true then 1 end",
		"-- ;end", "--\rend", "--\nend", "/* /* */ ;end */", "/* /* */ */end", "do $$ begin null; end $$; rollback",
	}
	if !strings.HasPrefix(conn.PgConn().ParameterStatus("server_version"), "13") {
		texts = append(texts, function, function+"; end")
	}
	for _, text := range texts {
		must(conn.Exec(t.Context(), "begin; savepoint a"))
		must(conn.Exec(t.Context(), text))
		if ends := conn.PgConn().TxStatus() == 'I'; ends != (sqltext.Ends(text, sqltext.Postgres) != sqltext.None) {
			t.Errorf("%q ends the transaction: %v", text, ends)
		}
		for length := range text {
			sqltext.Ends(text[:length], sqltext.Postgres) // It must not panic.
		}
	}
}
