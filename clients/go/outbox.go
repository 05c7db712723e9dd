package triumvir

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/cluster"
	"triumvir.dev/triumvir/internal/jsontext"
)

const (
	messagesMax = 1000
	partMax     = 2 << 20

	insertRow   = "INSERT INTO triumvir_outbox (at, part) "
	insertLater = "INSERT INTO triumvir_outbox (at, part, not_before) "

	// MariaDB and MySQL convert a time to the zone of the session and back. In the hour that occurs twice, that can
	// make it early. This expression then adds the difference, so that the row is late instead.
	neverEarly = "(SELECT FROM_UNIXTIME(GREATEST(t, 2 * t - UNIX_TIMESTAMP(FROM_UNIXTIME(t))))" +
		" FROM (SELECT CAST(? AS DECIMAL(16, 6)) AS t) AS given)"
)

// An Execer is the transaction in which an [Outbox] writes: a [sql.Tx], that of sqlx, or a result of [Wrap] with the
// context of a transaction. For bun, pass tx.Tx, for GORM tx.Statement.ConnPool, and for pgx triumvirpgx.Execer(tx).
type Execer interface {
	ExecContext(ctx context.Context, statement string, args ...any) (sql.Result, error)
}

// An Outbox inserts rows into the table triumvir_outbox, which the cluster delivers if their transaction commits. It
// needs no [Client], and is safe for concurrent use. Its zero value is for PostgreSQL.
//
// Its methods write nothing, and return [ErrRefused], for a row that no cluster would deliver. Inside a [Transaction],
// each of their errors counts as a failed statement.
type Outbox struct {
	// MySQL says that the database is MariaDB or MySQL.
	MySQL bool
	// Trace is as in [Config]. Each message without the header traceparent gets the trace context.
	Trace func(ctx context.Context, header http.Header)
}

// NotBefore returns tx for rows that are delivered no earlier than t, and keep no order with other rows. The table
// needs the column not_before, which `triumvir outbox migration` adds. With the zero time, the rows are ordinary ones.
// In MariaDB and MySQL, a write returns [ErrRefused] for a time after 2038-01-19 03:14:07 UTC.
//
// Pass the result directly to a method of [Outbox]. Its own ExecContext returns [ErrRefused].
func NotBefore(tx Execer, t time.Time) Execer {
	if earlier, isTimed := tx.(timedExecer); isTimed {
		tx = earlier.tx
	}
	return timedExecer{tx, t}
}

type timedExecer struct {
	tx        Execer
	notBefore time.Time
}

// ExecContext refuses, because a wrapper around the result of NotBefore would otherwise write a row without its time.
func (timedExecer) ExecContext(context.Context, string, ...any) (sql.Result, error) {
	return nil, refusedf("the result of NotBefore runs no statements. Pass it directly to a method of Outbox")
}

// Publish writes one row with 1 to 1,000 messages, and at most 2 MiB, for the broker with this participant's name.
func (o Outbox) Publish(ctx context.Context, tx Execer, participant string, messages ...Message) (err error) {
	defer reportTo(ctx, tx, &err)
	if !namePattern.MatchString(participant) {
		return refusedf("the name of a broker has 1 to 40 lowercase letters, digits and hyphens: %.80q", participant)
	}
	if len(messages) == 0 || len(messages) > messagesMax {
		return refusedf("a row of the outbox has 1 to %d messages, not %d", messagesMax, len(messages))
	}
	list, err := jsontext.Exact{}.Encode(o.traced(ctx, messages))
	if err != nil {
		return refusedf("%s: a message cannot be written: %v", participant, err)
	}
	if !utf8.Valid(list) {
		return refusedf("%s: the JSON of a message is not UTF-8", participant)
	}
	return o.insert(ctx, tx, participant, fields{"publish": list})
}

// Start writes a row that starts a saga, as [Saga.Start] does.
func (o Outbox) Start(ctx context.Context, tx Execer, kind, key string, input any) (err error) {
	defer reportTo(ctx, tx, &err)
	encoded, err := encodeData("the input", input, dataMax)
	if err = cmp.Or(checkSaga(kind, key), err); err != nil {
		return err
	}
	return o.insert(ctx, tx, "saga."+kind, fields{"start": jsontext.Must(fields{"key": jsontext.Must(key), "input": encoded})})
}

// Signal is [Outbox.Send] without an ID.
func (o Outbox) Signal(ctx context.Context, tx Execer, kind, key, name string, value any) error {
	return o.Send(ctx, tx, kind, key, Signal{Name: name, Value: value})
}

// Send writes a row that signals a saga, as [SagaHandle.Send] does. The saga takes the row once, also without an ID.
func (o Outbox) Send(ctx context.Context, tx Execer, kind, key string, signal Signal) (err error) {
	defer reportTo(ctx, tx, &err)
	encoded, err := signal.encode()
	if err != nil {
		return err
	}
	return o.insertSignal(ctx, tx, kind, key, encoded)
}

// SignalOrStart writes a row that does what [Saga.SignalOrStart] does.
func (o Outbox) SignalOrStart(ctx context.Context, tx Execer, kind, key string, signal Signal, input any) (err error) {
	defer reportTo(ctx, tx, &err)
	encoded, err := signal.encodeWithStart(input)
	if err != nil {
		return err
	}
	return o.insertSignal(ctx, tx, kind, key, encoded)
}

// reportTo keeps a transaction from committing without its row, if the application ignores the error.
func reportTo(ctx context.Context, tx Execer, err *error) {
	if timed, isTimed := tx.(timedExecer); isTimed {
		tx = timed.tx
	}
	if *err != nil && !isOutside(ctx) {
		branch.Report(ctx, *err, func(ctx context.Context, statement string) { _, _ = tx.ExecContext(ctx, statement) })
	}
}

func (o Outbox) insertSignal(ctx context.Context, tx Execer, kind, key string, signal fields) error {
	if err := checkSaga(kind, key); err != nil {
		return err
	}
	signal["key"] = jsontext.Must(key)
	return o.insert(ctx, tx, "saga."+kind, fields{"signal": jsontext.Must(signal)})
}

func (o Outbox) insert(ctx context.Context, tx Execer, at string, part fields) error {
	text := jsontext.Must(part)
	if len(text) > partMax {
		return refusedf("a row of the outbox has %d bytes, and may have %d", len(text), partMax)
	}
	insert, values, args := insertRow, "$1, $2", []any{at, string(text)}
	if o.MySQL {
		values = "?, ?"
	}
	var notBefore time.Time
	if timed, isTimed := tx.(timedExecer); isTimed {
		tx, notBefore = timed.tx, timed.notBefore
	}
	if !notBefore.IsZero() {
		expression, arg, err := o.timeInSQL(notBefore)
		if err != nil {
			return err
		}
		insert, values, args = insertLater, values+", "+expression, append(args, arg)
	}
	if o.MySQL && isPool(tx) && isOutside(ctx) {
		return insertAlone(ctx, tx, insert+"SELECT "+values, args)
	}
	_, err := tx.ExecContext(ctx, insert+"VALUES ("+values+")", args...)
	return err
}

// timeInSQL returns an expression and its argument, which are not early in any time zone of the session.
func (o Outbox) timeInSQL(notBefore time.Time) (string, any, error) {
	// The range of a timestamp in MariaDB and MySQL. Outside it, FROM_UNIXTIME can return NULL, which means at once.
	first, last := time.Unix(1, 0).UTC(), time.Unix(math.MaxInt32, 0).UTC()
	// Rounding up to the column's precision keeps the row from being early.
	t := notBefore.Add(time.Microsecond - 1).Truncate(time.Microsecond).UTC()
	if t.Before(first) {
		t = first
	}
	if !o.MySQL {
		return "$3", t, nil
	}
	if t.After(last) {
		return "", nil, refusedf("in MariaDB and MySQL, the time of a row of the outbox is at most %v, not %v", last, t)
	}
	return neverEarly, fmt.Sprintf("%d.%06d", t.Unix(), t.Nanosecond()/1000), nil
}

// insertAlone writes no row that nobody would commit. Only MariaDB and MySQL read its comment.
func insertAlone(ctx context.Context, pool Execer, insert string, args []any) error {
	result, err := pool.ExecContext(ctx, insert+" /*! FROM DUAL WHERE @@autocommit */", args...)
	if err != nil {
		return err
	}
	if rows, err := result.RowsAffected(); rows > 0 || err != nil {
		return err
	}
	return refusedf("the pool has autocommit off, so nothing would commit this row of the outbox. Write it in a transaction")
}

// isPool knows the pools of database/sql and sqlx, of ent, and of GORM.
func isPool(tx Execer) bool {
	switch tx.(type) {
	case interface{ Commit() error }:
		return false
	case interface{ Stats() sql.DBStats }, interface{ DB() *sql.DB }, interface{ GetDBConn() (*sql.DB, error) }:
		return true
	}
	return false
}

// traced does not change the application's messages.
func (o Outbox) traced(ctx context.Context, messages []Message) []Message {
	trace := cluster.TraceOf(ctx, o.Trace)
	if trace["traceparent"] == "" {
		return messages
	}
	messages = slices.Clone(messages)
	isParent := func(name string) bool { return strings.EqualFold(name, "traceparent") }
	for i, message := range messages {
		if !slices.ContainsFunc(slices.Collect(maps.Keys(message.Headers)), isParent) {
			messages[i].Headers = maps.Clone(trace)
			maps.Copy(messages[i].Headers, message.Headers)
		}
	}
	return messages
}
