package branch

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"triumvir.dev/triumvir/internal/cluster"
)

const (
	// The setting completion_type of MariaDB and MySQL could begin another transaction.
	commit = "COMMIT AND NO CHAIN"

	// With a binary log of statements, InnoDB refuses writes at lower levels. This fails in an open transaction.
	mysqlWritable = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"
)

// Markers is the table triumvir_step or triumvir_commit of one database, outside the transactions of the application.
type Markers struct {
	Name string
	Take func(context.Context) (Session, error)

	database atomic.Pointer[Database] // from the first Open on
	exists   atomic.Bool              // while the table is known to exist
}

// Open finds out which server this is, and creates triumvir_step, unless it has done so before.
// It gets the cluster's statements from load. The other methods follow its success.
func (m *Markers) Open(ctx context.Context, load func(ctx context.Context, into any) error) (*Database, error) {
	if m.exists.Load() {
		return m.database.Load(), nil
	}
	var all allSQL
	if err := load(ctx, &all); err != nil {
		return nil, err
	}
	database, err := m.open(ctx, &all, forSteps, func(d *Database, conn Session) error { return d.tableOn(conn).create(ctx) })
	if err != nil {
		return nil, err
	}
	return database, nil
}

// open finds out which server this is, and calls find. If only that fails, it also returns the database.
func (m *Markers) open(ctx context.Context, all *allSQL, why purpose, find func(*Database, Session) error) (*Database, error) {
	conn, err := m.Take(ctx)
	if err != nil {
		return nil, err
	}
	// For a query, some drivers prepare a statement, which fails behind a pooler.
	rows, err := conn.Exec(ctx, "SELECT 1 WHERE version() LIKE 'PostgreSQL%'")
	if err != nil {
		conn.Release(false)
		return nil, err
	}
	database := &Database{Kind: "postgres", markers: &all.Postgres}
	if rows == 0 {
		database.Kind, database.markers = "mariadb", &all.MariaDB
	}
	database.markers.purpose = why
	err = m.explainDenial(database.tableOn(conn), find(database, conn))
	if err == nil && database.Kind != "postgres" {
		// Even a query may have begun a transaction.
		err = execAll(ctx, conn, "ROLLBACK AND NO CHAIN")
	}
	if conn.Release(err == nil); err != nil {
		return database, err
	}
	m.database.Store(database)
	m.exists.Store(true)
	return database, nil
}

func (t table) create(ctx context.Context) error {
	if err := t.find(ctx); err != nil || t.fullName != "" {
		return err
	}
	create := t.Create
	if t.isPostgres {
		create = []string{strings.Join(create, "; ")} // One text is one transaction.
	}
	// It can fail because another worker does the same.
	failure := t.exec(ctx, create...)
	if err := t.find(ctx); err != nil || t.fullName == "" {
		return cmp.Or(failure, err, fmt.Errorf("%w after its creation", t.notFound()))
	}
	return nil
}

var errNotFound = errors.New("cannot be found")

func (p purpose) notFound() error {
	return fmt.Errorf("triumvir: the table %s %w", p.table, errNotFound)
}

func isDenial(err error) bool {
	return sqlState(err) == "42501" || sqlState(err) == "3F000" || slices.Contains(denials, mysqlNumber(err))
}

func (m *Markers) explainDenial(t table, err error) error {
	if isDenial(err) {
		return fmt.Errorf("triumvir: %s: this user may not create or use the table for %s (%w). Create it, and "+
			"grant SELECT, INSERT and DELETE on it: %s", m.Name, t.feature, err, strings.Join(t.Create, "; "))
	}
	return err
}

// find leaves the name empty if the table is missing.
func (t table) find(ctx context.Context) (err error) {
	var found string
	if !t.isPostgres {
		found, err = t.conn.Ask(ctx, t.Find)
	} else if err = t.exec(ctx, "BEGIN"); err == nil {
		// In a transaction and with a new text, a statement can be prepared behind a pooler, too.
		found, err = t.conn.Ask(ctx, t.Find+" -- "+cluster.RandomID())
		err = cmp.Or(err, t.exec(ctx, "ROLLBACK"))
	}
	name, failure := hex.DecodeString(found)
	t.fullName = string(name)
	return cmp.Or(err, failure)
}

func isMissing(err error) bool { return sqlState(err) == "42P01" || mysqlNumber(err) == myNoTable }

// A table is that of the markers, on one connection.
type table struct {
	*markerSQL
	conn       Session
	isPostgres bool
	semiSync   *semiSync
}

func (d *Database) tableOn(conn Session) table {
	return table{d.markers, conn, d.Kind == "postgres", &d.semiSync}
}

func (t table) exec(ctx context.Context, statements ...string) error {
	return execAll(ctx, t.conn, statements...)
}

// begin returns the statements for a transaction that neither reads uncommitted rows nor locks gaps, whatever the
// session's level is. For PostgreSQL, that is one text.
func (t table) begin() []string {
	if !t.isPostgres {
		return []string{"SET TRANSACTION ISOLATION LEVEL READ COMMITTED", "START TRANSACTION"}
	}
	begin := "BEGIN ISOLATION LEVEL READ COMMITTED"
	if _, isNew := t.conn.(Pipeline); !isNew {
		// It must not commit what somebody has left open.
		begin += "; SELECT (CASE now() WHEN statement_timestamp() THEN '1' ELSE 'a transaction is open' END)::int"
	}
	return []string{begin}
}

// use gives f a connection. Unless f fails, it ends each transaction that it begins.
func (m *Markers) use(ctx context.Context, f func(table) error) error {
	conn, err := m.Take(ctx)
	if err != nil {
		return err
	}
	t := m.database.Load().tableOn(conn)
	if err = f(t); isMissing(err) {
		m.exists.Store(false)
	}
	conn.Release(hasCommitted(err))
	return m.explainDenial(t, err)
}

// read returns "" if no marker with this id is committed. A marker that it returns without an error survives a failover.
func (m *Markers) read(ctx context.Context, kind, id string) (text string, err error) {
	err = m.use(ctx, func(t table) (err error) {
		query, err := t.fill(values{"id": id}, quoted, t.Read)
		if err != nil {
			return err
		}
		if err = t.exec(ctx, t.begin()...); err != nil {
			return err
		}
		if text, err = t.conn.Ask(ctx, query[0]); err != nil {
			return err
		}
		if text == "" {
			return t.exec(ctx, commit)
		}
		return t.confirm(ctx, kind)
	})
	return text, err
}

// Read is read for the marker of a step. It returns nil if there is none.
func (m *Markers) Read(ctx context.Context, kind, id string) (*Marker, error) {
	text, err := m.read(ctx, kind, id)
	if err != nil || text == "" {
		return nil, err
	}
	// In hex, the value does not depend on the session's encoding.
	columns := strings.Split(text, ",")
	at, err1 := strconv.ParseInt(columns[0], 10, 64)
	value, err2 := hex.DecodeString(columns[2])
	if err := cmp.Or(err1, err2); err != nil {
		return nil, err
	}
	return &Marker{ID: id, AtMillis: at, IsRefusal: columns[1] == "1", Value: string(value)}, nil
}

// Write commits a marker without other work. After an error, only Read can tell the outcome.
func (m *Markers) Write(ctx context.Context, marker *Marker) error {
	return m.use(ctx, func(t table) error {
		if t.isPostgres {
			return marker.inPostgres(ctx, t.conn, t.markerSQL, t.begin()[0])
		}
		if err := t.exec(ctx, mysqlWritable, "START TRANSACTION"); err != nil {
			return err
		}
		if err := marker.inMySQL(ctx, t.conn, t.markerSQL); err != nil {
			return err
		}
		return t.semiSync.commit(ctx, t.conn, commit)
	})
}

// Sweep deletes one batch of expired markers.
func (m *Markers) Sweep(ctx context.Context, kind string, beforeMillis int64) (hasMore bool, err error) {
	var rows int64
	err = m.use(ctx, func(t table) error {
		both, err := t.fill(values{"kind": kind, "before_millis": fmt.Sprint(beforeMillis)}, quoted, t.HasExpired, t.DeleteExpired)
		if err != nil {
			return err
		}
		look, remove := both[0], both[1]
		if t.isPostgres {
			if rows, err = t.conn.Exec(ctx, look); rows > 0 {
				rows, err = t.conn.Exec(ctx, remove)
			}
			return err
		}
		if err = t.exec(ctx, t.begin()...); err != nil {
			return err
		}
		if found, err := t.conn.Ask(ctx, look); found == "" {
			return cmp.Or(err, t.exec(ctx, commit))
		}
		if rows, err = t.conn.Exec(ctx, remove); mysqlNumber(err) == myNeedsRowLog {
			// Only on such a server, the batch locks gaps.
			if err = t.exec(ctx, "ROLLBACK AND NO CHAIN", mysqlWritable, "START TRANSACTION"); err == nil {
				rows, err = t.conn.Exec(ctx, remove)
			}
		}
		if err != nil {
			return err
		}
		return execLingering(ctx, t.conn, commit)
	})
	return err == nil && rows > 0, err
}
