// Runs a worker, and a transaction for each line of its input, while the database fails over. Its argument is the kind
// of its sagas: `go` uses database/sql, and `pgx` uses pgxpool.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	_ "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirpgx"
)

type database struct {
	registered any
	insert     func(ctx context.Context, name string) error
}

func open(kind, name string) database {
	address := "127.0.0.1:" + os.Getenv("DATABASE_PORT")
	driver, dsn, insert := "pgx", "postgres://app@"+address+"/"+name+"?sslmode=disable", "insert into effects values ($1)"
	if kind == "pgx" {
		db := triumvirpgx.Wrap(must(pgxpool.New(context.Background(), dsn+"&pool_max_conns=20")))
		return database{db, func(ctx context.Context, name string) error { return errorOf(db.Exec(ctx, insert, name)) }}
	}
	if os.Getenv("DATABASE") == "mariadb" {
		driver, dsn, insert = "mysql", "app@tcp("+address+")/"+name, "insert into effects values (?)"
	}
	db := triumvir.Wrap(must(triumvir.Open(driver, dsn)))
	return database{db, func(ctx context.Context, name string) error { return errorOf(db.ExecContext(ctx, insert, name)) }}
}

func plan(orders database) triumvir.Plan {
	write := triumvir.Local{Database: "orders", Timeout: 3 * time.Second, Retry: triumvir.Retry{PauseMax: time.Second}}
	check := write
	write.Name, check.Name = "write", "check"
	write.Do = func(ctx context.Context, a *triumvir.Attempt) (any, error) {
		return nil, orders.insert(ctx, a.SagaKey())
	}
	write.Undo = func(ctx context.Context, a *triumvir.Attempt) error { return orders.insert(ctx, "undo "+a.SagaKey()) }
	check.Do = func(_ context.Context, a *triumvir.Attempt) (any, error) {
		var input any
		if err := a.Input(&input); err != nil || input != false {
			return nil, err
		}
		return nil, triumvir.Refuse("the input is false")
	}
	return triumvir.Plan{Steps: []triumvir.AnyStep{write, check}}
}

func main() {
	ctx, kind := context.Background(), os.Args[1]
	orders, stock := open(kind, "orders"), open(kind, "stock")
	databases := map[string]any{"orders": orders.registered, "stock": stock.registered}
	client := must(triumvir.New(triumvir.Config{Databases: databases}))
	onePhase := must(triumvir.New(triumvir.Config{Databases: databases, OnePhase: true}))
	go func() { log.Fatal(client.Saga(kind).Work(ctx, plan(orders))) }()

	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		how, name, _ := strings.Cut(input.Text(), " ")
		var options []triumvir.BlockOption
		if how == "once" {
			options = append(options, triumvir.Once(kind, name))
		}
		work := func(ctx context.Context, t *triumvir.Transaction) error {
			err := t.In(ctx, "orders", func(ctx context.Context) error { return orders.insert(ctx, name) }, options...)
			if err != nil || how == "single" || how == "one-phase" {
				return err
			}
			return stock.insert(ctx, name)
		}
		transact := client.Transact
		if how == "one-phase" {
			transact = onePhase.Transact
		}
		go func() { fmt.Println("order", name, outcome(transact(ctx, work))) }()
	}
}

func outcome(err error) string {
	switch {
	case err == nil:
		return "committed"
	case errors.Is(err, triumvir.ErrAlreadyDone):
		return "already"
	case errors.Is(err, triumvir.ErrUnknown):
		return "unknown"
	}
	log.Print(err)
	return "failed"
}

func errorOf[T any](_ T, err error) error { return err }

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
