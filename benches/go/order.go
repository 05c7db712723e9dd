// Commits orders over two databases with the package for Go, and prints the transactions per second.
//
// Arguments: CLIENTS WARMUP_SECONDS SECONDS
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirpgx"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("arguments: CLIENTS WARMUP_SECONDS SECONDS")
	}
	ctx, client := context.Background(), must(triumvir.New(triumvir.Config{}))
	var committed atomic.Int64
	var isOver atomic.Bool
	var clients errgroup.Group
	for row := range must(strconv.Atoi(os.Args[1])) {
		work := order(ctx, row)
		clients.Go(func() (err error) {
			for ; err == nil && !isOver.Load(); committed.Add(1) {
				err = client.Transact(ctx, work)
			}
			return err
		})
	}
	time.Sleep(must(time.ParseDuration(os.Args[2] + "s")))
	start, before := time.Now(), committed.Load()
	time.Sleep(must(time.ParseDuration(os.Args[3] + "s")))
	rate := float64(committed.Load()-before) / time.Since(start).Seconds()
	isOver.Store(true)
	fmt.Printf("%.1f\n", must(rate, clients.Wait()))
}

// order connects to both databases. Its work inserts a row into both at once.
func order(ctx context.Context, row int) triumvir.Work {
	orders, stock := must(pgx.Connect(ctx, "dbname=orders")), must(pgx.Connect(ctx, "dbname=stock"))
	return func(ctx context.Context, t *triumvir.Transaction) error {
		insert := func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, "insert into work values ($1)", row)
			return err
		}
		var other errgroup.Group
		other.Go(func() error { return triumvirpgx.At(ctx, t, "stock", stock, insert) })
		return errors.Join(triumvirpgx.At(ctx, t, "orders", orders, insert), other.Wait())
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
