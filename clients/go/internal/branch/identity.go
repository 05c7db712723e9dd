package branch

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

// A Cluster can be asked again about a participant.
type Cluster interface {
	Describe(ctx context.Context, participant string) (*Database, error)
}

// A Database is what the cluster says about a participant, or what [Markers] has found out without it.
type Database struct {
	Kind     string
	Identity *Identity // absent before the adapter has connected

	// Whether it belongs to a [Namesake], whose connections may also have the local identity. No transaction uses it.
	isNamesake bool

	// For local steps and one-phase commits: the statements for their table.
	markers *markerSQL

	semiSync semiSync

	// Whether the last connection that was checked led to it, in MariaDB and with autocommit.
	isUsual atomic.Bool
	// See [Shared.Spare].
	noSpareUntil atomic.Pointer[time.Time]

	checked byConnection[string] // the connections that lead to it, each with its mysql.server
}

// An Identity is a query, and its result in the participant's database.
type Identity struct {
	Query, Value string
	// Local is a second result that a local step accepts. Without it, local steps check nothing.
	Local string
}

func (d *Database) accepts(found string) bool {
	return found == d.Identity.Value || d.isNamesake && found != "" && found == d.Identity.Local
}

func (d *Database) isChecked(key any) bool {
	_, is := d.checked.load(key)
	return d.Identity == nil || is
}

func (d *Database) serverOf(key any) string {
	server, _ := d.checked.load(key)
	return server
}

// identify makes sure that the connection leads to the participant's database. Work that is prepared in another one
// would stay there for ever. ask runs the query, whose failure must not end a transaction.
func (b *Branch) identify(ctx context.Context, ask func(ctx context.Context, query string) (string, error)) error {
	for isFresh := false; !b.Database.isChecked(b.key); isFresh = true {
		identity := b.Database.Identity
		found, err := ask(ctx, identity.Query)
		switch {
		case err == nil && b.Database.accepts(found):
			b.Database.checked.store(b.key, "")
			return nil
		case sqlState(err) == "42501":
			return fmt.Errorf("%w: %w", b.named("this user may not check that its connection leads to the "+
				"participant's database. Grant the right"), err)
		case err != nil && sqlState(err) != "42P01" && mysqlNumber(err) != myNoTable:
			return err
		case isFresh:
			advice := "Check its URL"
			if b.Kind == "mariadb" && !b.Database.isNamesake {
				advice += ", and that its user may insert into triumvir_branch: the server hides the table otherwise"
			}
			return fmt.Errorf("%w: the connection for %s leads to another database than the cluster's %[2]s: it has "+
				"the identity %q, not %q. %s", ErrNotPrepared, b.Participant, found, identity.Value, advice)
		}
		// The database may have moved.
		moved, err := b.Cluster.Describe(ctx, b.Participant)
		if err != nil {
			return err
		}
		b.Database = moved
	}
	return nil
}
