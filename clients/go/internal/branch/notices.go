package branch

import (
	"cmp"
	"database/sql/driver"
	"fmt"
	"reflect"

	"triumvir.dev/triumvir/internal/sqlwatch"
)

// innermost returns the driver's own connection, below the guard and below wrappers such as otelsql that give it out.
func innermost(raw any) any {
	switch conn := raw.(type) {
	case *sqlwatch.Conn:
		return innermost(conn.Conn)
	case interface{ Raw() driver.Conn }:
		return innermost(conn.Raw())
	case interface{ WrappedConn() driver.Conn }:
		return innermost(conn.WrappedConn())
	}
	return raw
}

// pqNotices is the field that pq.SetNoticeHandler sets. This module imports no driver, so it cannot call that function.
type pqNotices struct{ handler reflect.Value }

// noticesOf returns nil for another driver, and for a version of lib/pq with other fields.
func noticesOf(raw any) *pqNotices {
	conn := reflect.ValueOf(raw)
	if !conn.IsValid() || conn.Type().String() != "*pq.conn" || conn.Elem().Kind() != reflect.Struct {
		return nil
	}
	field := conn.Elem().FieldByName("noticeHandler")
	if !field.IsValid() || field.Type().String() != "func(*pq.Error)" || !hasTexts(field.Type().In(0).Elem(), "Code", "Message") {
		return nil
	}
	return &pqNotices{reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem()}
}

// during fails if the server warns while commit runs. The application's own handler still gets each notice.
func (n *pqNotices) during(commit func() error) error {
	var warned error
	own := reflect.ValueOf(n.handler.Interface())
	defer n.handler.Set(own)
	n.handler.Set(reflect.MakeFunc(own.Type(), func(arguments []reflect.Value) []reflect.Value {
		if notice := arguments[0].Elem(); notice.FieldByName("Code").String() == warning {
			warned = fmt.Errorf("%w: %v", ErrUnconfirmed, notice.FieldByName("Message"))
		}
		if own.IsNil() {
			return nil
		}
		return own.Call(arguments)
	}))
	err := commit()
	return cmp.Or(err, warned)
}
