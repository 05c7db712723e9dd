package branch

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"triumvir.dev/triumvir/internal/sqltext"
)

// Shared is the branch of a registered database. All blocks and goroutines of its transaction use it, one at a time.
type Shared struct {
	*Branch
	// Session is its connection, from Start on. It stays set after the connection is released.
	Session Session
	// Conflict makes an error after which the whole work is retried.
	Conflict func(text string) error

	take      func(context.Context) (Session, error)
	busy      chan struct{} // full while somebody uses the connection
	isClosed  atomic.Bool
	isSpoiled atomic.Bool
	isCutOff  atomic.Bool
	nowait    atomic.Pointer[error] // the last error of a statement with NOWAIT
	starts    sync.Map              // for each strand, the tick at which it has last started a saga

	// Only the one who has filled busy uses these.
	points  []*Point
	failure error // of a statement, until a rollback to a savepoint takes it back
	// Whether a write has succeeded, and whether a statement may have changed the role or the access mode.
	hasWritten, hasSet bool
	isBlind            bool // whether Choose has found that its driver hides warnings
}

// Share returns a branch that only the caller may use, until Yield.
func Share(b *Branch, take func(context.Context) (Session, error)) *Shared {
	s := &Shared{Branch: b, take: take, busy: make(chan struct{}, 1)}
	s.busy <- struct{}{}
	return s
}

// Start takes the connection and begins. Whatever it returns, Close must follow.
func (s *Shared) Start(ctx context.Context) (err error) {
	if s.Session, err = s.take(ctx); err != nil {
		s.WasLost = ctx.Err() == nil
		return err
	}
	return s.beginOn(ctx, s.Session)
}

// Yield lets the next one use the connection.
func (s *Shared) Yield() { <-s.busy }

// Use calls f while nobody else uses the connection.
func (s *Shared) Use(ctx context.Context, f func() error) error {
	if ctx.Value(lentKey{s}) != nil {
		return s.Refuse(whileLent)
	}
	select {
	case s.busy <- struct{}{}:
	default:
		select {
		case s.busy <- struct{}{}:
		case <-ctx.Done():
			return s.Fail(ctx.Err())
		}
	}
	defer s.Yield()
	if s.isClosed.Load() {
		return ErrEnded
	}
	if err := s.Mistake(); err != nil {
		return err
	}
	if err := s.expire(); err != nil {
		return err
	}
	return f()
}

// Run calls send for a statement of the application, which has come through the handle of via, if that is not nil. It
// turns the statements that control a transaction into savepoints.
func (s *Shared) Run(ctx context.Context, via *Point, statement string, args []any, send func() error) error {
	return s.Use(ctx, func() error {
		facts, from := s.read(statement), originOf(ctx, via)
		if from.hasEnded() && facts.Ends == sqltext.None {
			return sql.ErrTxDone
		}
		switch facts.Verb {
		case sqltext.Begin:
			if err := s.checkLevel(ctx, facts.Name); err != nil {
				return err
			}
			return s.open(ctx, &Point{origin: from, kind: ofBegin})
		case sqltext.Savepoint:
			return s.open(ctx, &Point{origin: from, kind: ofName, name: facts.Name})
		case sqltext.RollbackTo, sqltext.Release, sqltext.End:
			if point := s.find(from, facts.Name); point != nil && facts.Verb == sqltext.RollbackTo {
				return s.rollBackTo(ctx, point)
			} else if point != nil {
				return s.end(ctx, point, facts.Ends != sqltext.Rollback)
			} else if facts.Verb != sqltext.End {
				return s.Refuse("this block has no savepoint " + facts.Name)
			}
		}
		if err := s.check(facts); err != nil {
			return err
		}
		if _, lacksXA := s.dialect.(*galera); lacksXA && sqltext.EndsInMariaDB(statement) {
			return s.Refuse(notInXA)
		}
		if facts.Verb == sqltext.Several {
			return s.Refuse(several)
		}
		if err := cmp.Or(s.touch(from), s.checkSettings(from)); err != nil {
			return err
		}
		if s.failure = cmp.Or(Reported(ctx), ctx.Err()); s.failure != nil {
			return s.failure // The driver might close the connection for that.
		}
		if err := s.lead(ctx, facts, s.points); err != nil {
			return s.Fail(s.interrupted(ctx, err))
		}
		for _, point := range s.points {
			point.mayHaveWritten = point.mayHaveWritten || !facts.OnlyReads
		}
		if plain := send; facts.MaySet {
			send = func() error { return s.remember(ctx, from, statement, args, plain) }
		}
		s.failure = errors.New("a panic in the driver")
		s.failure = s.interrupted(ctx, s.explain(send()))
		s.hasWritten = s.hasWritten || facts.Writes && s.failure == nil
		s.hasSet = s.hasSet || facts.MaySet || facts.Verb == sqltext.SetTransaction
		if failure := s.failure; facts.HasNowait && (sqlState(failure) == "55P03" || slices.Contains(lockRefusals, mysqlNumber(failure))) {
			s.nowait.Store(&failure)
		}
		if spoils(s.failure) {
			s.Fail(s.Conflict(s.Participant + ": " + spoiled))
			s.isSpoiled.Store(true)
		}
		return s.failure
	})
}

// touch notes who uses the branch, and refuses that after a failed statement, as PostgreSQL does.
func (s *Shared) touch(from origin) error {
	for _, point := range s.points {
		point.isMixed = point.isMixed || !point.covers(from)
	}
	for strand := from.strand; strand != nil; strand = strand.parent {
		if strand.saves != nil && strand.saves != s && strand.saves.Txn == s.Txn {
			strand.isSpread.Store(true)
		}
	}
	return s.failed()
}

func (s *Shared) failed() error {
	if s.failure == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", s.named(Failed), s.failure)
}

// CheckLevel refuses another isolation level than the branch has.
func (s *Shared) CheckLevel(ctx context.Context, level string) error {
	return s.Use(ctx, func() error { return s.checkLevel(ctx, level) })
}

func (s *Shared) checkLevel(ctx context.Context, level string) (err error) {
	if level == "" || s.Ledger != nil || s.failure != nil {
		return nil
	}
	has := s.Isolation
	if has == "" {
		if has, err = s.level(ctx); err != nil {
			return s.Fail(err)
		}
	}
	// PostgreSQL runs read uncommitted as read committed.
	if !strings.EqualFold(has, level) && !(level == "read uncommitted" && strings.EqualFold(has, "read committed")) {
		return s.Refuse(strings.ToLower(fmt.Sprintf("the transaction has begun there with %s, and cannot change to %s", has, level)) +
			". Give the level to its first block")
	}
	return nil
}

// IsNowait reports whether err says that a lock was not free for a statement that did not want to wait.
func (s *Shared) IsNowait(err error) bool {
	nowait := s.nowait.Load()
	return nowait != nil && errors.Is(err, *nowait)
}

// IsCutOff reports, after Close, whether the application has got the error of a lost connection.
func (s *Shared) IsCutOff() bool { return s.isCutOff.Load() }

// Seal refuses all further statements. It returns why the branch must not be prepared.
func (s *Shared) Seal() error {
	s.isClosed.Store(true)
	select {
	case s.busy <- struct{}{}:
	default:
		return s.named("the transaction ends before a statement: wait for all goroutines, or start them with Go")
	}
	defer s.Yield()
	if err := s.Mistake(); err != nil {
		return err
	}
	err := cmp.Or(s.expire(), s.failed())
	if err == nil && slices.ContainsFunc(s.points, func(p *Point) bool { return !p.isDone && p.kind != ofName }) {
		return s.named("a transaction that was begun inside this one is still open. Commit it or roll it back")
	}
	return err
}

// Prepare follows Seal.
func (s *Shared) Prepare(ctx context.Context) error {
	s.busy <- struct{}{}
	defer s.Yield()
	return s.Branch.Prepare(ctx)
}

// Close rolls back unless the work is prepared, and reports whether the connection was lost. It does not wait for a
// statement that still runs: the rollback follows that.
func (s *Shared) Close(ctx context.Context) (wasLost bool) {
	s.isClosed.Store(true)
	finish := func() bool {
		defer s.Yield()
		s.Branch.Close(ctx)
		s.isCutOff.Store(s.WasLost && Transient(cmp.Or(s.Mistake(), s.failure), true))
		return s.WasLost
	}
	select {
	case s.busy <- struct{}{}:
		return finish()
	default:
		go func() { s.busy <- struct{}{}; finish() }()
		return false
	}
}
