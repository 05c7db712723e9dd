package triumvirpgx

import (
	"cmp"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"triumvir.dev/triumvir"
)

// storedRows are rows in memory, or only an error.
type storedRows struct {
	pgx.Rows // nil, for the methods of later versions

	handle  *triumvir.Handle
	fields  []pgconn.FieldDescription
	current [][]byte
	rest    [][][]byte
	tag     pgconn.CommandTag
	err     error
}

func (j *joined) store(rows pgx.Rows, err error) (*storedRows, error) {
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	stored := &storedRows{handle: j.handle, fields: slices.Clone(rows.FieldDescriptions())}
	for rows.Next() {
		row := slices.Clone(rows.RawValues())
		for i := range row {
			row[i] = slices.Clone(row[i])
		}
		stored.rest = append(stored.rest, row)
	}
	stored.tag, stored.err = rows.CommandTag(), rows.Err()
	return stored, stored.err
}

func (s *storedRows) Close()                                       { s.current, s.rest = nil, nil }
func (s *storedRows) Err() error                                   { return s.err }
func (s *storedRows) CommandTag() pgconn.CommandTag                { return s.tag }
func (s *storedRows) FieldDescriptions() []pgconn.FieldDescription { return s.fields }
func (s *storedRows) RawValues() [][]byte                          { return s.current }
func (s *storedRows) Conn() *pgx.Conn                              { return nil }

// TypeMap has only the built-in types: that of the connection is not safe for concurrent use.
func (s *storedRows) TypeMap() *pgtype.Map { return pgtype.NewMap() }

func (s *storedRows) Next() bool {
	if s.err != nil || len(s.rest) == 0 {
		return false
	}
	s.current, s.rest = s.rest[0], s.rest[1:]
	return true
}

func (s *storedRows) Scan(into ...any) error {
	if len(into) == 1 {
		if scanner, ok := into[0].(pgx.RowScanner); ok {
			s.err = cmp.Or(s.err, scanner.ScanRow(s))
			return s.err
		}
	}
	return s.decode(func(types *pgtype.Map) error { return pgx.ScanRow(types, s.fields, s.current, into...) })
}

func (s *storedRows) Values() ([]any, error) {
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

func (s *storedRows) decode(f func(*pgtype.Map) error) error {
	if s.err == nil && s.current == nil {
		return errors.New("triumvirpgx: there is no current row")
	}
	if s.err == nil {
		s.err = s.handle.Use(func(conn triumvir.Conn) error { return f(conn.(session).conn.TypeMap()) })
	}
	return s.err
}

// firstRow is the result of QueryRow.
type firstRow struct{ rows pgx.Rows }

func (r firstRow) Scan(into ...any) error {
	defer r.rows.Close()
	if !r.rows.Next() {
		return cmp.Or(r.rows.Err(), pgx.ErrNoRows)
	}
	err := r.rows.Scan(into...)
	r.rows.Close()
	return cmp.Or(err, r.rows.Err())
}

// storedBatch has the results of a batch in memory, up to its error.
type storedBatch struct {
	pgx.BatchResults // nil, for the methods of later versions

	queries []*pgx.QueuedQuery // those that have not been read
	results []*storedRows
	err     error
}

func (s *storedBatch) Query() (pgx.Rows, error) {
	if len(s.results) == 0 {
		s.err = cmp.Or(s.err, errors.New("triumvirpgx: the batch has no more results"))
		return &storedRows{err: s.err}, s.err
	}
	rows := s.results[0]
	s.queries, s.results = s.queries[1:], s.results[1:]
	return rows, nil
}

func (s *storedBatch) Exec() (pgconn.CommandTag, error) {
	rows, err := s.Query()
	return rows.CommandTag(), err
}

func (s *storedBatch) QueryRow() pgx.Row {
	rows, _ := s.Query() // The rows have the error.
	return firstRow{rows}
}

// Close calls the callbacks of the queries that are left.
func (s *storedBatch) Close() (err error) {
	for left := len(s.results); left > 0 && err == nil; left = len(s.results) {
		if callback := s.queries[0].Fn; callback != nil {
			err = callback(s)
		}
		if len(s.results) == left {
			_, _ = s.Query()
		}
	}
	s.results, s.err = nil, cmp.Or(err, s.err)
	return s.err
}
