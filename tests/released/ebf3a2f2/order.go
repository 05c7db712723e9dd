// Written for the package of ebf3a2f2. Never change it: every later version must run it.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"triumvir.dev/triumvir"
)

var (
	orders = triumvir.Wrap(must(triumvir.Open("pgx", "dbname=orders")))
	stock  = triumvir.Wrap(must(triumvir.Open("pgx", "dbname=stock")))
	outbox triumvir.Outbox
)

func take(ctx context.Context, books int) error {
	_, err := stock.ExecContext(ctx, "update stock set n = n - $1", books)
	return err
}

func insert(ctx context.Context, number int) error {
	_, err := orders.ExecContext(ctx, "insert into orders (attempt) values ($1)", number)
	return err
}

func decide(_ context.Context, a *triumvir.Attempt) (any, error) {
	if a.Visit() == 1 {
		return nil, errors.Join(a.GoTo("decide"), a.WakeAfter(10*time.Millisecond))
	}
	var answer struct{ Signal string }
	if err := a.ResultOf("answer", &answer); err != nil || answer.Signal != "approved" {
		return nil, err
	}
	return nil, a.GoTo("place")
}

func place(ctx context.Context, a *triumvir.Attempt) (any, error) {
	var number int
	if err := a.Input(&number); err != nil {
		return nil, err
	}
	return nil, insert(ctx, number)
}

func main() {
	client := must(triumvir.New(triumvir.Config{Databases: map[string]any{"orders": orders, "stock": stock}}))
	ctx := context.Background()
	check(client.Transact(ctx, func(ctx context.Context, t *triumvir.Transaction) error {
		first := func(ctx context.Context) error { return insert(ctx, 1) }
		if err := t.In(ctx, "orders", first, triumvir.Once("shop", "1")); err != nil {
			return err
		}
		return take(ctx, 1)
	}))

	plan := triumvir.Plan{Version: 1, Steps: []triumvir.AnyStep{
		triumvir.Local{
			Name:     "reserve",
			Database: "stock",
			Do:       func(ctx context.Context, _ *triumvir.Attempt) (any, error) { return nil, take(ctx, 1) },
			Undo:     func(ctx context.Context, _ *triumvir.Attempt) error { return take(ctx, -1) },
		},
		triumvir.WaitAny{Name: "answer", Signals: []string{"approved", "declined"}},
		triumvir.Call{Name: "decide", Do: decide, Retry: triumvir.Retry{Attempts: 100}},
		triumvir.Call{Name: "decline", Do: func(context.Context, *triumvir.Attempt) (any, error) {
			return nil, triumvir.Refuse("not approved")
		}},
		triumvir.Local{Name: "place", Database: "orders", Do: place},
	}}
	order := client.Saga("order")
	go func() { log.Fatal(order.Work(ctx, plan)) }()
	for i, answer := range []string{"approved", "declined"} {
		key := fmt.Sprint(i + 2)
		saga := must(order.Start(ctx, key, i+2))
		tx := must(orders.BeginTx(ctx, nil))
		check(outbox.Signal(ctx, tx, "order", key, answer, nil))
		check(tx.Commit())
		fmt.Println(must(saga.Wait(ctx)))
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
