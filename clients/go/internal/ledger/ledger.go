// Package ledger stands in for prepared transactions in tests: it keeps branches open until their outcome is known.
package ledger

import (
	"cmp"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"sync"

	"triumvir.dev/triumvir/internal/branch"
)

var (
	// Servers has the *Ledger of each running triumvirtest.Server, by its address.
	Servers sync.Map
	// Outer has, as keys, the drivers whose only connection is a transaction that a test rolls back.
	Outer sync.Map
)

// IsOuter reports whether Outer has the driver, which need not be comparable.
func IsOuter(driver any) (is bool) {
	if reflect.ValueOf(driver).Kind() == reflect.Pointer {
		_, is = Outer.Load(driver)
	}
	return is
}

var isolation = regexp.MustCompile(`(?i)^\s*set\s+transaction\s[^;]*isolation\s+level[^;]*;?\s*$`)

// SetsIsolation reports whether a statement must be left out in a test's transaction, where it would come too late.
func SetsIsolation(statement string) bool { return isolation.MatchString(statement) }

// A Ledger implements [branch.Ledger].
type Ledger struct {
	// The server learns that a step commits before its savepoints end, and before its functions for OnCommit run.
	Commits, Hooks Pending

	mu      sync.Mutex
	entries map[string]*entry // by the id of the transaction
	holders map[branch.Message]*branch.Branch
}

type entry struct {
	entered               []string
	held                  map[string]func(commit bool) error // by participant
	hasEnded, isCommitted bool
}

// New returns an empty ledger.
func New() *Ledger {
	return &Ledger{entries: map[string]*entry{}, holders: map[branch.Message]*branch.Branch{}}
}

// lock returns the entry of a transaction. The caller unlocks.
func (l *Ledger) lock(txn string) *entry {
	l.mu.Lock()
	if l.entries[txn] == nil {
		l.entries[txn] = &entry{held: map[string]func(bool) error{}}
	}
	return l.entries[txn]
}

// Enter makes a branch that has not begun a savepoint in the test's transaction.
func (l *Ledger) Enter(b *branch.Branch) {
	e := l.lock(b.Txn)
	defer l.mu.Unlock()
	e.entered = append(e.entered, b.Participant)
	b.Ledger, b.Database = l, &branch.Database{}
}

// HasEntered reports whether Enter has got such a branch. The ledger may be nil.
func (l *Ledger) HasEntered(txn, participant string) bool {
	if l == nil {
		return false
	}
	defer l.mu.Unlock()
	return slices.Contains(l.lock(txn).entered, participant)
}

func (l *Ledger) Take(b *branch.Branch) (bool, error) {
	l.lock(b.Txn)
	defer l.mu.Unlock()
	holder := l.holders[*b.Message]
	if holder == nil {
		l.holders[*b.Message] = b
	} else if l.entries[holder.Txn].isCommitted {
		return false, b.Message.AlreadyDone()
	}
	return holder == nil, nil
}

func (l *Ledger) Drop(b *branch.Branch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if b.HasOnce && l.holders[*b.Message] == b {
		delete(l.holders, *b.Message)
	}
}

func (l *Ledger) Hold(b *branch.Branch, end func(commit bool) error) error {
	e := l.lock(b.Txn)
	defer l.mu.Unlock()
	if e.hasEnded {
		return branch.ErrEnded
	}
	e.held[b.Participant] = end
	return nil
}

// End commits or rolls back the held work. After a commit has failed, it rolls back the rest.
func (l *Ledger) End(txn string, commit bool) (err error) {
	e := l.lock(txn)
	defer l.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(e.held)) {
		err = cmp.Or(err, e.held[name](commit && err == nil))
	}
	clear(e.held)
	if e.hasEnded, e.isCommitted = true, commit && err == nil; !e.isCommitted {
		maps.DeleteFunc(l.holders, func(_ branch.Message, holder *branch.Branch) bool { return holder.Txn == txn })
	}
	return err
}

// Unfinished returns the transactions that have held work.
func (l *Ledger) Unfinished() (ids []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, e := range l.entries {
		if len(e.held) > 0 {
			ids = append(ids, id)
		}
	}
	return ids
}
