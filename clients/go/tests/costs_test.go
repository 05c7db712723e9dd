package tests

// What the package sends for one commit. A change that adds a statement or a round trip fails here.

import (
	"database/sql"
	"database/sql/driver"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"triumvir.dev/triumvir"
)

// A recorder is a connector that notes each new connection, and each text as the first words of its statements.
type recorder struct {
	driver.Connector
	hangs atomic.Bool // whether opening a connection takes for ever

	mu   sync.Mutex
	sent []string
}

var firstWords = regexp.MustCompile(`(?:^|; )((?:BEGIN NOT ATOMIC |XA )?\w+)`)
var onlyMariaDB = regexp.MustCompile(`/\*M! .*?\*/ `)

func (r *recorder) note(text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var words []string
	for _, match := range firstWords.FindAllStringSubmatch(onlyMariaDB.ReplaceAllString(text, ""), -1) {
		words = append(words, match[1])
	}
	r.sent = append(r.sent, strings.Join(words, "; "))
}

func (r *recorder) take() (sent []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	sent, r.sent = r.sent, nil
	return sent
}

func (r *recorder) Connect(ctx Context) (driver.Conn, error) {
	if r.note("connect"); r.hangs.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	conn, err := r.Connector.Connect(ctx)
	return &recorded{conn, r}, err
}

type recorded struct {
	driver.Conn
	*recorder
}

func (r *recorded) ExecContext(ctx Context, text string, args []driver.NamedValue) (driver.Result, error) {
	r.note(text)
	return r.Conn.(driver.ExecerContext).ExecContext(ctx, text, args)
}

func (r *recorded) QueryContext(ctx Context, text string, args []driver.NamedValue) (driver.Rows, error) {
	r.note(text)
	return r.Conn.(driver.QueryerContext).QueryContext(ctx, text, args)
}

// A till commits one row after the other in a recorded pool.
type till struct {
	recorder
	t    *testing.T
	pool *sql.DB
	// The commit request waits for onItsWay.
	transact func(onItsWay func()) error
}

func connectorTo(database string) driver.Connector {
	plain := must(sql.Open(either("pgx", "mysql"), dsn(database)))
	defer plain.Close()
	return must(plain.Driver().(driver.DriverContext).OpenConnector(dsn(database)))
}

// newTill returns one whose votes are not carried, because only the commit through the adapters needs spare connections.
func newTill(t *testing.T) *till {
	if canCarry() {
		return tillBehind(t, passage.withoutOffers)
	}
	return tillBehind(t, passage.forward)
}

func tillBehind(t *testing.T, forward func(passage) (int, string)) *till {
	c := &till{t: t, recorder: recorder{Connector: connectorTo("orders")}}
	c.pool = sql.OpenDB(c)
	db := triumvir.Wrap(c.pool)
	t.Cleanup(func() { db.Close() })
	var hold atomic.Pointer[func()]
	client := throughGateway(t, triumvir.Config{Databases: map[string]any{"orders": db}}, func(p passage) (int, string) {
		if p.call == "commit" {
			(*hold.Load())()
		}
		return forward(p)
	})
	c.transact = func(onItsWay func()) error {
		hold.Store(&onItsWay)
		return client.Transact(t.Context(), func(ctx Context, _ *Transaction) error {
			c.take() // Only the last attempt counts.
			return errorOf(db.ExecContext(ctx, newRow().insert()))
		})
	}
	return c
}

// commit returns what it has sent.
func (c *till) commit(onItsWay func()) []string {
	ok(c.t, c.transact(onItsWay))
	equal(c.t, c.pool.Stats().InUse, 0)
	return c.take()
}

func isMariaDB() bool {
	return isMySQL && hasRow("orders", "select 1 from dual where version() like '%MariaDB%'")
}

const (
	startsInMariaDB   = "BEGIN NOT ATOMIC SET; XA START; END" // on a connection that is checked
	preparesInMariaDB = "BEGIN NOT ATOMIC INSERT; XA END; XA PREPARE; SET; END"
)

func TestTheRoundTripsOfACarriedCommit(t *testing.T) {
	onlyWithCarriedVotes(t)
	want := []string{startsInMariaDB, "insert", "BEGIN NOT ATOMIC SET; INSERT; SET; XA END; XA PREPARE; SET; END", "BEGIN NOT ATOMIC SET; XA COMMIT; END"}
	var requests atomic.Int32
	c := tillBehind(t, func(p passage) (int, string) { requests.Add(1); return p.forward() })
	// A new connection is checked first, and an adapter may take a transaction over.
	until(t, "a commit sends no more than that, and one request", func() bool {
		sent := c.commit(func() {})
		return requests.Swap(0) == 1 && slices.Equal(sent, want)
	})
}

func TestTheRoundTripsOfACommit(t *testing.T) {
	want := either(
		[]string{"BEGIN; DECLARE; SELECT", "insert", "CLOSE; PREPARE"},
		[]string{"SET", "XA START", "insert", "INSERT", "SET", "XA END", "XA PREPARE"})
	if isMariaDB() {
		// The next connection is opened and checked before the commit request is answered.
		want = []string{startsInMariaDB, "insert", preparesInMariaDB, "connect", "SELECT"}
	}
	c := newTill(t)
	isIdle := func() { until(t, "the pool has a connection", func() bool { return c.pool.Stats().Idle == 1 }) }
	c.commit(isIdle)
	equal(t, c.commit(isIdle), want)
	equal(t, c.commit(isIdle), want)
}

func TestASpareConnectionThatIsOfNoUse(t *testing.T) {
	if !isMariaDB() {
		t.Skip("only MariaDB needs new connections")
	}
	nothing, want := func() {}, []string{"connect", "SET", "XA START", "insert", preparesInMariaDB}
	t.Run("the pool keeps none", func(t *testing.T) {
		c := newTill(t)
		c.pool.SetMaxIdleConns(0)
		c.commit(nothing)
		equal(t, c.commit(nothing), want)
	})
	t.Run("it leads to another database", func(t *testing.T) {
		c := newTill(t)
		ok(t, c.pool.Ping())
		c.Connector = connectorTo("stock")
		c.commit(nothing)
		fails(t, c.transact(nothing), triumvir.ErrNotPrepared, "another database")
	})
	t.Run("it hangs", func(t *testing.T) {
		c := newTill(t)
		ok(t, c.pool.Ping())
		c.hangs.Store(true)
		c.commit(nothing)
		c.hangs.Store(false)
		equal(t, c.commit(nothing), want)
	})
}
