package branch

import (
	"context"
	"time"
)

// How long a database gets no spare connection after one was in vain.
const sparePause = time.Minute

// Spare follows Prepare. If that has closed a connection to MariaDB, and the pool has no other that is idle, it returns
// a function that opens and checks the next one. Otherwise it returns nil.
func (s *Shared) Spare() func(context.Context) {
	held, _ := s.Session.(Held)
	if m, ok := s.dialect.(*mysql); !ok || m.server != "mariadb" || held.pool == nil {
		return nil
	}
	database, before, now := s.Database, held.pool.Stats(), time.Now()
	if before.Idle > 0 || 0 < before.MaxOpenConnections && before.MaxOpenConnections <= before.OpenConnections {
		return nil
	}
	// One at a time.
	until, pause := database.noSpareUntil.Load(), now.Add(sparePause)
	if until != nil && now.Before(*until) || !database.noSpareUntil.CompareAndSwap(until, &pause) {
		return nil
	}
	return func(ctx context.Context) {
		spare, err := Hold(ctx, held.pool)
		if err != nil {
			return
		}
		b := &Branch{Participant: s.Participant, Cluster: s.Cluster, Database: database, conn: spare, key: spare.Key()}
		err = (&mysql{Branch: b}).recognize(ctx) // After an error, the next branch finds out why.
		b.release(err == nil)
		// A pool may keep no idle connections at all.
		if after := held.pool.Stats(); err == nil && (after.Idle > 0 || after.MaxIdleClosed == before.MaxIdleClosed) {
			database.noSpareUntil.Store(nil)
		}
	}
}
