package branch

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

const (
	markerAgeMax = 86_400_000
	tooOld       = "the attempt is more than a day old by the clock of the database"

	insertMarker = "INSERT INTO %s (id, kind, at_millis, saga, step, refused, value) "
	// For an old attempt, this fails, and does not just insert no row. So COMMIT can follow in the same round trip.
	postgresInsert = insertMarker + "VALUES (%s, %s, (CASE WHEN date_part('epoch', clock_timestamp()) * 1000 < %s AND " +
		postgresDurable + " THEN %s ELSE '" + tooOld + "' END)::bigint, %s, %s, %v, %s)"
	mysqlInsert = insertMarker + "SELECT %s, %s, %d, %s, %s, %t, %s FROM DUAL WHERE UNIX_TIMESTAMP() * 1000 < %d"

	// A worker that is paused loses its locks with its attempt. In one database, a deadlock needs no timeout.
	localTimeout = "SET LOCAL idle_in_transaction_session_timeout = %d"
)

// A Pipeline is a [Session] of pgx that never comes with an open transaction, and keeps statements prepared.
type Pipeline interface {
	// Queue puts three statements into the connection's buffer. After one has failed, the others do not run.
	Queue(ctx context.Context, before, statement, after string, args ...string) error
}

// A Marker is a row of triumvir_step.
type Marker struct {
	ID, Kind, Saga, Step string
	AtMillis             int64
	IsRefusal            bool
	Value                string // the result as JSON, or the reason of the refusal
}

// inPostgres inserts the marker after another statement, and commits.
func (m *Marker) inPostgres(ctx context.Context, conn Session, table, before string) (err error) {
	at, until, text := fmt.Sprint(m.AtMillis), fmt.Sprint(m.AtMillis+markerAgeMax), postgresText
	if pipeline, ok := conn.(Pipeline); ok {
		insert := fmt.Sprintf(postgresInsert, table, "$1", "$2", "$3::bigint", "$4::text", "convert_from($5, 'UTF8')", "$6", "$7", "convert_from($8, 'UTF8')")
		saga, value := fmt.Sprintf(`\x%x`, m.Saga), fmt.Sprintf(`\x%x`, m.Value)
		wire := wireOf(conn)
		if wire == nil {
			return errOtherPgx
		}
		err = wire.commit(ctx, func() error {
			return pipeline.Queue(ctx, before, insert, "COMMIT", m.ID, m.Kind, until, at, saga, m.Step, fmt.Sprint(m.IsRefusal), value)
		})
	} else {
		insert := fmt.Sprintf(postgresInsert, table, text(m.ID), text(m.Kind), until, text(at), text(m.Saga), text(m.Step), m.IsRefusal, text(m.Value))
		err = commitUnwarned(ctx, conn, before+"; "+insert+"; COMMIT")
	}
	if sqlState(err) == "22P02" && strings.Contains(err.Error(), tooOld) {
		return errTooOld
	}
	return err
}

func (m *Marker) inMySQL(ctx context.Context, conn Session, table string) error {
	text := mysqlText
	// It waits for the commit of an earlier attempt.
	rows, err := execOrLinger(ctx, conn, fmt.Sprintf(mysqlInsert, table, text(m.ID), text(m.Kind), m.AtMillis,
		text(m.Saga), text(m.Step), m.IsRefusal, text(m.Value), m.AtMillis+markerAgeMax))
	if err == nil && rows == 0 {
		return errTooOld
	}
	return err
}

var errTooOld = errors.New("triumvir: " + tooOld)

// isPlain reports whether a text means the same between quotes in any session.
func isPlain(text string) bool {
	return !strings.ContainsFunc(text, func(c rune) bool {
		return !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.ContainsRune(` "{}[]:,._/-`, c))
	})
}

func postgresText(text string) string {
	if isPlain(text) {
		return "'" + text + "'"
	}
	return literal(text)
}

func mysqlText(text string) string {
	if isPlain(text) {
		return "'" + text + "'"
	}
	return fmt.Sprintf("_utf8mb4 x'%x'", text)
}

// CommitWith follows Seal, in the place of Prepare. After an error, only [Markers.Read] can tell the outcome.
func (s *Shared) CommitWith(ctx context.Context, marker *Marker) error {
	s.turn <- struct{}{}
	defer s.Yield()
	s.marker = marker
	return s.finish(ctx)
}

// markedPostgres is the transaction of a local step. Its prepare commits.
type markedPostgres struct{ postgres }

func (p markedPostgres) begin(ctx context.Context) error {
	if _, isNew := p.session().(Pipeline); isNew {
		return p.exec(ctx, "BEGIN; "+strings.Join(p.first(), "; "))
	}
	return p.conn.Begin(ctx, append(p.first(), "SELECT 1"))
}

func (p markedPostgres) prepare(ctx context.Context) error {
	if err := p.guardAgain(ctx); err != nil {
		return err
	}
	err := p.marker.inPostgres(ctx, p.session(), p.Database.markers, "CLOSE "+p.guard())
	// The application has deallocated the insert, and the driver does not know that.
	p.isChanged = p.isChanged || sqlState(err) == "26000"
	if hasCommitted(err) {
		p.release(true)
	}
	return err
}

// markedMySQL is the same. It uses XA only so that the server refuses a COMMIT.
type markedMySQL struct{ *mysql }

func (m markedMySQL) begin(ctx context.Context) error    { return m.start(ctx, m.Isolation) }
func (m markedMySQL) rollBack(ctx context.Context) error { return m.end(ctx) }

func (m markedMySQL) prepare(ctx context.Context) error {
	if err := m.marker.inMySQL(ctx, m.conn, m.Database.markers); err != nil {
		return err
	}
	err := m.commitAlone(ctx)
	if hasCommitted(err) {
		m.release(true)
	}
	return err
}
