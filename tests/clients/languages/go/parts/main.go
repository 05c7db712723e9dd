// Places an order with a row, a message and a payment. Prints the id of each attempt when its row is prepared.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"sync/atomic"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"triumvir.dev/triumvir"
)

func main() {
	pool, err := triumvir.Open("pgx", "dbname=orders")
	if err != nil {
		log.Fatal(err)
	}
	// The client asks for the trace context of each commit request, which follows the prepare.
	var unprinted atomic.Pointer[string]
	printID := func(context.Context, http.Header) {
		if id := unprinted.Swap(nil); id != nil {
			fmt.Println(*id)
		}
	}
	orders := triumvir.Wrap(pool)
	client, err := triumvir.New(triumvir.Config{Databases: map[string]any{"orders": orders}, Patience: time.Hour, Trace: printID})
	if err != nil {
		log.Fatal(err)
	}
	if err := client.Transact(context.Background(), func(ctx context.Context, t *triumvir.Transaction) error {
		if _, err := orders.ExecContext(ctx, "insert into orders (txn) values ($1)", t.ID()); err != nil {
			return err
		}
		unprinted.Store(new(t.ID()))
		return errors.Join(
			t.Add("events", triumvir.Publish(triumvir.Message{To: "orders.created", Data: map[string]string{"item": "bücher"}})),
			t.Add("payments", triumvir.Request(map[string]any{"account": "ann", "amount": 20})))
	}); err != nil {
		log.Fatal(err)
	}
}
