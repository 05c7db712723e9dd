package tests

import (
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/tuning"
	"triumvir.dev/triumvir/tests/internal/libraries"
)

// Callers that enter two databases in both orders make progress.

// wideShop has a connection in its pools for each caller. More text follows its DSNs.
func wideShop(t *testing.T, library libraries.Library, more string) *shop {
	return newShop(t, libraries.Library{Open: func(dsn string, _ int) libraries.Database { return library.Open(dsn+more, 24) }})
}

// crosswise runs a statement in both databases for each caller. The first attempts pause in between, until so many
// have come that far.
func (s *shop) crosswise(callers int, meeting int32, statement func(caller int) string) {
	var all errgroup.Group
	var halfway atomic.Int32
	ctx := limited(s.t)
	for caller := range callers {
		both, text := []Handle{s.orders.Handle, s.stock.Handle}, statement(caller)
		all.Go(func() error {
			return s.Transact(ctx, func(ctx Context, _ *Transaction) error {
				if err := both[caller%2].Exec(ctx, text); err != nil {
					return err
				}
				for halfway.Add(1); halfway.Load() < meeting && ctx.Err() == nil; {
					time.Sleep(time.Millisecond)
				}
				return both[1-caller%2].Exec(ctx, text)
			})
		})
	}
	ok(s.t, all.Wait())
}

func TestWaitsBehindAPoolerEnd(t *testing.T) {
	onlyWithPostgres(t)
	defer func() { tuning.PoolTimeout = patientPools }()
	tuning.PoolTimeout = 500 * time.Millisecond
	eachDriver(t, func(t *testing.T, s *shop) {
		pooler, _ := startPooler(t, "3")
		s = wideShop(t, s.library, pooler)
		var rows []row
		s.crosswise(8, 6, func(caller int) string { rows = append(rows, newRow()); return rows[caller].insert() })
		for _, r := range rows {
			r.isEverywhere(t)
		}
	})
}

func TestTheWaitForTheFirstDatabaseEndsWithThePatience(t *testing.T) {
	onlyWithPostgres(t)
	eachDriver(t, func(t *testing.T, s *shop) {
		pooler, holder := startPooler(t, "1")
		must(holder.Exec(t.Context(), "begin"))
		defer holder.Close(t.Context())
		s = wideShop(t, s.library, pooler)
		config := s.config()
		config.Patience = 500 * time.Millisecond
		fails(t, hastily(func() error {
			return must(triumvir.New(config)).Transact(limited(t), s.ignoring("select 1"))
		}), triumvir.ErrConflict, "Patience")
	})
}

func TestTransfersInBothDirectionsAllSucceed(t *testing.T) {
	for _, name := range databases {
		execute(name, "drop table if exists balances", "create table balances (n int)", "insert into balances values (0)")
	}
	s := wideShop(t, libraries.All[0], "")
	s.crosswise(24, 2, func(int) string { return "update balances set n = n + 1" })
	settle(t)
	for _, name := range databases {
		equal(t, hasRow(name, "select 1 from balances where n = 24"), true)
	}
}

func TestATurnIsOnlyAdvice(t *testing.T) {
	s := plainShop(t)
	timeOut := either("do $$begin raise sqlstate '55P03'; end$$", "signal sqlstate 'HY000' set mysql_errno = 1205")
	for status, body := range map[int]string{200: `{"granted": false}`, 404: `{"retry": "no"}`, 0: ""} {
		var seen diary
		own := throughGateway(t, s.config(), func(p passage) (int, string) {
			if !strings.HasPrefix(p.URL.Path, "/v1/turns/") {
				return p.forward()
			}
			seen.note(p.Method, regexp.MustCompile(`\[.*\]`).FindString(string(p.body)))
			return status, body
		})
		fails(t, own.Transact(limited(t), func(ctx Context, txn *Transaction) error {
			if seen.note("work"); txn.ID() == txn.FirstAttempt() {
				return s.orders.Exec(ctx, timeOut)
			}
			return errOutOfStock
		}), errOutOfStock, "")
		equal(t, seen.all(), []string{"work", `PUT ["orders","stock"]`, "work", "DELETE"})
	}
}
