// Package pools takes the connections of a transaction, so that no wait for one lasts for ever.
package pools

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"triumvir.dev/triumvir/internal/branch"
)

// Transactions that enter two databases in opposite orders can each hold the connection that the other needs. Those
// that take them in the order of their names cannot.
// So a transaction that can be retried waits only this long for a dry pool against that order.
const BriefWait = 100 * time.Millisecond

// A Source is a registered database.
type Source struct {
	Driver  any
	Acquire func(context.Context) (branch.Session, error)
}

// Holders counts, by participant, the transactions of a client that have a connection there.
type Holders struct{ counts sync.Map }

func (h *Holders) at(participant string) *atomic.Int32 {
	count, _ := h.counts.LoadOrStore(participant, new(atomic.Int32))
	return count.(*atomic.Int32)
}

// A demand is a transaction's need of a connection. It has no Source until it asks for one.
type demand struct {
	Source
	reserved branch.Session // until the work enters the database
	isMet    bool           // whether it counts in Holders
}

// Needs has the demands of one transaction. It is safe for concurrent use.
type Needs struct {
	Holders   *Holders
	Until     time.Time // when the caller's patience ends
	IsRetried bool      // whether another attempt follows a conflict
	Conflictf func(format string, args ...any) error

	mu       sync.Mutex
	demands  map[string]*demand
	ranDry   bool // whether it has stopped waiting for a pool
	isClosed bool
}

// at needs the lock.
func (n *Needs) at(participant string) *demand {
	if n.demands == nil {
		n.demands = map[string]*demand{}
	}
	if n.demands[participant] == nil {
		n.demands[participant] = &demand{}
	}
	return n.demands[participant]
}

// Reserve takes connections before the work, in the order of their names. If one fails, the work finds out why.
func (n *Needs) Reserve(ctx context.Context, wanted map[string]Source) {
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		var conn branch.Session
		if n.Bound(ctx, name, func(ctx context.Context) (err error) {
			conn, err = n.Acquire(ctx, name, wanted[name])
			return err
		}) != nil {
			return
		}
		n.demands[name].reserved = conn
	}
}

// Wanted returns what the next attempt reserves: nil until a pool has run dry, and then all that was wanted.
func (n *Needs) Wanted(earlier map[string]Source) map[string]Source {
	n.mu.Lock()
	defer n.mu.Unlock()
	if earlier == nil && !n.ranDry {
		return nil
	}
	all := map[string]Source{}
	maps.Copy(all, earlier)
	for name, demand := range n.demands {
		if demand.Driver != nil {
			all[name] = demand.Source
		}
	}
	return all
}

// RanDry reports whether the transaction has stopped waiting for a pool.
func (n *Needs) RanDry() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.ranDry
}

// NameOf returns the participant for which the transaction has asked this driver, or "".
func (n *Needs) NameOf(driver any) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	for name, demand := range n.demands {
		if demand.Driver == driver {
			return name
		}
	}
	return ""
}

// Close follows the end of the transaction.
func (n *Needs) Close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.isClosed = true
	for name, demand := range n.demands {
		if demand.reserved != nil {
			demand.reserved.Release(true)
		}
		if demand.reserved = nil; demand.isMet {
			n.Holders.at(name).Add(-1)
		}
	}
}

// Acquire returns the reserved connection, or takes one. It is called inside Bound.
func (n *Needs) Acquire(ctx context.Context, participant string, from Source) (branch.Session, error) {
	n.mu.Lock()
	demand := n.at(participant)
	conn, owner := demand.reserved, demand.Driver
	demand.reserved, demand.Source = nil, from
	n.mu.Unlock()
	if conn != nil && owner == from.Driver {
		return conn, nil
	} else if conn != nil {
		conn.Release(true)
	}
	conn, err := branch.AcquireBeside(ctx, from.Driver, from.Acquire)
	n.mu.Lock()
	defer n.mu.Unlock()
	if err == nil && !n.isClosed && !demand.isMet {
		demand.isMet = true
		n.Holders.at(participant).Add(1)
	}
	return conn, err
}

// Bound calls open, which takes a connection and may send the first statement: behind a pooler, that is what waits.
// The first database may take until the patience ends. A further one may take only seconds.
func (n *Needs) Bound(ctx context.Context, participant string, open func(context.Context) error) error {
	limited, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	n.mu.Lock()
	n.at(participant)
	n.mu.Unlock()
	soon := time.Now().Add(branch.PoolTimeout() - BriefWait)
	var gauge branch.Gauge
	var watch func()
	watch = func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		switch why := n.whyGiveUp(participant, &gauge, time.Now().After(soon)); {
		case limited.Err() != nil:
		case why == "":
			time.AfterFunc(BriefWait, watch)
		default:
			n.ranDry = true
			cancel(n.Conflictf("%s: %s", participant, why))
		}
	}
	defer time.AfterFunc(BriefWait, watch).Stop()
	err := open(branch.WithGauge(limited, &gauge))
	if err != nil && ctx.Err() == nil && limited.Err() != nil {
		return context.Cause(limited)
	}
	return err
}

// whyGiveUp returns "" if the wait may go on. It needs the lock.
func (n *Needs) whyGiveUp(participant string, gauge *branch.Gauge, isLong bool) string {
	holdsLater := false
	for name, other := range n.demands {
		holdsLater = holdsLater || name > participant && other.Driver != nil
	}
	own := n.demands[participant]
	mayBlockRival := holdsLater && own.Driver != nil && !own.isMet && n.Holders.at(participant).Load() > 0 && gauge.MayBeDry()
	switch {
	case n.IsRetried && mayBlockRival:
		return "the pool has no free connection, while this transaction holds one of another database. " +
			"Enter the databases in the order of their names, or enlarge the pools"
	case isLong && len(n.demands) > 1:
		return "the pool has given no connection for seconds, while this transaction holds one of another " +
			"database. It or a pooler is too small, or the server is slow to connect"
	case isLong && time.Now().After(n.Until):
		return "the pool, or a pooler, has given no connection within the client's Patience"
	}
	return ""
}
