package tests

// Where a savepoint must do more than the server does, to pass for the transaction that the code has written.

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/libraries"
	"triumvir.dev/triumvir/triumvirpgx"
)

func TestALocalSettingEndsWithItsInnerTransaction(t *testing.T) {
	onlyWithPostgres(t)
	const all = "select concat_ws('|', current_user, current_setting('search_path'), current_setting('timezone'), " +
		"coalesce(current_setting('app.tenant', true), ''), coalesce(current_setting('app.name', true), ''))"
	eachDriver(t, func(t *testing.T, s *shop) {
		for _, level := range []sql.IsolationLevel{sql.LevelDefault, sql.LevelRepeatableRead} {
			var before, inside, after string
			ok(t, s.orders.Ask(t.Context(), all, &before))
			ok(t, s.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
				return txn.In(ctx, "orders", func(ctx Context) error {
					set := func(h Handle) error {
						return cmp.Or(h.Exec(ctx, "SET LOCAL app.name = 'ann'"), h.Exec(ctx, "set local search_path = a, b; set local time zone 'Asia/Tokyo'"),
							h.Exec(ctx, "set local role narrow"), h.Exec(ctx, "select set_config('app.tenant', concat('ac', 'me'), true)"), h.Ask(ctx, all, &inside))
					}
					return cmp.Or(s.orders.Inner(ctx, set), s.orders.ByStatements(ctx, set), s.orders.Ask(ctx, all, &after))
				}, triumvir.Isolation(level))
			}))
			equal(t, inside, "narrow|a, b|Asia/Tokyo|acme|ann")
			equal(t, after, before)
		}
	})
}

func TestTheSettingOfABoundName(t *testing.T) {
	onlyWithPostgres(t)
	const set, get = "select set_config($1, $2, $3)", "select current_setting('app.tenant')"
	eachDriver(t, func(t *testing.T, s *shop) {
		var tenant string
		s.commits(func(ctx Context, _ *Transaction) error {
			ok(t, s.orders.Exec(ctx, "set local app.tenant = 'it''s'"))
			if db, isSQL := s.orders.Registered.(*sql.DB); isSQL {
				tx := must(db.BeginTx(ctx, nil))
				ok(t, errors.Join(errorOf(tx.Exec(set, "app.tenant", "acme", true)), tx.Commit()))
			} else {
				ok(t, pgx.BeginFunc(ctx, s.orders.Registered.(*triumvirpgx.Pool), func(tx pgx.Tx) error {
					fails(t, pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error { return errorOf(tx.Exec(ctx, "set local missing = 1")) }), nil, "missing")
					// What pgx itself makes a savepoint keeps its settings.
					ok(t, pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error { return errorOf(tx.Exec(ctx, set, "app.tenant", "acme", true)) }))
					ok(t, tx.QueryRow(ctx, get).Scan(&tenant))
					equal(t, tenant, "acme")
					return nil
				}))
			}
			return s.orders.Ask(ctx, get, &tenant)
		})
		equal(t, tenant, "it's")
		s.refuses(triumvir.ErrNotPrepared, "has set app.tenant", func(ctx Context, _ *Transaction) error {
			return s.orders.Inner(ctx, func(h Handle) error {
				return cmp.Or(h.Exec(ctx, "set local app.tenant = 'acme'"), s.orders.Ask(ctx, get, &tenant))
			})
		})
	})
}

// MariaDB reports a deadlock like this.
var conflict = either("do $$ begin raise serialization_failure; end $$", "signal sqlstate '40001' set mysql_errno = 1213")

func TestAConflictUndoesNoSaga(t *testing.T) {
	s := plainShop(t)
	var hasTried atomic.Bool
	ctx, order := workingWith(t, s.Client, triumvir.Step{Name: "place", Do: func(ctx Context, _ *triumvir.Attempt) (any, error) {
		if !hasTried.Swap(true) && s.orders.Exec(ctx, conflict) != nil {
			return nil, triumvir.Refuse("too much contention")
		}
		return nil, nil
	}})
	equal(t, must(must(order.Start(ctx, "1", nil)).Wait(ctx)), "done")
}

func TestAConflictThatNoSavepointCures(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		for _, result := range []error{nil, errOutOfStock} {
			attempts := 0
			s.commits(func(ctx Context, _ *Transaction) error {
				if attempts++; attempts > 1 {
					return nil
				}
				fails(t, s.orders.Inner(ctx, func(h Handle) error { return h.Exec(ctx, conflict) }), nil, "40001|serialization")
				again := s.orders.Inner(ctx, func(Handle) error { return nil })
				fails(t, again, triumvir.ErrConflict, "only a new one")
				equal(t, errors.As(again, new(interface{ SQLState() string })), false)
				return result
			})
			equal(t, attempts > 1, true)
		}
	})
}

func TestALostConnectionBehindAnErrorOfTheApplication(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		s.commits(func(ctx Context, txn *Transaction) error {
			if txn.ID() != txn.FirstAttempt() {
				return nil
			}
			s.orders.Inner(ctx, func(h Handle) error {
				s.cut(ctx, h)
				return h.Write(ctx, newRow().n())
			})
			return errOutOfStock
		})
	})
}

// cut ends the session at orders.
func (s *shop) cut(ctx Context, h Handle) {
	var session string
	ok(s.t, h.Ask(ctx, either("select pg_backend_pid()::text", "select connection_id()"), &session))
	execute("orders", fmt.Sprintf(either("select pg_terminate_backend(%s)", "kill %s"), session))
	until(s.t, "the session is gone", func() bool {
		return !hasRow("orders", either("select from pg_stat_activity where pid = ", "select 1 from information_schema.processlist where id = ")+session)
	})
}

func TestAnInnerTransactionWhoseContextEnds(t *testing.T) {
	s := plainShop(t)
	db := s.orders.Registered.(*sql.DB)
	for round := range 10 {
		lost := newRow()
		s.commits(func(ctx Context, _ *Transaction) error {
			limited, cancel := context.WithCancel(ctx)
			tx := must(db.BeginTx(limited, nil))
			defer tx.Rollback()
			must(tx.Exec(lost.insert()))
			cancel()
			if round%2 == 0 {
				fails(t, tx.Commit(), nil, "")
				return nil
			}
			fails(t, errorOf(tx.Exec(lost.insert())), nil, "already been")
			return s.orders.Write(ctx, newRow().n())
		})
		lost.isNowhere(t)
	}
}

func TestAStatementWhoseContextEnds(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		s.commits(func(ctx Context, _ *Transaction) error {
			ended, cancel := context.WithCancel(ctx)
			cancel()
			for range 10 {
				fails(t, s.orders.Inner(ctx, func(h Handle) error { return h.Exec(ended, "select 1") }), context.Canceled, "")
			}
			return nil
		})
	})
	s, sleep := plainShop(t), either("select pg_sleep(600)", "select sleep(600)")
	running := either("select pid from pg_stat_activity where query = '", "select id from information_schema.processlist where info = '") + sleep + "'"
	var session string
	fails(t, s.Transact(t.Context(), func(ctx Context, _ *Transaction) error {
		limited, cancel := context.WithCancel(ctx)
		go func() {
			defer cancel()
			for t.Context().Err() == nil && auditors["orders"].QueryRow(running).Scan(&session) != nil {
				time.Sleep(10 * time.Millisecond)
			}
		}()
		s.orders.Inner(ctx, func(h Handle) error { return h.Exec(limited, sleep) })
		return nil
	}), triumvir.ErrNotPrepared, "has cost the connection")
	// The server may not have noticed that its client is gone.
	auditors["orders"].Exec(fmt.Sprintf(either("select pg_terminate_backend(%s)", "kill %s"), session))
}

func TestAnInnerTransactionThatHasEnded(t *testing.T) {
	onlyWithPostgres(t)
	s, late := newShop(t, libraries.All[len(libraries.All)-1]), newRow()
	s.commits(func(ctx Context, _ *Transaction) error {
		var old Handle
		s.orders.Inner(ctx, func(h Handle) error { old = h; return errOutOfStock })
		fails(t, old.Write(ctx, late.n()), pgx.ErrTxClosed, "")
		return nil
	})
	late.isNowhere(t)
}

func TestAScriptWithItsOwnTransaction(t *testing.T) {
	plain := plainShop(t)
	plain.refuses(triumvir.ErrNotPrepared, "by itself", plain.ignoring("begin; "+newRow().insert(), "commit"))
}

func TestARollbackCannotTakeBackAStart(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		start := func(ctx Context) error { return errorOf(s.Saga("inner").Start(ctx, newRow().text(), nil)) }
		write := func(ctx Context, h Handle) error { return h.Exec(ctx, "insert into t values ("+newRow().text()+")") }
		rolledBack := func(ctx Context, work func(Handle) error) error {
			return s.orders.Inner(ctx, func(h Handle) error { return cmp.Or(work(h), errOutOfStock) })
		}
		both := func(ctx Context, _ *Transaction) error {
			return rolledBack(ctx, func(h Handle) error { return cmp.Or(write(ctx, h), start(ctx)) })
		}
		s.refuses(errOutOfStock, "", both)
		s.refuses(triumvir.ErrNotPrepared, "cannot take back", func(ctx Context, txn *Transaction) error {
			both(ctx, txn)
			return nil
		})
		s.commits(func(ctx Context, _ *Transaction) error {
			rolledBack(ctx, func(h Handle) error { return cmp.Or(h.Exec(ctx, "select 1"), start(ctx)) })
			rolledBack(ctx, func(h Handle) error { return write(ctx, h) })
			return nil
		})
	})
}
