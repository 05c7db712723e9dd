package branch

import (
	"cmp"
	"context"
	"fmt"
	"reflect"

	"triumvir.dev/triumvir/internal/sqlwatch"
)

// commitUnwarned commits in PostgreSQL, where only a warning shows that the wait for the standby server was cancelled.
// If the driver hides warnings, the time decides.
func commitUnwarned(ctx context.Context, conn Session) error {
	if below, ok := conn.(interface{ Raw(func(any) error) error }); ok {
		var wire *pgxWire
		err := below.Raw(func(raw any) error {
			if wire = wireOf(raw); wire == nil {
				return nil
			}
			return wire.commit(ctx)
		})
		if wire != nil || err != nil {
			return err
		}
	}
	return commitWithin(ctx, confirmedWithin, func() error { return execAll(ctx, conn, commit) })
}

// pgxWire has the public methods with which pgx 5 sends and receives single messages. Its handler for warnings can
// only be set before it connects, and this module imports no driver.
type pgxWire struct {
	sendQuery, flush, receive reflect.Value
	conn                      canceller
}

type canceller interface{ CancelRequest(context.Context) error }

// wireOf takes a connection of pgx's stdlib, or one that gives its pgx.Conn in the same way. For others it returns nil.
func wireOf(raw any) *pgxWire {
	if watched, ok := raw.(*sqlwatch.Conn); ok {
		return wireOf(watched.Conn)
	}
	get := reflect.ValueOf(raw).MethodByName("Conn")
	if !get.IsValid() || get.Type().String() != "func() *pgx.Conn" || get.Type().Out(0).Elem().PkgPath() != "github.com/jackc/pgx/v5" {
		return nil
	}
	conn := get.Call(nil)[0].MethodByName("PgConn").Call(nil)[0]
	frontend := conn.MethodByName("Frontend").Call(nil)[0]
	return &pgxWire{
		sendQuery: frontend.MethodByName("SendQuery"), flush: frontend.MethodByName("Flush"),
		receive: conn.MethodByName("ReceiveMessage"), conn: conn.Interface().(canceller),
	}
}

func (w *pgxWire) commit(ctx context.Context) (failure error) {
	query := reflect.New(w.sendQuery.Type().In(0).Elem())
	query.Elem().FieldByName("String").SetString(commit)
	w.sendQuery.Call([]reflect.Value{query})
	if err, hasFailed := w.flush.Call(nil)[0].Interface().(error); hasFailed {
		return err
	}
	for {
		results := w.receive.Call([]reflect.Value{reflect.ValueOf(ctx)})
		if err, hasFailed := results[1].Interface().(error); hasFailed {
			// As pgx does. Otherwise each attempt would leave a session behind that waits.
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), CleanUp)
			defer cancel()
			_ = w.conn.CancelRequest(ctx)
			return err
		}
		switch message := results[0].Elem().Elem(); message.Type().Name() {
		case "NoticeResponse", "ErrorResponse":
			failure = cmp.Or(failure, fmt.Errorf("%w: %v", errUnconfirmed, message.FieldByName("Message")))
		case "ReadyForQuery":
			return failure
		}
	}
}
