package triumvirpgx

import (
	"context"
	"database/sql"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgxpool"

	"triumvir.dev/triumvir/internal/branch"
)

// session implements triumvir.Conn.
type session struct {
	conn   *pgx.Conn
	pooled *pgxpool.Conn // nil for a connection of the application
}

func (s session) Exec(ctx context.Context, statement string) (int64, error) {
	tag, err := s.conn.Exec(ctx, statement)
	return tag.RowsAffected(), err
}

func (s session) Ask(ctx context.Context, statement string) (string, error) {
	var text sql.NullString
	err := s.conn.QueryRow(ctx, statement, pgx.QueryExecModeExec).Scan(&text)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", nil
	}
	return text.String, err
}

// Queue implements [branch.Pipeline]. The pool closes a connection that comes back with an open transaction.
func (s session) Queue(ctx context.Context, before, statement, after string, args ...string) error {
	var bind pgproto3.Bind
	for _, arg := range args {
		bind.Parameters = append(bind.Parameters, []byte(arg))
	}
	if s.conn.Config().DefaultQueryExecMode == pgx.QueryExecModeCacheStatement {
		prepared, err := s.conn.Prepare(ctx, statement, statement) // once for each connection
		if err != nil {
			return err
		}
		bind.PreparedStatement = prepared.Name
	}
	buffer := s.conn.PgConn().Frontend()
	queue := func(text string, bind pgproto3.Bind) {
		if bind.PreparedStatement == "" {
			buffer.SendParse(&pgproto3.Parse{Query: text})
		}
		buffer.SendBind(&bind)
		buffer.SendExecute(&pgproto3.Execute{})
	}
	queue(before, pgproto3.Bind{})
	queue(statement, bind)
	queue(after, pgproto3.Bind{})
	buffer.SendSync(&pgproto3.Sync{})
	return nil
}

// Raw and Conn lead to the connection in the same way as with database/sql.
func (s session) Raw(f func(any) error) error { return f(s) }
func (s session) Conn() *pgx.Conn             { return s.conn }

func (s session) Key() any { return s.conn }

func (s session) Release(keep bool) {
	if !keep {
		ctx, cancel := context.WithTimeout(context.Background(), branch.CleanUp)
		defer cancel()
		_ = s.conn.Close(ctx)
	}
	if s.pooled != nil {
		s.pooled.Release()
	}
}
