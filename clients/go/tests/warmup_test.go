package tests

// A pool that opens connections is not dry, however long that takes.

import (
	"database/sql"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirpgx"
)

// slowPools have two connections, and call a function before they open one.
var slowPools = map[string]func(*testing.T, func(Context, *pgx.ConnConfig) error) any{
	"sql": func(t *testing.T, before func(Context, *pgx.ConnConfig) error) any {
		pool := sql.OpenDB(stdlib.GetConnector(*must(pgx.ParseConfig(dsn("orders"))), stdlib.OptionBeforeConnect(before)))
		pool.SetMaxOpenConns(2)
		t.Cleanup(func() { pool.Close() })
		return triumvir.Wrap(pool)
	},
	"pgx": func(t *testing.T, before func(Context, *pgx.ConnConfig) error) any {
		config := must(pgxpool.ParseConfig(dsn("orders")))
		config.MaxConns, config.BeforeConnect = 2, before
		pool := must(pgxpool.NewWithConfig(t.Context(), config))
		t.Cleanup(pool.Close)
		return triumvirpgx.Wrap(pool)
	},
}

func TestAPoolThatOpensAConnectionIsNotDry(t *testing.T) {
	onlyWithPostgres(t)
	for name, open := range slowPools {
		t.Run(name, func(t *testing.T) {
			var isSlow atomic.Bool
			var log strings.Builder
			config := plainShop(t).config()
			config.Logger = slog.New(slog.NewTextHandler(&log, nil))
			config.Databases["orders"] = open(t, func(Context, *pgx.ConnConfig) error {
				if isSlow.Swap(false) {
					time.Sleep(300 * time.Millisecond)
				}
				return nil
			})
			client, nothing := must(triumvir.New(config)), func(Context) error { return nil }
			// One transaction has the first connection, while another opens the second against the order of the names.
			ok(t, client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
				return txn.In(ctx, "orders", func(Context) error {
					isSlow.Store(true)
					return client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
						return txn.In(ctx, "stock", func(ctx Context) error { return txn.In(ctx, "orders", nothing) })
					})
				})
			}))
			equal(t, strings.Contains(log.String(), "no free connection"), false)
		})
	}
}
