// Compares one-phase commits with plain ones. Both update one row for each client, through the same pool, and their rounds
// alternate. It needs no cluster. It replaces the table one_phase_items, and fails if a commit or a marker is missing.
//
// Arguments: [-rounds N] [-round DURATION] pgx|pgxpool|postgres|mysql DSN
package main

import (
	"context"
	"database/sql"
	"flag"
	"fmt"
	"log"
	"net/http"
	"slices"
	"sync"
	"time"

	_ "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirpgx"
)

const (
	clientsMax = 16
	update     = "update one_phase_items set n = n + 1 where id = "
)

type work func(ctx context.Context, row int) error

// A database has a plain transaction, and the same statement on the registered wrapper of its pool.
type database struct {
	registered     any
	plain, wrapped work
}

func withSQL(driver, dsn string) database {
	statement, pool := update+"$1", must(sql.Open(driver, dsn))
	if driver == "mysql" {
		statement = update + "?"
	}
	pool.SetMaxIdleConns(clientsMax)
	db := triumvir.Wrap(pool)
	plain := func(ctx context.Context, row int) error {
		tx := must(pool.BeginTx(ctx, nil))
		must(tx.ExecContext(ctx, statement, row))
		return tx.Commit()
	}
	return database{db, plain, func(ctx context.Context, row int) error { return errorOf(db.ExecContext(ctx, statement, row)) }}
}

func withPgxpool(dsn string) database {
	config := must(pgxpool.ParseConfig(dsn))
	config.MaxConns = clientsMax
	pool := must(pgxpool.NewWithConfig(context.Background(), config))
	db := triumvirpgx.Wrap(pool)
	plain := func(ctx context.Context, row int) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error { return errorOf(tx.Exec(ctx, update+"$1", row)) })
	}
	return database{db, plain, func(ctx context.Context, row int) error { return errorOf(db.Exec(ctx, update+"$1", row)) }}
}

func main() {
	rounds, length := flag.Int("rounds", 5, "how many rounds each kind of commit gets"), flag.Duration("round", time.Second, "their length")
	if flag.Parse(); flag.NArg() != 2 || *rounds < 1 {
		log.Fatal("arguments: [-rounds N] [-round DURATION] pgx|pgxpool|postgres|mysql DSN")
	}
	var db database
	driver, dsn := flag.Arg(0), flag.Arg(1)
	if driver == "pgxpool" {
		db, driver = withPgxpool(dsn), "pgx"
	} else {
		db = withSQL(driver, dsn)
	}
	auditor := must(sql.Open(driver, dsn))
	must(auditor.Exec("drop table if exists one_phase_items"))
	must(auditor.Exec("create table one_phase_items (id int primary key, n bigint not null)"))
	for row := range clientsMax {
		must(auditor.Exec(fmt.Sprintf("insert into one_phase_items values (%d, 0)", row)))
	}
	client := must(triumvir.New(triumvir.Config{OnePhase: true, Databases: map[string]any{"bench": db.registered}, Transport: noCluster{}}))
	onePhase := func(ctx context.Context, row int) error {
		return client.Transact(ctx, func(ctx context.Context, _ *triumvir.Transaction) error { return db.wrapped(ctx, row) })
	}

	// The first round opens the connections, creates the table of markers, and does not count.
	commits, _ := round(onePhase, clientsMax, *length/4)
	since := time.Now().UnixMilli() + 1
	time.Sleep(2 * time.Millisecond)
	markers := 0
	fmt.Printf("%-10s %10s %12s %6s %s\n", flag.Arg(0), "plain /s", "one phase /s", "ratio", "(range)")
	for _, clients := range []int{1, clientsMax} {
		var plain, alone, ratios []float64
		for range *rounds {
			plainCount, plainRate := round(db.plain, clients, *length)
			count, rate := round(onePhase, clients, *length)
			commits, markers = commits+plainCount+count, markers+count
			plain, alone, ratios = append(plain, plainRate), append(alone, rate), append(ratios, rate/plainRate)
		}
		fmt.Printf("%2d clients %10.0f %12.0f %6.2f (%.2f-%.2f)\n", clients, median(plain), median(alone), median(ratios), slices.Min(ratios), slices.Max(ratios))
	}
	audit(auditor, "select sum(n) from one_phase_items", commits)
	firstKey := fmt.Sprintf("%08x-%04x-0000-0000-000000000000", since>>16, since&0xffff)
	audit(auditor, "select count(*) from triumvir_commit where not aborted and id >= '"+firstKey+"'", markers)
}

// noCluster makes sure that no commit is measured that has gone through a cluster.
type noCluster struct{}

func (noCluster) RoundTrip(request *http.Request) (*http.Response, error) {
	log.Fatal("a transaction needs the cluster: ", request.URL.Path)
	return nil, nil
}

// round returns the number of commits, and their rate.
func round(commit work, clients int, length time.Duration) (total int, rate float64) {
	began, counts := time.Now(), make([]int, clients)
	var group sync.WaitGroup
	for client := range clients {
		group.Add(1)
		go func() {
			defer group.Done()
			for ; counts[client] == 0 || time.Since(began) < length; counts[client]++ {
				must(0, commit(context.Background(), client))
			}
		}()
	}
	group.Wait()
	for _, count := range counts {
		total += count
	}
	return total, float64(total) / time.Since(began).Seconds()
}

func audit(db *sql.DB, query string, want int) {
	var got int
	if must(0, db.QueryRow(query).Scan(&got)); got != want {
		log.Fatalf("%s: %d, and not %d", query, got, want)
	}
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

func errorOf[T any](_ T, err error) error { return err }

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
