package triumvirpgx

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

const (
	readOnly = "default_transaction_read_only"
	// The key of a connection's session in its CustomData.
	sessionKey = "triumvir.session"
	// Far fewer than pgx caches by default.
	knownMax = 64
)

// The transaction of the driver sends nothing that ends the real one.
var neverCommits = pgx.TxOptions{CommitQuery: ";"}

// A session is what earlier blocks have learnt about a connection. Behind a pooler, there is none.
type session struct {
	canBatch bool            // whether a statement in a batch is treated like any other
	known    map[string]bool // the first statements that pgx has prepared
}

func sessionOf(conn *pgx.Conn) *session {
	known, _ := conn.PgConn().CustomData()[sessionKey].(*session)
	return known
}

// canDefer reports whether BEGIN can wait for the first statement, and share its round trip. Only the block has a
// pool's connection, so no statement can come earlier.
func (b *block) canDefer() bool {
	known, conn := sessionOf(b.conn), b.conn.PgConn()
	return known != nil && known.canBatch && conn.TxStatus() == idle && conn.ParameterStatus(readOnly) == "off"
}

func (b *block) Begin(ctx context.Context, first []string) error {
	b.opening = append(b.fence(), first...)
	if b.mayDefer {
		b.branch.IsFenced = true
		b.isDeferred.Store(true)
		return nil
	}
	err := b.begin(ctx)
	if conn := b.conn.PgConn(); b.branch.Unfence != "" && conn.ParameterStatus(readOnly) == "on" {
		if b.branch.IsFenced = true; sessionOf(b.conn) == nil {
			config := b.conn.Config()
			canBatch := config.Tracer == nil && config.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement
			conn.CustomData()[sessionKey] = &session{canBatch, map[string]bool{}}
		}
	}
	return err
}

// fence makes the session read-only, except for the block's own transaction. Through Tx.Conn, the application can
// end that unseen, and what follows must not commit.
func (b *block) fence() []string {
	conn := b.conn.PgConn()
	before := "'off'"
	switch conn.ParameterStatus(readOnly) {
	case "on":
		return nil
	case "": // PostgreSQL 13 does not report it.
		before = "NULL"
	}
	if sessionOf(b.conn) != nil {
		b.branch.Unfence = "SET " + readOnly + " = off; "
		return []string{"SET " + readOnly + " = on", "COMMIT AND CHAIN"}
	}
	// Behind a pooler, the driver knows another number. There, a setting would stay behind for other clients.
	const set = "SELECT set_config('" + readOnly + "', %s, false) WHERE pg_backend_pid() = %d"
	b.branch.Unfence = fmt.Sprintf(set, before, conn.PID()) + "; "
	return []string{fmt.Sprintf(set, "'on'", conn.PID()), "COMMIT AND CHAIN"}
}

func (b *block) begin(ctx context.Context) (err error) {
	options := neverCommits
	options.BeginQuery = "BEGIN; " + strings.Join(b.opening, "; ")
	b.inner, err = b.conn.BeginTx(ctx, options)
	return err
}

// catchUp sends a deferred BEGIN by itself.
func (b *block) catchUp(ctx context.Context) error {
	if !b.isDeferred.Load() {
		return nil
	}
	defer b.isDeferred.Store(false)
	if err := b.begin(ctx); err != nil {
		return b.giveUp(ctx, err)
	}
	return nil
}

// giveUp follows a deferred BEGIN that has failed. On the bare connection, statements would commit by themselves.
func (b *block) giveUp(ctx context.Context, err error) error {
	b.close()
	b.isDeferred.Store(false)
	// BEGIN's answer comes with that of the statement, which may only have been slow.
	if ctx.Err() == nil {
		b.branch.NotBegun = err
	}
	return b.branch.Fail(err)
}

// execFirst runs a statement for which BEGIN has waited.
func (b *block) execFirst(ctx context.Context, sql string, args []any) (tag pgconn.CommandTag, err error) {
	known := sessionOf(b.conn).known
	// pgx would prepare a new statement before BEGIN, and wait for its table without a timeout.
	if known[sql] && canBatch(args) {
		if tag, err = b.execInBatch(ctx, sql, args); !b.isDeferred.Load() {
			return tag, err
		}
	}
	if err := b.catchUp(ctx); err != nil {
		return tag, err
	}
	if tag, err = b.inner.Exec(ctx, sql, args...); err == nil && canBatch(args) {
		if len(known) == knownMax {
			clear(known)
		}
		known[sql] = true
	}
	return tag, err
}

// canBatch reports whether Exec would use a prepared statement, as a batch does.
func canBatch(args []any) bool {
	return len(args) > 0 && !slices.ContainsFunc(args, func(arg any) bool {
		switch arg.(type) {
		case pgx.QueryExecMode, pgx.QueryRewriter:
			return true
		}
		return false
	})
}

// execInBatch leaves BEGIN deferred if the batch fails before the statement. The server then skips that.
func (b *block) execInBatch(ctx context.Context, sql string, args []any) (tag pgconn.CommandTag, err error) {
	var batch pgx.Batch
	batch.BeginTx(neverCommits)
	for _, statement := range b.opening {
		batch.Queue(statement)
	}
	batch.Queue(sql, args...)
	results := b.conn.SendBatch(ctx, &batch)
	for left := batch.Len() - 1; left > 0 && err == nil; left-- {
		_, err = results.Exec()
	}
	if err == nil {
		defer b.isDeferred.Store(false)
		b.inner = results.Tx()
		tag, err = results.Exec()
		return tag, cmp.Or(err, results.Close())
	}
	_ = results.Close() // It repeats the error.
	if b.conn.IsClosed() || b.conn.PgConn().TxStatus() != idle {
		return tag, b.giveUp(ctx, err)
	}
	return tag, err
}
