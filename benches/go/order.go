// Commits orders over two databases with the package for Go. For each line of its input, it works for a second, and
// prints the number of commits.
//
// Arguments: pgxpool|sql CLIENTS
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	"golang.org/x/sync/errgroup"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirpgx"
)

const insert = "insert into work values ($1)"

// A database is what the client registers, and a function that inserts a row there.
type database struct {
	registered any
	insert     func(ctx context.Context, row int) error
}

var drivers = map[string]func(name string, clients int) database{"pgxpool": withPgxpool, "sql": withSQL}

func main() {
	if len(os.Args) != 3 || drivers[os.Args[1]] == nil {
		log.Fatal("arguments: pgxpool|sql CLIENTS")
	}
	open, clients := drivers[os.Args[1]], must(strconv.Atoi(os.Args[2]))
	orders, stock := open("orders", clients), open("stock", clients)
	client := must(triumvir.New(triumvir.Config{Databases: map[string]any{"orders": orders.registered, "stock": stock.registered}}))
	order := func(row int) error {
		return client.Transact(context.Background(), func(ctx context.Context, t *triumvir.Transaction) error {
			t.Go(ctx, func(ctx context.Context) error { return stock.insert(ctx, row) })
			return orders.insert(ctx, row)
		})
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		fmt.Println(must(turn(clients, order)))
	}
}

// turn counts the orders that end within a second.
func turn(clients int, order func(row int) error) (int64, error) {
	var committed atomic.Int64
	var group errgroup.Group
	end := time.Now().Add(time.Second)
	for row := range clients {
		group.Go(func() error {
			for ; ; committed.Add(1) {
				if err := order(row); err != nil || time.Now().After(end) {
					return err
				}
			}
		})
	}
	err := group.Wait()
	return committed.Load(), err
}

func withPgxpool(name string, clients int) database {
	config := must(pgxpool.ParseConfig("dbname=" + name))
	config.MaxConns, config.PrepareConn = int32(clients), triumvirpgx.Guard
	db := triumvirpgx.Wrap(must(pgxpool.NewWithConfig(context.Background(), config)))
	return database{db, func(ctx context.Context, row int) error {
		_, err := db.Exec(ctx, insert, row)
		return err
	}}
}

func withSQL(name string, clients int) database {
	pool := must(triumvir.Open("pgx", "dbname="+name))
	pool.SetMaxIdleConns(clients)
	db := triumvir.Wrap(pool)
	return database{db, func(ctx context.Context, row int) error {
		_, err := db.ExecContext(ctx, insert, row)
		return err
	}}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
