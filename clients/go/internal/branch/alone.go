package branch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// The branch of a client with OnePhase begins without the cluster. It then commits alone, or catches up and is prepared.

const mysqlHasOwnTimeout = "SELECT @@innodb_lock_wait_timeout <> 50"

// unsent is a failure that has come before the commit was sent.
type unsent struct{ error }

func (u unsent) Unwrap() error { return u.error }

// BeginAlone is [Shared.Start] without the cluster, and so without the check of the database's identity.
func (s *Shared) BeginAlone(ctx context.Context, commits *Commits) (err error) {
	if s.commits, err = commits.enter(ctx, s.take); err != nil {
		s.WasLost = ctx.Err() == nil
		return s.interrupted(ctx, err)
	}
	s.Database, s.Kind = s.commits.database, s.commits.database.Kind
	return s.Start(ctx)
}

// HasBegunAlone reports whether BeginAlone has begun the branch.
func (s *Shared) HasBegunAlone() bool { return s.commits != nil }

func (p postgres) beginAlone(ctx context.Context) error {
	calls := []call{{text: "BEGIN"}}
	if p.Isolation != "" {
		calls[0].text += " ISOLATION LEVEL " + p.Isolation
	}
	for _, text := range p.guards() {
		calls = append(calls, call{text: text})
	}
	isPiped, err := p.commits.use(p.conn, p.key, func(pipe *pipe) error {
		if !pipe.isIdle() {
			return p.named(AlreadyOpen)
		}
		return pipe.send(ctx, calls...)
	})
	if isPiped && !p.commits.haveFailed(err) {
		return err
	}
	if isPiped {
		if err := p.exec(ctx, "ROLLBACK"); err != nil {
			return err
		}
	}
	return p.beginWith(ctx, p.first())
}

func (m *mysql) beginAlone(ctx context.Context, setTimeout string) error {
	m.server = m.commits.server
	if err := m.findOwnTimeout(ctx); err != nil {
		return err
	}
	if m.hasOwnTimeout {
		return m.start(ctx, m.Isolation)
	}
	return m.startAfter(ctx, setTimeout)
}

// findOwnTimeout asks each connection once whether it has its own lock timeout, if the first one had. To set the
// timeout and to restore it costs the server about as much as the marker does.
func (m *mysql) findOwnTimeout(ctx context.Context) error {
	if !m.commits.hasOwnTimeout || m.HasOnce || m.key == nil {
		return nil
	}
	has, isKnown := m.commits.ownTimeouts.load(m.key)
	if !isKnown {
		answer, err := m.conn.Ask(ctx, mysqlHasOwnTimeout)
		if err != nil {
			return err
		}
		has = answer == "1"
		m.commits.ownTimeouts.store(m.key, has)
	}
	m.hasOwnTimeout = has
	return nil
}

// CommitAlone commits the writer that Choose has returned. If it fails and isInDoubt, the connection is given up, and
// only [Commits.Settle] can tell the outcome. After any other failure, the work is not committed.
func (s *Shared) CommitAlone(ctx context.Context, key string) (isInDoubt bool, err error) {
	s.busy <- struct{}{}
	defer s.Yield()
	if err := ctx.Err(); err != nil {
		return false, err
	}
	s.commits.unswept.Add(1)
	if m, ok := s.dialect.(*mysql); ok {
		err = m.commitWith(ctx, markerOf(key))
	} else {
		err = postgres{s.Branch}.commitWith(ctx, markerOf(key), s.isBlind)
	}
	if err == nil {
		s.release(true)
		return false, nil
	}
	early, isUnsent := err.(unsent)
	if isUnsent {
		err = early.error
	}
	isRefused := s.Database.markers.rollsBack(err)
	if err = s.explainCommit(ctx, err); isUnsent {
		return false, err
	}
	// An error that ends the session, such as a timeout of the whole transaction, may have come after the commit.
	cleanUp, cancel := context.WithTimeout(context.WithoutCancel(ctx), CleanUp)
	defer cancel()
	s.WasLost = !isRefused || s.rollBack(cleanUp) != nil
	s.release(!s.WasLost)
	return s.WasLost, err
}

// rollsBack reports whether a commit that has failed with err has not happened.
func (s *markerSQL) rollsBack(err error) bool {
	if number := mysqlNumber(err); number != 0 {
		return slices.Contains(s.RolledBack, strconv.Itoa(number))
	}
	return slices.ContainsFunc(s.RolledBack, func(code string) bool { return strings.HasPrefix(sqlState(err), code) })
}

func (s *Shared) explainCommit(ctx context.Context, err error) error {
	// A deferred trigger of the application can violate NOT NULL, too.
	hasNoKey := mysqlNumber(err) == myNotNull || isNullKey(err) && strings.Contains(err.Error(), forCommits.table)
	if hasNoKey || isMissing(err) || isDenial(err) {
		s.commits.current.CompareAndSwap(s.commits, nil) // The next transaction creates the table, or does without it.
	}
	switch {
	case hasNoKey:
		return forCommits.explainAge(err)
	case s.commits.haveFailed(err):
		return s.Conflict(fmt.Sprintf("%s: the session does not keep prepared statements, so the package stops using them: %v", s.Participant, err))
	}
	return s.interrupted(ctx, s.explainEnd(err))
}

func (p postgres) commitWith(ctx context.Context, marker *Marker, isBlind bool) error {
	if err := p.guardAgain(ctx); err != nil {
		return unsent{err}
	}
	unguard := "CLOSE " + p.guard()
	isPiped, err := p.commits.use(p.conn, p.key, func(pipe *pipe) error {
		insert, err := marker.insert(p.Database.markers, true)
		if err != nil {
			return unsent{err}
		}
		return pipe.commit(ctx, call{text: unguard}, insert, call{text: "COMMIT"})
	})
	if isPiped {
		return err
	}
	insert, err := marker.insert(p.Database.markers, false)
	if err != nil {
		return unsent{err}
	}
	text := unguard + "; " + insert.text + "; COMMIT"
	if isBlind {
		return p.exec(ctx, text) // Choose has found no standby server.
	}
	return commitUnwarned(ctx, p.conn, text)
}

func (m *mysql) commitWith(ctx context.Context, marker *Marker) error {
	insert, err := marker.insert(m.Database.markers, false)
	if err != nil {
		return unsent{err}
	}
	first, last := []string{insert.text, mysqlRestore, m.xa("END")}, m.xa("COMMIT")+" ONE PHASE"
	if m.hasOwnTimeout {
		first = []string{insert.text, m.xa("END")}
	}
	if m.server == "mariadb" {
		first, last = nil, compound(append(first, last)...)
	}
	if err := m.exec(ctx, first...); err != nil {
		return unsent{err}
	}
	before := m.Database.semiSync.last.Load()
	if err := execLingering(ctx, m.conn, last); err != nil {
		return err
	}
	if err = m.Database.semiSync.check(ctx, m.conn, before); err != nil && !errors.Is(err, ErrUnconfirmed) {
		// With %v, a refusal of that query does not pass for one of the commit.
		return fmt.Errorf("%w: %v", ErrUnconfirmed, err)
	}
	return err
}

// CommitReader commits a branch that has only read. If that fails, Close cleans up.
func (s *Shared) CommitReader(ctx context.Context) {
	s.busy <- struct{}{}
	defer s.Yield()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), CleanUp)
	defer cancel()
	if s.exec(ctx, "CLOSE "+postgres{s.Branch}.guard()+"; COMMIT") == nil {
		s.release(true)
	}
}
