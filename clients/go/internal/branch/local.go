package branch

import "context"

// A Fake is a transport that takes the place of the cluster, and of prepared transactions.
type Fake interface {
	// Take makes b the holder of its message, unless that has one.
	Take(b *Branch) (bool, error)
	// Drop is called when b is rolled back before Hold.
	Drop(b *Branch)
	// Hold keeps the work of b open, and calls end when its transaction ends.
	Hold(b *Branch, end func(commit bool) error) error
}

// local is an ordinary transaction in any database.
type local struct{ *Branch }

func (l *local) begin(ctx context.Context) error { return l.conn.Begin(ctx, nil) }

func (l *local) level(context.Context) (string, error) { return l.Isolation, nil }

func (l *local) prepare(ctx context.Context) error {
	if l.isPostgres.Load() {
		// It fails unless a savepoint has taken the failure back.
		if err := l.exec(ctx, "SELECT 1"); err != nil {
			return err
		}
	}
	conn := l.conn
	err := l.Fake.Hold(l.Branch, func(commit bool) (err error) {
		statement := "ROLLBACK"
		if commit {
			statement = "COMMIT"
		}
		_, err = conn.Exec(context.Background(), statement)
		conn.Release(err == nil && (l.IsOwn || !l.isChanged))
		return err
	})
	if err == nil {
		l.conn = nil
	}
	return err
}

func (l *local) rollBack(ctx context.Context) error {
	l.Fake.Drop(l.Branch)
	return l.exec(ctx, "ROLLBACK")
}

func (l *local) Take(context.Context) (bool, error) {
	if !l.HasOnce {
		return true, nil
	}
	return l.Fake.Take(l.Branch)
}

func (l *local) Holder(context.Context) (string, error) { return "", nil }
