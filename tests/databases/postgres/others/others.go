// Commits an order together with a key at another participant: others NUMBER PARTICIPANT
package main

import (
	"context"
	"database/sql"
	"log"
	"os"
	"time"

	_ "github.com/lib/pq"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	number, participant := os.Args[1], os.Args[2]
	orders, err := sql.Open("postgres", "dbname=orders sslmode=disable")
	if err != nil {
		log.Fatal(err)
	}
	triumvir, err := New(Replicas(), os.Getenv("CREDENTIALS"))
	if err != nil {
		log.Fatal(err)
	}
	work := func(transaction Transaction) error {
		insert := "insert into placed_orders values (" + number + ", 'book')"
		_, err := orders.Exec("begin; " + insert + "; " + transaction.Prepare["orders"])
		return err
	}
	put := map[string]any{"key": number, "value": "book"}
	operations := []any{map[string]any{"put": put}}
	other := map[string]any{"at": participant, "operations": operations}
	if err := triumvir.Transact(ctx, []string{"orders"}, work, other); err != nil {
		log.Fatal(err)
	}
}
