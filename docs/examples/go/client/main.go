package main

import (
	"context"
	"errors"
	"log"

	_ "github.com/jackc/pgx/v5/stdlib"
	"triumvir.dev/triumvir"
)

func main() {
	ordersPool, err1 := triumvir.Open("pgx", "dbname=orders")
	stockPool, err2 := triumvir.Open("pgx", "dbname=stock")
	if err := errors.Join(err1, err2); err != nil {
		log.Fatal(err)
	}
	orders, stock := triumvir.Wrap(ordersPool), triumvir.Wrap(stockPool)
	client, err := triumvir.New(triumvir.Config{Databases: map[string]any{"orders": orders, "stock": stock}})
	if err != nil {
		log.Fatal(err)
	}

	if err := client.Transact(context.Background(), func(ctx context.Context, t *triumvir.Transaction) error {
		if _, err := orders.ExecContext(ctx, "insert into placed_orders values ($1, $2)", 8, "book"); err != nil {
			return err
		}
		_, err := stock.ExecContext(ctx, "update items set in_stock = in_stock - 1 where name = $1", "book")
		return err
	}); err != nil {
		log.Fatal(err)
	}
}
