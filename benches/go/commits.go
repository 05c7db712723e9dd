// The application of benches/python/commits.py. Each order changes a row in each of two databases. For each line of its
// input, "CLIENTS ROWS SECONDS", it places orders, and prints their number, that of the retries, the seconds, and in
// milliseconds the median and the p99 of the orders, and the median of their commit requests.
//
// Arguments: cluster|bare pgx|mysql, and the name and the DSN of each database.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"net/http"
	"net/http/httptrace"
	"os"
	"slices"
	"sync"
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

// An order returns the time from its commit request to the answer.
type order func(ctx context.Context, row int) (time.Duration, error)

const clientsMax = 1024

var retries atomic.Int64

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
		orders, commits := turn(place, clients, rows, began.Add(time.Duration(seconds*float64(time.Second))))
		elapsed := time.Since(began).Seconds()
		fmt.Println(len(orders), retries.Swap(0), elapsed, millis(orders, 50), millis(orders, 99), millis(commits, 50))
	}
}

func millis(times []time.Duration, percentile int) float64 {
	slices.Sort(times)
	return 1000 * times[len(times)*percentile/100].Seconds()
}

// turn returns the duration of each order, and that of its commit request. Each client places at least one.
func turn(place order, clients, rows int, end time.Time) ([]time.Duration, []time.Duration) {
	orders, commits := make([][]time.Duration, clients), make([][]time.Duration, clients)
	var group sync.WaitGroup
	for client := range clients {
		group.Add(1)
		go func() {
			defer group.Done()
			for began := time.Now(); len(orders[client]) == 0 || began.Before(end); began = time.Now() {
				commits[client] = append(commits[client], must(place(context.Background(), client%rows)))
				orders[client] = append(orders[client], time.Since(began))
			}
		}()
	}
	group.Wait()
	return slices.Concat(orders...), slices.Concat(commits...)
}

// A stopwatch has the time from the first commit request of an attempt to the latest answer. A slow request is also sent
// to a second replica, but the first answer cancels the other request.
type stopwatch struct {
	asked atomic.Pointer[time.Time]
	took  atomic.Int64
}

type stopwatchKey struct{}

// startStopwatch is the client's Trace, which it calls just before each commit request.
func startStopwatch(ctx context.Context, _ http.Header) {
	now := time.Now()
	ctx.Value(stopwatchKey{}).(*stopwatch).asked.CompareAndSwap(nil, &now)
}

func (s *stopwatch) in(ctx context.Context) context.Context {
	answered := func() {
		if asked := s.asked.Load(); asked != nil {
			s.took.Store(int64(time.Since(*asked)))
		}
	}
	trace := &httptrace.ClientTrace{GotFirstResponseByte: answered}
	return httptrace.WithClientTrace(context.WithValue(ctx, stopwatchKey{}, s), trace)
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
	client := must(triumvir.New(triumvir.Config{Databases: registered, Trace: startStopwatch}))
	return func(ctx context.Context, row int) (time.Duration, error) {
		var watch stopwatch
		var attempts int64
		err := client.Transact(watch.in(ctx), func(ctx context.Context, _ *triumvir.Transaction) error {
			attempts++
			watch.asked.Store(nil)
			for _, db := range wrapped {
				if _, err := db.ExecContext(ctx, dialects[driver].work, row); err != nil {
					return err
				}
			}
			return nil
		})
		retries.Add(attempts - 1)
		return time.Duration(watch.took.Load()), err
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
	return func(ctx context.Context, row int) (time.Duration, error) {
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
			return 0, err
		}
		asked := time.Now()
		err := atAll(ctx, connections, name, words.commit)
		return time.Since(asked), err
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
