package tests

import (
	"database/sql"
	"database/sql/driver"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"triumvir.dev/triumvir"
)

// stalled is a connector on which one statement waits as if for a standby server. It counts those that have waited.
type stalled struct {
	driver.Connector
	statement string
	isBack    chan struct{}
	sessions  atomic.Int32
}

type stalledConn struct {
	driver.Conn
	*stalled
}

func (s *stalled) Connect(ctx Context) (driver.Conn, error) {
	conn, err := s.Connector.Connect(ctx)
	return &stalledConn{conn, s}, err
}

func (s *stalledConn) ExecContext(ctx Context, text string, args []driver.NamedValue) (driver.Result, error) {
	if strings.Contains(text, s.statement) {
		s.sessions.Add(1)
		select {
		case <-s.isBack:
		case <-ctx.Done():
			s.Close()
			return nil, ctx.Err()
		}
	}
	return s.Conn.(driver.ExecerContext).ExecContext(ctx, text, args)
}

func TestACommitThatIsGivenUpKeepsItsPlaceInThePool(t *testing.T) {
	if !isMySQL {
		t.Skip("the drivers of PostgreSQL cancel the wait")
	}
	server, r := &stalled{Connector: connectorTo("orders"), statement: "XA COMMIT", isBack: make(chan struct{})}, newRow()
	pool := sql.OpenDB(server)
	pool.SetMaxOpenConns(1)
	db := triumvir.Wrap(pool)
	t.Cleanup(func() { db.Close() })
	step := local(func(ctx Context, _ *Attempt) (any, error) { return nil, errorOf(db.ExecContext(ctx, r.insert())) })
	step.Timeout = time.Second
	own := must(triumvir.New(triumvir.Config{Replicas: cluster.Replicas, Databases: map[string]any{"orders": db}}))
	ctx, order := workingWith(t, own, step)
	saga := must(order.Start(ctx, "1", nil))
	until(t, "a commit waits", func() bool { return server.sessions.Load() > 0 })
	earlier := must(saga.Describe(ctx)).Failures
	until(t, "more attempts have failed", func() bool { return must(saga.Describe(ctx)).Failures >= earlier+3 })
	sessions := server.sessions.Load()
	close(server.isBack)
	equal(t, sessions, 1)
	reaches(t, saga, "done")
	r.isIn(t, "orders")
}
