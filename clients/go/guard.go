package triumvir

import (
	"context"
	"database/sql"
	"database/sql/driver"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/sqlwatch"
)

// Open is [sql.Open] for a pool that refuses the context of a transaction, unless that is [Independent].
//
// It catches code that uses the pool in place of its wrapper, and would commit by itself. It cannot catch calls
// without that context, such as db.Exec. [sql.Conn.Raw] gets a wrapper, not the driver's connection.
func Open(driverName, dataSourceName string) (*sql.DB, error) {
	plain, err := sql.Open(driverName, dataSourceName)
	if err != nil {
		return nil, err
	}
	defer plain.Close()
	var connector driver.Connector = dsnConnector{plain.Driver(), dataSourceName}
	if opener, ok := plain.Driver().(driver.DriverContext); ok {
		if connector, err = opener.OpenConnector(dataSourceName); err != nil {
			return nil, err
		}
	}
	return sql.OpenDB(Guard(connector)), nil
}

type dsnConnector struct {
	driver driver.Driver
	dsn    string
}

func (c dsnConnector) Connect(context.Context) (driver.Conn, error) { return c.driver.Open(c.dsn) }
func (c dsnConnector) Driver() driver.Driver                        { return c.driver }

// Guard is [Open] for [sql.OpenDB].
func Guard(connector driver.Connector) driver.Connector { return guarded{connector} }

type guarded struct{ driver.Connector }

func (g guarded) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := g.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return &sqlwatch.Conn{Conn: conn, Before: CheckOutside}, nil
}

// CheckOutside is the check of [Open], for other pools and clients. If ctx carries a transaction, it returns
// [ErrNotPrepared], and the transaction fails.
func CheckOutside(ctx context.Context) error {
	if isOutside(ctx) {
		return branch.Reported(ctx) // A report needs no connection here.
	}
	return innermost(ctx).change("a call of a pool", func() error {
		return mistakef("a pool is used inside the transaction, and would commit by itself. So would a Tx that was " +
			"begun before it. Register and use the result of Wrap, or pass triumvir.Independent(ctx)")
	})
}
