package triumvir

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/jsontext"
	"triumvir.dev/triumvir/internal/pools"
	"triumvir.dev/triumvir/internal/tasks"
	"triumvir.dev/triumvir/internal/worker"
)

type phase int

const (
	open phase = iota
	committing
	committed
	aborted
	unknown
	handedOver // to the service that commits
)

// A Transaction is one attempt at some [Work]. It is safe for concurrent use. If a statement, a block, Add or OnCommit
// fails, nothing is committed, even if that error is ignored.
type Transaction struct {
	client           *Client
	id, firstAttempt string
	outer            *Transaction     // in the context of its caller
	isForeign        bool             // whether another service commits it
	attempt          *stepRun         // if it is one at a step of a saga
	localAt          string           // the database, if that step is local
	localDatabase    *branch.Database // what is known about it, if the step has a marker
	namesake         *branch.Namesake // which checks the connections of that step
	isCall           bool             // whether that step is a call
	isPrompt         bool             // whether its branches tell the cluster that the commit request follows at once
	mayBeAlone       bool             // whether it has begun without the cluster, and so may commit in one phase
	guessed          time.Time        // when its id was then made
	needs            pools.Needs
	ended            chan struct{}

	// The first to set this decides how a transaction that mayBeAlone commits: id means through the cluster.
	shownID atomic.Pointer[string]
	wasRead atomic.Bool // whether the program has asked for an id

	// Only the goroutine that commits uses these.
	isBound    bool // whether a saga waits for its outcome, so that it needs a commit request even without parts
	mayBeBound bool // whether a saga may wait for its outcome
	votes      votes

	mu          sync.Mutex
	phase       phase
	failure     error    // why it cannot commit any more
	running     []string // the blocks and nested calls that have not ended
	alreadyDone error    // what its own Once has found
	wasLost     bool     // whether a database connection has failed
	entered     []string // its databases, in the order of their first use
	lastUsed    string   // where it has probably waited, if it was blocked
	results     json.RawMessage
	goroutines  []goroutine // of Go
	firstError  error       // of the work or of those

	// These change only while it is open.
	parts     map[string]fields
	prepared  []string // where this process has prepared work, or has tried to
	starts    []start
	signals   []boundSignal
	hooks     []func()
	additions int                       // counts the changes of the five above, and of the choice of its step
	once      *branch.Branch            // the block with Once
	drivers   map[string]Driver         // those of its client, and of nested calls
	branches  map[string]*branch.Shared // in the registered databases
	expected  []string                  // the databases that it must enter
}

func (c *Client) newTransaction(ctx context.Context, id, firstAttempt string) *Transaction {
	return &Transaction{
		client: c, id: id, firstAttempt: firstAttempt, outer: innermost(ctx),
		ended: make(chan struct{}), parts: map[string]fields{}, drivers: c.drivers, branches: map[string]*branch.Shared{},
		needs: pools.Needs{Holders: &c.holders, Until: time.Now().Add(c.link.Patience), Conflictf: conflictf},
	}
}

// newAttempt returns a transaction even with its error. firstAttempt is empty if this is the first.
func (c *Client) newAttempt(ctx context.Context, firstAttempt string, mayBeAlone bool) (*Transaction, error) {
	if !mayBeAlone {
		id, err := publicly(c.link.NewID(ctx))
		return c.newTransaction(ctx, id, cmp.Or(firstAttempt, id)), err
	}
	id := c.link.GuessID()
	// The clock of the first attempt may have been ahead.
	t := c.newTransaction(ctx, id, min(cmp.Or(firstAttempt, id), id))
	t.mayBeAlone, t.guessed = true, time.Now()
	return t, ctx.Err()
}

// ID returns the id of this attempt. With [Config].OnePhase, a call before the commit makes the transaction go through
// the cluster. After a one-phase commit, the id is DATABASE/KEY, or only a key if nothing was written.
func (t *Transaction) ID() string {
	t.wasRead.Store(true)
	t.shownID.CompareAndSwap(nil, &t.id)
	return *t.shownID.Load()
}

// FirstAttempt returns the id of the first attempt at the same work. For [Config].OnePhase, it counts as a call of ID.
func (t *Transaction) FirstAttempt() string {
	if id := t.ID(); t.firstAttempt == t.id {
		return id
	}
	return t.firstAttempt
}

// loggedID is empty while the transaction may still commit in one phase. The cluster would then call its id aborted.
func (t *Transaction) loggedID() string {
	if shown := t.shownID.Load(); shown != nil {
		return *shown
	} else if t.mayBeAlone {
		return ""
	}
	return t.id
}

// OnCommit calls hook once the transaction is committed, and not at all otherwise. If a hook panics, the later
// ones still run.
func (t *Transaction) OnCommit(hook func()) error {
	return t.add("OnCommit", func() error {
		if hook == nil {
			return mistakef("the function for OnCommit is nil")
		}
		t.hooks = append(t.hooks, hook)
		return nil
	})
}

// Result decodes the JSON that a participant has returned, such as the rows of a query. Call it after the commit.
func (t *Transaction) Result(participant string, into any) error {
	t.mu.Lock()
	all := t.results
	t.mu.Unlock()
	var results map[string]json.RawMessage
	if json.Unmarshal(all, &results) != nil || results[participant] == nil {
		return fmt.Errorf("triumvir: no answer to a commit has brought a result of %q", participant)
	}
	return jsontext.Decode(results[participant], into)
}

func (t *Transaction) currentPhase() phase {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.phase
}

// change runs f under the lock while the transaction is open. If f fails, so does the transaction.
func (t *Transaction) change(what string, f func() error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.phase != open {
		if t.phase != aborted {
			// A goroutine that nobody waits for has nobody to tell.
			t.client.link.Log().Error("triumvir: work came too late for its transaction", "id", t.loggedID(), "work", what)
		}
		return branch.ErrEnded
	}
	err := f()
	t.doom(what, err)
	return err
}

// add is change for what only the committing service may add.
func (t *Transaction) add(what string, f func() error) error {
	return t.change(what, func() error {
		if t.isForeign {
			return mistakef("%s is for the service that commits: this one has only joined the transaction", what)
		}
		t.additions++
		return f()
	})
}

// doom needs the lock.
func (t *Transaction) doom(what string, err error) {
	if err == nil || t.failure != nil {
		return
	}
	if errors.Is(err, ErrAlreadyDone) {
		// It may be about another message, and must not get this one acknowledged.
		err = errors.New(err.Error())
	}
	t.failure = mistakef("%s has failed, and the program went on: %w", what, err)
}

// leave needs the lock.
func (t *Transaction) leave(what string, err error) {
	at := slices.Index(t.running, what)
	t.running = slices.Delete(t.running, at, at+1)
	t.doom(what, err)
}

func (t *Transaction) nest(ctx context.Context, caller *Client, work Work) (err error) {
	const what = "a nested transaction"
	return t.during(what, func() error {
		t.adopt(caller)
		return work(context.WithValue(ctx, contextKey{}, t), t)
	})
}

// during calls f. The transaction cannot commit before f has ended, or if f fails.
func (t *Transaction) during(what string, f func() error) (err error) {
	if err := t.change(what, func() error { t.running = append(t.running, what); return nil }); err != nil {
		return err
	}
	defer func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.leave(what, err)
	}()
	err = tasks.ErrInterrupted
	return f()
}

// do calls work, and seals the transaction if all of it has succeeded.
func (t *Transaction) do(ctx context.Context, work Work) error {
	defer t.stop(tasks.ErrInterrupted)
	err := work(context.WithValue(ctx, contextKey{}, t), t)
	if t.stop(err); as[*worker.Hang](err) != nil {
		return err
	}
	if err := t.wait(); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.running) > 0 {
		return mistakef("the transaction ends before %s: wait for all goroutines", strings.Join(t.running, ", "))
	}
	err = cmp.Or(t.alreadyDone, t.failure, ctx.Err())
	if err == nil {
		err = t.seal()
	}
	if err == nil {
		t.phase = committing
	}
	return err
}

// end also rolls back the branches that are not prepared.
func (t *Transaction) end(ctx context.Context, as phase, results json.RawMessage) {
	t.mu.Lock()
	t.phase, t.results = as, results
	close(t.ended)
	t.mu.Unlock()
	t.closeBranches(ctx)
	t.needs.Close()
	if held := t.client.testLedger; held != nil && !t.isForeign {
		if err := held.End(t.id, as == committed); err != nil {
			t.client.link.Log().ErrorContext(ctx, "triumvir: a savepoint in the test's transaction cannot be ended", "id", t.loggedID(), "error", err)
		}
	}
}

// isSavepointAt reports whether the work there is inside a test's transaction. The cluster does not learn of that.
func (t *Transaction) isSavepointAt(participant string) bool {
	return t.client.testLedger.HasEntered(t.id, participant)
}

func (t *Transaction) closeBranches(ctx context.Context) {
	for _, shared := range t.branches {
		if shared.Close(ctx) {
			t.mu.Lock()
			t.wasLost = true
			t.mu.Unlock()
		}
	}
}

// isSpoiled reports whether a registered database has ended the attempt for a transient reason. Whatever the work has
// returned afterwards may only be a consequence.
func (t *Transaction) isSpoiled() bool {
	for _, shared := range t.branches {
		if errors.Is(shared.Mistake(), ErrConflict) || shared.IsCutOff() {
			return true
		}
	}
	return false
}

// leak returns why work may have been committed outside the transaction, or nil. The transaction is no longer open.
func (t *Transaction) leak() (err error) {
	for _, shared := range t.branches {
		err = cmp.Or(err, shared.Leak())
	}
	return err
}

func (t *Transaction) mayRetry(err error) bool {
	t.mu.Lock()
	wasLost := t.wasLost
	t.mu.Unlock()
	// Even if RetryOn names the error: the work could be applied twice.
	if t.leak() != nil || errors.Is(err, ErrUnknown) || errors.Is(err, ErrAlreadyDone) {
		return false
	}
	retryOn := t.client.retryOn
	isTransient := branch.Transient(err, wasLost) && !t.isNowait(err)
	return errors.Is(err, ErrConflict) || t.isSpoiled() || down(err) != nil || isTransient || retryOn != nil && retryOn(err)
}

// isNowait reports whether err is that of a statement that did not want to wait for a lock.
func (t *Transaction) isNowait(err error) bool {
	for _, shared := range t.branches {
		if shared.IsNowait(err) {
			return true
		}
	}
	return false
}
