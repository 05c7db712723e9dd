package tests

// The cases of docs/use/contract.md with registered databases, by their numbers. Cases 5 and 10 cannot occur in Go.

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"triumvir.dev/triumvir"
)

const failing = "insert into t values (null)"

func TestRegistered01And02StrayEnds(t *testing.T) {
	eachShop(t, func(t *testing.T, s *shop) {
		later := newRow()
		s.refuses(triumvir.ErrNotPrepared, "orders: COMMIT", s.ignoring("commit", later.insert()))
		s.refuses(triumvir.ErrNotPrepared, "orders: a rollback", s.ignoring("/* again */ ROLLBACK", later.insert()))
		s.refuses(triumvir.ErrNotPrepared, "orders: COMMIT", func(ctx Context, _ *Transaction) error {
			return s.orders.Inner(ctx, func(h Handle) error { return h.Exec(ctx, "commit") })
		})
		s.refuses(triumvir.ErrNotPrepared, "still open", s.ignoring("begin"))
		later.isNowhere(t)
	})
}

func TestRegistered03And11TheEnd(t *testing.T) {
	eachShop(t, func(t *testing.T, s *shop) {
		var old Context
		late, separate := newRow(), newRow()
		s.refuses(errOutOfStock, "", func(ctx Context, _ *Transaction) error { old = ctx; return errOutOfStock })
		s.commits(func(Context, *Transaction) error {
			fails(t, s.orders.Write(old, late.n()), triumvir.ErrNotPrepared, "has ended")
			return nil
		})
		s.commits(func(ctx Context, txn *Transaction) error {
			return txn.OnCommit(func() { ok(t, s.orders.Write(ctx, separate.n())) })
		})
		late.isNowhere(t)
		separate.isIn(t, "orders")
	})
}

func TestRegistered04And06OutsideATransaction(t *testing.T) {
	eachShop(t, func(t *testing.T, s *shop) {
		ctx, kept, lost := t.Context(), newRow(), newRow()
		var inside, outside, setting string
		timeout := either("show lock_timeout", "select @@innodb_lock_wait_timeout")
		s.commits(func(ctx Context, _ *Transaction) error { return s.orders.Ask(ctx, timeout, &inside) })
		ok(t, s.orders.Ask(ctx, timeout, &outside))
		equal(t, inside+" "+outside, either("5s 0", "5 50"))

		s.commits(s.ignoring(either("set search_path = elsewhere, public", "set @elsewhere = 'elsewhere'")))
		ok(t, s.orders.Ask(ctx, either("show search_path", "select coalesce(@elsewhere, '')"), &setting))
		equal(t, strings.Contains(setting, "elsewhere"), false)

		ok(t, s.orders.Inner(ctx, func(h Handle) error { return h.Write(ctx, kept.n()) }))
		fails(t, s.orders.Inner(ctx, func(h Handle) error { return cmp.Or(h.Write(ctx, lost.n()), errOutOfStock) }), errOutOfStock, "")
		kept.isIn(t, "orders")
		lost.isNowhere(t)
	})
}

func TestRegistered07TheIsolationLevel(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		r, serializable := s.commits(nil), triumvir.Isolation(sql.LevelSerializable)
		nothing := func(Context) error { return nil }
		ok(t, s.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
			return txn.In(ctx, "orders", func(ctx Context) error {
				var level string
				ok(t, s.orders.Ask(ctx, either("show transaction_isolation", r.query()), &level))
				equal(t, level == "serializable" || errorOf(auditors["orders"].Exec(r.query()+" for update nowait")) != nil, true)
				return txn.In(ctx, "orders", nothing, serializable)
			}, serializable)
		}))
		s.refuses(triumvir.ErrNotPrepared, "cannot change to serializable", func(ctx Context, txn *Transaction) error {
			return txn.In(ctx, "orders", nothing, serializable)
		})
		s.commits(func(ctx Context, txn *Transaction) error {
			return txn.In(ctx, "orders", nothing, triumvir.Isolation(either(sql.LevelReadCommitted, sql.LevelRepeatableRead)))
		})
	})
}

func TestRegistered07SetTransaction(t *testing.T) {
	const set = "set transaction isolation level serializable"
	eachDriver(t, func(t *testing.T, s *shop) {
		var level string
		err := s.Transact(t.Context(), func(ctx Context, _ *Transaction) error {
			return cmp.Or(s.orders.Exec(ctx, set), s.orders.Ask(ctx, "show transaction_isolation", &level))
		})
		if either(true, false) {
			ok(t, err)
			equal(t, level, "serializable")
		} else {
			fails(t, err, triumvir.ErrNotPrepared, "option triumvir.Isolation")
		}
		s.refuses(triumvir.ErrNotPrepared, "option triumvir.Isolation", s.ignoring(set))
		fails(t, s.Transact(t.Context(), func(ctx Context, _ *Transaction) error {
			return s.orders.Inner(ctx, func(h Handle) error { return h.Exec(ctx, set) })
		}), triumvir.ErrNotPrepared, "option triumvir.Isolation")
	})
}

func TestRegistered08NestedCallsAndInnerTransactions(t *testing.T) {
	eachShop(t, func(t *testing.T, s *shop) {
		joined, kept, lost := newRow(), newRow(), newRow()
		work := func(ctx Context, _ *Transaction) error {
			fails(t, s.orders.ByStatements(ctx, func(h Handle) error { return cmp.Or(h.Write(ctx, lost.n()), errOutOfStock) }), errOutOfStock, "")
			return cmp.Or(s.Transact(ctx, s.order(joined, nil)), s.orders.Inner(ctx, func(h Handle) error {
				fails(t, h.Inner(ctx, func(h Handle) error { return cmp.Or(h.Write(ctx, lost.n()), h.Exec(ctx, failing)) }), nil, "null")
				return h.Inner(ctx, func(h Handle) error { return h.Write(ctx, kept.n()) })
			}))
		}
		s.refuses(errOutOfStock, "", func(ctx Context, txn *Transaction) error { return cmp.Or(work(ctx, txn), errOutOfStock) })
		kept.isNowhere(t)
		s.commits(work)
		joined.isEverywhere(t)
		kept.isIn(t, "orders")
		lost.isNowhere(t)
	})
}

func TestRegistered09IgnoredErrors(t *testing.T) {
	eachShop(t, func(t *testing.T, s *shop) {
		lost := newRow()
		block := func(work triumvir.Work, options ...triumvir.BlockOption) triumvir.Work {
			return func(ctx Context, txn *Transaction) error {
				fails(t, txn.In(ctx, "orders", func(ctx Context) error { return work(ctx, txn) }, options...), nil, "")
				return nil
			}
		}
		s.refuses(triumvir.ErrNotPrepared, "statement in this block has failed", s.ignoring(failing))
		s.refuses(triumvir.ErrNotPrepared, "block at orders has failed", block(func(Context, *Transaction) error { return errOutOfStock }))
		s.refuses(triumvir.ErrNotPrepared, "cannot take back", block(s.order(lost, func(Context, *Transaction) error { return errOutOfStock }), triumvir.Savepoint()))
		s.commits(block(s.ignoring(lost.insert(), failing), triumvir.Savepoint()))
		s.commits(s.ignoring("savepoint a", lost.insert(), failing, "rollback to savepoint a"))
		s.refuses(triumvir.ErrNotPrepared, "would also undo", func(ctx Context, _ *Transaction) error {
			s.orders.Inner(ctx, func(Handle) error { return cmp.Or(s.orders.Write(ctx, lost.n()), errOutOfStock) })
			return nil
		})
		lost.isNowhere(t)
	})
}

func TestRegistered12Cancellation(t *testing.T) {
	eachShop(t, func(t *testing.T, s *shop) {
		r := newRow()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		fails(t, s.Transact(ctx, s.order(r, func(ctx Context, _ *Transaction) error {
			return s.orders.Inner(ctx, func(Handle) error { cancel(); return nil })
		})), nil, "canceled|already been")
		r.isNowhere(t)
		s.commits(nil)
	})
}

func TestRegistered13Join(t *testing.T) {
	eachShop(t, func(t *testing.T, s *shop) {
		r, second := newRow(), newRow()
		s.refuses(triumvir.ErrRefused, "not the name", func(ctx Context, txn *Transaction) error { return txn.In(ctx, "x'; --", nil) })
		ok(t, s.Transact(t.Context(), func(_ Context, txn *Transaction) error {
			ok(t, s.Join(t.Context(), txn.ID(), s.order(r, nil)))
			equal(t, !isMySQL && hasRow("orders", "select from pg_prepared_xacts where gid like '%commit-follows'"), false)
			fails(t, s.Join(t.Context(), txn.ID(), s.order(second, nil)), nil, "XAER_DUPID|already in use")
			return errors.Join(txn.Add("orders", triumvir.Prepared()), txn.Add("stock", triumvir.Prepared()))
		}))
		r.isEverywhere(t)
		second.isNowhere(t)
	})
}

func TestRegistered14And17AGatewayAndAParticipantThatIsDown(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		var commits atomic.Int32
		r := newRow()
		ok(t, throughGateway(t, s.config(), func(p passage) (int, string) {
			if p.call != "commit" {
				return p.forward()
			}
			switch commits.Add(1) {
			case 1:
				return 503, `{"code": "TV0057", "retry": "same-request", "applied": "not-applied", "title": "stock is down"}`
			case 2:
				p.forward()
				return 502, ""
			}
			return p.forward()
		}).Transact(t.Context(), s.order(r, nil)))
		r.isEverywhere(t)
	})
}

func TestRegistered15Goroutines(t *testing.T) {
	eachShop(t, func(t *testing.T, s *shop) {
		var requests errgroup.Group
		for range 2 {
			rows := []row{newRow(), newRow(), newRow()}
			defer rows[2].isEverywhere(t)
			requests.Go(func() error {
				return s.Transact(t.Context(), s.order(rows[0], func(ctx Context, txn *Transaction) error {
					for _, r := range rows[1:] {
						txn.Go(ctx, func(ctx Context) error { return s.order(r, nil)(ctx, txn) })
					}
					return nil
				}))
			})
		}
		ok(t, requests.Wait())
		s.refuses(errOutOfStock, "^out of stock$", func(ctx Context, txn *Transaction) error {
			txn.Go(ctx, func(ctx Context) error { <-ctx.Done(); return ctx.Err() })
			txn.Go(ctx, func(Context) error { return errOutOfStock })
			return nil
		})
	})
}

func TestRegistered16Retries(t *testing.T) {
	eachShop(t, func(t *testing.T, s *shop) {
		first := func(work triumvir.Work) triumvir.Work {
			isFirst := true
			return func(ctx Context, txn *Transaction) error {
				if !isFirst {
					return nil
				}
				isFirst = false
				return work(ctx, txn)
			}
		}
		sending := func(statement string) triumvir.Work {
			return first(func(ctx Context, _ *Transaction) error { return s.orders.Exec(ctx, statement) })
		}
		s.refuses(nil, "missing", sending("select 1 from missing"))

		locked, holder := s.commits(nil), must(auditors["orders"].Begin())
		defer holder.Rollback()
		must(holder.Exec(locked.query() + " for update"))
		s.refuses(nil, "(?i)lock", sending(locked.query()+" for update nowait"))
		if !isMySQL {
			s.commits(first(s.ignoring("set local lock_timeout = 1", locked.query()+" for update")))
		}

		s.commits(first(func(ctx Context, _ *Transaction) error {
			s.cut(ctx, s.orders.Handle)
			return s.orders.Write(ctx, math.MaxInt32)
		}))
	})
}

func TestRegistered18ADeferredConstraint(t *testing.T) {
	onlyWithPostgres(t)
	execute("orders", "create table if not exists late (n int unique deferrable initially deferred)")
	eachDriver(t, func(t *testing.T, s *shop) {
		s.refuses(nil, "duplicate key", s.ignoring("insert into late values (1), (1)"))
	})
}

func TestRegisteredWithOnceSagasAndParts(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		r, stepped := newRow(), newRow()
		pack := s.orderWith(r, nil, triumvir.Once("packer", fmt.Sprint(r)))
		fails(t, s.Transact(t.Context(), s.order(r, pack)), triumvir.ErrNotPrepared, "Once must come before")
		fails(t, s.Transact(t.Context(), s.order(r, s.ignoring(failing))), triumvir.ErrNotPrepared, "has failed")
		ok(t, s.Transact(t.Context(), pack))
		fails(t, s.Transact(t.Context(), pack), triumvir.ErrAlreadyDone, "")
		r.isEverywhere(t)

		s.refuses(triumvir.ErrNotPrepared, "already has its part", func(_ Context, txn *Transaction) error {
			return txn.Add("stock", triumvir.Prepared())
		})

		ctx, order := workingWith(t, s.Client, triumvir.Step{Name: "place", Do: func(ctx Context, a *triumvir.Attempt) (any, error) {
			return nil, s.order(stepped, nil)(ctx, a.Transaction)
		}})
		s.commits(func(ctx Context, _ *Transaction) error { return errorOf(order.Start(ctx, "1", nil)) })
		equal(t, must(order.Handle("1").Wait(ctx)), "done")
		stepped.isEverywhere(t)
	})
}
