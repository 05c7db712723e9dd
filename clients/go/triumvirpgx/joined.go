package triumvirpgx

import (
	"cmp"
	"context"
	"database/sql"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/ledger"
	"triumvir.dev/triumvir/internal/sqltext"
	"triumvir.dev/triumvir/triumvirpgx/internal/pgxconn"
)

// joined is a pgx.Tx in the branch of a registered pool.
type joined struct{ handle *triumvir.Handle }

func run[T any](
	ctx context.Context, j *joined, sql string, send func(context.Context, *pgx.Conn) (T, error), args ...any,
) (result T, err error) {
	if len(args) > 0 {
		if _, isOption := args[0].(pgx.QueryExecMode); isOption {
			args = args[1:]
		}
	}
	err = j.handle.Run(ctx, sql, func(ctx context.Context, conn triumvir.Conn) (err error) {
		session := conn.(pgxconn.Session)
		if err := session.CheckOuter(ctx); err != nil || session.Outer != nil && ledger.SetsIsolation(sql) {
			return err
		}
		result, err = send(ctx, session.Pgx)
		return err
	}, args...)
	return result, asPgx(err)
}

func (j *joined) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	return run(ctx, j, sql, func(ctx context.Context, conn *pgx.Conn) (pgconn.CommandTag, error) {
		return conn.Exec(ctx, sql, args...)
	}, args...)
}

func (j *joined) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	store := j.storeFor(ctx)
	rows, err := run(ctx, j, sql, func(ctx context.Context, conn *pgx.Conn) (*pgxconn.Rows, error) {
		return store(conn.Query(ctx, sql, args...))
	}, args...)
	return cmp.Or(rows, &pgxconn.Rows{Failure: err}), err
}

func (j *joined) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	rows, _ := j.Query(ctx, sql, args...) // The rows have the error.
	return pgxconn.FirstRow{Rows: rows}
}

func (j *joined) SendBatch(ctx context.Context, batch *pgx.Batch) pgx.BatchResults {
	// The copy has no callbacks, which could send statements themselves.
	var plain pgx.Batch
	var texts []byte
	for _, query := range batch.QueuedQueries {
		plain.Queue(query.SQL, query.Arguments...)
		texts = append(append(texts, query.SQL...), "\n;"...)
	}
	store, stored := j.storeFor(ctx), &pgxconn.Batch{Queries: batch.QueuedQueries}
	if batch.Len() == 1 && sqltext.Read(pgxconn.FirstOf(batch), sqltext.Postgres).Verb != sqltext.Other {
		texts = append(texts, "SELECT"...) // Then a lone BEGIN is refused as in any other batch.
	}
	_, stored.Failure = run(ctx, j, string(texts), func(ctx context.Context, conn *pgx.Conn) (any, error) {
		results := conn.SendBatch(ctx, &plain)
		defer results.Close()
		for range plain.Len() {
			rows, err := store(results.Query())
			if err != nil {
				return nil, err
			}
			stored.Results = append(stored.Results, rows)
		}
		return nil, results.Close()
	})
	return stored
}

func (j *joined) CopyFrom(ctx context.Context, table pgx.Identifier, columns []string, source pgx.CopyFromSource) (int64, error) {
	// The source could send statements itself.
	var rows [][]any
	var err error
	for err == nil && source.Next() {
		var row []any
		row, err = source.Values()
		row = slices.Clone(row)
		for i, value := range row {
			if bytes, ok := value.([]byte); ok {
				row[i] = slices.Clone(bytes)
			}
		}
		rows = append(rows, row)
	}
	err = cmp.Or(err, source.Err())
	return run(ctx, j, "", func(ctx context.Context, conn *pgx.Conn) (int64, error) {
		if err != nil {
			return 0, err
		}
		return conn.CopyFrom(ctx, table, columns, pgx.CopyFromRows(rows))
	})
}

func (j *joined) Prepare(ctx context.Context, name, sql string) (*pgconn.StatementDescription, error) {
	// Under its name, the statement would later run unseen. So it is checked as one of several.
	return run(ctx, j, sql+"\n;SELECT", func(ctx context.Context, conn *pgx.Conn) (*pgconn.StatementDescription, error) {
		return conn.Prepare(ctx, name, sql)
	})
}

func (j *joined) Begin(ctx context.Context) (pgx.Tx, error) {
	handle, err := j.handle.Begin(ctx)
	if err != nil {
		return nil, asPgx(err)
	}
	return &joined{handle}, nil
}

func (j *joined) Commit(context.Context) error   { return asPgx(j.handle.Commit()) }
func (j *joined) Rollback(context.Context) error { return asPgx(j.handle.Rollback()) }

func asPgx(err error) error {
	if err == sql.ErrTxDone {
		return pgx.ErrTxClosed
	}
	return err
}

// storeFor returns the function that keeps the results of a call with ctx.
func (j *joined) storeFor(ctx context.Context) func(pgx.Rows, error) (*pgxconn.Rows, error) {
	return func(rows pgx.Rows, err error) (*pgxconn.Rows, error) {
		if err != nil {
			return nil, err
		}
		return pgxconn.Store(ctx, j.handle, rows)
	}
}
