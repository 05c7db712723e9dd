package branch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"
)

// A commit also succeeds, and is visible, if somebody cancels its wait for the synchronous standby server. The rules
// are in docs/internals/local-steps.md.
const (
	cleanWithin     = 100 * time.Millisecond
	confirmedWithin = time.Second

	postgresDurable = "(current_setting('synchronous_commit') NOT IN ('off', 'local') OR " +
		"set_config('synchronous_commit', 'on', true) = 'on')"

	// Modes such as ORACLE and EMPTY_STRING_IS_NULL change how a statement is read.
	mariadbPlain   = "SET @triumvir_autocommit = @@autocommit, @triumvir_mode = @@sql_mode, autocommit = 1, sql_mode = 0"
	mariadbRestore = "SET autocommit = @triumvir_autocommit, sql_mode = @triumvir_mode"
)

var errUnconfirmed = errors.New("triumvir: the standby server may lack the step's marker")

// commitWithin calls commit, and fails if that has waited for so long that somebody may have cancelled the wait.
func commitWithin(ctx context.Context, limit time.Duration, commit func() error) error {
	began := time.Now()
	if err := commit(); err != nil {
		return err
	}
	// At the end of ctx, some drivers cancel the wait, and report a success.
	if took := time.Since(began); took > limit || ctx.Err() != nil {
		return fmt.Errorf("%w: a commit has taken %v", errUnconfirmed, took.Round(time.Millisecond))
	}
	return nil
}

// hasCommitted reports whether the result of a commit leaves its connection without a transaction.
func hasCommitted(err error) bool { return err == nil || errors.Is(err, errUnconfirmed) }

// confirm ends the transaction that has seen a marker with a write. A standby server that has that has the marker, too.
func (t table) confirm(ctx context.Context, kind string) error {
	// The name of a kind is plain. If the row stays behind, it is expired.
	id := fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64())
	insert := fmt.Sprintf(insertMarker+"SELECT '%s', '%s', 0, '', '', false, ''", t.name, id, kind)
	remove := fmt.Sprintf("DELETE FROM %s WHERE id = '%s'", t.name, id)
	if t.isPostgres {
		err := t.exec(ctx, "SET LOCAL client_min_messages = warning; "+insert+" WHERE "+postgresDurable+"; "+remove)
		if err != nil {
			return err
		}
		return cmp.Or(commitUnwarned(ctx, t.conn), ctx.Err())
	}
	switch server, err := t.conn.Ask(ctx, "SELECT "+mysqlServer); {
	case err != nil:
		return err
	case server == "mysql":
		return t.exec(ctx, insert, remove, commit)
	}
	// Only in this form does KILL QUERY cause an error.
	return t.exec(ctx, commit, mariadbPlain, "BEGIN NOT ATOMIC "+insert+"; "+remove+"; DO 0; END", mariadbRestore)
}
