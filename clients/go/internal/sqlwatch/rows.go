package sqlwatch

import (
	"database/sql/driver"
	"io"
	"reflect"
)

type rows struct {
	driver.Rows
	conn *Conn
}

func (c *Conn) opened(result driver.Rows, err error) (driver.Rows, error) {
	if err != nil {
		return nil, err
	}
	c.OpenRows++
	return rows{result, c}, nil
}

func (r rows) Close() error {
	r.conn.OpenRows--
	return r.conn.After(r.Rows.Close())
}

func (r rows) Next(row []driver.Value) error {
	if err := r.Rows.Next(row); err != io.EOF {
		return r.conn.After(err)
	}
	return io.EOF
}

func (r rows) HasNextResultSet() bool {
	rows, ok := r.Rows.(driver.RowsNextResultSet)
	return ok && rows.HasNextResultSet()
}

func (r rows) NextResultSet() error {
	if rows, ok := r.Rows.(driver.RowsNextResultSet); ok {
		return rows.NextResultSet()
	}
	return io.EOF
}

func (r rows) ColumnTypeScanType(column int) reflect.Type {
	if rows, ok := r.Rows.(driver.RowsColumnTypeScanType); ok {
		return rows.ColumnTypeScanType(column)
	}
	return reflect.TypeFor[any]()
}

func (r rows) ColumnTypeDatabaseTypeName(column int) string {
	if rows, ok := r.Rows.(driver.RowsColumnTypeDatabaseTypeName); ok {
		return rows.ColumnTypeDatabaseTypeName(column)
	}
	return ""
}

func (r rows) ColumnTypeLength(column int) (int64, bool) {
	if rows, ok := r.Rows.(driver.RowsColumnTypeLength); ok {
		return rows.ColumnTypeLength(column)
	}
	return 0, false
}

func (r rows) ColumnTypeNullable(column int) (bool, bool) {
	if rows, ok := r.Rows.(driver.RowsColumnTypeNullable); ok {
		return rows.ColumnTypeNullable(column)
	}
	return false, false
}

func (r rows) ColumnTypePrecisionScale(column int) (int64, int64, bool) {
	if rows, ok := r.Rows.(driver.RowsColumnTypePrecisionScale); ok {
		return rows.ColumnTypePrecisionScale(column)
	}
	return 0, 0, false
}
