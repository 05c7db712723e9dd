package branch

import (
	"cmp"
	"context"
	"fmt"
	"slices"
)

// Choose follows Seal. It reports whether these branches can commit without the cluster, and returns their writer, if
// they have one.
func Choose(ctx context.Context, branches []*Shared) (writer *Shared, isAlone bool, err error) {
	if slices.ContainsFunc(branches, func(s *Shared) bool { return !s.HasBegunAlone() }) {
		return nil, false, nil
	}
	writers := slices.DeleteFunc(slices.Clone(branches), func(s *Shared) bool { return !s.isKnownWriter() })
	for _, s := range branches {
		if len(writers) < 2 && !s.isKnownWriter() {
			if hasOnlyRead, err := s.hasOnlyRead(ctx); err != nil {
				return nil, false, err
			} else if !hasOnlyRead {
				writers = append(writers, s)
			}
		}
	}
	if len(writers) != 1 {
		return nil, len(writers) == 0, nil
	}
	isAlone, err = writers[0].canCommitAlone(ctx)
	return writers[0], isAlone && err == nil, err
}

func (s *Shared) isKnownWriter() bool { return s.Kind != "postgres" || s.hasWritten || s.HasOnce }

func (s *Shared) hasOnlyRead(ctx context.Context) (bool, error) {
	// MOVE fails without the guard. After a rollback that nobody has seen, the branch would pass for a reader.
	return s.holds(ctx, "MOVE 0 IN "+postgres{s.Branch}.guard()+"; "+s.Database.markers.HasOnlyRead)
}

func (s *Shared) canCommitAlone(ctx context.Context) (bool, error) {
	if m, ok := s.dialect.(*mysql); ok && m.hasBinaryLog {
		if !s.commits.hasMetBinaryLog.Swap(true) {
			s.commits.Log().WarnContext(ctx, "triumvir: transactions go through the cluster, because this MariaDB has a binary log",
				"database", s.commits.Name)
		}
		return false, nil
	}
	if s.commits.lack != nil {
		s.commits.warnOfLack(ctx)
		return false, nil
	}
	if s.Kind != "postgres" {
		return true, nil
	}
	// A read-only transaction at SERIALIZABLE counts as a writer. It can be prepared, but cannot have a marker.
	if s.hasSet || !s.isKnownWriter() {
		markers := s.Database.markers
		query, err := markers.fill(values{"name": fmt.Sprintf("%x", markers.fullName)}, quoted, markers.MayInsert)
		if err != nil {
			return false, err
		}
		if may, err := s.holds(ctx, query[0]); !may {
			return false, err
		}
	}
	if s.isBlind = !s.commits.has(s.key) && hidesWarnings(s.Session); s.isBlind {
		hasStandby, err := s.holds(ctx, s.Database.markers.HasStandby)
		return !hasStandby, err
	}
	return true, nil
}

// holds reports whether a query for PostgreSQL returns a row.
func (s *Shared) holds(ctx context.Context, query string) (holds bool, err error) {
	s.busy <- struct{}{}
	defer s.Yield()
	p := postgres{s.Branch}
	if err = p.guardAgain(ctx); err == nil {
		holds, err = p.hasRow(ctx, query)
	}
	return holds, s.interrupted(ctx, s.explainEnd(err))
}

// CatchUp follows Seal, if a branch that has begun alone is to be prepared. The database is what the cluster says.
func (s *Shared) CatchUp(ctx context.Context, database *Database) error {
	s.busy <- struct{}{}
	defer s.Yield()
	if s.Kind != database.Kind {
		s.Kind = database.Kind
		return s.wrongDriver()
	}
	s.Database = database
	if m, ok := s.dialect.(*mysql); ok {
		return s.interrupted(ctx, m.recognize(ctx))
	}
	p := postgres{s.Branch}
	return s.interrupted(ctx, s.identify(ctx, func(ctx context.Context, query string) (string, error) {
		if err := p.exec(ctx, "SAVEPOINT triumvir_identity"); err != nil {
			return "", err
		}
		found, err := p.askIdentity(ctx, query)
		return found, cmp.Or(err, p.exec(ctx, "ROLLBACK TO triumvir_identity; RELEASE triumvir_identity"))
	}))
}
