package fake

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/internal/branch"
)

type Row struct {
	At   string
	Part string
}

func (f *Fake) Relay(ctx context.Context, db *sql.DB) error {
	for {
		var id int64
		var row Row
		const oldest = "SELECT id, at, part FROM triumvir_outbox ORDER BY id LIMIT 1"
		err := db.QueryRowContext(ctx, oldest).Scan(&id, &row.At, &row.Part)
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

func (f *Fake) ExecContext(ctx context.Context, statement string, args ...any) (sql.Result, error) {
	if !strings.HasPrefix(statement, "INSERT INTO triumvir_outbox ") || len(args) != 2 {
		return nil, fmt.Errorf("triumvirtest: the fake takes only rows of the outbox, not %.80q", statement)
	}
	row := Row{fmt.Sprint(args[0]), fmt.Sprint(args[1])}
	t, _ := ctx.Value(branch.TransactionKey{}).(*triumvir.Transaction)
	if t == nil {
		return driver.RowsAffected(1), f.deliver(row)
	}
	return driver.RowsAffected(1), t.OnCommit(func() {
		if err := f.deliver(row); err != nil {
			f.t.Error(err)
		}
	})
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
