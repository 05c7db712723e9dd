package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
)

var (
	databases = []string{"orders", "stock"}
	directory string
	replicas  [3]*process

	mu      sync.Mutex
	started []*process
)

type process struct{ kill func() }

// start runs a program until it is killed with this signal.
func start(name string, command *exec.Cmd, signal os.Signal) *process {
	output := must(os.OpenFile(filepath.Join(directory, name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644))
	defer output.Close()
	command.Stdout, command.Stderr = output, output
	check(command.Start())
	p := &process{sync.OnceFunc(func() {
		_ = command.Process.Signal(signal) // It may have ended by itself.
		_ = command.Wait()
	})}
	mu.Lock()
	defer mu.Unlock()
	started = append(started, p)
	return p
}

var cleanUp = sync.OnceFunc(func() {
	mu.Lock() // Nothing starts any more.
	for _, p := range slices.Backward(started) {
		p.kill()
	}
	os.RemoveAll(directory)
})

// until shows the end of a log if the time runs out.
func until(logName string, happened func() bool) {
	for end := time.Now().Add(2 * time.Minute); !happened(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(end) {
			text, _ := os.ReadFile(filepath.Join(directory, logName+".log"))
			check(fmt.Errorf("waited in vain for %s:\n%s", logName, text[max(0, len(text)-2000):]))
		}
	}
}

func address(above int) string { return fmt.Sprint("127.0.0.1:", *port+above) }

func url(server, database string) string {
	return fmt.Sprintf("postgres://postgres@%s/%s?sslmode=disable", address(50+slices.Index(databases, server)), database)
}

func startServers() {
	*binary = must(exec.LookPath(*binary))
	directory = must(os.MkdirTemp("", "triumvir-sagas-"))
	check(os.Chmod(directory, 0o755))
	for number, name := range databases {
		startPostgres(name, *port+50+number)
	}
	for at := range replicas {
		startReplica(at)
	}
	leader()
}

func startPostgres(name string, port int) {
	command := exec.Command("../../../crates/triumvir-testkit/src/database.sh", "run", "postgres", filepath.Join(directory, name),
		fmt.Sprint(port), "--max_prepared_transactions=100", "--max_connections=200")
	command.Env = append(os.Environ(), "INITDB_OPTIONS=--no-locale --encoding=UTF8")
	start(name, command, os.Interrupt)
	until(name, func() bool {
		conn, err := pgx.Connect(context.Background(), url(name, "postgres"))
		return err == nil && conn.Close(context.Background()) == nil
	})
}

// The ports of the earlier program are so far above those of today's.
const earlierPorts = 10

func replicaCommand(program, name string, above, at int) *exec.Cmd {
	return exec.Command(program, "server", "--replica", fmt.Sprint(at+1), "--http-listen", address(above+100+at), "--data", filepath.Join(directory, name),
		"--initial-cluster", fmt.Sprintf("1=%s,2=%s,3=%s", address(above), address(above+1), address(above+2)))
}

// startEarlier starts a cluster without adapters, which local steps do not need.
func startEarlier() {
	for at := range replicas {
		name := fmt.Sprint("earlier-", at+1)
		start(name, replicaCommand(*earlier, name, earlierPorts, at), os.Kill)
	}
}

func startReplica(at int) {
	name := fmt.Sprint("replica-", at+1)
	command := replicaCommand(*binary, name, 0, at)
	for _, database := range databases {
		command.Args = append(command.Args, "--database", database+"="+url(database, "postgres"))
	}
	replicas[at] = start(name, command, os.Kill)
}

// leader waits until each replica has both participants.
func leader() (number int) {
	number = -1
	for number < 0 {
		for at := range replicas {
			until(fmt.Sprint("replica-", at+1), func() bool {
				body := strings.NewReader(`{"participants": ["orders", "stock"]}`)
				response, err := http.Post("http://"+address(100+at)+"/v1/transactions", "application/json", body)
				if err != nil {
					return false
				}
				defer response.Body.Close()
				var answer struct{ Leader bool }
				if json.NewDecoder(response.Body).Decode(&answer) == nil && answer.Leader {
					number = at
				}
				return response.StatusCode == http.StatusOK
			})
		}
	}
	return number
}
