package branch

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"triumvir.dev/triumvir/internal/cluster"
	"triumvir.dev/triumvir/internal/tasks"
)

// The rules are in docs/internals/one-phase.md.

// A copy of clients/one-phase.json. The cluster may be down, so it cannot hand these statements out.
//
//go:embed one-phase.json
var onePhaseSQL []byte

const (
	// For so long, a database that lacks the table is not tried again, and no second warning is logged.
	lackPause = time.Minute
	// After so many markers, one batch of expired ones is deleted.
	sweepAfter = 256
	markerLife = 90 * time.Minute
)

// Commits is the table triumvir_commit of one database.
type Commits struct {
	Name string
	Take func(context.Context) (Session, error)
	Log  func() *slog.Logger

	current atomic.Pointer[commitTable] // nil before the first use, and after the table has failed
	unswept atomic.Int64                // the markers since the last sweep
	warned  atomic.Pointer[time.Time]

	hasMetBinaryLog atomic.Bool
}

// A commitTable is what the first use of a database has found.
type commitTable struct {
	*Commits
	pipes
	database *Database
	lack     error // why the table cannot be used, or nil
	at       time.Time

	// As in mysql, for the connection of the first use.
	server        string
	hasOwnTimeout bool
	ownTimeouts   byConnection[bool]
}

func (t *commitTable) forget(key any) {
	t.pipes.known.forget(key)
	t.ownTimeouts.forget(key)
}

func (c *Commits) open(ctx context.Context, m *Markers, find func(*Database, Session) error) (*Database, error) {
	var all allSQL
	if err := json.Unmarshal(onePhaseSQL, &all); err != nil {
		return nil, err
	}
	return m.open(ctx, &all, forCommits, find)
}

// enter comes before a branch begins. take may have reserved the pool's only connection, so it replaces Take.
func (c *Commits) enter(ctx context.Context, take func(context.Context) (Session, error)) (_ *commitTable, err error) {
	t := c.current.Load()
	if t == nil || t.lack != nil && time.Since(t.at) >= lackPause {
		if t, err = c.firstUse(ctx, take); err != nil {
			return nil, err
		}
		c.current.Store(t)
		c.unswept.Store(sweepAfter)
	}
	if count := c.unswept.Load(); t.lack == nil && count >= sweepAfter && c.unswept.CompareAndSwap(count, 0) {
		t.sweep(ctx, take)
	}
	return t, nil
}

func (c *Commits) firstUse(ctx context.Context, take func(context.Context) (Session, error)) (_ *commitTable, err error) {
	t := &commitTable{Commits: c, at: time.Now()}
	t.database, err = c.open(ctx, &Markers{Name: c.Name, Take: take}, func(d *Database, conn Session) error {
		if d.Kind != "postgres" {
			answer, err := conn.Ask(ctx, "SELECT CONCAT("+mysqlServer+", '/', ("+mysqlHasOwnTimeout+"))")
			if err != nil {
				return err
			}
			t.server, answer, _ = strings.Cut(answer, "/")
			t.hasOwnTimeout = answer == "1"
		}
		if err := d.tableOn(conn).create(ctx); err != nil {
			return err
		}
		return d.tableOn(conn).try(ctx)
	})
	isRefusal := errors.Is(err, errNotFound) || (sqlState(err) != "" || mysqlNumber(err) != 0) && !Transient(err, true)
	if t.database != nil && isRefusal && ctx.Err() == nil {
		t.lack, err = err, nil
	}
	return t, err
}

// try runs what a commit and its settling need, and commits nothing.
func (t table) try(ctx context.Context) error {
	given := markerOf(cluster.NewKey()).values()
	given["random_id"] = cluster.RandomID()
	writes, err := t.fill(given, quoted, append([]string{t.Insert}, t.Confirm...)...)
	if err != nil {
		return err
	}
	if t.isPostgres {
		return t.explainAge(t.exec(ctx, t.begin()[0]+"; "+strings.Join(writes, "; ")+"; ROLLBACK"))
	}
	// Without an earlier status, the first commit on a semi-synchronous server would not count as clean.
	if _, err := t.semiSync.ask(ctx, t.conn); err != nil {
		return err
	}
	// The caller rolls back.
	return t.explainAge(t.exec(ctx, append([]string{"ROLLBACK AND NO CHAIN", mysqlWritable, "START TRANSACTION"}, writes...)...))
}

func markerOf(key string) *Marker { return &Marker{ID: key, AtMillis: cluster.MillisOf(key)} }

func (t *commitTable) markers(take func(context.Context) (Session, error)) *Markers {
	m := &Markers{Name: t.Name, Take: take}
	m.database.Store(t.database)
	return m
}

func (t *commitTable) sweep(ctx context.Context, take func(context.Context) (Session, error)) {
	limited, cancel := context.WithTimeout(ctx, CleanUp)
	defer cancel()
	if _, err := t.markers(take).Sweep(limited, "", time.Now().Add(-markerLife).UnixMilli()); err != nil && ctx.Err() == nil {
		t.Log().WarnContext(ctx, "triumvir: expired markers cannot be deleted", "database", t.Name, "error", err)
	}
}

func (t *commitTable) warnOfLack(ctx context.Context) {
	if last, now := t.warned.Load(), time.Now(); (last == nil || now.Sub(*last) >= lackPause) && t.warned.CompareAndSwap(last, &now) {
		t.Log().WarnContext(ctx, "triumvir: transactions go through the cluster, because the table for one-phase commits cannot be used",
			"database", t.Name, "create", strings.Join(t.database.markers.Create, "; "), "error", t.lack)
	}
}

// Settle aborts the commit with this key unless it is committed. It returns "committed", "aborted" or "expired", or else
// the last failure when ctx ends.
func (c *Commits) Settle(ctx context.Context, key string) (string, error) {
	var failure error
	for pause := (tasks.Backoff{Most: time.Second / 4}); ctx.Err() == nil; pause.Wait(ctx) {
		outcome, err := c.settleOnce(ctx, key)
		if err == nil {
			return outcome, nil
		}
		if ctx.Err() == nil {
			failure = err
		}
	}
	return "", cmp.Or(failure, ctx.Err())
}

func (c *Commits) settleOnce(ctx context.Context, key string) (string, error) {
	m, err := c.existing(ctx)
	if err != nil {
		return "", err
	}
	tombstone := markerOf(key)
	tombstone.IsRefusal = true
	failure := m.Write(ctx, tombstone)
	if failure == nil {
		return "aborted", nil
	}
	switch outcome, err := m.read(ctx, "", key); {
	case err != nil || outcome != "":
		return outcome, err
	case isNullKey(failure):
		return "expired", nil
	}
	return "", failure
}

// existing never creates the table. A new one would call every transaction aborted.
func (c *Commits) existing(ctx context.Context) (*Markers, error) {
	if t := c.current.Load(); t != nil && t.lack == nil {
		return t.markers(c.Take), nil
	}
	m := &Markers{Name: c.Name, Take: c.Take}
	_, err := c.open(ctx, m, func(d *Database, conn Session) error {
		t := d.tableOn(conn)
		if err := t.find(ctx); err != nil || t.fullName != "" {
			return err
		}
		return t.notFound()
	})
	return m, err
}
