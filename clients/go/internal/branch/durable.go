package branch

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"triumvir.dev/triumvir/internal/cluster"
)

// A commit also succeeds, and is visible, if somebody cancels its wait for the synchronous standby server. What a
// session has seen is durable after a write with a clean commit. The rules are in docs/internals/durability.md.

// ErrUnconfirmed is the error of a commit that has succeeded, but was not clean.
var ErrUnconfirmed = errors.New("the standby server may lack a commit")

// hasCommitted reports whether the result of a commit leaves its connection without a transaction.
func hasCommitted(err error) bool { return err == nil || errors.Is(err, ErrUnconfirmed) }

// uninterrupted follows a commit. At the end of ctx, some drivers cancel the wait, and report a success.
func uninterrupted(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("%w: %w", ErrUnconfirmed, err)
	}
	return nil
}

// confirm ends the transaction that has seen a marker.
func (t table) confirm(ctx context.Context, kind string) error {
	write, err := t.fill(values{"kind": kind, "random_id": cluster.RandomID()}, quoted, t.Confirm...)
	if err != nil {
		return err
	}
	if write = append(write, commit); t.isPostgres {
		return commitUnwarned(ctx, t.conn, strings.Join(write, "; "))
	}
	// With a binary log of statements, InnoDB refuses writes at READ COMMITTED.
	if err := t.exec(ctx, commit, "START TRANSACTION"); err != nil {
		return err
	}
	if _, err := t.semiSync.ask(ctx, t.conn); err != nil {
		return err
	}
	return t.semiSync.commit(ctx, t.conn, write...)
}

// confirm gives up the branch that has seen the row of its message. It leaves an empty transaction for rollBack.
func (p postgres) confirm(ctx context.Context) error {
	// The user need not have the right to delete. A commit also waits after a write that was rolled back.
	return commitUnwarned(ctx, p.conn, "ROLLBACK; BEGIN ISOLATION LEVEL READ COMMITTED, READ WRITE; "+
		postgresTimeout+", "+postgresDurable+"; SAVEPOINT triumvir_write; "+
		"INSERT INTO triumvir_received (consumer, id) VALUES ('', '"+cluster.RandomID()+"'); ROLLBACK TO triumvir_write; COMMIT AND CHAIN")
}

// confirm gives up the branch that has seen the row of its message.
func (m *mysql) confirm(ctx context.Context) error {
	semiSync := &m.Database.semiSync
	if status, err := semiSync.ask(ctx, m.conn); err != nil || !status.isOn {
		return err
	}
	if err := m.end(ctx); err != nil {
		return err
	}
	// Without the right to delete, the row stays. It has expired already, and no consumer's name is spelled like this.
	own := Message{"~", cluster.RandomID()}
	err := m.exec(ctx, "START TRANSACTION", fmt.Sprintf(mysqlReceive, own.Consumer, own.ID, m.Txn, "'2000-01-01'"))
	if err == nil {
		if err = m.exec(ctx, "DELETE FROM "+own.row()); err == nil || mysqlNumber(err) == myDenied {
			err = semiSync.commit(ctx, m.conn, commit)
		}
	}
	if !hasCommitted(err) {
		m.startFailure = err // The transaction may be open, so the connection is closed.
	}
	return err
}
