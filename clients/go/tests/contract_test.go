package tests

// The cases of docs/use/contract.md, by their numbers, with At and each driver. Cases 5 and 10 cannot occur in Go.

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/big"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"gorm.io/gorm"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirgorm"
)

// endsEarly expects the mistake both if the program goes on with errors, and if it ignores them.
func endsEarly(t *testing.T, s *stack, pattern string, end func(handle) error) {
	later := newRow()
	goOn := func(h handle) error { return cmp.Or(end(h), h.exec(later.insert())) }
	s.refuses(t, triumvir.ErrNotPrepared, pattern, goOn)
	s.refuses(t, triumvir.ErrNotPrepared, pattern, func(h handle) error { goOn(h); return nil })
	later.isNowhere(t)
}

func Test01CommitInTheBlock(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		endsEarly(t, s, "orders: COMMIT", func(h handle) error { defer h.rollback(); return h.commit() })
		endsEarly(t, s, "orders: COMMIT", func(h handle) error { return h.exec("commit") })
		endsEarly(t, s, "orders: COMMIT", func(h handle) error { return h.exec(either("select 1; end", "begin")) })
	})
}

func Test02RollbackInTheBlock(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		endsEarly(t, s, "orders: a rollback", func(h handle) error { return h.rollback() })
		endsEarly(t, s, "orders: a rollback", func(h handle) error { return h.exec("/* again */ ROLLBACK") })
		s.refuses(t, triumvir.ErrNotPrepared, "defer tx.Rollback", func(h handle) error { defer h.rollback(); return nil })
		s.refuses(t, errOutOfStock, "^out of stock$", func(h handle) error { defer h.rollback(); return errOutOfStock })
	})
}

func Test03AConnectionThatIsBackInItsPoolIsNotTouched(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		var old handle
		late := newRow()
		s.commits(t, func(h handle) error { old = h; return nil })
		s.commits(t, func(handle) error {
			fails(t, old.exec(late.insert()), nil, "has ended|already been committed")
			fails(t, old.ask(late.insert(), new(string)), nil, "has ended|already been committed")
			old.rollback()
			return nil
		})
		late.isNowhere(t)
	})
}

func Test04TheConnectionGoesBackAsItCame(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		pool, timeout := s.pools["orders"], either("show lock_timeout", "select @@innodb_lock_wait_timeout")
		session := either("select pg_backend_pid()::text", "select /*M! 0 * */ connection_id()")
		for _, end := range []func(handle) error{func(handle) error { return nil }, outOfStock, func(h handle) error { return h.commit() }} {
			var inside, outside [2]string
			client.Transact(t.Context(), s.order(newRow(), func(h handle) error {
				return errors.Join(h.ask(timeout, &inside[0]), h.ask(session, &inside[1]), end(h))
			}))
			r := newRow()
			ok(t, errors.Join(pool.ask(timeout, &outside[0]), pool.ask(session, &outside[1]), pool.exec(t.Context(), r.insert())))
			equal(t, inside[0], either("5s", "5"))
			equal(t, outside, [2]string{either("0", "50"), inside[1]})
			r.isIn(t, "orders")
		}
	})
}

func Test06AutocommitMode(t *testing.T) {
	each(t, func(t *testing.T, s *stack) { s.refuses(t, errOutOfStock, "", outOfStock) })
}

func Test07TheIsolationLevel(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		r, pool := s.commits(t, nil), s.another(t, "").pools["orders"]
		isSerializable := func(options ...triumvir.BlockOption) (is bool) {
			client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
				return pool.at(ctx, txn, "orders", func(h handle) error {
					var level string
					ok(t, h.ask(either("show transaction_isolation", r.query()), &level))
					// At this level, a plain read in MySQL locks the row.
					is = level == "serializable" || errorOf(auditors["orders"].Exec(r.query()+" for update nowait")) != nil
					return errOutOfStock
				}, options...)
			})
			return is
		}
		equal(t, isSerializable(triumvir.Isolation(sql.LevelSerializable)), true)
		equal(t, isSerializable(), false)
		ok(t, pool.exec(t.Context(), "set session "+either("characteristics as ", "")+"transaction isolation level serializable"))
		equal(t, isSerializable(), true)
	})
}

func Test07SetTransaction(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		err := client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
			return s.pools["orders"].at(ctx, txn, "orders", func(h handle) error {
				var level string
				if err := h.exec("set transaction isolation level serializable"); err != nil {
					return err
				}
				ok(t, h.ask("show transaction_isolation", &level))
				equal(t, level, "serializable")
				return nil
			})
		})
		if either(true, false) {
			ok(t, err)
		} else {
			fails(t, err, triumvir.ErrNotPrepared, "option triumvir.Isolation")
		}
	})
}

func Test08NestedCalls(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		joined, alone, attempts := newRow(), newRow(), 0
		ok(t, client.Transact(t.Context(), func(ctx Context, _ *Transaction) error {
			err := client.Transact(ctx, s.order(joined, nil))
			if attempts++; attempts == 1 {
				ok(t, client.Transact(triumvir.Independent(ctx), s.order(alone, nil)))
				return triumvir.ErrConflict
			}
			return err
		}))
		joined.isEverywhere(t)
		alone.isEverywhere(t)

		twice := newRow()
		fails(t, client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
			return s.write(ctx, txn, "stock", twice, func(handle) error { return client.Transact(ctx, s.order(twice, nil)) })
		}), triumvir.ErrNotPrepared, "one block")
		twice.isNowhere(t)
	})
}

func Test09TheErrorOfABlockIsIgnored(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		r, lost := newRow(), newRow()
		after := func(failing triumvir.Work) error {
			return client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
				failing(ctx, txn)
				return s.order(r, nil)(ctx, txn)
			})
		}
		fails(t, after(func(ctx Context, txn *Transaction) error {
			return s.write(ctx, txn, "orders", lost, outOfStock)
		}), triumvir.ErrNotPrepared, "block at orders has failed.*out of stock")
		fails(t, after(func(ctx Context, _ *Transaction) error {
			return client.Transact(ctx, func(Context, *Transaction) error { return errOutOfStock })
		}), triumvir.ErrNotPrepared, "nested transaction has failed")
		fails(t, after(func(ctx Context, txn *Transaction) error {
			return s.write(ctx, txn, "orders", lost, func(handle) error { return cmp.Or(putKey(ctx, txn), errOutOfStock) }, triumvir.Savepoint())
		}), triumvir.ErrNotPrepared, "cannot take back")
		r.isNowhere(t)
		ok(t, after(func(ctx Context, txn *Transaction) error {
			return s.write(ctx, txn, "orders", lost, outOfStock, triumvir.Savepoint())
		}))
		r.isEverywhere(t)
		lost.isNowhere(t)
	})
}

func Test09TheErrorOfAStatementIsIgnored(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		ignore := func(h handle) error { h.exec("insert into t values (null)"); return nil }
		s.commits(t, func(h handle) error { return errors.Join(h.exec("savepoint a"), ignore(h), h.exec("rollback to a")) })
		if isMySQL {
			s.commits(t, ignore) // Each statement has a savepoint of its own.
			return
		}
		s.refuses(t, triumvir.ErrNotPrepared, "statement in this block has failed", ignore)
		s.refuses(t, triumvir.ErrNotPrepared, "has failed", func(h handle) error { h.exec("insert into t values ($1)", 1, 2); return nil })
	})
}

func Test11TheTransactionIsUsedAfterItsEnd(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		var left errgroup.Group
		r, inBlock, ended := newRow(), make(chan bool), make(chan bool)
		fails(t, client.Begin(t.Context(), "", func(ctx Context, txn *Transaction) error {
			left.Go(func() error {
				defer close(inBlock)
				err := s.order(r, func(handle) error { inBlock <- true; <-ended; return nil })(ctx, txn)
				fails(t, putKey(ctx, txn), triumvir.ErrNotPrepared, "has ended")
				fails(t, client.Transact(ctx, s.order(r, nil)), triumvir.ErrNotPrepared, "has ended")
				return err
			})
			<-inBlock
			return nil
		}), triumvir.ErrNotPrepared, "ends before the block at orders")
		close(ended)
		fails(t, left.Wait(), triumvir.ErrNotPrepared, "has ended")
		r.isNowhere(t)
	})
}

func Test11WorkThatComesAfterTheCommitIsLogged(t *testing.T) {
	var log strings.Builder
	var ended *Transaction
	logging := must(triumvir.New(triumvir.Config{Replicas: cluster.Replicas, Logger: slog.New(slog.NewTextHandler(&log, nil))}))
	ok(t, logging.Transact(t.Context(), func(_ Context, txn *Transaction) error { ended = txn; return nil }))
	fails(t, stacks[0].order(newRow(), nil)(t.Context(), ended), triumvir.ErrNotPrepared, "has ended")
	fails(t, errors.New(log.String()), nil, "too late.*"+ended.ID()+".*block at stock")
}

func Test12TheWorkIsCancelled(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		r := newRow()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		fails(t, client.Transact(ctx, s.order(r, func(handle) error { cancel(); return nil })), context.Canceled, "")

		ctx, cancel = context.WithCancel(t.Context())
		defer cancel()
		fails(t, client.Transact(ctx, s.order(r, func(h handle) error {
			time.AfterFunc(20*time.Millisecond, cancel)
			defer func() { <-ctx.Done() }()
			return h.exec(either("select pg_sleep(1)", "do sleep(1)"))
		})), context.Canceled, "")
		r.isNowhere(t)
		s.commits(t, nil)
	})
}

func Test12TheCommitIsCancelled(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		for _, arrives := range []bool{true, false} {
			ctx, cancel := context.WithCancel(t.Context())
			var hasAsked atomic.Bool
			r, id := newRow(), ""
			err := throughGateway(t, triumvir.Config{}, func(p passage) (int, string) {
				if p.call != "commit" || ctx.Err() != nil {
					hasAsked.CompareAndSwap(false, p.call == "abort")
					return p.forward()
				}
				if arrives {
					if status, body := p.forward(); status >= 300 {
						return status, body
					}
				}
				cancel()
				return 0, ""
			}).Transact(ctx, func(ctx Context, txn *Transaction) error { id = txn.ID(); return s.order(r, nil)(ctx, txn) })
			cancel()
			until(t, "the client asks for the outcome", hasAsked.Load)
			switch {
			case errors.Is(err, triumvir.ErrUnknown): // A very slow machine has no time to find the outcome.
				fails(t, err, nil, id)
			case arrives:
				ok(t, err)
				r.isEverywhere(t)
			default:
				fails(t, err, context.Canceled, id+" is aborted")
				r.isNowhere(t)
			}
		}
	})
}

func Test13IdsAndNamesAreChecked(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		r := newRow()
		for _, text := range []string{"x'; " + r.insert() + "; --", "", "../holds", "0198C1F0-7a55-4d2e-9c11-3f5b0a4e6c21"} {
			fails(t, client.Join(t.Context(), text, s.order(r, nil)), triumvir.ErrRefused, "not the id")
			fails(t, errorOf(client.Abort(t.Context(), text)), triumvir.ErrRefused, "not the id")
			fails(t, client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
				return s.pools["orders"].at(ctx, txn, text, outOfStock)
			}), triumvir.ErrRefused, "not the name")
		}
		r.isNowhere(t)
	})
}

func Test13AJoinThatArrivesTwiceLeavesTheFirstAlone(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		r, second := newRow(), newRow()
		ok(t, client.Transact(t.Context(), func(_ Context, txn *Transaction) error {
			ok(t, client.Join(t.Context(), strings.ToUpper(txn.ID()), func(ctx Context, _ *Transaction) error {
				return client.Transact(ctx, s.order(r, nil))
			}))
			fails(t, client.Join(t.Context(), txn.ID(), s.order(second, nil)), nil, "XAER_DUPID|already in use")
			fails(t, client.Join(t.Context(), txn.ID(), putKey), triumvir.ErrNotPrepared, "only joined")
			return errors.Join(txn.Add("orders", triumvir.Prepared()), txn.Add("stock", triumvir.Prepared()))
		}))
		r.isEverywhere(t)
		second.isNowhere(t)
	})
}

func Test14AGatewayLosesTheAnswer(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		var commits atomic.Int32
		r, statuses := newRow(), []int{504, 200}
		ok(t, throughGateway(t, triumvir.Config{}, func(p passage) (int, string) {
			status, body := p.forward()
			if p.call == "commit" && int(commits.Add(1)) <= len(statuses) {
				return statuses[commits.Load()-1], `{"message": "timeout"}`
			}
			return status, body
		}).Transact(t.Context(), s.order(r, nil)))
		equal(t, int(commits.Load()) > len(statuses), true)
		r.isEverywhere(t)
	})
}

func Test15GoroutinesShareAClientAndATransaction(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		var requests errgroup.Group
		for range 8 {
			r := newRow()
			defer r.isEverywhere(t)
			requests.Go(func() error {
				return client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
					blocks, ctx := errgroup.WithContext(ctx)
					for _, name := range databases {
						blocks.Go(func() error { return s.write(ctx, txn, name, r, nil) })
					}
					return blocks.Wait()
				})
			})
		}
		ok(t, requests.Wait())
	})
}

func Test16OnlyTransientErrorsAreRetried(t *testing.T) {
	// Fails in the first attempt, so that a retry commits.
	first := func(statement string) func(handle) error {
		calls := 0
		return func(h handle) error {
			if calls++; calls > 1 {
				return nil
			}
			return fmt.Errorf("wrapped: %w", h.exec(statement))
		}
	}
	each(t, func(t *testing.T, s *stack) {
		s.refuses(t, nil, "missing", first("select 1 from missing"))
		if !isMySQL {
			s.refuses(t, nil, "statement timeout", first("set local statement_timeout = 1; select pg_sleep(100)"))
		}
		locked, holder := s.commits(t, nil), must(auditors["orders"].Begin())
		defer holder.Rollback()
		must(holder.Exec(locked.query() + " for update"))
		s.commits(t, first(locked.query()+" for update nowait"))

		var session string
		s.commits(t, func(h handle) error {
			if session == "" {
				ok(t, h.ask(either("select pg_backend_pid()::text", "select connection_id()"), &session))
				execute("orders", fmt.Sprintf(either("select pg_terminate_backend(%s)", "kill %s"), session))
				until(t, "the session is gone", func() bool {
					return !hasRow("orders", either("select from pg_stat_activity where pid = ", "select 1 from information_schema.processlist where id = ")+session)
				})
			}
			return h.exec("select 1")
		})
	})
}

func Test17AParticipantIsDown(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		var refusals atomic.Int32
		handle := func(p passage) (int, string) {
			if strings.Contains(string(p.body), "keys") && refusals.Add(-1) >= 0 {
				return 503, `{"code": "TV0057", "retry": "same-request", "applied": "not-applied", "title": "keys is down"}`
			}
			return p.forward()
		}
		r, whileDown := newRow(), 0
		work := func(ctx Context, txn *Transaction) error {
			if refusals.Load() > 0 {
				whileDown++
			}
			return errors.Join(s.order(r, nil)(ctx, txn), putKey(ctx, txn))
		}
		refusals.Store(math.MaxInt32)
		fails(t, throughGateway(t, triumvir.Config{Patience: 1}, handle).Transact(t.Context(), work), triumvir.ErrUnavailable, "")
		r.isNowhere(t)
		refusals.Store(2)
		whileDown = 0
		ok(t, throughGateway(t, triumvir.Config{}, handle).Transact(t.Context(), work))
		equal(t, whileDown, 1)
		r.isEverywhere(t)
	})
}

func Test18ADeferredConstraint(t *testing.T) {
	onlyWithPostgres(t) // The others defer none.
	execute("orders", "create table if not exists late (n int unique deferrable initially deferred)")
	const insert = "insert into late values (1), (1)"
	each(t, func(t *testing.T, s *stack) {
		r := newRow()
		err := client.Transact(t.Context(), s.order(r, func(h handle) error { return h.exec(insert) }))
		equal(t, err.(interface{ SQLState() string }).SQLState(), "23505")
		r.isNowhere(t)
	})
	db := openSQL(dsn("orders"))
	defer db.Close()
	translating := openGORM(db, gorm.Config{TranslateError: true})
	fails(t, client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
		return triumvirgorm.At(ctx, txn, "orders", translating, func(tx *gorm.DB) error { return tx.Exec(insert).Error })
	}), gorm.ErrDuplicatedKey, "")
}

func Test19ValuesAreExactOrRefused(t *testing.T) {
	const money = "12345678901234567890.10"
	moment, bytes := time.Date(2026, 1, 2, 3, 4, 5, 6000, time.FixedZone("", 3600)), []byte("\x00\xff'?")
	execute("orders", "create table if not exists exact (q text, a decimal(30, 2), b bigint, "+either("c timestamptz, d bytea)", "c datetime(6), d blob)"))
	ok(t, client.Transact(t.Context(), func(_ Context, txn *Transaction) error {
		return txn.Add("orders", triumvir.SQL(triumvir.Statement{
			Text:   "insert into exact values ('?', " + either("$1, $2, $3, $4)", "?, ?, ?, /* ? */ ?)"),
			Params: []any{json.Number(money), sql.NullInt64{Int64: math.MaxInt64, Valid: true}, &moment, bytes},
		}))
	}))
	settle(t)
	same := "select 1 from exact where q = '?' and a = " + money + either(" and (b, c, d) = ($1, $2, $3)", " and b = ? and c = ? and d = ?")
	equal(t, hasRow("orders", same, math.MaxInt64, moment, bytes), true)

	for _, wrong := range []any{math.NaN(), func() {}, "\xff", map[string]any{"a": bytes}, *big.NewInt(1), struct{ A []string }{[]string{"\xff"}}} {
		fails(t, client.Transact(t.Context(), func(_ Context, txn *Transaction) error {
			txn.Add("events", triumvir.Publish(triumvir.Message{To: "a", Data: wrong}))
			return nil
		}), triumvir.ErrNotPrepared, `Add\("events"\) has failed.*exactly`)
	}
}
