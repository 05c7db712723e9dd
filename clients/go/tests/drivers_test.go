package tests

import (
	"cmp"
	"context"
	"database/sql"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"gorm.io/gorm"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/sqltext"
	"triumvir.dev/triumvir/triumvirpgx"
)

// What careless code can do in Go, and with single drivers.

func TestPanicAndGoexitRollBack(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		r := newRow()
		var group sync.WaitGroup
		group.Go(func() {
			s.Transact(t.Context(), s.order(r, func(Context, *Transaction) error { runtime.Goexit(); return nil }))
		})
		group.Wait()
		fails(t, s.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
			defer func() { equal(t, recover(), "a bug") }()
			return s.orderWith(r, func(Context, *Transaction) error { panic("a bug") })(ctx, txn)
		}), triumvir.ErrNotPrepared, "panic")
		r.isNowhere(t)
	})
}

func TestThePoolIsRefusedOnlyWithTheTransactionsContext(t *testing.T) {
	check := func(exec func(Context, string) error) {
		caught, missed := newRow(), newRow()
		fails(t, client.Transact(t.Context(), func(ctx Context, _ *Transaction) error {
			exec(ctx, caught.insert())
			return exec(t.Context(), missed.insert())
		}), triumvir.ErrNotPrepared, "a pool is used")
		caught.isNowhere(t)
		missed.isIn(t, "orders")
	}
	for _, driver := range either([]string{"pgx", "postgres"}, []string{"mysql"}) {
		pool := must(triumvir.Open(driver, dsn("orders")))
		defer pool.Close()
		check(func(ctx Context, text string) error { return errorOf(pool.ExecContext(ctx, text)) })
	}
	if !isMySQL {
		config := must(pgxpool.ParseConfig(dsn("orders")))
		config.PrepareConn = triumvirpgx.Guard
		pool := must(pgxpool.NewWithConfig(t.Context(), config))
		defer pool.Close()
		check(func(ctx Context, text string) error { return errorOf(pool.Exec(ctx, text)) })
	}
}

func TestTheTypesOfColumns(t *testing.T) {
	s := plainShop(t)
	s.commits(func(ctx Context, _ *Transaction) error {
		rows := must(s.orders.Registered.(*sql.DB).QueryContext(ctx, "select n from t"))
		equal(t, must(rows.ColumnTypes())[0].DatabaseTypeName(), either("INT4", "INT"))
		return nil // The rows may stay open.
	})
}

func TestATransactionThatWasLeftInThePoolIsNotPrepared(t *testing.T) {
	pool, r := must(sql.Open(either("postgres", "mysql"), dsn("orders"))), newRow()
	db := triumvir.Wrap(pool)
	defer db.Close()
	own := must(triumvir.New(triumvir.Config{Replicas: cluster.Replicas, Databases: map[string]any{"orders": db}}))
	defer own.Close()
	enter := func(options ...triumvir.BlockOption) error {
		return own.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
			return txn.In(ctx, "orders", func(Context) error { return nil }, options...)
		})
	}
	must(pool.Exec("begin"))
	must(pool.Exec(r.insert()))
	fails(t, enter(), triumvir.ErrNotPrepared, "open transaction")
	if isMySQL {
		// The server refuses the level before it refuses XA START.
		must(pool.Exec("begin"))
		fails(t, enter(triumvir.Isolation(sql.LevelSerializable)), triumvir.ErrNotPrepared, "open transaction")
	}
	r.isNowhere(t)
}

// A model's hook writes another row.
type model struct {
	N    row `gorm:"primaryKey;autoIncrement:false"`
	also row
}

func (model) TableName() string                { return "t" }
func (m *model) AfterCreate(tx *gorm.DB) error { return tx.Exec(m.also.insert()).Error }

func TestTheHooksOfGORMArePartOfTheirTransaction(t *testing.T) {
	s := plainShop(t)
	db := openGORM(s.orders.Registered.(*sql.DB), gorm.Config{PrepareStmt: true})
	kept, lost := &model{newRow(), newRow()}, &model{newRow(), newRow()}
	failing := func(tx *gorm.DB) error { return cmp.Or(tx.Create(lost).Error, errOutOfStock) }
	s.refuses(errOutOfStock, "", func(ctx Context, _ *Transaction) error { return failing(db.WithContext(ctx)) })
	s.commits(func(ctx Context, _ *Transaction) error {
		fails(t, db.WithContext(ctx).Transaction(failing), errOutOfStock, "")
		return db.WithContext(ctx).Transaction(func(tx *gorm.DB) error { return tx.Create(kept).Error })
	})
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
	pooler, _ := startPooler(t, "1")
	eachDriver(t, func(t *testing.T, s *shop) {
		s.orders.Close()
		s.stock.Close()
		s.orders, s.stock = s.library.Open(dsn("orders")+pooler, 1), s.library.Open(dsn("stock")+pooler, 1)
		s.Client = must(triumvir.New(s.config()))
		// For a parameter, pgx would prepare a statement, which this pooler cannot keep.
		s.orders.Write = func(ctx Context, n int64) error { return s.orders.Exec(ctx, row(n).insert()) }
		s.stock.Write = func(ctx Context, n int64) error { return s.stock.Exec(ctx, row(n).insert()) }
		s.endsEarly("a rollback", "select 1; rollback")
		s.commits(nil)
	})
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
