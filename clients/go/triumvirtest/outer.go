package triumvirtest

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/ledger"
	"triumvir.dev/triumvir/internal/sqlproxy"
)

// WrapTx is [triumvir.Wrap] for a transaction that the test rolls back. Only a client of a [Server] accepts its result,
// which acts like a pool with one connection. Closing it does not end tx.
//
// Transactions and steps become savepoints in tx, so nothing is prepared or committed in that database, and it need not
// be a participant. Local steps write no markers, Once writes no row, and isolation levels are ignored.
func WrapTx(tx *sql.Tx) *sql.DB {
	pool := sql.OpenDB(outer{tx})
	pool.SetMaxOpenConns(1)
	db := triumvir.Wrap(pool)
	ledger.Outer.Store(db.Driver(), true)
	return db
}

// outer is the connector, the router and the transaction of a pool whose connection is the test's transaction.
type outer struct{ tx *sql.Tx }

func (o outer) Route(context.Context) (sqlproxy.Route, error) {
	return sqlproxy.Route{Run: o.run, Observe: func(err error) error { return err }}, nil
}

// run hides the end of ctx, at which a driver would close the test's connection.
func (o outer) run(ctx context.Context, text string, send func(context.Context, sqlproxy.Runner) error, _ ...any) error {
	if ledger.SetsIsolation(text) {
		return nil
	}
	return send(context.WithoutCancel(ctx), o.tx)
}

func (o outer) exec(statements ...string) error {
	for _, statement := range statements {
		if _, err := o.tx.Exec(statement); err != nil {
			return err
		}
	}
	return nil
}

// Commit rolls back if it fails, as the commit of a transaction does.
func (o outer) Commit() error {
	if err := o.exec(branch.Ending(true)...); err != nil {
		return errors.Join(err, o.Rollback())
	}
	return nil
}

func (o outer) BeginTx(context.Context, driver.TxOptions) (driver.Tx, error) {
	return o, o.exec(branch.Outermost)
}

func (o outer) Rollback() error                              { return o.exec(branch.Ending(false)...) }
func (o outer) Connect(context.Context) (driver.Conn, error) { return &sqlproxy.Conn{Router: o}, nil }
func (o outer) Driver() driver.Driver                        { return nil }
func (o outer) Release()                                     {}
