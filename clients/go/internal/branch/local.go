package branch

import (
	"context"
	"database/sql/driver"
)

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
type local struct {
	*Branch
	tx driver.Tx
}

func (l *local) begin(ctx context.Context) (err error) {
	// Drivers watch this context until the commit.
	l.tx, err = l.conn.BeginLocal(context.WithoutCancel(ctx))
	return err
}

func (l *local) prepare(ctx context.Context) error {
	if l.isPostgres.Load() {
		// It fails unless a savepoint has taken the failure back.
		if err := l.exec(ctx, "SELECT 1"); err != nil {
			return err
		}
	}
	conn := l.conn
	err := l.Fake.Hold(l.Branch, func(commit bool) (err error) {
		defer func() { conn.Release(err == nil) }()
		if commit {
			return l.tx.Commit()
		}
		return l.tx.Rollback()
	})
	if err == nil {
		l.conn = nil
	}
	return err
}

func (l *local) rollBack(context.Context) error {
	l.Fake.Drop(l.Branch)
	if l.tx == nil {
		return driver.ErrBadConn
	}
	return l.tx.Rollback()
}

func (l *local) Take(context.Context) (bool, error) {
	if !l.HasOnce {
		return true, nil
	}
	return l.Fake.Take(l.Branch)
}

func (l *local) Holder(context.Context) (string, error) { return "", nil }
