package triumvirtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// The replicas' HTTP ports are this far above their gRPC ports.
	httpAbove = 100
	// How long Close waits for the prepared work in a database to be rolled back.
	drainTimeout = 30 * time.Second
	// Stops the cluster as soon as nobody holds the other end of its standard input, even if the tests are killed.
	guard = `exec 3<&0; "$@" 3<&- </dev/null & { read _; kill $!; } <&3 >/dev/null & wait %1`
)

var isDatabase = regexp.MustCompile("^(postgres|mysql|mariadb)").MatchString

// A LocalCluster is `triumvir dev` on free ports, with a temporary directory. It needs sh and triumvir in PATH.
//
// It has no TLS and takes no token, so TRIUMVIR_TOKEN_FILE is unset in this process until it is closed.
type LocalCluster struct {
	Replicas []string // the HTTP addresses, for triumvir.Config

	port      int
	lease     net.Listener
	directory string
	databases []string
	dev       process
	showToken func()
}

// StartLocalCluster returns when the cluster is ready. The participants are as for `triumvir dev`, such as
// {"orders": "postgres://localhost/orders", "stock": "kv"}. The context limits only the start.
func StartLocalCluster(ctx context.Context, participants map[string]string) (*LocalCluster, error) {
	return StartLocalClusterWithOutboxes(ctx, participants, nil)
}

// StartLocalClusterWithOutboxes is [StartLocalCluster] for a cluster that relays the table triumvir_outbox. The
// outboxes have the destinations of each database, such as {"orders": {"events", "saga.order"}}.
func StartLocalClusterWithOutboxes(ctx context.Context, participants map[string]string, outboxes map[string][]string) (*LocalCluster, error) {
	c := &LocalCluster{showToken: hideToken()}
	if err := c.start(ctx, participants, outboxes); err != nil {
		return nil, errors.Join(fmt.Errorf("triumvirtest: the cluster does not start: %w", err), c.Close())
	}
	for name, what := range participants {
		if isDatabase(what) {
			c.databases = append(c.databases, name)
		}
	}
	c.Replicas = addresses(c.port + httpAbove)
	return c, nil
}

func (c *LocalCluster) start(ctx context.Context, participants map[string]string, outboxes map[string][]string) error {
	program, err := exec.LookPath("triumvir")
	if err != nil {
		return err
	}
	if err := c.findPorts(); err != nil {
		return err
	}
	if c.directory, err = os.MkdirTemp("", "triumvir-"); err != nil {
		return err
	}
	data := filepath.Join(c.directory, "data")
	dev := exec.Command("sh", "-c", guard, "sh", program, "dev", "--port", strconv.Itoa(c.port), "--data", data)
	var options []Option
	for name, what := range participants {
		options = append(options, Participant(name, what))
	}
	for name, destinations := range outboxes {
		options = append(options, Outbox(name, destinations...))
	}
	// It prints its guide when the cluster is ready.
	_, err = c.dev.start(ctx, c.directory, dev, options)
	return err
}

// findPorts looks below the ports that the system gives to connections. The cluster binds its own only later, so it
// keeps one beside them as a lease: `go test` runs several packages at once.
func (c *LocalCluster) findPorts() (err error) {
	for range 100 {
		c.port = 22000 + 2*httpAbove*rand.N(5) + 4*rand.N(httpAbove/4)
		if c.lease, err = net.Listen("tcp", addresses(c.port + 3)[0]); err != nil {
			continue
		}
		if !slices.ContainsFunc(append(addresses(c.port), addresses(c.port+httpAbove)...), isTaken) {
			return nil
		}
		c.lease.Close()
	}
	return errors.New("no free ports from 22000 to 22999")
}

func isTaken(address string) bool {
	listener, err := net.Listen("tcp", address)
	return err != nil || listener.Close() != nil
}

// Close rolls back what the tests have left prepared, stops the cluster, and removes its directory.
func (c *LocalCluster) Close() (err error) {
	for _, name := range c.databases {
		err = errors.Join(err, c.drain(name))
	}
	c.databases = nil
	_ = c.dev.stop() // Its status is that of a signal.
	if c.lease != nil {
		c.lease.Close()
	}
	if c.showToken != nil {
		c.showToken()
	}
	return errors.Join(err, os.RemoveAll(c.directory))
}

func (c *LocalCluster) drain(name string) error {
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	drain := exec.CommandContext(ctx, "triumvir", "participant", "drain", name, "--replicas", strings.Join(addresses(c.port), ","))
	drain.Env = environment()
	if output, err := drain.CombinedOutput(); err != nil {
		return fmt.Errorf("triumvirtest: work may stay prepared at %s: %w: %s", name, err, output)
	}
	return nil
}

func addresses(first int) (three []string) {
	for above := range 3 {
		three = append(three, fmt.Sprintf("127.0.0.1:%d", first+above))
	}
	return three
}
