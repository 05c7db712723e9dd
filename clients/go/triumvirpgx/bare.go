package triumvirpgx

import (
	"context"
	"fmt"
	"reflect"

	"github.com/jackc/pgx/v5"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirpgx/internal/pgxconn"
)

// UseConn calls use with the connection of tx, for what only that can do, such as COPY TO. It takes the place of
// tx.Conn, and works with any Tx.
//
// Inside a transaction, the call counts as one statement. So use must not call tx or its pool, and must close its
// results. The package does not see what it sends, and closes the connection when the transaction ends. If use commits
// or rolls back, the transaction fails and is not retried, but the later statements of use have committed by themselves.
func UseConn(ctx context.Context, tx pgx.Tx, use func(ctx context.Context, conn *pgx.Conn) error) error {
	j, isJoined := tx.(*joined)
	if !isJoined {
		if err := triumvir.CheckOutside(ctx); err != nil {
			return err
		}
		return use(ctx, tx.Conn())
	}
	return asPgx(j.handle.Lend(ctx, func(ctx context.Context, conn triumvir.Conn) error {
		session := conn.(pgxconn.Session)
		if err := session.CheckOuter(ctx); err != nil {
			return err
		}
		return use(ctx, session.Pgx)
	}))
}

func (j *joined) Conn() *pgx.Conn {
	panic(fmt.Errorf("%w: the connection of a registered database is shared. Call triumvirpgx.UseConn", triumvir.ErrNotPrepared))
}

// LargeObjects sends its statements through j, so that they are checked and take turns like all others. pgx has no
// constructor for that, so this sets the only field.
func (j *joined) LargeObjects() (objects pgx.LargeObjects) {
	field := reflect.ValueOf(&objects).Elem().FieldByName("tx")
	reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem().Set(reflect.ValueOf(j))
	return objects
}
