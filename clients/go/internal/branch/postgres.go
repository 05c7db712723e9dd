package branch

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strings"
)

// Prompt is the label of prepared work whose commit request follows at once.
const Prompt = "commit-follows"

const (
	guardText = "COMMIT inside a distributed transaction"
	// No database sees a deadlock that spans two of them. Only a timeout ends it.
	postgresTimeout = "SELECT CASE current_setting('lock_timeout') WHEN '0' THEN set_config('lock_timeout', '5s', true) END"
	// For drivers that do not tell whether a transaction is open. Then postgresTimeout gives no row.
	ifNew = " WHERE now() = statement_timestamp()"
	// A worker that hangs in a step loses its locks with its attempt.
	stepTimeout = "SELECT set_config('idle_in_transaction_session_timeout', '%[1]d', true) " +
		"WHERE current_setting('idle_in_transaction_session_timeout')::interval NOT BETWEEN '1ms' AND '%[1]dms'"

	postgresTable = `CREATE TABLE IF NOT EXISTS triumvir_received (consumer text COLLATE "C", id text COLLATE "C", ` +
		"at timestamptz NOT NULL DEFAULT now(), PRIMARY KEY (consumer, id))"
	// A prepared transaction keeps its advisory locks, and has no process.
	postgresHolder = `SELECT split_part(x.gid, '/', 3) FROM pg_locks l
		JOIN pg_locks own ON own.virtualtransaction = l.virtualtransaction AND own.pid IS NULL
		JOIN pg_prepared_xacts x ON x.transaction = own.transactionid
		WHERE l.locktype = 'advisory' AND l.pid IS NULL AND l.objsubid = 1 AND l.classid = %d AND l.objid = %d
		AND x.database = current_database() AND starts_with(x.gid, 'triumvir/')`
)

type postgres struct{ *Branch }

// guard names a holdable cursor that fails when COMMIT evaluates it. After any end of the transaction, CLOSE fails.
func (p postgres) guard() string {
	if p.IsLocal || p.commits != nil {
		return "triumvir_guard" // so that its CLOSE is always the same statement
	}
	return "triumvir_" + strings.ReplaceAll(p.Txn, "-", "")
}

// first ends with postgresTimeout, except in a local step.
func (p postgres) first() (first []string) {
	if p.Isolation != "" {
		first = append(first, "SET TRANSACTION ISOLATION LEVEL "+p.Isolation)
	}
	return append(first, p.guards()...)
}

func (p postgres) guards() (first []string) {
	// Without the cast to text, the planner parses and inlines the operator's function each time.
	first = append(first, "DECLARE "+p.guard()+" CURSOR WITH HOLD FOR SELECT ('"+guardText+", backend ' || pg_backend_pid()::text)::int")
	if p.IsLocal {
		return append(first, fmt.Sprintf(localTimeout, p.StepTimeout.Milliseconds()))
	}
	if p.StepTimeout > 0 {
		first = append(first, fmt.Sprintf(stepTimeout, p.StepTimeout.Milliseconds()))
	}
	return append(first, postgresTimeout)
}

func (p postgres) begin(ctx context.Context) error {
	if p.commits != nil {
		return p.beginAlone(ctx)
	}
	err := p.identify(ctx, p.askIdentity)
	if err == nil {
		err = p.beginWith(ctx, p.first())
	}
	if mysqlNumber(err) != 0 {
		return p.wrongDriver()
	}
	return err
}

// beginWith begins, and runs first in the same round trip. Its last statement is a SELECT without a condition.
func (p postgres) beginWith(ctx context.Context, first []string) error {
	rows, err := execDetached(ctx, p.conn, "BEGIN; "+strings.Join(first, "; ")+ifNew, false)
	if err == nil && rows == 0 {
		// Its work would be somebody else's.
		return p.named(AlreadyOpen)
	}
	return err
}

// askIdentity lets the server compare. For a query, some drivers prepare a statement, which fails behind a pooler.
func (p postgres) askIdentity(ctx context.Context, query string) (string, error) {
	value := p.Database.Identity.Value
	rows, err := execDetached(ctx, p.conn, fmt.Sprintf("SELECT 1 WHERE (%s) = %s", query, literal(value)), false)
	if rows > 0 || err != nil {
		return value, err
	}
	return p.conn.Ask(ctx, query)
}

// literal does not depend on how the session reads quotes.
func literal(text string) string {
	return fmt.Sprintf("convert_from(decode('%x', 'hex'), 'UTF8')", text)
}

func (p postgres) level(ctx context.Context) (string, error) {
	return p.conn.Ask(ctx, "SHOW transaction_isolation")
}

func (p postgres) prepare(ctx context.Context) error {
	if err := p.guardAgain(ctx); err != nil {
		return err
	}
	name := "triumvir/" + p.Participant + "/" + p.Txn
	if p.IsPrompt {
		name += "/" + Prompt
	}
	err := p.exec(ctx, "CLOSE "+p.guard()+"; PREPARE TRANSACTION '"+name+"'")
	if err == nil {
		p.release(true)
	}
	return err
}

func (p postgres) rollBack(ctx context.Context) error { return p.exec(ctx, "ROLLBACK") }

// Take also takes an advisory lock: a statement can try that without an error, and pg_locks shows it. A block inside
// the one with Once is prepared before that one. So it takes such a lock, too, but writes no row.
func (p postgres) Take(ctx context.Context) (bool, error) {
	ifLocked := fmt.Sprintf("WHERE pg_try_advisory_xact_lock(%d)", p.lock())
	if !p.HasOnce {
		return p.hasRow(ctx, "SELECT 1 "+ifLocked)
	}
	insert := fmt.Sprintf("INSERT INTO triumvir_received (consumer, id) SELECT '%s', '%s' %s "+
		"ON CONFLICT (consumer, id) DO NOTHING", p.Message.Consumer, p.Message.ID, ifLocked)
	isTaken, err := p.hasRow(ctx, insert)
	if sqlState(err) == "42P01" {
		return false, p.createTable(ctx)
	}
	if isTaken || err != nil {
		return isTaken, err
	}
	isDone, err := p.hasRow(ctx, "SELECT 1 FROM "+p.Message.row())
	if isDone && err == nil {
		return false, cmp.Or(p.confirm(ctx), p.Message.AlreadyDone())
	}
	return false, err
}

func (p postgres) Holder(ctx context.Context) (string, error) {
	return p.conn.Ask(ctx, fmt.Sprintf(postgresHolder, p.lock()>>32, uint32(p.lock())))
}

// createTable commits the table, and begins again. In a prepared transaction, it would block all other consumers.
func (p postgres) createTable(ctx context.Context) error {
	// IF NOT EXISTS alone fails if two do it at once.
	alone := fmt.Sprintf("SELECT pg_advisory_xact_lock(%d)", lockNumber("triumvir_received"))
	err := p.exec(ctx, "ROLLBACK", "BEGIN", postgresTimeout, alone, postgresTable, "COMMIT AND CHAIN", strings.Join(p.first(), "; "))
	if sqlState(err) == "42501" {
		return p.named(noTable + postgresTable)
	}
	return err
}

func (p postgres) hasRow(ctx context.Context, statement string) (bool, error) {
	rows, err := p.conn.Exec(ctx, statement)
	return rows > 0, err
}

func (p postgres) lock() uint64 { return lockNumber(p.Participant, p.Message.Consumer, p.Message.ID) }

func lockNumber(names ...string) uint64 {
	hash := sha256.Sum256([]byte(strings.Join(names, " ")))
	return binary.BigEndian.Uint64(hash[:]) >> 1
}
