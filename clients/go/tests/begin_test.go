package tests

// On a connection of pgxpool, BEGIN waits for the block's first statement.

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"net"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirpgx"
)

const insertRow = "insert into t values ($1)"

// A usedPool has one connection, on which blocks have inserted rows.
type usedPool struct {
	*pgxpool.Pool
	t        *testing.T
	writes   atomic.Int32
	misspell atomic.Bool // whether the server gets no valid BEGIN as text
}

type watchedConn struct {
	net.Conn
	pool *usedPool
}

func (c watchedConn) Write(data []byte) (int, error) {
	if c.pool.writes.Add(1); c.pool.misspell.Load() {
		data = bytes.ReplaceAll(data, []byte("BEGIN"), []byte("BEGIM"))
	}
	return c.Conn.Write(data)
}

func newUsedPool(t *testing.T) *usedPool {
	onlyWithPostgres(t)
	p, config := &usedPool{t: t}, must(pgxpool.ParseConfig(dsn("orders")))
	config.MaxConns, config.ShouldPing = 1, func(Context, pgxpool.ShouldPingParams) bool { return false }
	config.ConnConfig.DialFunc = func(ctx Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return watchedConn{conn, p}, err
	}
	p.Pool = must(pgxpool.NewWithConfig(t.Context(), config))
	t.Cleanup(p.Close)
	for range 3 {
		ok(t, p.at(p.insert(newRow())))
	}
	return p
}

func (p *usedPool) at(block func(pgx.Tx) error, options ...triumvir.BlockOption) error {
	return client.Transact(p.t.Context(), func(ctx Context, txn *Transaction) error {
		p.writes.Store(0)
		return triumvirpgx.At(ctx, txn, "orders", p.Pool, block, options...)
	})
}

func (p *usedPool) insert(r row) func(pgx.Tx) error {
	return func(tx pgx.Tx) error { return errorOf(tx.Exec(p.t.Context(), insertRow, r)) }
}

// canShare is false with PostgreSQL 13, which does not report whether the session is read-only.
func canShare() bool {
	return hasRow("orders", "select where current_setting('server_version_num')::int >= 140000")
}

func TestBeginSharesARoundTrip(t *testing.T) {
	p, r := newUsedPool(t), newRow()
	ok(t, p.at(p.insert(r)))
	if canShare() {
		equal(t, p.writes.Load(), 2)
	}
	r.isIn(t, "orders")
	fails(t, p.at(p.insert(r)), nil, "duplicate key")
	ok(t, p.at(p.insert(newRow())))
	fails(t, p.at(func(tx pgx.Tx) error { return errorOf(tx.Exec(t.Context(), insertRow, 1, 2)) }), nil, "argument")
}

func TestASharedBeginSetsTheLevelAndTheTimeout(t *testing.T) {
	p := newUsedPool(t)
	settings := func(options ...triumvir.BlockOption) (both string) {
		const query = "select current_setting('transaction_isolation') || ' ' || current_setting('lock_timeout')"
		ok(t, p.at(func(tx pgx.Tx) error {
			return cmp.Or(p.insert(newRow())(tx), tx.QueryRow(t.Context(), query).Scan(&both))
		}, options...))
		return both
	}
	for range 2 {
		equal(t, settings(triumvir.Isolation(sql.LevelSerializable)), "serializable 5s")
	}
	must(p.Exec(t.Context(), "set lock_timeout = '1min'"))
	equal(t, settings(), "read committed 1min")
}

func TestEachFirstCallIsInsideTheTransaction(t *testing.T) {
	p, ctx := newUsedPool(t), t.Context()
	for name, first := range map[string]func(pgx.Tx, row) error{
		"Exec":     func(tx pgx.Tx, r row) error { return p.insert(r)(tx) },
		"a mode":   func(tx pgx.Tx, r row) error { return errorOf(tx.Exec(ctx, insertRow, pgx.QueryExecModeExec, r)) },
		"QueryRow": func(tx pgx.Tx, r row) error { return tx.QueryRow(ctx, insertRow+" returning n", r).Scan(&r) },
		"Conn":     func(tx pgx.Tx, r row) error { return errorOf(tx.Conn().Exec(ctx, insertRow, r)) },
		"Begin":    func(tx pgx.Tx, r row) error { return pgx.BeginFunc(ctx, tx, p.insert(r)) },
		"SendBatch": func(tx pgx.Tx, r row) error {
			return tx.SendBatch(ctx, &pgx.Batch{QueuedQueries: []*pgx.QueuedQuery{{SQL: r.insert()}}}).Close()
		},
		"CopyFrom": func(tx pgx.Tx, r row) error {
			return errorOf(tx.CopyFrom(ctx, pgx.Identifier{"t"}, []string{"n"}, pgx.CopyFromRows([][]any{{r}})))
		},
		"LargeObjects": func(tx pgx.Tx, r row) error {
			objects := tx.LargeObjects()
			return cmp.Or(errorOf(objects.Create(ctx, uint32(r))), p.insert(r)(tx))
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRow()
			fails(t, p.at(func(tx pgx.Tx) error { return cmp.Or(first(tx, r), errOutOfStock) }), errOutOfStock, "")
			r.isNowhere(t)
			ok(t, p.at(func(tx pgx.Tx) error { return first(tx, r) }))
			r.isIn(t, "orders")
		})
	}
	ok(t, p.at(func(pgx.Tx) error { return nil }))
	execute("orders", "select lo_unlink(oid) from pg_largeobject_metadata")
}

func TestTheBareConnectionIsFencedAfterASharedBegin(t *testing.T) {
	p, r, later := newUsedPool(t), newRow(), newRow()
	for _, end := range []string{"rollback", "commit"} {
		fails(t, p.at(func(tx pgx.Tx) error {
			ok(t, p.insert(r)(tx))
			tx.Conn().Exec(t.Context(), end)
			return errorOf(tx.Conn().Exec(t.Context(), later.insert()))
		}), triumvir.ErrNotPrepared, "a rollback or a refused commit")
	}
	r.isNowhere(t)
	later.isNowhere(t)
}

func TestNothingCommitsAloneIfBeginFails(t *testing.T) {
	// The prepared BEGIN is gone, and the one as text takes its place.
	p, r := newUsedPool(t), newRow()
	must(p.Exec(t.Context(), "deallocate all"))
	if err := p.at(func(tx pgx.Tx) error { return cmp.Or(p.insert(r)(tx), errOutOfStock) }); canShare() {
		fails(t, err, errOutOfStock, "")
	} else {
		fails(t, err, nil, "26000")
	}

	for _, first := range []func(pgx.Tx){
		func(tx pgx.Tx) { tx.Exec(t.Context(), r.insert()) },
		func(tx pgx.Tx) { tx.Conn() },
		func(tx pgx.Tx) { objects := tx.LargeObjects(); objects.Create(t.Context(), 0) },
	} {
		p = newUsedPool(t)
		p.misspell.Store(true)
		fails(t, p.at(func(tx pgx.Tx) error {
			first(tx)
			tx.Conn().Exec(t.Context(), r.insert())
			p.insert(r)(tx)
			return nil
		}), nil, "BEGIM")
	}

	p = newUsedPool(t)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	fails(t, p.at(func(tx pgx.Tx) error {
		tx.Exec(ended, insertRow, r)
		tx.Conn().Exec(t.Context(), r.insert())
		return nil
	}), context.Canceled, "")
	p = newUsedPool(t)
	fails(t, p.at(func(tx pgx.Tx) error { tx.Exec(ended, insertRow, r); return errOutOfStock }), errOutOfStock, "^out of stock$")
	r.isNowhere(t)
}

func TestAConnectionThatWasLostInThePoolIsReplaced(t *testing.T) {
	p, r := newUsedPool(t), newRow()
	var session int
	ok(t, p.QueryRow(t.Context(), "select pg_backend_pid()").Scan(&session))
	hasRow("orders", "select pg_terminate_backend($1)", session)
	until(t, "the session is gone", func() bool { return !hasRow("orders", "select from pg_stat_activity where pid = $1", session) })
	ok(t, p.at(func(tx pgx.Tx) error {
		if p.insert(r)(tx) != nil {
			return errOutOfStock
		}
		return nil
	}))
	r.isIn(t, "orders")
}
