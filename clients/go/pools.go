package triumvir

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/tasks"
)

// Transactions that enter two databases in opposite orders can each hold the connection that the other needs. Those
// that take them in the order of their names cannot.
// So a transaction that can be retried waits only this long for a dry pool against that order.
const briefWait = 100 * time.Millisecond

// A demand is a transaction's need of a connection.
type demand struct {
	driver   Driver
	reserved Conn // until the work enters the database
	isMet    bool // whether it counts in holdersAt
}

// holdersAt counts the client's transactions that have a connection of the database.
func (c *Client) holdersAt(participant string) *atomic.Int32 {
	count, _ := c.holders.LoadOrStore(participant, new(atomic.Int32))
	return count.(*atomic.Int32)
}

// want needs the lock, and an open transaction.
func (t *Transaction) want(participant string, d Driver) {
	if t.demands[participant] == nil {
		t.demands[participant] = &demand{driver: d}
	}
}

// meet notes that the transaction has got its connection.
func (t *Transaction) meet(participant string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if demand := t.demands[participant]; t.phase == open && !demand.isMet {
		demand.isMet = true
		t.client.holdersAt(participant).Add(1)
	}
}

// reserve takes connections before the work, in the order of their names. If one fails, the work finds out why.
func (t *Transaction) reserve(ctx context.Context, wanted map[string]Driver) {
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		t.mu.Lock()
		t.want(name, wanted[name])
		t.mu.Unlock()
		conn, err := t.acquire(branch.Independent(ctx), name, wanted[name])
		if err != nil {
			return
		}
		t.demands[name].reserved = conn
	}
}

// wanted returns what the next attempt reserves: nothing until a pool has run dry, and then all that was wanted.
func (t *Transaction) wanted(earlier map[string]Driver) map[string]Driver {
	t.mu.Lock()
	defer t.mu.Unlock()
	if earlier == nil && !t.ranDry {
		return nil
	}
	all := map[string]Driver{}
	maps.Copy(all, earlier)
	for name, demand := range t.demands {
		all[name] = demand.driver
	}
	return all
}

func (t *Transaction) takeReserved(participant string) (Conn, Driver) {
	t.mu.Lock()
	defer t.mu.Unlock()
	demand := t.demands[participant]
	conn := demand.reserved
	demand.reserved = nil
	return conn, demand.driver
}

// dropDemands follows the end of the transaction.
func (t *Transaction) dropDemands() {
	for name, demand := range t.demands {
		if conn, _ := t.takeReserved(name); conn != nil {
			conn.Release(true)
		}
		if demand.isMet {
			t.client.holdersAt(name).Add(-1)
		}
	}
}

// openSpares replaces closed connections while the commit request is on its way. Nothing outlasts the function that it
// returns, which waits for them only briefly.
func (t *Transaction) openSpares(ctx context.Context) func() {
	ctx, cancel := context.WithCancel(branch.Independent(ctx))
	var spares sync.WaitGroup
	for _, shared := range t.branches {
		if open := shared.Spare(); open != nil {
			tasks.Spawn(&spares, func() { open(ctx) })
		}
	}
	return func() {
		defer cancel()
		defer time.AfterFunc(briefWait, cancel).Stop()
		spares.Wait()
	}
}

// blocks returns the error for independent work that finds no connection while the transaction has one of that driver.
func (t *Transaction) blocks(d any) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, demand := range t.demands {
		if demand.driver == d && t.phase == open {
			return conflictf("%s: the pool has no free connection for independent work, while the transaction around it "+
				"holds one. Give that work a pool of its own", name)
		}
	}
	return nil
}

// acquire does not wait for ever while the transaction uses another database.
func (t *Transaction) acquire(ctx context.Context, participant string, d Driver) (Conn, error) {
	if conn, owner := t.takeReserved(participant); conn != nil && owner == d {
		return conn, nil
	} else if conn != nil {
		conn.Release(true)
	}
	limited, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	until := time.Now().Add(branch.PoolTimeout())
	var gauge branch.Gauge
	var watch func()
	watch = func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		holdsLater := slices.Max(slices.Collect(maps.Keys(t.demands))) > participant
		mayBlockRival := holdsLater && t.client.holdersAt(participant).Load() > 0 && gauge.MayBeDry()
		switch {
		case limited.Err() != nil:
		case t.isRetried && mayBlockRival:
			t.ranDry = true
			cancel(conflictf("%s: the pool has no free connection, while this transaction holds one of another database. "+
				"Enter the databases in the order of their names, or enlarge the pools", participant))
		case len(t.demands) > 1 && time.Now().After(until):
			t.ranDry = true
			cancel(conflictf("%s: the pool has given no connection for seconds, while this transaction holds one of another "+
				"database. It is too small, or the server is slow to connect", participant))
		default:
			time.AfterFunc(briefWait, watch)
		}
	}
	defer time.AfterFunc(briefWait, watch).Stop()
	conn, err := branch.AcquireBeside(branch.WithGauge(limited, &gauge), d, d.Acquire)
	if err == nil {
		t.meet(participant)
	}
	if cause := context.Cause(limited); err != nil && ctx.Err() == nil && errors.Is(cause, ErrConflict) {
		return nil, cause
	}
	return conn, err
}
