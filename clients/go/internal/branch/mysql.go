package branch

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
)

const (
	xaFormat = 1414943281
	// The length of the column for the participant in triumvir_branch.
	nameMax = 40

	// Five seconds replace the server's default, as in PostgreSQL. The insert of Once waits only for one.
	mysqlRemember  = "SET @triumvir_timeout = @@innodb_lock_wait_timeout, innodb_lock_wait_timeout = "
	mysqlTimeout   = "CAST(IF(@@innodb_lock_wait_timeout = 50, 5, @@innodb_lock_wait_timeout) AS UNSIGNED)"
	mysqlForOnce   = "1"
	mysqlAfterOnce = "SET innodb_lock_wait_timeout = CAST(IF(@triumvir_timeout = 50, 5, @triumvir_timeout) AS UNSIGNED)"
	mysqlRestore   = "SET innodb_lock_wait_timeout = CAST(COALESCE(@triumvir_timeout, @@innodb_lock_wait_timeout) AS UNSIGNED)"

	// With a binary log, a crash of MariaDB turns `XA COMMIT … ONE PHASE` back into prepared work. So an XA transaction
	// may end in that way only if its XA START has had this prefix, which fails with myWrongValue on such a server.
	unlessBinaryLog = "/*M! SET STATEMENT sql_warnings = 2 * @@log_bin FOR */ "

	// Only MariaDB reads this comment.
	mysqlServer = "COALESCE(/*M! 'mariadb', */ 'mysql')"

	mysqlReceive = "INSERT INTO triumvir_received (consumer, id, txn, at) VALUES ('%s', '%s', '%s', %s)"

	mysqlTable = "CREATE TABLE IF NOT EXISTS triumvir_received (consumer varchar(255), id varchar(255), " +
		"txn char(36) NOT NULL, at datetime NOT NULL, PRIMARY KEY (consumer, id), INDEX (at)) " +
		"ENGINE InnoDB CHARSET ascii COLLATE ascii_bin"
)

// mysql is also MariaDB. The server itself refuses COMMIT and ROLLBACK in an XA transaction.
type mysql struct {
	*Branch
	// Only a local step has one. The steps of a run share Txn, and a replica with parallel appliers can fail if an
	// XA id commits twice.
	ownID string
	// Unless XA START has succeeded, the id may be in use: a request that was sent twice must not roll back the work
	// of the first one.
	hasStarted bool
	// A start that fails can leave its isolation level, or somebody else's transaction, to the session's next user.
	startFailure error
	// "mariadb" or "mysql", once it is known.
	server string
	// Whether it has begun alone, and has left the session's lock timeout as it is.
	hasOwnTimeout bool
	// Whether it has begun alone in MariaDB with a binary log, and so must be prepared.
	hasBinaryLog bool
}

func (m *mysql) xa(verb string) string {
	return fmt.Sprintf("XA %s '%s','%s',%d", verb, cmp.Or(m.ownID, m.Txn), m.Participant, xaFormat)
}

func (m *mysql) begin(ctx context.Context) error {
	timeout := mysqlTimeout
	if m.HasOnce {
		timeout = mysqlForOnce
	}
	if m.commits != nil {
		return m.beginAlone(ctx, mysqlRemember+timeout)
	}
	if m.server = m.Database.serverOf(m.key); m.server != "" {
		return m.startAfter(ctx, mysqlRemember+timeout)
	}
	if m.Database.isUsual.Load() && !m.Database.isChecked(m.key) {
		// Unless votes are carried, each branch in MariaDB has a new connection. So its check shares this round trip.
		// The server refuses the 2.
		const ifUsual = ", sql_warnings = IF(%s = 'mariadb' AND @@autocommit AND CAST((%s) AS BINARY) = x'%x', @@sql_warnings, 2)"
		identity := m.Database.Identity
		err := m.exec(ctx, mysqlRemember+timeout+fmt.Sprintf(ifUsual, mysqlServer, identity.Query, identity.Value))
		if err == nil {
			m.server = "mariadb"
			m.Database.checked.store(m.key, m.server)
			return m.start(ctx, m.Isolation)
		} else if mysqlNumber(err) == 0 && sqlState(err) == "" {
			return err
		}
		m.Database.isUsual.Store(false)
	}
	if err := m.exec(ctx, mysqlRemember+timeout); sqlState(err) != "" {
		return m.wrongDriver()
	} else if err != nil {
		return err
	}
	if err := m.recognize(ctx); err != nil {
		return err
	}
	return m.start(ctx, m.Isolation)
}

// recognize checks the identity and finds the server, once for each connection.
func (m *mysql) recognize(ctx context.Context) error {
	if m.server = m.Database.serverOf(m.key); m.server != "" {
		return nil
	}
	err := m.identify(ctx, m.ask)
	if err == nil {
		err = m.findServer(ctx)
	}
	if err == nil {
		m.Database.checked.store(m.key, m.server)
	}
	return err
}

// ask runs a query, and learns in the same round trip which server this is.
func (m *mysql) ask(ctx context.Context, query string) (string, error) {
	text, err := m.conn.Ask(ctx, "SELECT CONCAT_WS('/', "+mysqlServer+", @@autocommit + 0, ("+query+"))")
	if err != nil {
		return "", err
	}
	m.server, text, _ = strings.Cut(text, "/")
	autocommit, text, _ := strings.Cut(text, "/")
	m.Database.isUsual.Store(m.server == "mariadb" && autocommit == "1" && text == m.Database.Identity.Value)
	if autocommit == "0" && !m.hasStarted {
		// The query may have begun a transaction.
		err = m.exec(ctx, "ROLLBACK AND NO CHAIN")
	}
	return text, err
}

func (m *mysql) level(ctx context.Context) (level string, err error) {
	if err = m.findServer(ctx); err == nil && m.server == "mysql" {
		level, err = m.conn.Ask(ctx, "SELECT @@transaction_isolation")
	} else if err == nil {
		level, err = m.conn.Ask(ctx, "SELECT @@tx_isolation")
	}
	return strings.ReplaceAll(level, "-", " "), err
}

func (m *mysql) findServer(ctx context.Context) (err error) {
	if m.server == "" {
		m.server, err = m.conn.Ask(ctx, "SELECT "+mysqlServer)
	}
	return err
}

func (m *mysql) start(ctx context.Context, isolation string) error {
	var statements []string
	if isolation != "" {
		statements = append(statements, "SET TRANSACTION ISOLATION LEVEL "+isolation)
	}
	return m.startWith(ctx, append(statements, m.xaStart())...)
}

func (m *mysql) xaStart() string {
	if m.IsLocal || m.commits != nil && !m.hasBinaryLog {
		return unlessBinaryLog + m.xa("START")
	}
	return m.xa("START")
}

// startWith runs statements that end with xaStart.
func (m *mysql) startWith(ctx context.Context, statements ...string) error {
	if m.startFailure = m.exec(ctx, statements...); m.commits != nil && mysqlNumber(m.startFailure) == myWrongValue {
		m.hasBinaryLog = true
		m.startFailure = m.exec(ctx, m.xaStart())
	}
	m.hasStarted = m.startFailure == nil
	return m.startFailure
}

// startAfter sets the lock timeout and starts, in one round trip if the server allows that.
func (m *mysql) startAfter(ctx context.Context, setTimeout string) error {
	if m.server == "mariadb" && m.Isolation == "" {
		return m.startWith(ctx, compound(setTimeout, m.xaStart()))
	}
	if err := m.exec(ctx, setTimeout); err != nil {
		return err
	}
	return m.start(ctx, m.Isolation)
}

// With this, MariaDB ends the session if its closing never arrives. The adapter may lack the right to do so.
const mariadbEndsSilence = "SET wait_timeout = 1, idle_write_transaction_timeout = 1"

func (m *mysql) prepare(ctx context.Context) error {
	name := m.Participant
	if m.IsPrompt && len(name) < nameMax {
		name += " "
	}
	marker := fmt.Sprintf("INSERT INTO triumvir_branch (participant, txn, connection) "+
		"VALUES ('%s', '%s', /*M! -connection_id() + */ 0)", name, m.Txn)
	// MariaDB lets others commit the branch only after its session has ended.
	keep, end, prepare := m.server == "mysql", m.xa("END"), m.xa("PREPARE")
	statements := []string{marker, mysqlRestore, end, prepare}
	if !keep {
		statements = []string{compound(marker, end, prepare, mariadbEndsSilence)}
	}
	if err := execLingering(ctx, m.conn, statements...); err != nil {
		return err
	}
	m.release(keep)
	return nil
}

// compound joins statements for one round trip to MariaDB, which stops at the first error.
func compound(statements ...string) string {
	return "BEGIN NOT ATOMIC " + strings.Join(statements, "; ") + "; END"
}

func (m *mysql) rollBack(ctx context.Context) error {
	if err := m.end(ctx); err != nil {
		return err
	}
	return m.exec(ctx, mysqlRestore)
}

func (m *mysql) end(ctx context.Context) error {
	if !m.hasStarted {
		return m.startFailure
	}
	_ = m.exec(ctx, m.xa("END")) // It fails after a deadlock.
	if err := m.exec(ctx, m.xa("ROLLBACK")); err != nil && !slices.Contains(nothingLeft, mysqlNumber(err)) {
		return err
	}
	m.hasStarted = false
	return nil
}

// restart runs statements outside the transaction, which has no work yet, and begins it again.
func (m *mysql) restart(ctx context.Context, isolation string, statements ...string) error {
	if err := m.end(ctx); err != nil {
		return err
	}
	if err := m.exec(ctx, statements...); err != nil {
		return err
	}
	return m.start(ctx, isolation)
}

func (m *mysql) Take(ctx context.Context) (bool, error) {
	if !m.HasOnce {
		return true, nil
	}
	err := m.exec(ctx, fmt.Sprintf(mysqlReceive, m.Message.Consumer, m.Message.ID, m.Txn, "utc_timestamp()"), mysqlAfterOnce)
	switch mysqlNumber(err) {
	case myDuplicate:
		return false, cmp.Or(m.confirm(ctx), m.Message.AlreadyDone())
	case myLockTimeout, myDeadlock:
		return false, nil
	case myNoTable:
		if err = m.restart(ctx, m.Isolation, mysqlTable); mysqlNumber(err) == myDenied {
			err = m.named(noTable + mysqlTable)
		}
		return false, err
	}
	return err == nil, err
}

// Holder uses a dirty read. The row names its holder, which inserts into triumvir_branch just before XA PREPARE.
func (m *mysql) Holder(ctx context.Context) (string, error) {
	if err := m.restart(ctx, "READ UNCOMMITTED"); err != nil {
		return "", err
	}
	holder, err := m.conn.Ask(ctx, "SELECT txn FROM "+m.Message.row())
	if holder != "" {
		marker := fmt.Sprintf("triumvir_branch WHERE participant IN ('%s', '%[1]s ') AND txn = '%s'", m.Participant, stored(holder))
		// Without the right to read it, every holder counts as prepared.
		switch prepared, failure := m.conn.Ask(ctx, "SELECT txn FROM "+marker); mysqlNumber(failure) {
		case myDenied:
		case myNoTable:
			holder = "" // The database has only one-phase commits, and no adapter.
		default:
			holder, err = prepared, failure
		}
	}
	if err != nil {
		return "", err
	}
	return holder, m.restart(ctx, m.Isolation)
}
