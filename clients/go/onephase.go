package triumvir

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/cluster"
	"triumvir.dev/triumvir/internal/ledger"
)

// The rules are in docs/internals/one-phase.md.

// By so much, the clock of a guessed id may differ from that of the cluster.
const skewMax = 10 * time.Second

// commitTables leaves out the databases of a test's transaction, in which nothing may commit.
func (c *Client) commitTables() map[string]*branch.Commits {
	tables := map[string]*branch.Commits{}
	for name, d := range c.drivers {
		if !ledger.IsOuter(d) {
			tables[name] = &branch.Commits{Name: name, Take: sourceOf(d).Acquire, Log: c.link.Log}
		}
	}
	return tables
}

// beginAlone is [Transaction.begin] without a request to the cluster.
func (t *Transaction) beginAlone(ctx context.Context, shared *branch.Shared) error {
	begin := func(ctx context.Context) error { return shared.BeginAlone(ctx, t.client.commits[shared.Participant]) }
	if err := t.needs.Bound(branch.Independent(ctx), shared.Participant, begin); err != nil {
		return err
	}
	return t.takeMessage(ctx, shared.Branch)
}

// choose returns the key of a sealed transaction that commits in one phase, and its writer, if it has one. Without a
// key, the transaction needs the cluster.
func (t *Transaction) choose(ctx context.Context) (writer *branch.Shared, key string, err error) {
	if t.shownID.Load() != nil || len(t.parts)+len(t.starts)+len(t.signals) > 0 {
		return nil, "", nil
	}
	writer, isAlone, err := branch.Choose(ctx, slices.Collect(maps.Values(t.branches)))
	if !isAlone {
		return nil, "", err
	}
	if key = cluster.NewKey(); !t.shownID.CompareAndSwap(nil, idOf(writer, key)) {
		return nil, "", nil // A goroutine has just read the id.
	}
	return writer, key, nil
}

func idOf(writer *branch.Shared, key string) *string {
	if writer != nil {
		key = writer.Participant + "/" + key
	}
	return &key
}

// splitID is the reverse of idOf. The database is empty for a transaction without a writer.
func splitID(id string) (database, key string, isKey bool) {
	database, key, hasWriter := strings.Cut(strings.ToLower(strings.TrimSpace(id)), "/")
	if !hasWriter {
		database, key = "", database
	}
	return database, key, cluster.IsKey(key)
}

// commitAlone commits the writer, and then the readers, which keep their locks until then.
func (t *Transaction) commitAlone(ctx context.Context, writer *branch.Shared, key string) (phase, error) {
	if writer != nil {
		if end, err := t.commitWriter(ctx, writer, key); end != committed {
			return end, err
		}
	}
	for _, reader := range t.branches {
		if reader != writer {
			reader.CommitReader(ctx)
		}
	}
	return committed, nil
}

func (t *Transaction) commitWriter(ctx context.Context, writer *branch.Shared, key string) (phase, error) {
	isInDoubt, err := writer.CommitAlone(ctx, key)
	switch {
	case err == nil:
		return committed, nil
	case !isInDoubt:
		return aborted, err
	}
	settling, cancel := branch.Outlasting(ctx)
	defer cancel()
	outcome, doubt := t.client.settle(settling, writer.Participant, key)
	if ctx.Err() != nil {
		t.logInterruption(ctx, outcome)
	}
	switch {
	case outcome == Committed:
		return committed, nil
	case outcome == Expired:
		return unknown, &UnknownError{ID: t.loggedID(), message: fmt.Sprintf("its outcome has expired, after: %v", err)}
	case outcome != Aborted:
		return unknown, doubt
	case ctx.Err() != nil:
		return aborted, fmt.Errorf("triumvir: transaction %s is aborted: %w", t.loggedID(), ctx.Err())
	case errors.Is(err, branch.ErrUnconfirmed):
		return aborted, conflictf("%s: a failover has lost the commit: %v", writer.Participant, err)
	}
	return aborted, err
}

// settle aborts a one-phase commit unless it is committed, and returns which it is.
func (c *Client) settle(ctx context.Context, database, key string) (Outcome, error) {
	table := c.commits[database]
	if database == "" {
		return "", refusedf("%s names no database: that is the id of a transaction that has written nothing", key)
	} else if table == nil {
		return "", refusedf("only its database knows the outcome of a one-phase commit, and %.80q is not in Config.Databases", database)
	}
	ctx, cancel := context.WithTimeout(ctx, c.link.Patience)
	defer cancel()
	outcome, err := table.Settle(ctx, key)
	if err != nil {
		return "", &UnknownError{ID: database + "/" + key, message: "its database has not told the outcome: " + err.Error()}
	}
	return Outcome(outcome), nil
}

// catchUp does what a transaction has left out in the hope of a one-phase commit. It follows seal.
func (t *Transaction) catchUp(ctx context.Context) error {
	for name, shared := range t.branches {
		if !shared.HasBegunAlone() {
			continue
		}
		database, err := t.client.database(ctx, name)
		if err == nil {
			err = shared.CatchUp(ctx, database)
		}
		if err != nil {
			return err
		}
	}
	if err := t.useCluster(ctx); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.addBranches()
	return nil
}

// useCluster rules out a one-phase commit, and checks the guessed id before anything is prepared under it.
func (t *Transaction) useCluster(ctx context.Context) error {
	t.shownID.CompareAndSwap(nil, &t.id)
	fresh, err := publicly(t.client.link.NewID(ctx))
	if err != nil {
		return err
	}
	skew := time.Duration(cluster.MillisOf(fresh)-cluster.MillisOf(t.id))*time.Millisecond - time.Since(t.guessed)
	if skew.Abs() > skewMax {
		return conflictf("the clock of the transaction's id differs from that of the cluster by %v", skew.Abs().Round(time.Second))
	}
	return nil
}
