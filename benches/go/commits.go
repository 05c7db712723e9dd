// The application of benches/python/commits.py. Each order changes a row in each of two databases. For each line of its
// input, "CLIENTS ROWS SECONDS", it places orders, and prints their number, the seconds, and the median milliseconds.
//
// Arguments: cluster|bare pgx|mysql, and the name and the DSN of each database.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"slices"
	"sync/atomic"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	"golang.org/x/sync/errgroup"

	"triumvir.dev/triumvir"
)

// A dialect has the work of an order, and the statements of a bare prepared transaction, whose name is %s.
type dialect struct {
	work, begin, commit string
	prepare             []string
}

var dialects = map[string]dialect{
	"pgx": {
		work: "update items set n = n + 1 where id = $1", begin: "begin /* %s */",
		prepare: []string{"prepare transaction '%s'"}, commit: "commit prepared '%s'",
	},
	"mysql": {
		work: "update items set n = n + 1 where id = ?", begin: "xa start '%s'",
		prepare: []string{"xa end '%s'", "xa prepare '%s'"}, commit: "xa commit '%s'",
	},
}

type database struct{ name, dsn string }

type order func(ctx context.Context, row int) error

const clientsMax = 1024

func main() {
	ways := map[string]func(string, []database) order{"cluster": throughCluster, "bare": bare}
	if len(os.Args) != 7 || ways[os.Args[1]] == nil {
		log.Fatal("arguments: cluster|bare pgx|mysql NAME DSN NAME DSN")
	}
	place := ways[os.Args[1]](os.Args[2], []database{{os.Args[3], os.Args[4]}, {os.Args[5], os.Args[6]}})
	for {
		var clients, rows int
		var seconds float64
		if _, err := fmt.Scanln(&clients, &rows, &seconds); err != nil {
			return
		}
		began := time.Now()
		times := must(turn(place, clients, rows, began.Add(time.Duration(seconds*float64(time.Second)))))
		fmt.Println(len(times), time.Since(began).Seconds(), 1000*times[len(times)/2].Seconds())
	}
}

// turn returns the duration of each order, sorted.
func turn(place order, clients, rows int, end time.Time) ([]time.Duration, error) {
	times := make([][]time.Duration, clients)
	var group errgroup.Group
	for client := range clients {
		group.Go(func() error {
			for began := time.Now(); began.Before(end); began = time.Now() {
				if err := place(context.Background(), client%rows); err != nil {
					return err
				}
				times[client] = append(times[client], time.Since(began))
			}
			return nil
		})
	}
	err := group.Wait()
	return slices.Sorted(slices.Values(slices.Concat(times...))), err
}

func throughCluster(driver string, databases []database) order {
	registered := map[string]any{}
	var wrapped []*sql.DB
	for _, one := range databases {
		pool := must(triumvir.Open(driver, one.dsn))
		pool.SetMaxIdleConns(clientsMax)
		db := triumvir.Wrap(pool)
		registered[one.name], wrapped = db, append(wrapped, db)
	}
	client := must(triumvir.New(triumvir.Config{Databases: registered}))
	return func(ctx context.Context, row int) error {
		return client.Transact(ctx, func(ctx context.Context, _ *triumvir.Transaction) error {
			for _, db := range wrapped {
				if _, err := db.ExecContext(ctx, dialects[driver].work, row); err != nil {
					return err
				}
			}
			return nil
		})
	}
}

// bare works in one database after the other, as the orders through the cluster do. It then prepares both at once, and
// commits both at once.
func bare(driver string, databases []database) order {
	words := dialects[driver]
	var pools []*sql.DB
	for _, one := range databases {
		pool := must(sql.Open(driver, one.dsn))
		pool.SetMaxIdleConns(clientsMax)
		pools = append(pools, pool)
	}
	var orders atomic.Int64
	return func(ctx context.Context, row int) error {
		name := fmt.Sprint("bare-", orders.Add(1))
		var connections []*sql.Conn
		for _, pool := range pools {
			connection := must(pool.Conn(ctx))
			defer connection.Close()
			must(connection.ExecContext(ctx, fmt.Sprintf(words.begin, name)))
			must(connection.ExecContext(ctx, words.work, row))
			connections = append(connections, connection)
		}
		if err := atAll(ctx, connections, name, words.prepare...); err != nil {
			return err
		}
		return atAll(ctx, connections, name, words.commit)
	}
}

func atAll(ctx context.Context, connections []*sql.Conn, name string, statements ...string) error {
	var group errgroup.Group
	for _, connection := range connections {
		group.Go(func() error {
			for _, statement := range statements {
				if _, err := connection.ExecContext(ctx, fmt.Sprintf(statement, name)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return group.Wait()
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
