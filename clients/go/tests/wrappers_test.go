package tests

// What existing code does with a database that it takes for an ordinary pool.

import (
	"cmp"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"
	"golang.org/x/sync/errgroup"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/libraries"
	"triumvir.dev/triumvir/triumvirpgx"
)

func TestOpenRowsAndPreparedStatements(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		db, isSQL := s.orders.Registered.(*sql.DB)
		if !isSQL {
			return
		}
		before := must(db.Prepare("insert into t values " + either("($1)", "(?)")))
		defer before.Close()
		added := []row{newRow(), newRow(), newRow(), newRow()}
		work := func(ctx Context, _ *Transaction) error {
			rows := must(db.QueryContext(ctx, fmt.Sprintf("select %d, null union all select %d, 'a'", added[0], added[1])))
			defer rows.Close()
			equal(t, len(must(rows.ColumnTypes())), 2)
			for rows.Next() {
				var r row
				ok(t, rows.Scan(&r, new(sql.NullString)))
				equal(t, must(must(before.ExecContext(ctx, r)).RowsAffected()), 1)
			}
			tx := must(db.BeginTx(ctx, nil))
			defer tx.Rollback()
			must(tx.Stmt(before).Exec(added[2]))
			if s.library.Name == "pq" {
				copying := must(tx.Prepare("COPY t (n) FROM STDIN"))
				ok(t, errors.Join(errorOf(copying.Exec(added[3])), errorOf(copying.Exec()), copying.Close()))
			} else {
				must(tx.Exec(added[3].insert()))
			}
			return cmp.Or(rows.Err(), tx.Commit())
		}
		s.refuses(errOutOfStock, "", func(ctx Context, txn *Transaction) error { return cmp.Or(work(ctx, txn), errOutOfStock) })
		s.commits(work)
		outside := newRow()
		must(before.Exec(outside))
		for _, r := range append(added, outside) {
			r.isIn(t, "orders")
		}
		fails(t, errorOf(db.Prepare("nonsense")), nil, "syntax")
	})
}

// The manual names this limit, and the way around it.
func TestAnArrayNeedsAScanner(t *testing.T) {
	onlyWithPostgres(t)
	pool := must(sql.Open("pgx", dsn("orders")))
	defer pool.Close()
	db := triumvir.Wrap(pool)
	defer db.Close()
	const query = "select array['a', 'b']"
	ok(t, pool.QueryRow(query).Scan(new([]string)))
	scan := func(ctx Context, _ *Transaction) error {
		fails(t, db.QueryRowContext(ctx, query).Scan(new([]string)), nil, "unsupported Scan")
		var names []string
		err := db.QueryRowContext(ctx, query).Scan(pgtype.NewMap().SQLScanner(&names))
		equal(t, names, []string{"a", "b"})
		return err
	}
	ok(t, scan(t.Context(), nil))
	c := must(triumvir.New(triumvir.Config{Replicas: cluster.Replicas, Databases: map[string]any{"orders": db}}))
	defer c.Close()
	ok(t, c.Transact(t.Context(), scan))
}

func TestAConnOfTheWrapperKeepsItsSession(t *testing.T) {
	db := libraries.All[0].Open(dsn("orders"), 2)
	defer db.Close()
	conn := must(db.Registered.(*sql.DB).Conn(t.Context()))
	defer conn.Close()
	var first, other, second string
	session := either("select pg_backend_pid()", "select connection_id()")
	ok(t, conn.QueryRowContext(t.Context(), session).Scan(&first))
	ok(t, db.Ask(t.Context(), session, &other))
	ok(t, conn.QueryRowContext(t.Context(), session).Scan(&second))
	equal(t, first == second && first != other, true)
}

func TestThePgxWrapper(t *testing.T) {
	onlyWithPostgres(t)
	s := newShop(t, libraries.All[len(libraries.All)-1])
	db, copied, batched := s.orders.Registered.(*triumvirpgx.Pool), newRow(), newRow()
	work := func(ctx Context, _ *Transaction) error {
		type pair struct {
			N    row
			Text *string
		}
		rows, _ := db.Query(ctx, "select $1::int as n, null::text as text", copied)
		must(db.CopyFrom(ctx, pgx.Identifier{"t"}, []string{"n"}, firstColumn{rows}))
		rows, _ = db.Query(ctx, "select n, null::text as text from t where n = $1", copied)
		equal(t, must(pgx.CollectRows(rows, pgx.RowToStructByName[pair])), []pair{{N: copied}})
		fails(t, db.QueryRow(ctx, "select 1 where false").Scan(new(int)), pgx.ErrNoRows, "")

		var batch pgx.Batch
		var found row
		batch.Queue(batched.insert()).Exec(func(tag pgconn.CommandTag) error {
			equal(t, tag.RowsAffected(), 1)
			return db.QueryRow(ctx, batched.query()).Scan(&found)
		})
		batch.Queue("select 1")
		ok(t, db.SendBatch(ctx, &batch).Close())
		equal(t, found, batched)
		return nil
	}
	s.refuses(errOutOfStock, "", func(ctx Context, txn *Transaction) error { return cmp.Or(work(ctx, txn), errOutOfStock) })
	s.commits(work)
	copied.isIn(t, "orders")
	batched.isIn(t, "orders")
	for statement, pattern := range map[string]string{"commit": "COMMIT", "begin": "by itself", failing: "has failed"} {
		s.refuses(triumvir.ErrNotPrepared, pattern, func(ctx Context, _ *Transaction) error {
			db.SendBatch(ctx, &pgx.Batch{QueuedQueries: []*pgx.QueuedQuery{{SQL: statement}}})
			return nil
		})
	}
}

// firstColumn is a source for CopyFrom.
type firstColumn struct{ pgx.Rows }

func (r firstColumn) Values() ([]any, error) {
	values, err := r.Rows.Values()
	return values[:1], err
}

func TestStatementsThatWouldCommitAlone(t *testing.T) {
	s, other, alone, refused := plainShop(t), plainShop(t), newRow(), newRow()
	fails(t, s.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
		txn.Databases("orders", "stock")
		return cmp.Or(s.orders.Write(ctx, alone.n()), s.stock.Write(t.Context(), alone.n()))
	}), triumvir.ErrNotPrepared, "named stock, but never entered")
	alone.isIn(t, "stock")

	s.refuses(triumvir.ErrNotPrepared, "would commit by itself", func(ctx Context, _ *Transaction) error {
		other.orders.Write(ctx, refused.n())
		return nil
	})
	ok(t, other.orders.Inner(t.Context(), func(earlier Handle) error {
		fails(t, other.Transact(t.Context(), func(ctx Context, _ *Transaction) error {
			return earlier.Write(ctx, refused.n())
		}), triumvir.ErrNotPrepared, "would commit by itself")
		return nil
	}))
	refused.isNowhere(t)
	fails(t, errorOf(triumvir.New(triumvir.Config{Databases: map[string]any{"orders": auditors["orders"]}})), nil, "result of Wrap")
}

func TestOverlappingSavepoints(t *testing.T) {
	s := plainShop(t)
	db := s.orders.Registered.(*sql.DB)
	overlap := func(r row, end func(*sql.Tx) error) triumvir.Work {
		return func(ctx Context, _ *Transaction) error {
			first, second := must(db.BeginTx(ctx, nil)), must(db.BeginTx(ctx, nil))
			must(second.Exec(r.insert()))
			end(first)
			second.Commit()
			return nil
		}
	}
	kept := newRow()
	s.commits(overlap(kept, (*sql.Tx).Commit))
	kept.isIn(t, "orders")
	s.refuses(triumvir.ErrNotPrepared, "would also undo", overlap(newRow(), (*sql.Tx).Rollback))
	s.refuses(triumvir.ErrNotPrepared, "would also undo", func(ctx Context, txn *Transaction) error {
		begun, written := make(chan bool), make(chan error)
		txn.Go(ctx, func(ctx Context) error { <-begun; written <- s.orders.Write(ctx, newRow().n()); return nil })
		s.orders.ByStatements(ctx, func(Handle) error { close(begun); return cmp.Or(<-written, errOutOfStock) })
		return nil
	})
}

func TestTheTransactionEndsBeforeAStatement(t *testing.T) {
	s := plainShop(t)
	locked, holder := s.commits(nil), must(auditors["orders"].Begin())
	defer holder.Rollback()
	must(holder.Exec(locked.query() + " for update"))
	var left sync.WaitGroup
	waiting := locked.query() + " for update"
	s.refuses(triumvir.ErrNotPrepared, "ends before a statement", func(ctx Context, _ *Transaction) error {
		ok(t, s.orders.Exec(ctx, either("set local lock_timeout = '1h'", "set innodb_lock_wait_timeout = 3600")))
		left.Go(func() { s.orders.Exec(ctx, waiting) })
		until(t, "the statement waits", func() bool {
			return hasRow("orders", either("select from pg_locks where not granted", "select 1 from information_schema.processlist where info = '"+waiting+"'"))
		})
		return nil
	})
	holder.Rollback()
	left.Wait()
	s.commits(nil)
}

// The error ends the context of a statement, for which the driver closes its connection.
func TestTheErrorOfAnotherSocketIsNotRetried(t *testing.T) {
	s, reset := plainShop(t), &net.OpError{Op: "read", Err: syscall.ECONNRESET}
	sleep := either("select pg_sleep(3)", "select sleep(3)")
	s.refuses(reset, "", func(ctx Context, txn *Transaction) error {
		if txn.ID() != txn.FirstAttempt() {
			return nil
		}
		var hasEnded atomic.Bool
		txn.Go(ctx, func(ctx Context) error { defer hasEnded.Store(true); return s.orders.Exec(ctx, sleep) })
		until(t, "the statement runs", func() bool {
			running := either("select from pg_stat_activity where query = '", "select 1 from information_schema.processlist where info = '")
			return hasEnded.Load() || hasRow("orders", running+sleep+"'")
		})
		return reset
	})
}

func TestPoolsThatRunDry(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		var requests errgroup.Group
		var holding sync.WaitGroup
		holding.Add(2)
		for _, order := range [][]Handle{{s.orders.Handle, s.stock.Handle}, {s.stock.Handle, s.orders.Handle}} {
			r, holds := newRow(), sync.OnceFunc(holding.Done)
			defer r.isEverywhere(t)
			requests.Go(func() error {
				return s.Transact(t.Context(), func(ctx Context, _ *Transaction) error {
					err := order[0].Write(ctx, r.n())
					holds()
					holding.Wait()
					if cmp.Or(err, order[1].Write(ctx, r.n())) != nil {
						return errOutOfStock // As a handler does that turns each error into a status.
					}
					return nil
				})
			})
		}
		ok(t, requests.Wait())
	})
}

func TestARetryTakesItsConnectionsFirst(t *testing.T) {
	s, below := plainShop(t), map[string]*sql.DB{}
	for name, db := range s.config().Databases {
		below[name] = db.(*sql.DB).Driver().(interface{ Unwrap() *sql.DB }).Unwrap()
	}
	held, attempts := must(below["orders"].Conn(t.Context())), 0
	ok(t, s.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
		if attempts++; attempts == 1 {
			defer held.Close()
			return hastily(func() error { return s.order(newRow(), nil)(ctx, txn) })
		}
		equal(t, below["orders"].Stats().InUse+below["stock"].Stats().InUse, 2)
		return s.stock.Write(ctx, newRow().n())
	}))
	equal(t, below["orders"].Stats().InUse+below["stock"].Stats().InUse, 0)
}

func TestIndependentWorkAtAPoolThatIsDry(t *testing.T) {
	for _, library := range libraries.All {
		if library.Name != "sql" && library.Name != "pgx" {
			continue
		}
		s, alone := newShop(t, library), newRow()
		fails(t, s.Begin(t.Context(), "", s.order(newRow(), func(ctx Context, _ *Transaction) error {
			return hastily(func() error { return s.orders.Write(triumvir.Independent(ctx), alone.n()) })
		})), triumvir.ErrConflict, "for independent work")

		s.orders.Close()
		s.orders = library.Open(dsn("orders"), 2)
		s.Client = must(triumvir.New(s.config()))
		ok(t, s.orders.Inner(t.Context(), func(Handle) error { return s.orders.Exec(t.Context(), "select 1") }))
		s.refuses(errOutOfStock, "", func(ctx Context, _ *Transaction) error {
			ctx = triumvir.Independent(ctx)
			return cmp.Or(s.orders.Exec(ctx, "select 1"), s.orders.Ask(ctx, "select 'a'", new(string)),
				s.orders.Inner(ctx, func(h Handle) error { return h.Write(ctx, alone.n()) }), s.orders.Exec(ctx, "select 1"), errOutOfStock)
		})
		alone.isIn(t, "orders")
	}
}
