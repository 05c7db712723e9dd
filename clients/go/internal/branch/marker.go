package branch

import (
	"context"
	"fmt"
	"strings"
)

// A worker that is paused loses its locks with its attempt. In one database, a deadlock needs no timeout.
const localTimeout = "SET LOCAL idle_in_transaction_session_timeout = %d"

// A Pipeline is a [Session] of pgx that never comes with an open transaction, and keeps statements prepared.
type Pipeline interface {
	// Queue puts three statements into the connection's buffer. After one has failed, the others do not run.
	Queue(ctx context.Context, before, statement, after string, args ...string) error
}

// A Marker is a row of triumvir_step. One of triumvir_commit has only ID and AtMillis, and IsRefusal if it is a tombstone.
type Marker struct {
	ID, Kind, Saga, Step string
	AtMillis             int64
	IsRefusal            bool
	Value                string // the result as JSON, or the reason of the refusal
}

func (m *Marker) values() values {
	return values{
		"id": m.ID, "kind": m.Kind, "at_millis": fmt.Sprint(m.AtMillis), "saga": fmt.Sprintf("%x", m.Saga), "step": m.Step,
		"refused": map[bool]string{true: "1", false: "0"}[m.IsRefusal], "value": fmt.Sprintf("%x", m.Value),
	}
}

// insert returns the marker's statement. If it isBound, the values are parameters, so that the text is always the same.
func (m *Marker) insert(statements *markerSQL, isBound bool) (insert call, err error) {
	write := quoted
	if isBound {
		write = func(value string) string {
			insert.args = append(insert.args, value)
			return fmt.Sprint("$", len(insert.args))
		}
	}
	texts, err := statements.fill(m.values(), write, statements.Insert)
	insert.text = texts[0]
	return insert, err
}

// inPostgres inserts the marker after another statement, and commits.
func (m *Marker) inPostgres(ctx context.Context, conn Session, statements *markerSQL, before string) error {
	pipeline, isPipeline := conn.(Pipeline)
	insert, err := m.insert(statements, isPipeline)
	if err != nil {
		return err
	}
	if !isPipeline {
		return statements.explainAge(commitUnwarned(ctx, conn, before+"; "+insert.text+"; COMMIT"))
	}
	wire := wireOf(conn)
	if wire == nil {
		return errOtherPgx
	}
	queue := func() error { return pipeline.Queue(ctx, before, insert.text, "COMMIT", insert.args...) }
	return statements.explainAge(wire.commit(ctx, queue))
}

func (m *Marker) inMySQL(ctx context.Context, conn Session, statements *markerSQL) error {
	insert, err := m.insert(statements, false)
	if err != nil {
		return err
	}
	// It waits for the commit of an earlier attempt.
	return statements.explainAge(execLingering(ctx, conn, insert.text))
}

// explainAge names the failure of an old attempt. Its insert fails, and does not just write no row, so that COMMIT can
// follow in the same round trip.
func (p purpose) explainAge(err error) error {
	if isNullKey(err) {
		return fmt.Errorf("triumvir: %s (%w)", p.tooOld, err)
	}
	return err
}

func isNullKey(err error) bool { return sqlState(err) == "23502" || mysqlNumber(err) == myNotNull }

// CommitWith follows Seal, in the place of Prepare. After an error, only [Markers.Read] can tell the outcome.
func (s *Shared) CommitWith(ctx context.Context, marker *Marker) error {
	s.busy <- struct{}{}
	defer s.Yield()
	s.marker = marker
	return s.finish(ctx)
}

// markedPostgres is the transaction of a local step. Its prepare commits.
type markedPostgres struct{ postgres }

func (p markedPostgres) begin(ctx context.Context) error {
	if _, isNew := p.conn.(Pipeline); isNew {
		return p.exec(ctx, "BEGIN; "+strings.Join(p.first(), "; "))
	}
	return p.beginWith(ctx, append(p.first(), "SELECT 1"))
}

func (p markedPostgres) prepare(ctx context.Context) error {
	if err := p.guardAgain(ctx); err != nil {
		return err
	}
	err := p.marker.inPostgres(ctx, p.conn, p.Database.markers, "CLOSE "+p.guard())
	// The application has deallocated the insert, and the driver does not know that.
	p.isChanged = p.isChanged || sqlState(err) == "26000"
	if hasCommitted(err) {
		p.release(true)
	}
	return err
}

// markedMySQL is the same. It uses XA only so that the server refuses a COMMIT.
type markedMySQL struct{ *mysql }

func (m markedMySQL) begin(ctx context.Context) error {
	if err := m.start(ctx, m.Isolation); mysqlNumber(err) != myUnsupported && mysqlNumber(err) != myWrongValue {
		return err
	}
	m.dialect = &galera{mysql: m.mysql}
	return m.dialect.begin(ctx)
}

func (m markedMySQL) rollBack(ctx context.Context) error { return m.end(ctx) }

func (m markedMySQL) prepare(ctx context.Context) error {
	if err := m.marker.inMySQL(ctx, m.conn, m.Database.markers); err != nil {
		return err
	}
	err := m.Database.semiSync.commit(ctx, m.conn, m.xa("END"), m.xa("COMMIT")+" ONE PHASE")
	if hasCommitted(err) {
		m.release(true)
	}
	return err
}
