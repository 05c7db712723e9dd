package main

import (
	"context"
	"database/sql"
	"log"

	"github.com/jackc/pgx/v5/pgconn"
	"triumvir.dev/triumvir"
)

// A Database is a driver for pgconn. To stay short, it has no pool, and opens a connection each time.
type Database struct{ dsn string }

func (d *Database) Acquire(ctx context.Context) (triumvir.Conn, error) {
	opened, err := pgconn.Connect(ctx, d.dsn)
	return conn{opened}, err
}

// Exec is what the application calls.
func (d *Database) Exec(ctx context.Context, statement string) error {
	send := func(ctx context.Context, c triumvir.Conn) error {
		_, err := c.Exec(ctx, statement)
		return err
	}
	handle, err := triumvir.Find(ctx, d, sql.LevelDefault)
	if err != nil {
		return err
	}
	if handle != nil {
		return handle.Run(ctx, statement, send)
	}
	own, err := d.Acquire(ctx)
	if err != nil {
		return err
	}
	defer own.Release(true)
	return send(ctx, own)
}

type conn struct{ pg *pgconn.PgConn }

func (c conn) Exec(ctx context.Context, statement string) (int64, error) {
	results, err := c.pg.Exec(ctx, statement).ReadAll()
	if err != nil || len(results) == 0 {
		return 0, err
	}
	return results[len(results)-1].CommandTag.RowsAffected(), nil
}

func (c conn) Ask(ctx context.Context, statement string) (string, error) {
	result := c.pg.ExecParams(ctx, statement, nil, nil, nil, nil).Read()
	if len(result.Rows) == 0 {
		return "", result.Err
	}
	return string(result.Rows[0][0]), result.Err
}

func (c conn) Key() any     { return nil }
func (c conn) Release(bool) { c.pg.Close(context.Background()) }

func main() {
	orders, stock := &Database{"dbname=orders"}, &Database{"dbname=stock"}
	client, err := triumvir.New(triumvir.Config{Databases: map[string]any{"orders": orders, "stock": stock}})
	if err != nil {
		log.Fatal(err)
	}
	err = client.Transact(context.Background(), func(ctx context.Context, t *triumvir.Transaction) error {
		if err := orders.Exec(ctx, "insert into placed_orders values (8, 'book')"); err != nil {
			return err
		}
		return stock.Exec(ctx, "update items set in_stock = in_stock - 1 where name = 'book'")
	})
	if err != nil {
		log.Fatal(err)
	}
}
