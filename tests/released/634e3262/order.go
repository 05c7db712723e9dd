// Written for the package of 634e3262. Never change it: every later version must run it.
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

const (
	take   = "update stock set n = n - $1"
	insert = "insert into orders (attempt) values ($1)"
)

func main() {
	client := must(triumvir.New(triumvir.Config{}))
	pools := map[string]*sql.DB{
		"orders": must(triumvir.Open("pgx", "dbname=orders")),
		"stock":  must(triumvir.Open("pgx", "dbname=stock")),
	}
	at := func(ctx context.Context, t *triumvir.Transaction, name, statement string, value int) error {
		return t.At(ctx, name, pools[name], func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, statement, value)
			return err
		})
	}

	ctx := context.Background()
	if err := client.Transact(ctx, func(ctx context.Context, t *triumvir.Transaction) error {
		return errors.Join(at(ctx, t, "orders", insert, 1), at(ctx, t, "stock", take, 1))
	}); err != nil {
		log.Fatal(err)
	}

	plan := triumvir.Plan{Steps: []triumvir.AnyStep{
		triumvir.Step{
			Name: "reserve",
			Do: func(ctx context.Context, a *triumvir.Attempt) (any, error) {
				return nil, at(ctx, a.Transaction, "stock", take, 1)
			},
			Undo: func(ctx context.Context, a *triumvir.Attempt) error {
				return at(ctx, a.Transaction, "stock", take, -1)
			},
		},
		triumvir.Call{Name: "charge", Do: func(_ context.Context, a *triumvir.Attempt) (any, error) {
			return a.Key(), nil
		}},
		triumvir.Wait{Name: "approved", Within: time.Hour},
		triumvir.Step{Name: "place", Do: func(ctx context.Context, a *triumvir.Attempt) (any, error) {
			var number int
			var approved bool
			if err := errors.Join(a.Input(&number), a.ResultOf("approved", &approved)); err != nil {
				return nil, err
			}
			if !approved {
				return nil, triumvir.Refuse("not approved")
			}
			return nil, at(ctx, a.Transaction, "orders", insert, number)
		}},
	}}
	order := client.Saga("order")
	go func() { log.Fatal(order.Work(ctx, plan)) }()
	for _, number := range []int{2, 3} {
		saga := must(order.Start(ctx, fmt.Sprint(number), number))
		must(saga.Signal(ctx, "approved", number == 2))
		fmt.Println(must(saga.Wait(ctx)))
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
