package branch

import (
	"cmp"
	"context"
)

// lentKey marks the context of a function that holds the connection of a branch.
type lentKey struct{ of *Shared }

// Lend is [Shared.Run] for a function of the application that sends statements unseen.
func (s *Shared) Lend(ctx context.Context, via *Point, use func(context.Context) error) error {
	return s.Run(ctx, via, "", nil, func() (err error) {
		// The function may change any setting, and may keep the connection.
		s.wasLent, s.isChanged, s.hasSet = true, true, true
		defer func() {
			failure := s.checkOpen(ctx)
			err = cmp.Or(s.Leak(), err, failure)
		}()
		return use(context.WithValue(ctx, lentKey{s}, true))
	})
}

// checkOpen fails if the transaction has failed or ended, or if a result is still open.
func (s *Shared) checkOpen(ctx context.Context) error {
	ctx, cancel := Outlasting(ctx)
	defer cancel()
	probe := []string{"SAVEPOINT triumvir_probe", "RELEASE SAVEPOINT triumvir_probe"}
	if s.Kind == "postgres" {
		probe = []string{"MOVE 0 IN " + postgres{s.Branch}.guard()} // It also notices a transaction that was begun again.
	}
	err := s.exec(ctx, probe...)
	if sqlState(err) == "25P01" {
		return s.foundEnded()
	}
	return s.explainEnd(err)
}
