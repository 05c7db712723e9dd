package fake

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/branch"
)

type Row struct {
	At   string
	Part string
}

// A laterRow was written to the fake itself, and waits for its time.
type laterRow struct {
	Row
	due int64 // in Unix milliseconds
}

func (f *Fake) Relay(ctx context.Context, db *sql.DB) error {
	due, args, err := dueAt(ctx, db, f.Now())
	if err != nil {
		return err
	}
	for {
		var id int64
		var row Row
		oldest := "SELECT id, at, part FROM triumvir_outbox " + due + " ORDER BY id LIMIT 1"
		err := db.QueryRowContext(ctx, oldest, args...).Scan(&id, &row.At, &row.Part)
		if errors.Is(err, sql.ErrNoRows) {
			return nil
		}
		if err == nil {
			err = f.deliver(row)
		}
		if err == nil {
			_, err = db.ExecContext(ctx, fmt.Sprint("DELETE FROM triumvir_outbox WHERE id = ", id))
		}
		if err != nil {
			return err
		}
	}
}

// dueAt returns the WHERE clause for the rows that are due, and its arguments. Not every table has not_before.
func dueAt(ctx context.Context, db *sql.DB, now time.Time) (string, []any, error) {
	rows, err := db.QueryContext(ctx, "SELECT * FROM triumvir_outbox LIMIT 0")
	if err != nil {
		return "", nil, err
	}
	columns, err := rows.Columns()
	if err = errors.Join(err, rows.Close()); err != nil || !slices.Contains(columns, "not_before") {
		return "", nil, err
	}
	// Only MariaDB and MySQL read this comment.
	var isMySQL bool
	if err := db.QueryRowContext(ctx, "SELECT 0 /*! + 1 */").Scan(&isMySQL); err != nil {
		return "", nil, err
	}
	if isMySQL {
		return "WHERE not_before IS NULL OR UNIX_TIMESTAMP(not_before) * 1000 <= ?", []any{now.UnixMilli()}, nil
	}
	return "WHERE not_before IS NULL OR not_before <= $1", []any{now.UTC()}, nil
}

func (f *Fake) ExecContext(ctx context.Context, statement string, args ...any) (sql.Result, error) {
	if !strings.HasPrefix(statement, "INSERT INTO triumvir_outbox ") || len(args) < 2 || len(args) > 3 {
		return nil, fmt.Errorf("triumvirtest: the fake takes only rows of the outbox, not %.80q", statement)
	}
	row := Row{fmt.Sprint(args[0]), fmt.Sprint(args[1])}
	take := func() error { return f.deliver(row) }
	if len(args) == 3 {
		due, err := millisOf(args[2])
		if err != nil {
			return nil, err
		}
		take = func() error { return f.deliverAt(row, due) }
	}
	t, _ := ctx.Value(branch.TransactionKey{}).(*triumvir.Transaction)
	if t == nil {
		return driver.RowsAffected(1), take()
	}
	return driver.RowsAffected(1), t.OnCommit(func() {
		if err := take(); err != nil {
			f.t.Error(err)
		}
	})
}

// millisOf rounds the time of a row up to the fake's precision. For MariaDB and MySQL, it is a text with seconds.
func millisOf(arg any) (int64, error) {
	if t, isTime := arg.(time.Time); isTime {
		return (t.UnixMicro() + 999) / 1000, nil
	}
	micros, err := strconv.ParseInt(strings.Replace(fmt.Sprint(arg), ".", "", 1), 10, 64)
	return (micros + 999) / 1000, err
}

func (f *fakeCluster) deliverAt(row Row, due int64) error {
	var isEarly bool
	f.locked(func() {
		if isEarly = due > f.now; isEarly {
			f.later = append(f.later, laterRow{row, due})
		}
	})
	if isEarly {
		return nil
	}
	return f.deliver(row)
}

// deliverDue delivers the rows whose time has come. Their writers have returned, so an error fails the test.
func (f *fakeCluster) deliverDue() {
	var rows []laterRow
	f.locked(func() { rows, f.later = f.later, nil })
	for _, row := range rows {
		if err := f.deliverAt(row.Row, row.due); err != nil {
			f.t.Error(err)
		}
	}
}

func (f *Fake) Relayed() []Row {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.relayed)
}

func (f *fakeCluster) deliver(row Row) (err error) {
	var part struct {
		Publish []json.RawMessage
		Start   *struct {
			Key   string
			Input json.RawMessage
		}
		Signal *struct {
			Key string
			signal
		}
	}
	err = json.Unmarshal([]byte(row.Part), &part)
	f.locked(func() {
		switch kind, isSaga := strings.CutPrefix(row.At, "saga."); {
		case err != nil:
		case isSaga && part.Start != nil:
			_, err = f.atSaga("PUT", []string{kind, part.Start.Key}, nil, fmt.Appendf(nil, `{"input":%s}`, orNull(part.Start.Input)))
		case isSaga && part.Signal != nil:
			_, err = f.signal(kind+"/"+part.Signal.Key, part.Signal.signal)
		case isSaga || len(part.Publish) == 0:
			err = errors.New("a broker needs publish, and a saga start or signal")
		}
		if err == nil {
			f.relayed = append(f.relayed, row)
		}
	})
	if err != nil {
		return fmt.Errorf("triumvirtest: the row %.200s for %s cannot be delivered: %w", row.Part, row.At, err)
	}
	return nil
}

func orNull(value json.RawMessage) []byte {
	if value == nil {
		return []byte("null")
	}
	return value
}
