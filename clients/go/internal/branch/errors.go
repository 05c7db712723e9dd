package branch

import (
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"reflect"
	"regexp"
	"slices"
)

// The root package exports and documents these.
var (
	ErrNotPrepared = errors.New("triumvir: not prepared")
	ErrAlreadyDone = errors.New("triumvir: already done")
)

// ErrEnded is the error of work that comes too late.
var ErrEnded = fmt.Errorf("%w: the transaction has ended, so this work cannot be part of it: wait for all goroutines "+
	"inside the transaction. For separate work, use triumvir.Independent(ctx)", ErrNotPrepared)

// The mistakes of applications.
const (
	Committed  = guardText + ". Remove the commit from this block: the transaction commits at its end, in all databases"
	RolledBack = "a rollback or a refused commit has ended the transaction inside the block. Remove it, also " +
		"`defer tx.Rollback()`: returning an error rolls back. To go on after an error, use a savepoint"
	AlreadyOpen = "the connection has an open transaction already. Commit it or roll it back before this block"

	Failed    = "a statement in this block has failed, and the program went on. To go on after an error, use a savepoint"
	deadlock  = "the server has rolled back after a deadlock, and the program went on. Return that error: then it is retried"
	notInXA   = "COMMIT, ROLLBACK, BEGIN or a change of the schema inside a distributed transaction. Remove it"
	unguarded = "a statement has ended the transaction of a local step, which this server cannot prevent. Remove the COMMIT, " +
		"the ROLLBACK or the change of the schema"
	endedBare = "a rollback or a refused commit on the bare connection has ended the transaction. Remove it. " +
		"Later statements on that connection may have committed by themselves"
	whileLent = "a statement waits for the connection, which its own function holds. Send it on the bare connection, or afterwards"
	several   = "a text with several statements begins or ends a transaction or a savepoint. Send each by itself"
	mixed     = "a rollback to a savepoint would also undo statements from outside its block or its Tx. Run them before or after it"
	started   = "a rollback to a savepoint cannot take back the start of a saga. Start it after the inner transaction has ended"
	lateLock  = "LOCK TABLE comes after Once or a savepoint has taken the snapshot, so this isolation level would read old " +
		"data. Use read committed, or give Once to another database"
	lateLevel = "SET TRANSACTION comes after the transaction has begun. For an isolation level, give the option " +
		"triumvir.Isolation to the first block at this database"
	// It names no code: a loop that looks for one would never end.
	spoiled = "a conflict with another transaction has ended this attempt, and only a new one can succeed. Return this error"
	cutOff  = "the end of a context has interrupted a statement. That has cost the connection, and all savepoints with it. " +
		"To go on after a slow statement, let the server time it out"
	foreignSetting = "an inner transaction has set %s, and a statement from outside its Tx would get that, too. Run it before or after"
)

// The errors of MariaDB and MySQL.
const (
	myChanged     = 1020
	myNotNull     = 1048
	myDuplicate   = 1062
	myDenied      = 1142
	myNoTable     = 1146
	myLockTimeout = 1205
	myLocksFull   = 1206
	myDeadlock    = 1213
	myWrongValue  = 1231
	myUnsupported = 1235
	myReadOnly    = 1290
	myNoSavepoint = 1305
	myWrongState  = 1399
	myOutside     = 1400
	myInProgress  = 1568
	myNeedsRowLog = 1665
	myReadOnlyTxn = 1792
	myReplica     = 1836
)

var (
	// Lost connections, deadlocks and conflicts, a lack of disk, memory, connections or prepared transactions, a server
	// that starts or stops, and a lock timeout.
	transientStates = regexp.MustCompile("^(08|40|53|57P0[123]|55P03)")
	// The same in MariaDB and MySQL, where most errors have only the SQLSTATE HY000.
	transientNumbers = []int{myChanged, 1021, 1037, 1040, 1041, 1053, 1114, 1135, 1203, myLockTimeout, myLocksFull, myDeadlock,
		1226, 1402, 1613, 1614, 1637, 1927, 3572, 4031}
	// A lock was not free at once.
	lockRefusals = []int{myLockTimeout, 3572}
	// The user lacks a privilege.
	denials = []int{1044, myDenied, 1143, 1227}
	// XA ROLLBACK does not know the id, or the server has rolled back by itself.
	nothingLeft = []int{1397, 1402, 1613, 1614}
)

// Transient reports whether the same work may succeed later. The server's code decides. An I/O error counts only if a
// database connection wasLost: it could as well come from a file, or from the body of a request.
func Transient(err error, wasLost bool) bool {
	if number := mysqlNumber(err); number != 0 {
		return slices.Contains(transientNumbers, number)
	}
	if state := sqlState(err); state != "" {
		// pgx and lib/pq get this "protocol violation" for a wrong number of parameters, too.
		return transientStates.MatchString(state) && (state != "08P01" || wasLost)
	}
	return wasLost && has(err, func(err error) bool {
		_, isNetwork := err.(*net.OpError)
		// The texts are those of go-sql-driver/mysql and pgx.
		return isNetwork || err == driver.ErrBadConn || err == sql.ErrConnDone || err == io.EOF || err == io.ErrUnexpectedEOF ||
			err.Error() == "invalid connection" || err.Error() == "conn closed"
	})
}

// IsContention reports whether err is a lock timeout, or says that the server has too many connections.
func IsContention(err error) bool {
	state, number := sqlState(err), mysqlNumber(err)
	return state == "55P03" || state == "53300" || number == myLockTimeout || number == 1040
}

// IsDuplicate reports whether err is a unique violation.
func IsDuplicate(err error) bool {
	// The text is that of GORM's TranslateError.
	return sqlState(err) == "23505" || slices.Contains([]int{myDuplicate, 1586}, mysqlNumber(err)) ||
		has(err, func(err error) bool { return err.Error() == "duplicated key not allowed" })
}

// spoils reports whether no rollback to a savepoint can cure err: the snapshot stays, or the whole transaction is gone.
func spoils(err error) bool {
	number := mysqlNumber(err)
	return sqlState(err) == "40001" || number == myDeadlock || number == myChanged
}

func sqlState(err error) string {
	type withState interface {
		error
		SQLState() string
	}
	if coded, ok := errors.AsType[withState](err); ok {
		return coded.SQLState()
	}
	return ""
}

// mysqlNumber reads mysql.MySQLError, which has no method for it, without importing the driver.
func mysqlNumber(err error) (number int) {
	has(err, func(err error) bool {
		value := reflect.Indirect(reflect.ValueOf(err))
		if value.Kind() == reflect.Struct && value.Type().Name() == "MySQLError" {
			if field := value.FieldByName("Number"); field.CanUint() {
				number = int(field.Uint())
			}
		}
		return number != 0
	})
	return number
}

// has reports whether err or an error that it wraps matches.
func has(err error, matches func(error) bool) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return slices.ContainsFunc(joined.Unwrap(), func(err error) bool { return has(err, matches) })
	}
	return err != nil && (matches(err) || has(errors.Unwrap(err), matches))
}

func isReadOnly(err error) bool {
	number := mysqlNumber(err)
	return sqlState(err) == "25006" || number == myReadOnly || number == myReadOnlyTxn || number == myReplica
}
