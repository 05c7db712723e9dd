package tests

import (
	"database/sql"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/libraries"
)

func TestTheIdentityIsCheckedWithoutTheRightToTheServersIdentifier(t *testing.T) {
	onlyWithPostgres(t)
	const right = "execute on function pg_control_system"
	for _, name := range databases {
		admin := must(sql.Open("postgres", dsn(name)+" user=postgres"))
		defer admin.Close()
		must(admin.Exec("grant " + right + " to app; revoke " + right + " from public; grant insert on t to narrow"))
		defer func() { must(admin.Exec("grant " + right + " to public; revoke insert on t from narrow")) }()
	}
	for _, library := range libraries.All {
		t.Run(library.Name, func(t *testing.T) {
			r := newRow()
			write := func(database string, needsTheRight bool) error {
				orders, config := ordersWith(t, library, dsn(database)+" user=narrow")
				own := throughGateway(t, config, func(p passage) (int, string) {
					status, body := p.forward()
					if needsTheRight {
						const denied = `"query": "SELECT system_identifier::text FROM pg_control_system()"`
						body = regexp.MustCompile(`"query": ?"[^"]*"`).ReplaceAllString(body, denied)
					}
					return status, body
				})
				return own.Transact(t.Context(), func(ctx Context, _ *Transaction) error { return orders.Exec(ctx, r.insert()) })
			}
			fails(t, write("orders", true), triumvir.ErrNotPrepared, "orders: this user may not check")
			fails(t, write("stock", false), triumvir.ErrNotPrepared, "another database")
			r.isIn(t)
			ok(t, write("orders", false))
			r.isIn(t, "orders")
		})
	}
}

// placing returns a local step that writes the row, and is retried until the test ends.
func placing(orders libraries.Database, r row) triumvir.Local {
	step := local(func(ctx Context, _ *Attempt) (any, error) { return nil, orders.Write(ctx, r.n()) })
	step.Retry.PauseMax = 50 * time.Millisecond
	return step
}

func firstFailure(t *testing.T, saga *triumvir.SagaHandle) string {
	var now triumvir.SagaDescription
	until(t, "an attempt has ended", func() bool { now = must(saga.Describe(t.Context())); return now.Failures > 0 || now.State == "done" })
	return now.Error
}

func TestALocalStepRefusesAnotherDatabase(t *testing.T) {
	eachDriver(t, func(t *testing.T, s *shop) {
		r := newRow()
		wrong, config := ordersWith(t, s.library, dsn("stock"))
		ctx, order := workingWith(t, must(triumvir.New(config)), placing(wrong, r))
		contains(t, firstFailure(t, must(order.Start(ctx, "1", nil))), "another database")
		r.isNowhere(t)
	})
}

func TestALocalStepMayShareANameUnlessTheClusterChecks(t *testing.T) {
	for name, change := range map[string]func(passage) (int, string){
		"off": func(p passage) (int, string) {
			status, body := p.forward()
			return status, strings.ReplaceAll(body, `"local":`, `"other":`)
		},
		"denied": func(passage) (int, string) { return 403, `{"code": "TV0053", "retry": "no"}` },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRow()
			other, config := ordersWith(t, libraries.All[0], dsn("stock"))
			ctx, order := workingWith(t, throughGateway(t, config, func(p passage) (int, string) {
				if p.call == "transactions" {
					return change(p)
				}
				return p.forward()
			}), placing(other, r))
			equal(t, firstFailure(t, must(order.Start(ctx, "1", nil))), "")
			r.isIn(t, "stock")
		})
	}
}

func TestOnlyALocalStepNeedsNoRightOnTheTableOfBranches(t *testing.T) {
	if !isMySQL {
		t.Skip("PostgreSQL hides nothing")
	}
	eachDriver(t, func(t *testing.T, s *shop) {
		ctx, creating := workingWith(t, s.Client, local(returning(nil, nil)))
		reaches(t, must(creating.Start(ctx, "1", nil)), "done")
		for _, rights := range []string{"insert on t", "select, insert, delete on triumvir_step"} {
			execute("orders", "grant "+rights+" to narrow")
			defer execute("orders", "revoke "+rights+" from narrow")
		}
		execute("stock", "grant insert on t to narrow")
		defer execute("stock", "revoke insert on t from narrow")

		// The steps and the transaction get the same connection.
		orders, config := ordersWith(t, s.library, asNarrow(dsn("orders")))
		unchecked := throughGateway(t, config, func(p passage) (int, string) {
			status, body := p.forward()
			if p.call != "transactions" {
				return status, body
			}
			return status, strings.ReplaceAll(body, `"local"`, `"other"`)
		})
		current := must(triumvir.New(config))
		for _, own := range []*triumvir.Client{unchecked, current} {
			r := newRow()
			ctx, order := workingWith(t, own, placing(orders, r))
			equal(t, firstFailure(t, must(order.Start(ctx, "1", nil))), "")
			r.isIn(t, "orders")
		}
		r := newRow()
		err := current.Transact(ctx, func(ctx Context, _ *Transaction) error { return orders.Exec(ctx, r.insert()) })
		fails(t, err, triumvir.ErrNotPrepared, "the server hides the table")

		wrong, config := ordersWith(t, s.library, asNarrow(dsn("stock")))
		ctx, order := workingWith(t, must(triumvir.New(config)), placing(wrong, r))
		contains(t, firstFailure(t, must(order.Start(ctx, "1", nil))), "another database")
		r.isNowhere(t)
	})
}

func TestALocalStepChecksEachConnectionButAsksOnce(t *testing.T) {
	c := &recorder{Connector: connectorTo("orders")}
	pool, r := sql.OpenDB(c), newRow()
	db := triumvir.Wrap(pool)
	t.Cleanup(func() { db.Close() })
	var questions atomic.Int32
	own := throughGateway(t, triumvir.Config{Databases: map[string]any{"orders": db}}, func(p passage) (int, string) {
		if p.call == "transactions" {
			questions.Add(1)
		}
		return p.forward()
	})
	step := local(func(ctx Context, a *Attempt) (any, error) {
		if a.SagaKey() != "moved" {
			return nil, errorOf(db.ExecContext(ctx, "select 1"))
		}
		return nil, errorOf(db.ExecContext(ctx, r.insert()))
	})
	step.Retry = triumvir.Retry{Pause: time.Hour}
	ctx, order := workingWith(t, own, step)
	for _, key := range []string{"1", "2", "3"} {
		reaches(t, must(order.Start(ctx, key, nil)), "done")
	}
	equal(t, questions.Load(), 1)
	until(t, "the sweep has ended", func() bool { return pool.Stats().InUse == 0 })
	pool.SetMaxIdleConns(0)
	c.Connector = connectorTo("stock")
	contains(t, firstFailure(t, must(order.Start(ctx, "moved", nil))), "another database")
	r.isNowhere(t)
}

func TestALocalStepGoesOnWhileItsParticipantIsDown(t *testing.T) {
	s, r := plainShop(t), newRow()
	own := throughGateway(t, s.config(), func(p passage) (int, string) {
		if p.call == "transactions" && strings.Contains(string(p.body), "orders") {
			return 503, `{"code": "TV0057", "retry": "same-request", "applied": "not-applied", "title": "orders is down"}`
		}
		return p.forward()
	})
	ctx, order := workingWith(t, own, placing(s.orders, r))
	equal(t, firstFailure(t, must(order.Start(ctx, "1", nil))), "")
	r.isIn(t, "orders")
}
