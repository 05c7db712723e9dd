package main

import (
	"context"
	"database/sql"
	"errors"
	"log"

	_ "github.com/jackc/pgx/v5/stdlib"
	"triumvir.dev/triumvir"
)

func main() {
	orders, err1 := triumvir.Open("pgx", "dbname=orders")
	stock, err2 := triumvir.Open("pgx", "dbname=stock")
	client, err3 := triumvir.New(triumvir.Config{})
	if err := errors.Join(err1, err2, err3); err != nil {
		log.Fatal(err)
	}
	if err := client.Transact(context.Background(), func(ctx context.Context, t *triumvir.Transaction) error {
		return errors.Join(
			t.At(ctx, "orders", orders, func(tx *sql.Tx) error {
				_, err := tx.ExecContext(ctx, "insert into placed_orders values ($1, $2)", 8, "book")
				return err
			}),
			t.At(ctx, "stock", stock, func(tx *sql.Tx) error {
				_, err := tx.ExecContext(ctx, "update items set in_stock = in_stock - 1 where name = $1", "book")
				return err
			}))
	}); err != nil {
		log.Fatal(err)
	}
}
