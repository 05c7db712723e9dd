package branch

import "context"

const (
	galeraGuard = "SAVEPOINT triumvir_guard"
	// Autocommit is off meanwhile, so that no statement commits by itself after a rollback that the package has not seen.
	galeraFence   = "SET @triumvir_autocommit = @@autocommit, autocommit = 0"
	galeraUnfence = "SET autocommit = @triumvir_autocommit"
)

// galera is the transaction of a local step without XA: on Galera, and in MariaDB with a binary log. The server cannot
// refuse a COMMIT then, so a savepoint shows whether the transaction is still the one that has begun.
type galera struct {
	*mysql
	isGuarded bool
}

func (g *galera) begin(ctx context.Context) error {
	// This fails in a transaction that somebody has left open, which START TRANSACTION would commit.
	set := "SET TRANSACTION READ WRITE"
	if g.Isolation != "" {
		set = "SET TRANSACTION ISOLATION LEVEL " + g.Isolation
	}
	g.startFailure = g.exec(ctx, set, galeraFence, "START TRANSACTION", galeraGuard)
	g.isGuarded = g.startFailure == nil
	return g.startFailure
}

func (g *galera) prepare(ctx context.Context) error {
	if err := g.releaseGuard(ctx); err != nil {
		return err
	}
	if err := g.marker.inMySQL(ctx, g.conn, g.Database.markers); err != nil {
		return err
	}
	err := g.Database.semiSync.commit(ctx, g.conn, commit)
	if hasCommitted(err) {
		g.release(g.exec(ctx, galeraUnfence) == nil)
	}
	return err
}

func (g *galera) rollBack(ctx context.Context) error {
	if g.startFailure != nil {
		return g.startFailure
	}
	// A function that fails may have committed, too. After a conflict, a missing guard does not show that.
	if g.isGuarded && !g.hadConflict.Load() && !mayRollBack(g.Mistake()) {
		_ = g.releaseGuard(ctx) // Leak has the result.
	}
	return g.exec(ctx, "ROLLBACK AND NO CHAIN", galeraUnfence)
}

func (g *galera) releaseGuard(ctx context.Context) error {
	g.isGuarded = false
	if err := g.exec(ctx, "RELEASE "+galeraGuard); mysqlNumber(err) != myNoSavepoint {
		return err
	}
	return g.noteLeak(unguarded)
}

// mayRollBack reports whether the server may end the whole transaction with this error. For a lock timeout, that
// depends on innodb_rollback_on_timeout.
func mayRollBack(err error) bool {
	return spoils(err) || mysqlNumber(err) == myLockTimeout || mysqlNumber(err) == myLocksFull
}

func (b *Branch) noteConflict(err error) {
	if err != nil && mayRollBack(err) {
		b.hadConflict.Store(true)
	}
}
