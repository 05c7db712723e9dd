package branch

import (
	"context"
	"database/sql"
	"errors"
	"reflect"
	"sync"
	"time"
)

// MariaDB and MySQL keep a session that waits for the standby server, even if its client has gone. So a connection whose
// commit is given up lingers: it keeps its place in the pool until the server answers.
const (
	// For a dead network that TCP keepalive does not notice.
	lingerFor = 10 * time.Minute
	// With so many, the package takes no more connections from a pool without a limit.
	lingeringMax = 16
)

var errLingering = errors.New("triumvir: the database has not answered earlier commits: it may wait for its standby server")

var lingering = tally{of: map[*sql.DB]int{}}

type tally struct {
	mu sync.Mutex
	of map[*sql.DB]int
}

func (t *tally) add(pool *sql.DB, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.of[pool] += n; t.of[pool] == 0 {
		delete(t.of, pool)
	}
}

func (t *tally) isFull(pool *sql.DB) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.of[pool] >= lingeringMax
}

// execLingering is execAll for statements whose last one can wait for the standby server.
func execLingering(ctx context.Context, conn Session, statements ...string) error {
	last := len(statements) - 1
	err := execAll(ctx, conn, statements[:last]...)
	if err == nil {
		_, err = execDetached(ctx, conn, statements[last], true)
	}
	return err
}

// execDetached returns at the end of ctx, even if the driver does not: lib/pq goes on waiting for a pooler. The
// connection is closed when the driver returns. Unless it mayLinger, the driver is interrupted at once.
func execDetached(ctx context.Context, conn Session, statement string, mayLinger bool) (int64, error) {
	h, ok := conn.(Held)
	if !ok || ctx.Done() == nil || ctx.Err() != nil || !mayLinger && h.isOfPgx() {
		return conn.Exec(ctx, statement)
	}
	var rows int64
	var err error
	patient, cancel := context.WithCancel(context.WithoutCancel(ctx))
	answer := make(chan struct{})
	go func() {
		defer cancel()
		rows, err = h.Exec(patient, statement)
		close(answer)
	}()
	select {
	case <-answer:
		return rows, err
	case <-ctx.Done():
	}
	h.lingers.Store(true)
	if !mayLinger {
		cancel()
		go func() { <-answer; h.discard() }()
		return 0, ctx.Err()
	}
	lingering.add(h.pool, 1)
	go func() {
		defer time.AfterFunc(lingerFor, cancel).Stop()
		<-answer
		h.discard()
		lingering.add(h.pool, -1)
	}()
	return 0, ctx.Err()
}

// isOfPgx reports whether the driver is that of pgx, which returns at the end of a context by itself.
func (h Held) isOfPgx() bool {
	driver := reflect.TypeOf(h.pool.Driver())
	return driver != nil && driver.Kind() == reflect.Pointer && driver.Elem().PkgPath() == "github.com/jackc/pgx/v5/stdlib"
}
