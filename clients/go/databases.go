package triumvir

import (
	"cmp"
	"context"
	"database/sql/driver"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"sync"
	"time"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/pools"
	"triumvir.dev/triumvir/internal/tasks"
)

func driversOf(databases map[string]any) (map[string]Driver, error) {
	drivers, names := map[string]Driver{}, map[Driver]string{}
	for name, database := range databases {
		if err := checkName(name); err != nil {
			return nil, err
		}
		if db, ok := database.(interface{ Driver() driver.Driver }); ok && !reflect.ValueOf(db).IsZero() {
			database = db.Driver()
		}
		d, ok := database.(Driver)
		if !ok || reflect.TypeOf(d).Kind() != reflect.Pointer || reflect.ValueOf(d).IsNil() {
			return nil, fmt.Errorf("triumvir: Databases: %s must be the result of Wrap or triumvirpgx.Wrap, or a pointer to a Driver", name)
		}
		if names[d] != "" {
			return nil, fmt.Errorf("triumvir: Databases: %s and %s are the same", name, names[d])
		}
		drivers[name], names[d] = d, name
	}
	return drivers, nil
}

// adopt adds the databases of a client whose call joins the transaction.
func (t *Transaction) adopt(caller *Client) {
	if caller == t.client || len(caller.drivers) == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	all := maps.Clone(caller.drivers)
	maps.Copy(all, t.drivers)
	t.drivers = all
}

// Databases names databases that the transaction must use. If it never enters one of them, it fails. That catches code
// whose statements lack the context, and so commit by themselves.
func (t *Transaction) Databases(participants ...string) error {
	return t.change("Databases", func() error {
		t.expected = append(t.expected, participants...)
		return nil
	})
}

// In runs a block of work with options for a registered database. Without options, no block is needed: the first
// statement with the transaction's context enters its database.
//
// A transaction can have many blocks at one database, also nested or concurrent ones. They share one connection.
// [Isolation] and [Once] belong to the first use of the database.
func (t *Transaction) In(ctx context.Context, participant string, work func(ctx context.Context) error, options ...BlockOption) error {
	ctx = branch.Fork(context.WithValue(ctx, contextKey{}, t))
	var undone error // the failure that a savepoint has taken back
	err := t.during("a block at "+participant, func() error {
		b := t.newBlock(participant)
		shared, err := t.branchFor(ctx, b, options)
		if err != nil {
			return err
		}
		if !b.hasSavepoint {
			return cmp.Or(work(ctx), shared.Mistake())
		}
		point, err := shared.BeginBlock(ctx)
		if err != nil {
			return err
		}
		before := t.countAdditions()
		if err = work(ctx); err == nil {
			err = shared.End(point, true)
		}
		switch {
		case err == nil:
		case point.IsSpread() || t.countAdditions() != before:
			return fmt.Errorf("its savepoint cannot take back what was added or done in other databases meanwhile: %w", err)
		case shared.End(point, false) == nil:
			undone = err
			return nil
		}
		return err
	})
	return cmp.Or(err, undone)
}

func (t *Transaction) countAdditions() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.additions
}

// branchFor returns the branch in a registered database, and begins it at the first call.
func (t *Transaction) branchFor(ctx context.Context, b *block, options []BlockOption) (shared *branch.Shared, err error) {
	var d Driver
	what, isNew := "the work at "+b.Participant, false
	err = t.change(what, func() error {
		if err := b.apply(options); err != nil {
			return err
		}
		t.noteUse(b.Participant)
		d = t.drivers[b.Participant]
		switch shared = t.branches[b.Participant]; {
		case t.localAt != "" && b.HasOnce:
			return t.notLocal("Once")
		case t.localAt != "" && t.localAt != b.Participant:
			return t.notLocal("work at " + b.Participant)
		case shared != nil && b.HasOnce:
			return mistakef("%s: Once must come before all other work in its database", b.Participant)
		case shared != nil:
			return nil
		case branch.Reported(ctx) != nil:
			return branch.Reported(ctx) // No savepoint in this database can take it back.
		case d == nil:
			return cmp.Or(checkName(b.Participant), mistakef("%s is not in Config.Databases", b.Participant))
		}
		if t.localAt == "" {
			if err := t.checkNew(b.Participant); err != nil {
				return err
			}
		}
		b.IsPrompt = t.isPrompt
		if err := t.shareOnce(b); err != nil {
			return err
		}
		shared = branch.Share(&b.Branch, t.namesake.Checked(func(ctx context.Context) (branch.Session, error) {
			return t.needs.Acquire(ctx, b.Participant, sourceOf(d))
		}))
		shared.Conflict = func(text string) error { return conflictf("%s", text) }
		t.branches[b.Participant], isNew = shared, true
		return nil
	})
	switch {
	case err != nil, !isNew && b.Isolation == "":
		return shared, err
	case !isNew:
		return shared, shared.CheckLevel(ctx, b.Isolation)
	}
	defer shared.Yield()
	defer func() {
		if err != nil {
			shared.Fail(err)
			t.mu.Lock()
			defer t.mu.Unlock()
			t.doom(what, err)
		}
	}()
	err = tasks.ErrInterrupted
	if t.mayBeAlone && t.client.drivers[b.Participant] == d {
		return shared, t.beginAlone(ctx, shared)
	}
	return shared, t.begin(ctx, shared, d)
}

// seal ends the work in the registered databases, and adds their parts. It needs the lock.
func (t *Transaction) seal() error {
	for _, shared := range t.branches {
		if err := shared.Seal(); err != nil {
			return err
		}
	}
	for _, name := range t.expected {
		if t.branches[name] == nil && t.parts[name] == nil {
			return mistakef("the transaction has named %s, but never entered it. A statement without the transaction's "+
				"context commits by itself: pass ctx, in GORM with WithContext", name)
		}
	}
	if t.localDatabase == nil && !t.mayBeAlone { // Those may commit by themselves.
		t.addBranches()
	}
	return nil
}

// addBranches adds the parts of the registered databases. It needs the lock.
func (t *Transaction) addBranches() {
	for name, shared := range t.branches {
		if t.parts[name], t.prepared = preparedFields, append(t.prepared, name); shared.IsPrompt && shared.Kind == "postgres" {
			t.parts[name] = promptFields
		}
	}
}

// prepare prepares the branches in the registered databases, in parallel.
func (t *Transaction) prepare(ctx context.Context) error {
	names := slices.Sorted(maps.Keys(t.branches))
	failures := tasks.AtOnce(len(names), func(i int) error { return t.branches[names[i]].Prepare(Independent(ctx)) })
	return cmp.Or(cmp.Or(failures...), ctx.Err())
}

// Names end up in SQL and in URLs.
var namePattern = regexp.MustCompile(`^[a-z0-9-]{1,40}$`)

func checkName(participant string) error {
	if !namePattern.MatchString(participant) {
		return refusedf("%.80q is not the name of a database participant, which has 1 to 40 lowercase letters, "+
			"digits and hyphens", participant)
	}
	return nil
}

// openSpares replaces closed connections while the commit request is on its way. Nothing outlasts the function that it
// returns, which waits for them only briefly.
func (t *Transaction) openSpares(ctx context.Context) func() {
	ctx, cancel := context.WithCancel(branch.Independent(ctx))
	var spares sync.WaitGroup
	for _, shared := range t.branches {
		if open := shared.Spare(); open != nil {
			spares.Go(func() { open(ctx) })
		}
	}
	return func() {
		defer cancel()
		defer time.AfterFunc(pools.BriefWait, cancel).Stop()
		spares.Wait()
	}
}

func sourceOf(d Driver) pools.Source {
	return pools.Source{Driver: d, Acquire: func(ctx context.Context) (branch.Session, error) { return d.Acquire(ctx) }}
}
