package tests

import (
	"bufio"
	"context"
	"database/sql"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/branch"
)

// The variable that makes the test program a worker, with the prefix of its kinds.
const workerVictim = "WORKER_OF"

// A crash is where the worker stops, with the effects and compensations that its saga must have in the end.
type crash struct {
	point       string
	isCancelled bool
	end         string
	effects     [2]int
}

var crashes = []crash{
	{"before-work", false, "done", [2]int{1, 0}},
	{"before-work", true, "undone", [2]int{0, 0}},
	{"before-marker", false, "done", [2]int{1, 0}},
	{"before-marker", true, "undone", [2]int{0, 0}},
	{"before-commit", false, "done", [2]int{1, 0}},
	{"before-commit", true, "undone", [2]int{0, 0}},
	{"after-commit", false, "done", [2]int{1, 0}},
	{"after-commit", true, "undone", [2]int{1, 1}},
	{"before-refusal", false, "done", [2]int{1, 0}},
	{"before-refusal", true, "undone", [2]int{0, 0}},
	{"after-refusal", false, "undone", [2]int{0, 0}},
	{"after-refusal", true, "undone", [2]int{0, 0}},
}

func (c crash) kind(prefix string) string {
	return fmt.Sprint(prefix, ".", c.point, ".", c.isCancelled)
}

// stepped is a driver of a third party, which tells where a local step is.
type stepped struct {
	pool  *sql.DB
	reach func(point string)
}

func (s *stepped) Acquire(ctx Context) (triumvir.Conn, error) {
	conn, err := branch.Hold(ctx, s.pool)
	return &steppedConn{Conn: conn, reach: s.reach}, err
}

type steppedConn struct {
	triumvir.Conn
	reach     func(point string)
	isRefusal bool
}

func (c *steppedConn) Exec(ctx Context, text string) (rows int64, err error) {
	isMarker := strings.Contains(text, ".triumvir_step (id, kind, ")
	if isMarker && strings.Contains(text, hex.EncodeToString([]byte("sold out"))) {
		c.isRefusal = true
		c.reach("before-refusal")
	} else if isMarker {
		c.reach("before-marker")
	}
	if insert, hasCommit := strings.CutSuffix(text, "; COMMIT"); hasCommit {
		if _, err := c.Conn.Exec(ctx, insert); err != nil {
			return 0, err
		}
		text = "COMMIT"
	}
	isCommit := !c.isRefusal && (isMarker && text == "COMMIT" || strings.HasSuffix(text, "ONE PHASE"))
	if isCommit {
		c.reach("before-commit")
	}
	if rows, err = c.Conn.Exec(ctx, text); err == nil && isCommit {
		c.reach("after-commit")
	} else if err == nil && c.isRefusal && (!isMySQL || strings.HasPrefix(text, "COMMIT")) {
		c.reach("after-refusal")
	}
	return rows, err
}

// work runs the case's worker. Nothing in the table keeps an effect from happening twice.
func (s *stepped) work(ctx Context, replicas []string, kind string, plan triumvir.Plan, refusal error) error {
	write := func(ctx Context, a *Attempt, isUndo bool) error {
		ctx = context.WithoutCancel(ctx)
		handle, err := triumvir.Find(ctx, s, sql.LevelDefault)
		if err != nil {
			return err
		}
		text := fmt.Sprintf("insert into effects values ('%s', %t)", a.Saga(), isUndo)
		return handle.Run(ctx, text, func(ctx Context, conn triumvir.Conn) error { return errorOf(conn.Exec(ctx, text)) })
	}
	plan.Concurrency, plan.Steps = 1, steps(triumvir.Local{
		Name: "take", Database: "orders", Timeout: 5 * time.Minute, // No test waits for so long.
		Do: func(ctx Context, a *Attempt) (any, error) {
			s.reach("before-work")
			if err := write(ctx, a, false); err != nil {
				return nil, err
			}
			return nil, refusal
		},
		Undo: func(ctx Context, a *Attempt) error { return write(ctx, a, true) },
	}, triumvir.Wait{Name: "end"})
	return must(triumvir.New(triumvir.Config{Replicas: replicas, Databases: map[string]any{"orders": s}})).Saga(kind).Work(ctx, plan)
}

// workAsVictim prints a line when all cases are at their points. They go on at the end of its input.
func workAsVictim() {
	ctx, stop := context.WithCancel(context.Background())
	pool := must(sql.Open(either("pgx", "mysql"), dsn("orders")))
	var reached sync.WaitGroup
	for _, c := range crashes {
		reached.Add(1)
		tell := sync.OnceFunc(reached.Done)
		driver := &stepped{pool, func(point string) {
			if point == c.point {
				tell()
				<-ctx.Done()
			}
		}}
		refusal := map[bool]error{true: triumvir.Refuse("sold out")}[strings.HasSuffix(c.point, "refusal")]
		workers.Go(func() error {
			return driver.work(ctx, os.Args[1:], c.kind(os.Getenv(workerVictim)), triumvir.Plan{}, refusal)
		})
	}
	go func() { reached.Wait(); fmt.Println() }()
	io.Copy(io.Discard, os.Stdin)
	stop()
	workers.Wait()
}

func TestAKilledWorker(t *testing.T) { crashAtEachPoint(t, syscall.SIGKILL) }
func TestAPausedWorker(t *testing.T) { crashAtEachPoint(t, syscall.SIGSTOP) }

func crashAtEachPoint(t *testing.T, signal syscall.Signal) {
	t.Parallel()
	ctx, prefix := t.Context(), newKind()
	victim := exec.CommandContext(ctx, os.Args[0], cluster.Replicas...)
	victim.Env = append(os.Environ(), workerVictim+"="+prefix)
	victim.Stderr = t.Output()
	input, output := must(victim.StdinPipe()), must(victim.StdoutPipe())
	ok(t, victim.Start())
	defer time.AfterFunc(5*time.Minute, func() { victim.Process.Kill() }).Stop()
	sagas := map[crash]*triumvir.SagaHandle{}
	for _, c := range crashes {
		sagas[c] = must(client.Saga(c.kind(prefix)).Start(ctx, "1", nil))
	}
	ok(t, errorOf(bufio.NewReader(output).ReadString('\n')))
	ok(t, victim.Process.Signal(signal))
	pool := must(sql.Open(either("pgx", "mysql"), dsn("orders")))
	t.Cleanup(func() { pool.Close() })
	for c, saga := range sagas {
		if c.isCancelled {
			must(saga.Cancel(ctx))
		} else {
			must(saga.Signal(ctx, "end", nil))
		}
		survivor := &stepped{pool, func(string) {}}
		workers.Go(func() error {
			return survivor.work(ctx, cluster.Replicas, c.kind(prefix), triumvir.Plan{Worker: "survivor", Lease: time.Minute}, nil)
		})
	}
	// A paused transaction with a marker holds up its rivals, and then wins.
	isBlocked := func(c crash) bool { return signal == syscall.SIGSTOP && c.point == "before-commit" }
	for c, saga := range sagas {
		if isBlocked(c) {
			until(t, "the survivor has the step", func() bool { return must(saga.Describe(ctx)).Worker == "survivor" })
		} else {
			reaches(t, saga, c.end)
		}
	}
	victim.Process.Signal(syscall.SIGCONT)
	input.Close()
	equal(t, victim.Wait() == nil, signal == syscall.SIGSTOP)
	for c, saga := range sagas {
		name, want := reaches(t, saga, c.end).Name, c.effects
		if isBlocked(c) && c.isCancelled {
			want = [2]int{1, 1}
		}
		var got [2]int
		const count = "select count(case when not is_undo then 1 end), count(case when is_undo then 1 end) from effects where saga = '%s'"
		ok(t, auditors["orders"].QueryRow(fmt.Sprintf(count, name)).Scan(&got[0], &got[1]))
		if got != want {
			t.Errorf("%s has the effects and compensations %v, not %v", name, got, want)
		}
	}
}
