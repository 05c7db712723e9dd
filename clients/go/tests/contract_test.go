package tests

// The cases of docs/use/contract.md that depend only on the driver. registered_test.go has those for each library.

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

	"triumvir.dev/triumvir"
)

// endsEarly expects the mistake both if the program goes on with errors, and if it ignores them.
func (s *shop) endsEarly(pattern, end string) {
	s.t.Helper()
	later := newRow()
	s.refuses(triumvir.ErrNotPrepared, pattern, func(ctx Context, _ *Transaction) error {
		return cmp.Or(s.orders.Exec(ctx, end), s.orders.Write(ctx, later.n()))
	})
	s.refuses(triumvir.ErrNotPrepared, pattern, s.ignoring(end, later.insert()))
	later.isNowhere(s.t)
}

func Test01And02StrayEnds(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		s.endsEarly("orders: COMMIT", "commit")
		s.endsEarly("orders: COMMIT", either("select 1; end", "commit work"))
		s.endsEarly("orders: a rollback", "/* again */ ROLLBACK")
	})
}

func Test03AConnectionThatIsBackInItsPoolIsNotTouched(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		var old Handle
		late := newRow()
		s.commits(func(ctx Context, _ *Transaction) error {
			return s.orders.Inner(ctx, func(h Handle) error { old = h; return nil })
		})
		s.commits(func(Context, *Transaction) error {
			fails(t, old.Write(t.Context(), late.n()), nil, "has ended|already been committed")
			fails(t, old.Ask(t.Context(), late.insert(), new(string)), nil, "has ended|already been committed")
			return nil
		})
		late.isNowhere(t)
	})
}

func Test04TheConnectionGoesBackAsItCame(t *testing.T) {
	timeout := either("show lock_timeout", "select @@innodb_lock_wait_timeout")
	session := either("select pg_backend_pid()::text", "select /*M! 0 * */ connection_id()")
	eachDriver(t, func(t *testing.T, s *shop) {
		for _, end := range []triumvir.Work{s.ignoring(), outOfStock, s.ignoring("commit")} {
			var inside, outside [2]string
			s.Transact(t.Context(), s.order(newRow(), func(ctx Context, txn *Transaction) error {
				return errors.Join(s.orders.Ask(ctx, timeout, &inside[0]), s.orders.Ask(ctx, session, &inside[1]), end(ctx, txn))
			}))
			ctx, r := t.Context(), newRow()
			ok(t, errors.Join(s.orders.Ask(ctx, timeout, &outside[0]), s.orders.Ask(ctx, session, &outside[1]), s.orders.Write(ctx, r.n())))
			equal(t, inside[0], either("5s", "5"))
			equal(t, outside, [2]string{either("0", "50"), inside[1]})
			r.isIn(t, "orders")
		}
	})
}

func Test07TheIsolationLevel(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		r := s.commits(nil)
		isSerializable := func(options ...triumvir.BlockOption) (is bool) {
			s.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
				return txn.In(ctx, "orders", func(ctx Context) error {
					var level string
					ok(t, s.orders.Ask(ctx, either("show transaction_isolation", r.query()), &level))
					// At this level, a plain read in MySQL locks the row.
					is = level == "serializable" || errorOf(auditors["orders"].Exec(r.query()+" for update nowait")) != nil
					return errOutOfStock
				}, options...)
			})
			return is
		}
		equal(t, isSerializable(triumvir.Isolation(sql.LevelSerializable)), true)
		equal(t, isSerializable(), false)
		ok(t, s.orders.Exec(t.Context(), "set session "+either("characteristics as ", "")+"transaction isolation level serializable"))
		equal(t, isSerializable(), true)
	})
}

func Test08NestedCalls(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		other, joined, alone, attempts := newShop(t, s.library), newRow(), newRow(), 0
		ok(t, s.Transact(t.Context(), func(ctx Context, _ *Transaction) error {
			err := s.Transact(ctx, s.order(joined, nil))
			if attempts++; attempts == 1 {
				ok(t, other.Transact(triumvir.Independent(ctx), other.order(alone, nil)))
				return triumvir.ErrConflict
			}
			return err
		}))
		joined.isEverywhere(t)
		alone.isEverywhere(t)
	})
}

func Test09TheErrorOfABlockIsIgnored(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		s.refuses(triumvir.ErrNotPrepared, "nested transaction has failed", func(ctx Context, _ *Transaction) error {
			s.Transact(ctx, outOfStock)
			return nil
		})
		s.refuses(triumvir.ErrNotPrepared, "cannot take back", func(ctx Context, txn *Transaction) error {
			txn.In(ctx, "orders", func(ctx Context) error { return cmp.Or(putKey(ctx, txn), errOutOfStock) }, triumvir.Savepoint())
			return nil
		})
		s.refuses(triumvir.ErrNotPrepared, "has failed", func(ctx Context, _ *Transaction) error {
			s.orders.Execer.ExecContext(ctx, "insert into t values "+either("($1)", "(?)"), 1, 2)
			return nil
		})
	})
}

func Test11TheTransactionIsUsedAfterItsEnd(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		var left errgroup.Group
		r, inBlock, ended := newRow(), make(chan bool), make(chan bool)
		fails(t, s.Begin(t.Context(), "", func(ctx Context, txn *Transaction) error {
			left.Go(func() error {
				defer close(inBlock)
				err := s.orderWith(r, func(ctx Context, _ *Transaction) error {
					inBlock <- true
					<-ended
					return s.orders.Exec(ctx, "select 1")
				})(ctx, txn)
				fails(t, putKey(ctx, txn), triumvir.ErrNotPrepared, "has ended")
				fails(t, s.Transact(ctx, s.order(r, nil)), triumvir.ErrNotPrepared, "has ended")
				return err
			})
			<-inBlock
			return nil
		}), triumvir.ErrNotPrepared, "ends before a block at stock")
		close(ended)
		fails(t, left.Wait(), triumvir.ErrNotPrepared, "has ended")
		r.isNowhere(t)
	})
}

func Test11WorkThatComesAfterTheCommitIsLogged(t *testing.T) {
	var log strings.Builder
	var ended *Transaction
	s := plainShop(t)
	config := s.config()
	config.Logger = slog.New(slog.NewTextHandler(&log, nil))
	ok(t, must(triumvir.New(config)).Transact(t.Context(), func(_ Context, txn *Transaction) error { ended = txn; return nil }))
	fails(t, s.orderWith(newRow(), nil)(t.Context(), ended), triumvir.ErrNotPrepared, "has ended")
	contains(t, log.String(), "too late.*"+ended.ID()+".*block at stock")
}

func Test12TheWorkIsCancelled(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		r := newRow()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		fails(t, s.Transact(ctx, s.order(r, func(Context, *Transaction) error { cancel(); return nil })), context.Canceled, "")

		ctx, cancel = context.WithCancel(t.Context())
		defer cancel()
		fails(t, s.Transact(ctx, s.order(r, func(ctx Context, _ *Transaction) error {
			time.AfterFunc(20*time.Millisecond, cancel)
			defer func() { <-ctx.Done() }()
			return s.orders.Exec(ctx, either("select pg_sleep(1)", "do sleep(1)"))
		})), context.Canceled, "")
		r.isNowhere(t)
		s.commits(nil)
	})
}

func Test12TheCommitIsCancelled(t *testing.T) {
	// With a part, no votes are carried, and only the cluster commits.
	eachDriver(t, func(t *testing.T, s *shop) {
		for _, arrives := range []bool{true, false} {
			ctx, cancel := context.WithCancel(t.Context())
			var hasAsked atomic.Bool
			r, id := newRow(), ""
			err := throughGateway(t, s.config(), func(p passage) (int, string) {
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
			}).Transact(ctx, func(ctx Context, txn *Transaction) error { id = txn.ID(); return s.order(r, putKey)(ctx, txn) })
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
	s, r := plainShop(t), newRow()
	for _, text := range []string{"x'; " + r.insert() + "; --", "", "../holds", "0198C1F0-7a55-4d2e-9c11-3f5b0a4e6c21"} {
		fails(t, s.Join(t.Context(), text, s.order(r, nil)), triumvir.ErrRefused, "not the id")
		fails(t, errorOf(s.Abort(t.Context(), text)), triumvir.ErrRefused, "not the id")
		fails(t, s.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
			return txn.In(ctx, text, nil)
		}), triumvir.ErrRefused, "not the name")
	}
	r.isNowhere(t)
}

func Test13AJoinThatArrivesTwiceLeavesTheFirstAlone(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		r, second := newRow(), newRow()
		ok(t, s.Transact(t.Context(), func(_ Context, txn *Transaction) error {
			ok(t, s.Join(t.Context(), strings.ToUpper(txn.ID()), func(ctx Context, _ *Transaction) error {
				return s.Transact(ctx, s.order(r, nil))
			}))
			fails(t, s.Join(t.Context(), txn.ID(), s.order(second, nil)), nil, "XAER_DUPID|already in use")
			fails(t, s.Join(t.Context(), txn.ID(), putKey), triumvir.ErrNotPrepared, "only joined")
			return errors.Join(txn.Add("orders", triumvir.Prepared()), txn.Add("stock", triumvir.Prepared()))
		}))
		r.isEverywhere(t)
		second.isNowhere(t)
	})
}

func Test14AGatewayLosesTheAnswer(t *testing.T) {
	// With a part, no votes are carried, and only the cluster commits.
	eachDriver(t, func(t *testing.T, s *shop) {
		var commits atomic.Int32
		r, statuses := newRow(), []int{504, 200}
		ok(t, throughGateway(t, s.config(), func(p passage) (int, string) {
			status, body := p.forward()
			if p.call == "commit" && int(commits.Add(1)) <= len(statuses) {
				return statuses[commits.Load()-1], `{"message": "timeout"}`
			}
			return status, body
		}).Transact(t.Context(), s.order(r, putKey)))
		equal(t, int(commits.Load()) > len(statuses), true)
		r.isEverywhere(t)
	})
}

func Test15GoroutinesShareAClientAndATransaction(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		var requests errgroup.Group
		for range 8 {
			r := newRow()
			defer r.isEverywhere(t)
			requests.Go(func() error {
				return s.Transact(t.Context(), func(ctx Context, _ *Transaction) error {
					writes, ctx := errgroup.WithContext(ctx)
					for _, database := range []Handle{s.orders.Handle, s.stock.Handle} {
						writes.Go(func() error { return database.Write(ctx, r.n()) })
					}
					return writes.Wait()
				})
			})
		}
		ok(t, requests.Wait())
	})
}

func Test16OnlyTransientErrorsAreRetried(t *testing.T) {
	onlyWithPostgres(t) // The others cannot change a timeout for one transaction.
	eachDriver(t, func(t *testing.T, s *shop) {
		// Fails in the first attempt, so that a retry commits.
		first := func(statement string) triumvir.Work {
			calls := 0
			return func(ctx Context, _ *Transaction) error {
				if calls++; calls > 1 {
					return nil
				}
				return fmt.Errorf("wrapped: %w", s.orders.Exec(ctx, statement))
			}
		}
		s.refuses(nil, "statement timeout", first("set local statement_timeout = 1; select pg_sleep(100)"))
		locked, holder := s.commits(nil), must(auditors["orders"].Begin())
		defer holder.Rollback()
		must(holder.Exec(locked.query() + " for update"))
		s.commits(first("set local lock_timeout = 1; " + locked.query() + " for update"))
	})
}

func Test17AParticipantIsDown(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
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
		fails(t, throughGateway(t, triumvir.Config{Databases: s.config().Databases, Patience: 1}, handle).Transact(t.Context(), work), triumvir.ErrUnavailable, "")
		r.isNowhere(t)
		refusals.Store(2)
		whileDown = 0
		ok(t, throughGateway(t, s.config(), handle).Transact(t.Context(), work))
		equal(t, whileDown, 1)
		r.isEverywhere(t)
	})
}

func Test18ADeferredConstraint(t *testing.T) {
	onlyWithPostgres(t) // The others defer none.
	execute("orders", "create table if not exists late (n int unique deferrable initially deferred)")
	eachDriver(t, func(t *testing.T, s *shop) {
		r := newRow()
		err := s.Transact(t.Context(), s.order(r, s.ignoring("insert into late values (1), (1)")))
		equal(t, err.(interface{ SQLState() string }).SQLState(), "23505")
		r.isNowhere(t)
	})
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
