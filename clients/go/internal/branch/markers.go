package branch

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
)

const (
	sweptMax = 500

	// The setting completion_type of MariaDB and MySQL could begin another transaction.
	commit = "COMMIT AND NO CHAIN"

	// With a binary log of statements, InnoDB refuses writes at lower levels. This fails in an open transaction.
	mysqlWritable = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"

	// Of two workers, the second must fail at once. With IF NOT EXISTS, its CREATE INDEX would wait for running steps, and
	// block all others.
	postgresMarkers = `CREATE TABLE triumvir_step (id text COLLATE "C" PRIMARY KEY, kind text COLLATE "C" NOT NULL, ` +
		"at_millis bigint NOT NULL, saga text NOT NULL, step text NOT NULL, refused boolean NOT NULL, value text NOT NULL); " +
		"CREATE INDEX triumvir_step_age ON triumvir_step (kind, at_millis)"
	mysqlMarkers = "CREATE TABLE IF NOT EXISTS triumvir_step (id char(36) CHARSET ascii PRIMARY KEY, kind varchar(64) NOT NULL, " +
		"at_millis bigint NOT NULL, saga text NOT NULL, step varchar(64) NOT NULL, refused boolean NOT NULL, " +
		"value mediumtext NOT NULL, INDEX (kind, at_millis)) ENGINE InnoDB CHARSET utf8mb4 COLLATE utf8mb4_bin"

	// A step may change the search path, or the current database. So each statement has the table's full name.
	postgresName = "SELECT relnamespace::regnamespace || '.triumvir_step' FROM pg_catalog.pg_class WHERE oid = 'triumvir_step'::regclass"
	mysqlName    = "SELECT CONCAT('`', REPLACE(DATABASE(), '`', '``'), '`.triumvir_step')"
)

// Markers is the table triumvir_step of one database, outside the transactions of steps.
type Markers struct {
	Name string
	Take func(context.Context) (Session, error)

	database atomic.Pointer[Database] // while the table is known to exist
}

// Open finds out which server this is, and creates the table, unless it has done so before.
func (m *Markers) Open(ctx context.Context) (*Database, error) {
	if known := m.database.Load(); known != nil {
		return known, nil
	}
	conn, err := m.Take(ctx)
	if err != nil {
		return nil, err
	}
	// For a query, some drivers prepare a statement, which fails behind a pooler.
	rows, err := conn.Exec(ctx, "SELECT 1 WHERE version() LIKE 'PostgreSQL%'")
	database, create := &Database{Kind: "postgres"}, postgresMarkers
	if rows == 0 {
		database.Kind, create = "mariadb", mysqlMarkers
	}
	if err == nil {
		err = m.create(ctx, conn, create)
	}
	if err == nil {
		database.markers, err = fullName(ctx, conn, database)
	}
	if err == nil && database.Kind != "postgres" {
		// Even a query may have begun a transaction.
		err = execAll(ctx, conn, "ROLLBACK AND NO CHAIN")
	}
	if conn.Release(err == nil); err != nil {
		return nil, err
	}
	m.database.Store(database)
	return database, nil
}

func (m *Markers) create(ctx context.Context, conn Session, create string) error {
	const look = "SELECT 1 FROM triumvir_step WHERE false"
	_, err := conn.Exec(ctx, look)
	if isMissing(err) {
		_, failure := conn.Exec(ctx, create)
		// It can fail because another worker does the same.
		if _, err = conn.Exec(ctx, look); err != nil {
			err = cmp.Or(failure, err)
		}
	}
	if sqlState(err) == "42501" || sqlState(err) == "3F000" || slices.Contains(denials, mysqlNumber(err)) {
		return fmt.Errorf("triumvir: %s: this user may not create or read the table for local steps (%w). Create it, and "+
			"grant SELECT, INSERT and DELETE on it: %s", m.Name, err, create)
	}
	return err
}

func fullName(ctx context.Context, conn Session, database *Database) (name string, err error) {
	if database.Kind != "postgres" {
		return conn.Ask(ctx, mysqlName)
	}
	// In a transaction and with a new text, a statement can be prepared behind a pooler, too.
	if _, err = conn.Exec(ctx, "BEGIN"); err == nil {
		name, err = conn.Ask(ctx, fmt.Sprintf("%s -- %x", postgresName, rand.Uint64()))
	}
	if err == nil {
		_, err = conn.Exec(ctx, "ROLLBACK")
	}
	return name, err
}

func isMissing(err error) bool { return sqlState(err) == "42P01" || mysqlNumber(err) == myNoTable }

// A table is triumvir_step on one connection.
type table struct {
	conn       Session
	name       string
	isPostgres bool
	semiSync   *semiSync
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
	database, err := m.Open(ctx)
	if err != nil {
		return err
	}
	conn, err := m.Take(ctx)
	if err != nil {
		return err
	}
	if err = f(table{conn, database.markers, database.Kind == "postgres", &database.semiSync}); isMissing(err) {
		m.database.Store(nil)
	}
	conn.Release(hasCommitted(err))
	return err
}

// Read returns nil if no marker with this id is committed. A marker that it returns survives a failover.
func (m *Markers) Read(ctx context.Context, kind, id string) (*Marker, error) {
	var text string
	err := m.use(ctx, func(t table) (err error) {
		// In hex, the value does not depend on the session's encoding.
		query := "SELECT CONCAT_WS(' ', at_millis, refused <> 0, HEX(value)) FROM " + t.name + " WHERE id = " + mysqlText(id)
		if t.isPostgres {
			query = "SELECT concat_ws(' ', at_millis, refused::int, encode(convert_to(value, 'UTF8'), 'hex')) " +
				"FROM " + t.name + " WHERE id = " + postgresText(id)
		}
		if err = t.exec(ctx, t.begin()...); err != nil {
			return err
		}
		if text, err = t.conn.Ask(ctx, query); err != nil {
			return err
		}
		if text == "" {
			return t.exec(ctx, commit)
		}
		return t.confirm(ctx, kind)
	})
	if err != nil || text == "" {
		return nil, err
	}
	columns := strings.Split(text, " ")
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
			return marker.inPostgres(ctx, t.conn, t.name, t.begin()[0])
		}
		if err := t.exec(ctx, mysqlWritable, "START TRANSACTION"); err != nil {
			return err
		}
		if err := marker.inMySQL(ctx, t.conn, t.name); err != nil {
			return err
		}
		return t.semiSync.commit(ctx, t.conn, commit)
	})
}

// Sweep deletes one batch of expired markers.
func (m *Markers) Sweep(ctx context.Context, kind string, beforeMillis int64) (hasMore bool, err error) {
	// The name of a kind is plain.
	expired := fmt.Sprintf(" WHERE kind = '%s' AND at_millis < %d ORDER BY at_millis LIMIT %d", kind, beforeMillis, sweptMax)
	var rows int64
	err = m.use(ctx, func(t table) (err error) {
		if t.isPostgres {
			rows, err = t.conn.Exec(ctx, "DELETE FROM "+t.name+" WHERE id = ANY (ARRAY (SELECT id FROM "+t.name+expired+"))")
			return err
		}
		if err = t.exec(ctx, t.begin()...); err != nil {
			return err
		}
		remove := "DELETE FROM " + t.name + expired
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
	return err == nil && rows == sweptMax, err
}
