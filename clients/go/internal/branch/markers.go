package branch

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
)

const (
	sweptMax = 500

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
	if err = leave(ctx, conn, database, "ROLLBACK", err); err != nil {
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

// use gives f a transaction in MariaDB and MySQL. In PostgreSQL, it sends one text.
func (m *Markers) use(ctx context.Context, f func(conn Session, table string, isPostgres bool) error) error {
	database, err := m.Open(ctx)
	if err != nil {
		return err
	}
	conn, err := m.Take(ctx)
	if err != nil {
		return err
	}
	isPostgres := database.Kind == "postgres"
	if !isPostgres {
		err = beginMySQL(ctx, conn)
	}
	if err == nil {
		err = f(conn, database.markers, isPostgres)
	}
	if isMissing(err) {
		m.database.Store(nil)
	}
	return leave(ctx, conn, database, "COMMIT", err)
}

// leave releases the connection. In MariaDB and MySQL, it first ends the transaction, which even a query may have begun.
func leave(ctx context.Context, conn Session, database *Database, end string, err error) error {
	if err == nil && database.Kind != "postgres" {
		_, err = conn.Exec(ctx, end)
	}
	conn.Release(err == nil)
	return err
}

// Read returns nil if no marker with this id is committed.
func (m *Markers) Read(ctx context.Context, id string) (found *Marker, err error) {
	var text string
	err = m.use(ctx, func(conn Session, table string, isPostgres bool) (err error) {
		// In hex, the value does not depend on the session's encoding.
		if isPostgres {
			text, err = conn.Ask(ctx, "SELECT concat(refused::int, encode(convert_to(value, 'UTF8'), 'hex')) "+
				"FROM "+table+" WHERE id = "+postgresText(id))
		} else {
			text, err = conn.Ask(ctx, "SELECT CONCAT(refused <> 0, HEX(value)) FROM "+table+" WHERE id = "+mysqlText(id))
		}
		return err
	})
	if err != nil || text == "" {
		return nil, err
	}
	value, err := hex.DecodeString(text[1:])
	if err != nil {
		return nil, err
	}
	return &Marker{ID: id, IsRefusal: text[0] == '1', Value: string(value)}, nil
}

// beginMySQL begins a transaction that neither reads uncommitted rows nor locks gaps, whatever the session's level is.
func beginMySQL(ctx context.Context, conn Session) error {
	_, err := conn.Exec(ctx, "SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
	if err == nil {
		_, err = conn.Exec(ctx, "START TRANSACTION")
	}
	return err
}

// Write commits a marker without other work.
func (m *Markers) Write(ctx context.Context, marker *Marker) error {
	return m.use(ctx, func(conn Session, table string, isPostgres bool) error {
		if isPostgres {
			begin := "BEGIN"
			if _, isNew := conn.(Pipeline); !isNew {
				// It must not commit what somebody has left open.
				begin += "; SELECT (CASE now() WHEN statement_timestamp() THEN '1' ELSE 'a transaction is open' END)::int"
			}
			return marker.inPostgres(ctx, conn, table, begin)
		}
		return marker.inMySQL(ctx, conn, table)
	})
}

// Sweep deletes one batch of expired markers.
func (m *Markers) Sweep(ctx context.Context, kind string, beforeMillis int64) (hasMore bool, err error) {
	// The name of a kind is plain.
	expired := fmt.Sprintf(" WHERE kind = '%s' AND at_millis < %d ORDER BY at_millis LIMIT %d", kind, beforeMillis, sweptMax)
	var rows int64
	err = m.use(ctx, func(conn Session, table string, isPostgres bool) (err error) {
		if isPostgres {
			rows, err = conn.Exec(ctx, "DELETE FROM "+table+" WHERE id = ANY (ARRAY (SELECT id FROM "+table+expired+"))")
		} else {
			rows, err = conn.Exec(ctx, "DELETE FROM "+table+expired)
		}
		return err
	})
	return err == nil && rows == sweptMax, err
}
