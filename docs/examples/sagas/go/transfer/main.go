// A money transfer between two banks. If the second one has no such account, the first gets its money back.
//
// The databases north and south each need: create table accounts (name text primary key, balance int not null)
// Run it as: go run . ID FROM TO
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"os"

	_ "github.com/jackc/pgx/v5/stdlib"
	"triumvir.dev/triumvir"
)

type transfer struct {
	From, To string
	Amount   int
}

// book changes a balance. It needs no idempotency key, because a step commits exactly once.
func book(ctx context.Context, bank *sql.DB, account string, amount int) error {
	const change = "update accounts set balance = balance + $2 where name = $1 and balance + $2 >= 0 returning balance"
	err := bank.QueryRowContext(ctx, change, account, amount).Scan(new(int))
	if errors.Is(err, sql.ErrNoRows) {
		return triumvir.Refuse(account + " has no account, or too little money")
	}
	return err
}

func plan(north, south *sql.DB) triumvir.Plan {
	withdraw := func(ctx context.Context, a *triumvir.Attempt) (any, error) {
		t := input(a)
		return nil, book(ctx, north, t.From, -t.Amount)
	}
	refund := func(ctx context.Context, a *triumvir.Attempt) error {
		t := input(a)
		return book(ctx, north, t.From, t.Amount)
	}
	deposit := func(ctx context.Context, a *triumvir.Attempt) (any, error) {
		t := input(a)
		return nil, book(ctx, south, t.To, t.Amount)
	}
	return triumvir.Plan{Steps: []triumvir.AnyStep{
		triumvir.Local{Name: "withdraw", Database: "north", Do: withdraw, Undo: refund},
		triumvir.Local{Name: "deposit", Database: "south", Do: deposit},
	}}
}

// In a step, a panic only fails the attempt.
func input(a *triumvir.Attempt) (t transfer) { must(0, a.Input(&t)); return t }

func main() {
	if len(os.Args) != 4 {
		log.Fatal("the arguments are: ID FROM TO")
	}
	north := triumvir.Wrap(must(triumvir.Open("pgx", "dbname=north")))
	south := triumvir.Wrap(must(triumvir.Open("pgx", "dbname=south")))
	client := must(triumvir.New(triumvir.Config{Databases: map[string]any{"north": north, "south": south}}))
	ctx, transfers := context.Background(), client.Saga("transfer")
	go func() { log.Fatal(transfers.Work(ctx, plan(north, south))) }()

	saga := must(transfers.Start(ctx, os.Args[1], transfer{From: os.Args[2], To: os.Args[3], Amount: 30}))
	fmt.Println(must(saga.Wait(ctx)))
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
