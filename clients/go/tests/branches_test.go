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
	const wrong = "connection for stock leads to another database.*Check its URL"
	eachShop(t, func(t *testing.T, s *shop) {
		s.orders, s.stock = s.stock, s.orders
		s.Client = must(triumvir.New(s.config()))
		s.refuses(triumvir.ErrNotPrepared, wrong, nil)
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
	own := must(triumvir.New(triumvir.Config{Replicas: cluster.Replicas}))
	defer own.Close()
	// A nested call brings its pools along, and the outer client checks them.
	ok(t, own.Transact(t.Context(), func(ctx Context, _ *Transaction) error { return s.Transact(ctx, s.order(newRow(), nil)) }))
	s.orders, s.stock = s.stock, s.orders
	s.Client = must(triumvir.New(s.config()))
	fails(t, own.Transact(t.Context(), func(ctx Context, _ *Transaction) error {
		return s.Transact(ctx, s.order(newRow(), nil))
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
	s.orders, s.stock = s.stock, s.orders
	early := throughGateway(t, s.config(), func(p passage) (int, string) {
		status, body := p.forward()
		if !isKnown.Load() {
			body = strings.ReplaceAll(body, `"identity"`, `"hidden"`)
		}
		return status, body
	})
	fails(t, early.Transact(t.Context(), s.order(newRow(), outOfStock)), errOutOfStock, "")
	isKnown.Store(true)
	time.Sleep(time.Second)
	fails(t, early.Transact(t.Context(), s.order(newRow(), outOfStock)), triumvir.ErrNotPrepared, "another database")
}

// lockThenRead commits a row after the branch has begun, and expects to see it after LOCK TABLE.
func lockThenRead(ctx Context, h Handle) error {
	r := newRow()
	execute("orders", r.insert())
	return cmp.Or(h.Exec(ctx, "set local work_mem = '5MB'"), h.Exec(ctx, "lock table t in share mode"),
		h.Ask(ctx, "select n::text from t where n = "+r.text(), new(string)))
}

func TestALockComesBeforeTheSnapshot(t *testing.T) {
	onlyWithPostgres(t)
	level := triumvir.Isolation(sql.LevelRepeatableRead)
	eachDriver(t, func(t *testing.T, s *shop) {
		in := func(block func(Context) error, options ...triumvir.BlockOption) error {
			return s.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
				return txn.In(ctx, "orders", block, append(options, level)...)
			})
		}
		ok(t, in(func(ctx Context) error {
			const settings = "select concat(current_setting('transaction_isolation'), current_setting('lock_timeout'), count(*)) from pg_cursors where is_holdable"
			var state string
			err := lockThenRead(ctx, s.orders.Handle)
			ok(t, s.orders.Ask(ctx, settings, &state))
			equal(t, state, "repeatable read5s1")
			return err
		}))
		lock := func(ctx Context) error { return s.orders.Exec(ctx, "lock table t") }
		fails(t, in(lock, triumvir.Once("packer", newRow().text())), triumvir.ErrNotPrepared, "old data")
		ok(t, in(func(ctx Context) error {
			// The guard is declared inside the savepoint, and again after the rollback.
			fails(t, s.orders.Inner(ctx, func(h Handle) error { return cmp.Or(lockThenRead(ctx, h), errOutOfStock) }), errOutOfStock, "")
			return nil
		}))
	})
}
