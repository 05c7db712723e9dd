package branch

import (
	"context"
	"strings"
)

// A Session is a connection of a driver. The root package documents it as Conn.
type Session interface {
	Exec(ctx context.Context, statement string) (int64, error)
	Ask(ctx context.Context, statement string) (string, error)
	Key() any
	Release(keep bool)
}

// Plain is a [Conn] that needs no more than a Session.
type Plain struct {
	Session
	Take func(context.Context) (Session, error)

	branch *Branch
}

func (p *Plain) Acquire(ctx context.Context, b *Branch) (err error) {
	p.branch = b
	p.Session, err = p.Take(ctx)
	return err
}

func (p *Plain) session() Session { return p.Session }

func (p *Plain) Begin(ctx context.Context, first []string) error {
	if first == nil {
		_, err := p.Exec(ctx, "BEGIN")
		return err
	}
	rows, err := execDetached(ctx, p, "BEGIN; "+strings.Join(first, "; ")+ifNew, false)
	if err == nil && rows == 0 {
		// Its work would be somebody else's.
		return p.branch.named(AlreadyOpen)
	}
	return err
}

// Work is not called: the statements come through [Shared.Run].
func (p *Plain) Work(context.Context) error { return nil }
