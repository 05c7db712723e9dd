// Package pgxconn has the connections and results of a registered pool.
package pgxconn

import (
	"context"
	"database/sql"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"

	"triumvir.dev/triumvir/internal/branch"
)

// Session implements triumvir.Conn.
type Session struct {
	Pgx    *pgx.Conn
	Pooled interface{ Release() }
	Outer  pgx.Tx // the transaction of a test, if the connection has one
}

// CheckOuter fails once the test has ended its transaction. A statement would then really commit.
func (s Session) CheckOuter(ctx context.Context) (err error) {
	if s.Outer != nil {
		_, err = s.Outer.Exec(ctx, "")
	}
	return err
}

func (s Session) Exec(ctx context.Context, statement string) (int64, error) {
	if err := s.CheckOuter(ctx); err != nil {
		return 0, err
	}
	tag, err := s.Pgx.Exec(ctx, statement)
	return tag.RowsAffected(), err
}

func (s Session) Ask(ctx context.Context, statement string) (string, error) {
	if err := s.CheckOuter(ctx); err != nil {
		return "", err
	}
	var text sql.NullString
	err := s.Pgx.QueryRow(ctx, statement, pgx.QueryExecModeExec).Scan(&text)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", nil
	}
	return text.String, err
}

// Queue implements [branch.Pipeline]. The pool closes a connection that comes back with an open transaction.
func (s Session) Queue(ctx context.Context, before, statement, after string, args ...string) error {
	var bind pgproto3.Bind
	for _, arg := range args {
		bind.Parameters = append(bind.Parameters, []byte(arg))
	}
	if s.Pgx.Config().DefaultQueryExecMode == pgx.QueryExecModeCacheStatement {
		prepared, err := s.Pgx.Prepare(ctx, statement, statement) // once for each connection
		if err != nil {
			return err
		}
		bind.PreparedStatement = prepared.Name
	}
	buffer := s.Pgx.PgConn().Frontend()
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
func (s Session) Raw(f func(any) error) error { return f(s) }
func (s Session) Conn() *pgx.Conn             { return s.Pgx }

func (s Session) Key() any { return s.Pgx }

func (s Session) Release(keep bool) {
	if !keep && s.Outer == nil {
		ctx, cancel := context.WithTimeout(context.Background(), branch.CleanUp)
		defer cancel()
		_ = s.Pgx.Close(ctx)
	}
	s.Pooled.Release()
}
