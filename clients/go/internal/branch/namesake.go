package branch

import (
	"context"
	"sync/atomic"
	"time"

	"triumvir.dev/triumvir/internal/cluster"
)

const (
	// WithoutIdentity is how long an answer without an identity is used. A replica knows none until the adapter has connected.
	WithoutIdentity = time.Second
	// A participant can be added later, and the check turned on, so the answer that there is none is used only for so long.
	withoutNamesake = time.Minute
)

// A Namesake is the participant that has the name of a local step's database. The cluster need not have one.
type Namesake struct {
	Name string
	Link *cluster.Link

	last atomic.Pointer[description]
}

// A description without an identity expires.
type description struct {
	*Database
	expires time.Time
}

// Checked returns take, whose connections now lead to the participant's database. A nil Namesake checks nothing.
func (n *Namesake) Checked(take func(context.Context) (Session, error)) func(context.Context) (Session, error) {
	if n == nil {
		return take
	}
	return func(ctx context.Context) (Session, error) {
		database, err := n.database(ctx)
		if err != nil {
			return nil, err
		}
		conn, err := take(ctx)
		if err != nil || database.Identity == nil {
			return conn, err
		}
		if err := n.check(ctx, database, conn); err != nil {
			conn.Release(false)
			return nil, err
		}
		return conn, nil
	}
}

func (n *Namesake) check(ctx context.Context, database *Database, conn Session) error {
	b := &Branch{Participant: n.Name, Kind: database.Kind, Database: database, Cluster: n, conn: conn, key: conn.Key()}
	if b.Kind == "postgres" {
		err := b.identify(ctx, postgres{b}.askIdentity)
		if mysqlNumber(err) != 0 {
			return b.wrongDriver()
		}
		return err
	}
	err := (&mysql{Branch: b}).recognize(ctx)
	if sqlState(err) != "" {
		return b.wrongDriver()
	}
	return err
}

func (n *Namesake) database(ctx context.Context) (*Database, error) {
	if last := n.last.Load(); last != nil && (last.Identity != nil || time.Now().Before(last.expires)) {
		return last.Database, nil
	}
	return n.Describe(ctx, n.Name)
}

func (n *Namesake) isUnchecked() bool {
	last := n.last.Load()
	return last == nil || last.Identity == nil
}

// Describe makes a Namesake a [Cluster]. An identity stays in force until the cluster has another one, or has removed
// the participant.
func (n *Namesake) Describe(ctx context.Context, participant string) (*Database, error) {
	var all []*Database
	_, err := n.Link.Begin(ctx, &all, participant)
	failure, _ := err.(*cluster.Error)
	isUnknown := failure != nil && failure.Answer.Code == cluster.CodeUnknownParticipant
	// A worker need not have the right to use the participant.
	isDenied := failure != nil && failure.Answer.Code == cluster.CodeDenied
	found, life := &Database{}, WithoutIdentity
	switch {
	case err != nil && !isUnknown && !isDenied && (failure == nil || failure.Down == nil):
		return nil, err
	case len(all) == 1 && all[0] != nil && all[0].Identity != nil && all[0].Identity.Local == "":
		// The cluster lets a step's database merely share the participant's name.
		life = withoutNamesake
	case len(all) == 1 && all[0] != nil && (all[0].Kind == "postgres" || all[0].Kind == "mariadb"):
		found = all[0]
		found.isNamesake = true
	case err == nil || isUnknown || isDenied && n.isUnchecked():
		life = withoutNamesake
	}
	if last := n.last.Load(); last != nil && last.Identity != nil && life == WithoutIdentity {
		if found.Identity == nil || *found.Identity == *last.Identity {
			return last.Database, nil // It knows the connections that are checked.
		}
	}
	n.last.Store(&description{found, time.Now().Add(life)})
	return found, nil
}
