package tests

// On a busy machine, an adapter may take any branch over. So these tests repeat a transaction until it takes the way
// that they are about. Each of those transactions must commit.

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"triumvir.dev/triumvir"
)

// canCarry reports whether the server is MariaDB without Galera, and the cluster makes offers.
func canCarry() bool {
	return os.Getenv("WITHHOLD_OFFERS") == "" && isMariaDB() && !hasRow("orders", "show variables where variable_name = 'wsrep_on' and value = 'ON'")
}

func onlyWithCarriedVotes(t *testing.T) {
	if !canCarry() {
		t.Skip("the votes of this server are not carried")
	}
}

// awaitOffers waits for a minute at most. A new cluster makes its first offers after some seconds.
func awaitOffers() {
	end, body := time.Now().Add(time.Minute), `{"participants": ["orders", "stock"]}`
	for _, replica := range cluster.Replicas {
		for ; time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
			response := must(http.Post("http://"+replica+"/v1/transactions?carries=true", "application/json", strings.NewReader(body)))
			answer := must(io.ReadAll(response.Body))
			if response.Body.Close(); strings.Count(string(answer), `"carried"`) == len(databases) {
				break
			}
		}
	}
}

// withoutOffers forwards a request as if the cluster were of a version that carries no votes.
func (p passage) withoutOffers() (int, string) {
	p.RequestURI = strings.TrimSuffix(p.RequestURI, "?carries=true")
	return p.forward()
}

// wayOf returns "carried", or else the reason that the cluster has.
func wayOf(id string) string {
	response := must(http.Get("http://" + cluster.Replicas[0] + "/v1/transactions/" + id))
	defer response.Body.Close()
	var described struct {
		Carried    bool
		NotCarried string `json:"not_carried"`
	}
	if must(0, json.NewDecoder(response.Body).Decode(&described)); described.Carried && described.NotCarried == "" {
		return "carried"
	}
	return described.NotCarried
}

// commitsOnce commits the work, and returns its id. Its hook must run once, when the row can be seen.
func (s *shop) commitsOnce(r row, work triumvir.Work) (id string) {
	s.t.Helper()
	hooks := 0
	ok(s.t, s.Transact(s.t.Context(), func(ctx Context, txn *Transaction) error {
		return cmp.Or(work(ctx, txn), txn.OnCommit(func() {
			id, hooks = txn.ID(), hooks+1
			ok(s.t, txn.Result("orders", new(any)))
			until(s.t, "the row is there", func() bool { return hasRow("orders", r.query()) })
		}))
	}))
	equal(s.t, hooks, 1)
	return id
}

// takes orders until the way of a transaction matches the pattern.
func (s *shop) takes(pattern string, then triumvir.Work) {
	s.t.Helper()
	until(s.t, "a transaction has the way "+pattern, func() bool {
		r := newRow()
		way := wayOf(s.commitsOnce(r, s.order(r, then)))
		r.isEverywhere(s.t)
		s.t.Log(way)
		return regexp.MustCompile(pattern).MatchString(way)
	})
}

func TestCarriedVotesLeaveTheConnectionAsItCame(t *testing.T) {
	onlyWithCarriedVotes(t)
	const query = "select concat_ws('/', connection_id(), @@wait_timeout, @@innodb_lock_wait_timeout, @@sql_warnings, @@autocommit, @@in_transaction)"
	keepsSession := func(t *testing.T, s *shop) {
		until(t, "the session outlasts a carried commit", func() bool {
			var before, after string
			ok(t, s.orders.Ask(t.Context(), query, &before))
			s.takes("^carried$", nil)
			ok(t, s.orders.Ask(t.Context(), query, &after))
			equal(t, after[strings.Index(after, "/"):], before[strings.Index(before, "/"):])
			return after == before
		})
	}
	eachShop(t, keepsSession)
	for _, settings := range []string{"?autocommit=0&wait_timeout=777", "?innodb_lock_wait_timeout=7"} {
		t.Run(settings, func(t *testing.T) {
			s := plainShop(t)
			s.reopen(dsn("orders") + settings)
			for _, onePhase := range []bool{false, true} {
				config := s.config()
				config.OnePhase = onePhase
				s.Client = must(triumvir.New(config))
				keepsSession(t, s)
			}
		})
	}
}

func TestVotesThatAreNotCarriedHaveAReason(t *testing.T) {
	onlyWithCarriedVotes(t)
	s := plainShop(t)
	s.takes("has a part", putKey)
}

func TestPostgresSaysWhyItsVotesAreNotCarried(t *testing.T) {
	onlyWithPostgres(t)
	if os.Getenv("WITHHOLD_OFFERS") != "" {
		t.Skip("the cluster withholds its offers")
	}
	plainShop(t).takes("only in MariaDB", nil)
}

func TestAnOutdatedOfferIsReplaced(t *testing.T) {
	onlyWithCarriedVotes(t)
	lock := regexp.MustCompile(`('triumvir:)-?\d+`)
	eachDriver(t, func(t *testing.T, s *shop) {
		var isOutdated atomic.Bool
		isOutdated.Store(true)
		s.Client = throughGateway(t, s.config(), func(p passage) (int, string) {
			status, body := p.forward()
			if isOutdated.Load() {
				body = lock.ReplaceAllString(body, "${1}1")
			}
			return status, body
		})
		s.takes("has not found the adapter's lock", nil)
		isOutdated.Store(false)
		s.takes("^carried$", nil)
	})
}

// A cutter is a connector that loses one connection, at the first statement that matches.
type cutter struct {
	driver.Connector
	at      *regexp.Regexp
	arrives bool
	hasCut  *atomic.Bool
}

type cutConn struct {
	driver.Conn
	cutter
	isLost bool
}

func (c cutter) Connect(ctx Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	return &cutConn{Conn: conn, cutter: c}, err
}

func (c *cutConn) IsValid() bool { return !c.isLost }

func (c *cutConn) ExecContext(ctx Context, text string, args []driver.NamedValue) (driver.Result, error) {
	execer := c.Conn.(driver.ExecerContext)
	if !c.isLost && (!c.at.MatchString(text) || c.hasCut.Swap(true)) {
		return execer.ExecContext(ctx, text, args)
	}
	if !c.isLost && c.arrives {
		execer.ExecContext(ctx, text, args)
	}
	c.isLost = true
	c.Close()
	return nil, io.ErrUnexpectedEOF
}

func TestAConnectionIsLostAtEachStepOfCarriedVotes(t *testing.T) {
	onlyWithCarriedVotes(t)
	for step, pattern := range map[string]string{"vote": "IS_USED_LOCK", "commit": "XA COMMIT"} {
		for when, arrives := range map[string]bool{" is lost": false, " has no answer": true} {
			for where, names := range map[string][]string{" at orders": {"orders"}, " everywhere": databases} {
				t.Run(step+when+where, func(t *testing.T) { losing(t, regexp.MustCompile(pattern), arrives, names) })
			}
		}
	}
}

func losing(t *testing.T, at *regexp.Regexp, arrives bool, names []string) {
	s, cuts := plainShop(t), map[string]*atomic.Bool{}
	config := s.config()
	for _, name := range names {
		cuts[name] = new(atomic.Bool)
		db := triumvir.Wrap(sql.OpenDB(cutter{connectorTo(name), at, arrives, cuts[name]}))
		t.Cleanup(func() { db.Close() })
		config.Databases[name] = db
	}
	s.Client = must(triumvir.New(config))
	until(t, "the connection is lost", func() bool {
		r := newRow()
		s.commitsOnce(r, func(ctx Context, _ *Transaction) (err error) {
			for _, name := range databases {
				err = cmp.Or(err, errorOf(config.Databases[name].(*sql.DB).ExecContext(ctx, r.insert())))
			}
			return err
		})
		r.isEverywhere(t)
		return cuts["orders"].Load()
	})
}

func isForTheRecord(p passage) bool { return strings.Contains(string(p.body), `"wait":"recorded"`) }

func TestTheRequestForTheRecordIsLost(t *testing.T) {
	onlyWithCarriedVotes(t)
	for _, arrives := range []bool{false, true} {
		s := plainShop(t)
		var wasLost atomic.Bool
		s.Client = throughGateway(t, s.config(), func(p passage) (int, string) {
			if !isForTheRecord(p) {
				return p.forward()
			} else if wasLost.Store(true); arrives {
				p.forward()
			}
			return 0, ""
		})
		until(t, "the request is lost", func() bool { s.commits(nil); return wasLost.Load() })
	}
}

func TestACallerGivesUpAtTheRecord(t *testing.T) {
	onlyWithCarriedVotes(t)
	eachDriver(t, func(t *testing.T, s *shop) {
		for _, arrives := range []bool{false, true} {
			ctx, cancel := context.WithCancel(t.Context())
			impatient := throughGateway(t, s.config(), func(p passage) (int, string) {
				if !isForTheRecord(p) {
					return p.forward()
				} else if arrives {
					p.forward()
				}
				cancel()
				return 0, ""
			})
			until(t, "the caller has given up", func() bool {
				r := newRow()
				err := impatient.Transact(ctx, s.order(r, nil))
				// A very slow machine has no time to find the outcome.
				if unknown, is := errors.AsType[*triumvir.UnknownError](err); is {
					err = map[triumvir.Outcome]error{triumvir.Aborted: context.Canceled}[must(s.Abort(t.Context(), unknown.ID))]
				}
				if err == nil {
					r.isEverywhere(t)
				} else {
					fails(t, err, context.Canceled, "")
					r.isNowhere(t)
				}
				return ctx.Err() != nil
			})
			s.commits(nil) // Each pool has only one connection.
		}
	})
}
