package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"time"
)

func startWorker() *process {
	return start("worker", exec.Command(must(os.Executable()), "-worker", "-port", fmt.Sprint(*port)), os.Kill)
}

// measureKills runs local steps with a timeout of a minute. Each client waits for its last saga, however long that takes.
func measureKills(s *shop) {
	startWorker()
	worker := startWorker()
	longest := func(kill func()) float64 {
		ctx, cancel := context.WithCancel(context.Background())
		time.AfterFunc(rest+rand.N(rest), func() {
			kill()
			time.AfterFunc(*duration, cancel)
		})
		times := load(ctx, clientsMax, func(number int64) error { return s.place(localSteps, number) })
		return slices.Max(slices.Concat(times...))
	}
	cases := []struct {
		name    string
		measure func() float64
	}{
		{"nothing", func() float64 { return longest(func() {}) }},
		{"the leader", func() float64 {
			at := leader()
			defer startReplica(at)
			return longest(replicas[at].kill)
		}},
		{"one of two workers", func() float64 {
			defer func() { worker = startWorker() }()
			return longest(worker.kill)
		}},
	}
	cases[0].measure()
	found := make([][]float64, len(cases))
	for round := range *rounds {
		for at, c := range cases {
			leader()
			time.Sleep(rest)
			found[at] = append(found[at], c.measure())
			log.Printf("round %d, killed %s: %.2f s", round+1, c.name, found[at][round])
		}
	}
	s.audit()
	fmt.Printf("Medians of %d rounds with %d clients, and their range.\n\n", *rounds, clientsMax)
	fmt.Println("| killed | the longest saga, in seconds |\n|---|---|")
	for at, c := range cases {
		fmt.Printf("| %s | %s |\n", c.name, spread(found[at], 2))
	}
}
