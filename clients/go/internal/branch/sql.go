package branch

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"reflect"
	"sync/atomic"
)

// Held is a [Session] of database/sql.
type Held struct {
	*sql.Conn
	pool    *sql.DB
	lingers *atomic.Bool // whether execDetached has taken it over
}

// Hold takes a connection from the pool, or from the one that it wraps.
func Hold(ctx context.Context, pool *sql.DB) (Held, error) {
	if wrapper, ok := pool.Driver().(interface{ Unwrap() *sql.DB }); ok {
		return Hold(ctx, wrapper.Unwrap())
	}
	before := pool.Stats()
	if before.MaxOpenConnections == 0 && lingering.isFull(pool) {
		return Held{}, errLingering
	}
	// InUse includes the connections that are being opened. But only a pool at its limit makes a caller wait.
	waits := before.WaitCount
	SetGauge(ctx, func() bool { return pool.Stats().WaitCount > waits })
	conn, err := pool.Conn(ctx)
	return Held{conn, pool, new(atomic.Bool)}, err
}

func (h Held) Exec(ctx context.Context, statement string) (int64, error) {
	if h.lingers.Load() {
		return 0, sql.ErrConnDone
	}
	result, err := h.ExecContext(Independent(ctx), statement)
	if err != nil {
		return 0, err
	}
	rows, _ := result.RowsAffected() // Not every statement has a count.
	return rows, nil
}

func (h Held) Ask(ctx context.Context, statement string) (string, error) {
	if h.lingers.Load() {
		return "", sql.ErrConnDone
	}
	rows, err := h.QueryContext(Independent(ctx), statement)
	if err != nil {
		return "", err
	}
	defer rows.Close()
	var text sql.NullString
	if rows.Next() {
		err = rows.Scan(&text)
	}
	return text.String, errors.Join(err, rows.Err())
}

// An address can only be compared: the driver's connection must not be used outside of Raw. As a pointer, it keeps a
// later connection from getting the same address.
type address struct{ of any }

func (h Held) Key() (key any) {
	_ = h.Raw(func(conn any) error {
		if reflect.TypeOf(conn).Kind() == reflect.Pointer {
			key = address{conn}
		}
		return nil
	})
	return key
}

func (h Held) Release(keep bool) {
	switch {
	case h.lingers.Load():
	case keep:
		_ = h.Close()
	default:
		h.discard()
	}
}

func (h Held) discard() {
	_ = h.Raw(func(any) error { return driver.ErrBadConn })
	_ = h.Close()
}
