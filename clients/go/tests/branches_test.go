package tests

// How a branch begins, and what it leaves behind.

import (
	"cmp"
	"context"
	"database/sql"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/libraries"
)

// The variable that makes the test program an application, with the address of its cluster.
const victim = "VICTIM_OF"

func orderAsVictim() {
	orders := libraries.All[0].Open(dsn("orders"), 1)
	client := must(triumvir.New(triumvir.Config{Replicas: []string{os.Getenv(victim)}, Databases: map[string]any{"orders": orders.Registered}}))
	must(0, client.Transact(context.Background(), func(ctx Context, _ *Transaction) error { return orders.Write(ctx, -1) }))
}

func TestTheWorkOfAKilledApplicationIsRolledBack(t *testing.T) {
	application, committing := exec.Command(os.Args[0]), make(chan bool, 1)
	application.Env = append(os.Environ(), victim+"="+gateway(t, func(p passage) (int, string) {
		if p.call != "commit" {
			return p.forward()
		}
		select {
		case committing <- true:
		default:
		}
		<-p.Context().Done()
		return 0, ""
	}))
	ok(t, application.Start())
	go func() { <-committing; application.Process.Kill() }()
	fails(t, application.Wait(), nil, "killed")
	row(-1).isNowhere(t)
}

func TestWorkThatIsTooSlowIsNotPromptAgain(t *testing.T) {
	s, r := plainShop(t), newRow()
	var commits atomic.Int32
	ok(t, throughGateway(t, s.config(), func(p passage) (int, string) {
		if p.call == "commit" && commits.Add(1) == 1 {
			until(t, "the cluster has aborted", func() bool { return !hasRow("orders", either("table pg_prepared_xacts", "xa recover")) })
		} else if p.call == "commit" {
			equal(t, strings.Contains(string(p.body), "commit-follows"), false)
		}
		return p.forward()
	}).Transact(t.Context(), s.order(r, nil)))
	equal(t, commits.Load() > 1, true)
	r.isEverywhere(t)
}

func TestTheConnectionOfAnotherDatabase(t *testing.T) {
	const wrong = "connection for orders leads to another database.*Check its URL"
	each(t, func(t *testing.T, s *stack) {
		r := newRow()
		fails(t, client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
			return s.pools["stock"].at(ctx, txn, "orders", func(h handle) error { return h.exec(r.insert()) })
		}), triumvir.ErrNotPrepared, wrong)
		r.isNowhere(t)
	})
	eachDriver(t, func(t *testing.T, s *shop) {
		s.orders, s.stock = s.stock, s.orders
		s.Client = must(triumvir.New(s.config()))
		s.refuses(triumvir.ErrNotPrepared, strings.Replace(wrong, "orders", "stock", 1), nil)
	})
}

func TestTheErrorAboutAMissingTableOfMarkersNamesTheGrant(t *testing.T) {
	if !isMySQL {
		t.Skip("PostgreSQL has no markers")
	}
	db := triumvir.Wrap(sql.OpenDB(connectorTo("information_schema")))
	defer db.Close()
	other := must(triumvir.New(triumvir.Config{Replicas: cluster.Replicas, Databases: map[string]any{"orders": db}}))
	fails(t, other.Transact(t.Context(), func(ctx Context, _ *Transaction) error {
		_, err := db.ExecContext(ctx, "do 1")
		return err
	}), triumvir.ErrNotPrepared, "may insert into triumvir_branch")
}

func TestTheConnectionOfAnotherDatabaseAfterTheRightOne(t *testing.T) {
	s := plainShop(t)
	s.commits(nil)
	fails(t, s.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
		return stacks[0].pools["stock"].at(ctx, txn, "orders", outOfStock)
	}), triumvir.ErrNotPrepared, "another database")
}

func TestADatabaseThatHasMoved(t *testing.T) {
	s, value := plainShop(t), regexp.MustCompile(`"value": ?"`)
	var hasMoved atomic.Bool
	ok(t, throughGateway(t, s.config(), func(p passage) (int, string) {
		status, body := p.forward()
		if value.MatchString(body) && !hasMoved.Swap(true) {
			body = value.ReplaceAllString(body, "${0}earlier")
		}
		return status, body
	}).Transact(t.Context(), s.order(newRow(), nil)))
	equal(t, hasMoved.Load(), true)
}

func TestAnAbsentIdentityIsAskedForAgain(t *testing.T) {
	s := plainShop(t)
	var isKnown atomic.Bool
	early := throughGateway(t, s.config(), func(p passage) (int, string) {
		status, body := p.forward()
		if !isKnown.Load() {
			body = strings.ReplaceAll(body, `"identity"`, `"hidden"`)
		}
		return status, body
	})
	ok(t, early.Transact(t.Context(), s.order(newRow(), nil)))
	isKnown.Store(true)
	time.Sleep(time.Second)
	fails(t, early.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
		return stacks[0].pools["stock"].at(ctx, txn, "orders", outOfStock)
	}), triumvir.ErrNotPrepared, "another database")
}

// lockThenRead commits a row after the branch has begun, and expects to see it after LOCK TABLE.
func lockThenRead(exec func(string) error, ask func(string, *string) error) error {
	r := newRow()
	execute("orders", r.insert())
	return cmp.Or(exec("set local work_mem = '5MB'"), exec("lock table t in share mode"), ask("select n::text from t where n = "+r.text(), new(string)))
}

func TestALockComesBeforeTheSnapshot(t *testing.T) {
	onlyWithPostgres(t)
	level := triumvir.Isolation(sql.LevelRepeatableRead)
	each(t, func(t *testing.T, s *stack) {
		at := func(block func(handle) error, options ...triumvir.BlockOption) error {
			return client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
				return s.pools["orders"].at(ctx, txn, "orders", block, append(options, level)...)
			})
		}
		ok(t, at(func(h handle) error {
			var state string
			err := lockThenRead(func(text string) error { return h.exec(text) }, h.ask)
			ok(t, h.ask("select concat(current_setting('transaction_isolation'), current_setting('lock_timeout'), count(*)) from pg_cursors where is_holdable", &state))
			equal(t, state, "repeatable read5s1")
			return err
		}))
		fails(t, at(func(h handle) error { return h.exec("lock table t") }, triumvir.Once("packer", newRow().text())), triumvir.ErrNotPrepared, "old data")
	})
	eachDriver(t, func(t *testing.T, s *shop) {
		ok(t, s.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
			return txn.In(ctx, "orders", func(ctx Context) error {
				// The guard is declared inside the savepoint, and again after the rollback.
				fails(t, s.orders.Inner(ctx, func(h Handle) error {
					exec := func(text string) error { return h.Exec(ctx, text) }
					return cmp.Or(lockThenRead(exec, func(text string, into *string) error { return h.Ask(ctx, text, into) }), errOutOfStock)
				}), errOutOfStock, "")
				return nil
			}, level)
		}))
	})
}

func TestASettingOfABlockDoesNotStayInThePool(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		var setting string
		s.commits(t, func(h handle) error {
			return h.exec(either("set search_path = elsewhere, public", "set @elsewhere = 'elsewhere'"))
		})
		ok(t, s.pools["orders"].ask(either("show search_path", "select coalesce(@elsewhere, '')"), &setting))
		equal(t, strings.Contains(setting, "elsewhere"), false)
	})
}
