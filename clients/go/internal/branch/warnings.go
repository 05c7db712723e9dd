package branch

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"reflect"
)

// In PostgreSQL, only a warning shows that the wait for the standby server was cancelled.
const (
	warning = "01000"

	// It is true. Whatever the session has set, the commit then waits, and can warn.
	postgresDurable = "(current_setting('synchronous_commit') NOT IN ('off', 'local') OR " +
		"set_config('synchronous_commit', 'on', true) = 'on') AND set_config('client_min_messages', 'warning', true) = 'warning'"

	hasStandby = "SELECT (current_setting('synchronous_standby_names') <> '')::text"
)

var errBlind = errors.New("triumvir: this server has a synchronous standby, and the driver does not show when the wait " +
	"for it is cancelled. Use pgx or lib/pq for local steps and Once")

var errOtherPgx = errors.New("triumvir: the package cannot read the server's warnings from this version of pgx")

// commitUnwarned sends a text that ends with a commit, and fails unless that is clean.
func commitUnwarned(ctx context.Context, conn Session, text string) error {
	var wire *pgxWire
	var notices *pqNotices
	if below, ok := conn.(rawSession); ok {
		err := below.Raw(func(raw any) error {
			raw = innermost(raw)
			if wire, notices = wireOf(raw), noticesOf(raw); wire == nil {
				return nil
			}
			return wire.commit(ctx, func() error { wire.queue(text); return nil })
		})
		if wire != nil || err != nil {
			return err
		}
	}
	if notices != nil {
		return notices.during(func() error { return cmp.Or(execAll(ctx, conn, text), uninterrupted(ctx)) })
	}
	if waits, err := conn.Ask(ctx, hasStandby); err != nil || waits == "true" {
		return cmp.Or(err, errBlind)
	}
	return execAll(ctx, conn, text)
}

// hidesWarnings reports whether commitUnwarned could not see them.
func hidesWarnings(conn Session) bool {
	hides := true
	if below, ok := conn.(rawSession); ok {
		_ = below.Raw(func(raw any) error {
			raw = innermost(raw)
			hides = noticesOf(raw) == nil && wireOf(raw) == nil
			return nil
		})
	}
	return hides
}

type rawSession interface{ Raw(func(any) error) error }

// pgxWire has the public methods with which pgx 5 sends and receives single messages. Its handler for warnings can
// only be set before it connects, and this module imports no driver.
type pgxWire struct {
	sendQuery, flush, receive reflect.Value
	conn                      pgConn
	owner                     reflect.Value // the pgx.Conn
}

type pgConn interface {
	CancelRequest(context.Context) error
	Close(context.Context) error
	Conn() net.Conn
	IsBusy() bool
	IsClosed() bool
}

// A serverError reads like that of pgx.
type serverError struct{ state, message string }

func (e serverError) Error() string    { return "ERROR: " + e.message + " (SQLSTATE " + e.state + ")" }
func (e serverError) SQLState() string { return e.state }

// wireOf takes a connection of pgx's stdlib, or one that gives its pgx.Conn in the same way. It returns nil for others,
// and for a version of pgx with other methods.
func wireOf(raw any) *pgxWire {
	owner := get(reflect.ValueOf(raw), "Conn", "*pgx.Conn")
	conn := get(owner, "PgConn", "*pgconn.PgConn")
	frontend := get(conn, "Frontend", "*pgproto3.Frontend")
	w := &pgxWire{
		sendQuery: method(frontend, "SendQuery", "func(*pgproto3.Query)"),
		flush:     method(frontend, "Flush", "func() error"),
		receive:   method(conn, "ReceiveMessage", "func(context.Context) (pgproto3.BackendMessage, error)"),
		owner:     owner,
	}
	if !w.sendQuery.IsValid() || !w.flush.IsValid() || !w.receive.IsValid() || !hasTexts(w.sendQuery.Type().In(0).Elem(), "String") {
		return nil
	}
	if w.conn, _ = conn.Interface().(pgConn); w.conn == nil || conn.Type().Elem().PkgPath() != "github.com/jackc/pgx/v5/pgconn" {
		return nil
	}
	return w
}

func (w *pgxWire) queue(text string) {
	query := reflect.New(w.sendQuery.Type().In(0).Elem())
	query.Elem().FieldByName("String").SetString(text)
	w.sendQuery.Call([]reflect.Value{query})
}

// commit sends what queue puts into the connection's buffer, and reads the answers.
func (w *pgxWire) commit(ctx context.Context, queue func() error) error {
	if ctx.Err() != nil || w.conn.IsClosed() || w.conn.IsBusy() {
		return cmp.Or(ctx.Err(), sql.ErrConnDone)
	}
	if err := queue(); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = w.conn.Conn().Close() })
	err, _ := w.flush.Call(nil)[0].Interface().(error)
	stop()
	var failure, warned error
	arguments := []reflect.Value{reflect.ValueOf(&ctx).Elem()} // As an interface, it needs no conversion in each call.
	for err == nil {
		results := w.receive.Call(arguments)
		if err, _ = results[1].Interface().(error); err != nil {
			break
		}
		message := reflect.Indirect(results[0].Elem())
		if !isReadable(message) {
			err = errOtherPgx
			break
		}
		switch message.Type().Name() {
		case "NoticeResponse":
			if message.FieldByName("Code").String() == warning {
				warned = fmt.Errorf("%w: %v", ErrUnconfirmed, message.FieldByName("Message"))
			}
		case "ErrorResponse":
			failure = w.errorOf(message)
		case "ReadyForQuery":
			return cmp.Or(failure, warned)
		}
	}
	w.abandon(ctx)
	return err
}

// errorOf returns a *pgconn.PgError, as pgx's own commit does for a deferred constraint. Only the signature of a setting
// leads to that type.
func (w *pgxWire) errorOf(report reflect.Value) error {
	handler := field(get(w.owner, "Config", "*pgx.ConnConfig"), "OnPgError", "pgconn.PgErrorHandler")
	if handler.Kind() == reflect.Func && handler.Type().NumIn() == 2 && handler.Type().In(1).String() == "*pgconn.PgError" {
		own := reflect.New(handler.Type().In(1).Elem())
		for _, from := range reflect.VisibleFields(report.Type()) {
			if to := field(own, from.Name, from.Type.String()); to.CanSet() {
				to.Set(report.FieldByIndex(from.Index))
			}
		}
		if err, _ := own.Interface().(error); sqlState(err) != "" {
			return err
		}
	}
	return serverError{report.FieldByName("Code").String(), report.FieldByName("Message").String()}
}

// isReadable reports whether a message is valid, and has the fields of a report if and only if it has the name of one.
func isReadable(message reflect.Value) bool {
	if !message.IsValid() {
		return false
	}
	name := message.Type().Name()
	return (name == "NoticeResponse" || name == "ErrorResponse") == hasTexts(message.Type(), "Code", "Message")
}

// abandon does what pgx does. Otherwise the session would go on waiting, and the next statement would get its answers.
func (w *pgxWire) abandon(ctx context.Context) {
	if w.conn.IsClosed() {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), CleanUp)
	defer cancel()
	_ = w.conn.CancelRequest(ctx)
	_ = w.conn.Close(ctx)
}
