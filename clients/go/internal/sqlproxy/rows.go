package sqlproxy

import (
	"cmp"
	"database/sql"
	"database/sql/driver"
	"io"
	"reflect"
)

// columns describes a result set.
type columns []*sql.ColumnType

func (c columns) Columns() []string {
	names := make([]string, len(c))
	for i, column := range c {
		names[i] = column.Name()
	}
	return names
}

func (c columns) ColumnTypeScanType(i int) reflect.Type               { return c[i].ScanType() }
func (c columns) ColumnTypeDatabaseTypeName(i int) string             { return c[i].DatabaseTypeName() }
func (c columns) ColumnTypeLength(i int) (int64, bool)                { return c[i].Length() }
func (c columns) ColumnTypeNullable(i int) (bool, bool)               { return c[i].Nullable() }
func (c columns) ColumnTypePrecisionScale(i int) (int64, int64, bool) { return c[i].DecimalSize() }

// scan copies the driver's values.
func scan(rows *sql.Rows, into []driver.Value) error {
	pointers := make([]any, len(into))
	for i := range into {
		pointers[i] = (*any)(&into[i])
	}
	return rows.Scan(pointers...)
}

// streamed rows are read from the server while the application asks for them.
type streamed struct {
	columns
	rows    *sql.Rows
	hasNext bool // whether rows has moved to the next result set already
}

func stream(rows *sql.Rows) (driver.Rows, error) {
	types, err := rows.ColumnTypes()
	if err != nil {
		return nil, cmp.Or(rows.Close(), err)
	}
	return &streamed{columns: types, rows: rows}, nil
}

func (s *streamed) Next(into []driver.Value) error {
	if !s.hasNext && s.rows.Next() {
		return scan(s.rows, into)
	}
	s.HasNextResultSet()
	return cmp.Or(s.rows.Err(), io.EOF)
}

func (s *streamed) HasNextResultSet() bool {
	s.hasNext = s.hasNext || s.rows.Err() == nil && s.rows.NextResultSet()
	return s.hasNext
}

func (s *streamed) NextResultSet() (err error) {
	if !s.HasNextResultSet() {
		return cmp.Or(s.rows.Err(), io.EOF)
	}
	s.hasNext = false
	s.columns, err = s.rows.ColumnTypes()
	return err
}

func (s *streamed) Close() error { return s.rows.Close() }

// stored rows are a result set in memory, with those that follow it.
type stored struct {
	columns
	rows [][]driver.Value
	next *stored
}

func store(rows *sql.Rows) (_ driver.Rows, err error) {
	defer rows.Close()
	first := &stored{}
	for set := first; ; set = set.next {
		if set.columns, err = rows.ColumnTypes(); err != nil {
			return nil, err
		}
		for rows.Next() {
			row := make([]driver.Value, len(set.columns))
			if err := scan(rows, row); err != nil {
				return nil, err
			}
			set.rows = append(set.rows, row)
		}
		if rows.Err() != nil || !rows.NextResultSet() {
			return first, cmp.Or(rows.Err(), rows.Close())
		}
		set.next = &stored{}
	}
}

func (s *stored) Next(into []driver.Value) error {
	if len(s.rows) == 0 {
		return io.EOF
	}
	copy(into, s.rows[0])
	s.rows = s.rows[1:]
	return nil
}

func (s *stored) HasNextResultSet() bool { return s.next != nil }

func (s *stored) NextResultSet() error {
	if s.next == nil {
		return io.EOF
	}
	*s = *s.next
	return nil
}

func (s *stored) Close() error { return nil }
