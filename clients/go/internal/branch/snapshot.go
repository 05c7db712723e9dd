package branch

import (
	"context"
	"fmt"
	"strings"

	"triumvir.dev/triumvir/internal/sqltext"
)

// Gives the isolation level, the lock timeout, and whether nothing is written yet.
const postgresState = "SELECT concat_ws('/', current_setting('transaction_isolation'), current_setting('lock_timeout'), " +
	"txid_current_if_assigned() IS NULL)"

// A snapshot knows whether the application may still expect that PostgreSQL has taken none.
type snapshot struct {
	isTaken     bool // by the application's own statement
	isPinned    bool // whether a restart would lose a savepoint
	isUnguarded bool // whether the guard has yet to be declared again
}

// lead is called before each statement of the application.
//
// The guard takes the transaction's snapshot. But a LOCK TABLE at the beginning must come before that, or the work
// reads what was there before it got the lock. So the empty transaction begins again, and its guard follows later.
func (b *Branch) lead(ctx context.Context, facts sqltext.Facts, points []*Point) error {
	b.isChanged = b.isChanged || facts.SetsSession
	switch {
	case b.Kind != "postgres":
		return nil
	case facts.Verb < sqltext.Lock:
		b.isTaken = true
		return postgres{b}.guardAgain(ctx)
	case b.isTaken || b.isUnguarded:
		return nil
	}
	state, err := b.conn.Ask(ctx, postgresState)
	if err != nil {
		return err
	}
	level, state, _ := strings.Cut(state, "/")
	timeout, isEmpty, _ := strings.Cut(state, "/")
	switch {
	case strings.HasPrefix(level, "read ") && facts.Verb != sqltext.SetTransaction:
		b.isTaken = true // Each statement takes its own.
		return nil
	case isEmpty == "t" && b.Message == nil && !b.isPinned:
		restart := fmt.Sprintf("ROLLBACK AND CHAIN; SET LOCAL lock_timeout = '%s'", timeout)
		for _, point := range points {
			restart, point.wasUnguarded = restart+"; SAVEPOINT "+point.label(), true
		}
		b.isUnguarded = true
		return b.exec(ctx, restart)
	case facts.Verb == sqltext.Lock:
		return b.Refuse(lateLock)
	}
	return nil
}

func (p postgres) guardAgain(ctx context.Context) error {
	if !p.isUnguarded {
		return nil
	}
	p.isUnguarded = false
	return p.exec(ctx, strings.Join(p.guards(), "; "))
}
