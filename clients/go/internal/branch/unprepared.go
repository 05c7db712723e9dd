package branch

import "context"

// A Ledger takes the place of prepared transactions in a test.
type Ledger interface {
	// Take makes b the holder of its message, unless that has one.
	Take(b *Branch) (bool, error)
	// Drop is called when b is rolled back before Hold.
	Drop(b *Branch)
	// Hold keeps the work of b open, and calls end when its transaction ends.
	Hold(b *Branch, end func(commit bool) error) error
}

// unprepared is a savepoint in the transaction of a test, in any database.
type unprepared struct{ *Branch }

func (u *unprepared) begin(ctx context.Context) error { return u.exec(ctx, Outermost) }

// Outermost makes the savepoint that stands for a whole transaction inside that of a test.
const Outermost = "SAVEPOINT triumvir_work"

// Ending returns the statements that end the savepoint Outermost.
func Ending(commit bool) []string {
	if commit {
		return []string{"RELEASE " + Outermost}
	}
	return []string{"ROLLBACK TO " + Outermost, "RELEASE " + Outermost}
}

func (u *unprepared) level(context.Context) (string, error) { return u.Isolation, nil }

func (u *unprepared) prepare(context.Context) error {
	conn := u.conn
	err := u.Ledger.Hold(u.Branch, func(commit bool) error {
		err := execAll(context.Background(), conn, Ending(commit)...)
		conn.Release(err == nil)
		return err
	})
	if err == nil {
		u.conn = nil
	}
	return err
}

func (u *unprepared) rollBack(ctx context.Context) error {
	u.Ledger.Drop(u.Branch)
	return u.exec(ctx, Ending(false)...)
}

func (u *unprepared) Take(context.Context) (bool, error) {
	if !u.HasOnce {
		return true, nil
	}
	return u.Ledger.Take(u.Branch)
}

func (u *unprepared) Holder(context.Context) (string, error) { return "", nil }
