// A saga of three steps over two PostgreSQL servers: with each of Triumvir's kinds of steps, and with DBOS.
//
//	go run -C benches/go/sagas . -binary PATH [-kills | -earlier PATH]
//
// It starts the servers and three replicas on the loopback interface, all with fsync. Their data is below TMPDIR, which
// should be on a real disk. A client starts a saga, and waits for its end. The clients share one process with the worker,
// as DBOS's do. At the end, it checks that each step has happened once for each saga.
//
// With -earlier, it compares only local steps: with those on a second cluster, of that program.
//
// With -kills, it measures the longest saga while the leader or one of two worker processes is killed.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	clientsMax = 16
	// Between two measurements, for what a server does in the background.
	rest = time.Second
)

var (
	binary   = flag.String("binary", "triumvir", "triumvir, with the adapter for PostgreSQL, as an absolute path")
	earlier  = flag.String("earlier", "", "compare local steps with this other triumvir")
	rounds   = flag.Int("rounds", 9, "how often each figure is measured")
	duration = flag.Duration("time", 3*time.Second, "of each measurement")
	port     = flag.Int("port", 22850, "the first of 113")
	kills    = flag.Bool("kills", false, "measure the longest saga after kills")
	isWorker = flag.Bool("worker", false, "be a worker of -kills")

	lastNumber atomic.Int64
)

func main() {
	flag.Parse()
	if *isWorker {
		newShop(0).work(context.Background(), localSteps)
		return
	}
	defer cleanUp()
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, os.Interrupt, syscall.SIGTERM)
	go func() { check(fmt.Errorf("%v", <-interrupted)) }()
	startServers()
	s := newShop(0)
	s.createTables()
	if *kills {
		measureKills(s)
	} else {
		compare(s)
	}
}

// A side has its worker until stop.
type side struct {
	name string
	open func() (place func(number int64) error, stop func())
}

// load places orders until ctx ends. It returns for each client how many seconds each of its orders took.
func load(ctx context.Context, clients int, place func(number int64) error) [][]float64 {
	times := make([][]float64, clients)
	var group sync.WaitGroup
	for i := range times {
		group.Go(func() {
			for ctx.Err() == nil || times[i] == nil {
				began := time.Now()
				check(place(lastNumber.Add(1)))
				times[i] = append(times[i], time.Since(began).Seconds())
			}
		})
	}
	group.Wait()
	return times
}

// measure returns the median in milliseconds for one client, and otherwise the rate.
func (s side) measure(clients int) (figure float64) {
	time.Sleep(rest)
	place, stop := s.open()
	defer stop()
	ctx, cancel := context.WithTimeout(context.Background(), *duration)
	defer cancel()
	times := load(ctx, clients, place)
	if clients == 1 {
		return 1000 * median(times[0])
	}
	for _, own := range times {
		var sum float64
		for _, seconds := range own {
			sum += seconds
		}
		figure += float64(len(own)) / sum
	}
	return figure
}

func compare(s *shop) {
	sides := []side{s.side("Triumvir, local steps", localSteps)}
	if *earlier != "" {
		startEarlier()
		sides = append(sides, newShop(earlierPorts).side("the earlier program, local steps", localSteps))
	} else {
		sides = append(sides,
			s.dbosSide("DBOS, with a system database", false),
			s.dbosSide("DBOS, with its tables in orders", true),
			s.side("Triumvir, transactions", transactions),
			s.side("Triumvir, calls made idempotent by hand", calls),
		)
	}
	for _, side := range sides {
		side.measure(clientsMax)
	}
	found := make([][2][]float64, len(sides))
	for round := range *rounds {
		for column, clients := range []int{1, clientsMax} {
			for turn := range sides {
				at := (round + turn) % len(sides)
				figure := sides[at].measure(clients)
				found[at][column] = append(found[at][column], figure)
				log.Printf("round %d, %d clients, %s: %.1f", round+1, clients, sides[at].name, figure)
			}
		}
	}
	s.audit()
	fmt.Printf("Medians of %d rounds, and their range. A ratio is the figure of our local steps to the row's, in one round.\n\n", *rounds)
	fmt.Printf("| | 1 client: median ms | ratio | %d clients: sagas/s | ratio |\n|---|---|---|---|---|\n", clientsMax)
	for at, side := range sides {
		line := "| " + side.name
		for column, figures := range found[at] {
			ratios := slices.Clone(found[0][column])
			for round := range ratios {
				ratios[round] /= figures[round]
			}
			if line += " | " + spread(figures, 1) + " | "; at > 0 {
				line += spread(ratios, 2)
			}
		}
		fmt.Println(line + " |")
	}
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func spread(values []float64, digits int) string {
	return fmt.Sprintf("%.*f (%.*f to %.*f)", digits, median(values), digits, slices.Min(values), digits, slices.Max(values))
}

func check(err error) {
	if err != nil {
		log.Print(err)
		cleanUp()
		os.Exit(1)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
