package pgxconn

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/branch"
)

// Rows are rows in memory, or only an error.
type Rows struct {
	pgx.Rows // nil, for the methods of later versions

	handle  *triumvir.Handle
	ctx     context.Context // of the query
	fields  []pgconn.FieldDescription
	current [][]byte
	rest    [][][]byte
	tag     pgconn.CommandTag
	Failure error
}

// Store reads all rows, and closes them. ctx is the context that the application has given to the query.
func Store(ctx context.Context, handle *triumvir.Handle, rows pgx.Rows) (*Rows, error) {
	defer rows.Close()
	stored := &Rows{handle: handle, ctx: ctx, fields: slices.Clone(rows.FieldDescriptions())}
	for rows.Next() {
		row := slices.Clone(rows.RawValues())
		for i := range row {
			row[i] = slices.Clone(row[i])
		}
		stored.rest = append(stored.rest, row)
	}
	stored.tag, stored.Failure = rows.CommandTag(), rows.Err()
	return stored, stored.Failure
}

func (s *Rows) Close()                                       { s.current, s.rest = nil, nil }
func (s *Rows) Err() error                                   { return s.Failure }
func (s *Rows) CommandTag() pgconn.CommandTag                { return s.tag }
func (s *Rows) FieldDescriptions() []pgconn.FieldDescription { return s.fields }
func (s *Rows) RawValues() [][]byte                          { return s.current }
func (s *Rows) Conn() *pgx.Conn                              { return nil }

// TypeMap has only the built-in types: that of the connection is not safe for concurrent use.
func (s *Rows) TypeMap() *pgtype.Map { return pgtype.NewMap() }

func (s *Rows) Next() bool {
	if s.Failure != nil || len(s.rest) == 0 {
		return false
	}
	s.current, s.rest = s.rest[0], s.rest[1:]
	return true
}

func (s *Rows) Scan(into ...any) error {
	if len(into) == 1 {
		if scanner, ok := into[0].(pgx.RowScanner); ok {
			return s.fail(scanner.ScanRow(s))
		}
	}
	return s.decode(func(types *pgtype.Map) error { return pgx.ScanRow(types, s.fields, s.current, into...) })
}

func (s *Rows) Values() ([]any, error) {
	values := make([]any, len(s.current))
	return values, s.decode(func(types *pgtype.Map) (err error) {
		for i, raw := range s.current {
			field := s.fields[i]
			switch known, isKnown := types.TypeForOID(field.DataTypeOID); {
			case raw == nil || err != nil:
			case isKnown:
				values[i], err = known.Codec.DecodeValue(types, field.DataTypeOID, field.Format, raw)
			case field.Format == pgx.TextFormatCode:
				values[i] = string(raw)
			default:
				values[i] = raw
			}
		}
		return err
	})
}

func (s *Rows) decode(f func(*pgtype.Map) error) error {
	if s.Failure == nil && s.current == nil {
		return errors.New("triumvirpgx: there is no current row")
	}
	if s.Failure != nil {
		return s.Failure
	}
	return s.fail(s.handle.Use(func(conn triumvir.Conn) error { return f(conn.(Session).Pgx.TypeMap()) }))
}

// fail keeps the first error. A row that cannot be decoded counts as a failure of its query.
func (s *Rows) fail(err error) error {
	if s.Failure == nil && err != nil {
		s.Failure = err
		branch.Report(s.ctx, err, func(ctx context.Context, statement string) {
			_ = s.handle.Run(ctx, statement, func(context.Context, triumvir.Conn) error { return err })
		})
	}
	return s.Failure
}

// FirstRow is the result of QueryRow.
type FirstRow struct{ Rows pgx.Rows }

func (r FirstRow) Scan(into ...any) error {
	defer r.Rows.Close()
	if !r.Rows.Next() {
		return cmp.Or(r.Rows.Err(), pgx.ErrNoRows)
	}
	err := r.Rows.Scan(into...)
	r.Rows.Close()
	return cmp.Or(err, r.Rows.Err())
}

// Batch has the results of a batch in memory, up to its error.
type Batch struct {
	pgx.BatchResults // nil, for the methods of later versions

	Queries []*pgx.QueuedQuery // those that have not been read
	Results []*Rows
	Failure error
}

func (s *Batch) Query() (pgx.Rows, error) {
	if len(s.Results) == 0 {
		s.Failure = cmp.Or(s.Failure, errors.New("triumvirpgx: the batch has no more results"))
		return &Rows{Failure: s.Failure}, s.Failure
	}
	rows := s.Results[0]
	s.Queries, s.Results = s.Queries[1:], s.Results[1:]
	return rows, nil
}

func (s *Batch) Exec() (pgconn.CommandTag, error) {
	rows, err := s.Query()
	return rows.CommandTag(), err
}

func (s *Batch) QueryRow() pgx.Row {
	rows, _ := s.Query() // The rows have the error.
	return FirstRow{Rows: rows}
}

// Close calls the callbacks of the queries that are left.
func (s *Batch) Close() (err error) {
	for left := len(s.Results); left > 0 && err == nil; left = len(s.Results) {
		if callback := s.Queries[0].Fn; callback != nil {
			err = callback(s)
		}
		if len(s.Results) == left {
			_, _ = s.Query()
		}
	}
	s.Results, s.Failure = nil, cmp.Or(err, s.Failure)
	return s.Failure
}

// FirstOf returns the first statement of a batch, or "".
func FirstOf(batch *pgx.Batch) string {
	if batch.Len() == 0 {
		return ""
	}
	return batch.QueuedQueries[0].SQL
}
