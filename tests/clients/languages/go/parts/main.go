// Places an order with a row, a message and a payment. Prints the id of each attempt when its row is prepared.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"triumvir.dev/triumvir"
)

func main() {
	db, err1 := triumvir.Open("pgx", "dbname=orders")
	client, err2 := triumvir.New(triumvir.Config{Patience: time.Hour})
	if err := errors.Join(err1, err2); err != nil {
		log.Fatal(err)
	}
	if err := client.Transact(context.Background(), func(ctx context.Context, t *triumvir.Transaction) error {
		err := t.At(ctx, "orders", db, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "insert into orders (txn) values ($1)", t.ID())
			return err
		})
		if err != nil {
			return err
		}
		fmt.Println(t.ID())
		return errors.Join(
			t.Add("events", triumvir.Publish(triumvir.Message{To: "orders.created", Data: map[string]string{"item": "bücher"}})),
			t.Add("payments", triumvir.Request(map[string]any{"account": "ann", "amount": 20})))
	}); err != nil {
		log.Fatal(err)
	}
}
