package branch

import "context"

// A Fake takes the place of prepared transactions in a test. If it is a transport, it also replaces the cluster.
type Fake interface {
	// Take makes b the holder of its message, unless that has one.
	Take(b *Branch) (bool, error)
	// Drop is called when b is rolled back before Hold.
	Drop(b *Branch)
	// Hold keeps the work of b open, and calls end when its transaction ends.
	Hold(b *Branch, end func(commit bool) error) error
}

// unprepared is an ordinary transaction in any database, or a savepoint in the transaction of a test.
type unprepared struct{ *Branch }

func (u *unprepared) begin(ctx context.Context) error {
	if u.IsSavepoint {
		return u.exec(ctx, Outermost)
	}
	return u.conn.Begin(ctx, nil)
}

// Outermost makes the savepoint that stands for a whole transaction inside that of a test.
const Outermost = "SAVEPOINT triumvir_work"

// Ending returns the statements that end a transaction, or else the savepoint Outermost.
func Ending(isSavepoint, commit bool) []string {
	switch {
	case isSavepoint && commit:
		return []string{"RELEASE " + Outermost}
	case isSavepoint:
		return []string{"ROLLBACK TO " + Outermost, "RELEASE " + Outermost}
	case commit:
		return []string{"COMMIT"}
	}
	return []string{"ROLLBACK"}
}

func (u *unprepared) level(context.Context) (string, error) { return u.Isolation, nil }

func (u *unprepared) prepare(ctx context.Context) error {
	if u.isPostgres.Load() {
		// It fails unless a savepoint has taken the failure back.
		if err := u.exec(ctx, "SELECT 1"); err != nil {
			return err
		}
	}
	conn := u.conn
	err := u.Fake.Hold(u.Branch, func(commit bool) error {
		err := execAll(context.Background(), conn, Ending(u.IsSavepoint, commit)...)
		conn.Release(err == nil && (u.IsOwn || !u.isChanged))
		return err
	})
	if err == nil {
		u.conn = nil
	}
	return err
}

func (u *unprepared) rollBack(ctx context.Context) error {
	u.Fake.Drop(u.Branch)
	return u.exec(ctx, Ending(u.IsSavepoint, false)...)
}

func (u *unprepared) Take(context.Context) (bool, error) {
	if !u.HasOnce {
		return true, nil
	}
	return u.Fake.Take(u.Branch)
}

func (u *unprepared) Holder(context.Context) (string, error) { return "", nil }

// OuterAs calls TakeOuter for a block that needs a session of this type.
func OuterAs[S Session](ctx context.Context, b *Branch) (own S, err error) {
	session, err := (*b.TakeOuter)(ctx)
	own, fits := session.(S)
	if err == nil && !fits {
		session.Release(true)
		err = b.Refuse("the test's transaction belongs to another driver than this block's pool")
	}
	return own, err
}
