package branch

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
)

// An origin is where a statement comes from.
type origin struct {
	strand *Strand
	via    *Point // whose handle it has used
}

func originOf(ctx context.Context, via *Point) origin {
	if via != nil {
		return origin{cmp.Or(strandOf(ctx), via.strand), via}
	}
	return origin{strand: strandOf(ctx)}
}

// hasEnded reports whether its handle is committed or rolled back.
func (o origin) hasEnded() bool { return o.via != nil && (o.via.isDone || o.via.hasEnded()) }

func (o origin) isVia(point *Point) bool {
	return o.via == point || o.via != nil && o.via.isVia(point)
}

type pointKind int

const (
	ofHandle pointKind = iota // a library's transaction
	ofBlock                   // a block with the option
	ofBegin                   // the statement BEGIN
	ofName                    // the statement SAVEPOINT
)

// A Point is a savepoint in a shared branch.
type Point struct {
	origin
	kind pointKind
	name string // the application's
	born int64

	expiry   <-chan struct{} // if it is closed, database/sql rolls back in a goroutine, for which nobody can wait
	settings []setting

	isMixed        bool // whether others have used the branch since
	isDone         bool // it stays in the server until all later ones are done, too
	wasUnguarded   bool
	mayHaveWritten bool
}

func (p *Point) label() string { return fmt.Sprint("triumvir_", p.born) }

func (p *Point) isExpired() bool {
	select {
	case <-p.expiry:
		return true
	default:
		return false
	}
}

// covers reports whether the application expects that a rollback to the savepoint undoes such a statement.
func (p *Point) covers(from origin) bool {
	if p.kind == ofHandle {
		return from.isVia(p)
	}
	return p.coversStrand(from.strand) && (p.via == nil || from.isVia(p.via))
}

func (p *Point) coversStrand(strand *Strand) bool {
	for ; strand != p.strand; strand = strand.parent {
		if strand == nil || strand.born < p.born {
			return false
		}
	}
	return true
}

// NoteStart notes that the caller has added the start of a saga to the transaction.
func (s *Shared) NoteStart(ctx context.Context) { s.starts.Store(strandOf(ctx), ticks.Add(1)) }

func (s *Shared) hasStartIn(point *Point) bool {
	for strand, tick := range s.starts.Range {
		if tick.(int64) > point.born && point.coversStrand(strand.(*Strand)) {
			return true
		}
	}
	return false
}

// Begin makes the savepoint for a library's transaction.
func (s *Shared) Begin(ctx context.Context, via *Point, expiry <-chan struct{}) (*Point, error) {
	point := &Point{origin: originOf(ctx, via), expiry: expiry}
	return point, s.Use(ctx, func() error { return s.open(ctx, point) })
}

// BeginBlock makes the savepoint of a block. ctx has that block's new strand.
func (s *Shared) BeginBlock(ctx context.Context) (*Point, error) {
	point := &Point{origin: originOf(ctx, nil), kind: ofBlock}
	point.strand.saves = s
	return point, s.Use(ctx, func() error { return s.open(ctx, point) })
}

// IsSpread reports whether the savepoint's block has used another database.
func (p *Point) IsSpread() bool { return p.strand.isSpread.Load() }

// End releases a savepoint, or rolls back to it.
func (s *Shared) End(point *Point, keep bool) error {
	if !keep && (point.isExpired() || s.isSpoiled.Load()) {
		return nil // The next use rolls back, or the end of the transaction.
	}
	return s.Use(context.Background(), func() error { return s.endInTime(point, keep) })
}

func (s *Shared) endInTime(point *Point, keep bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), savepointTimeout)
	defer cancel()
	return s.end(ctx, point, keep)
}

// expire rolls back the inner transactions whose contexts have ended.
func (s *Shared) expire() error {
	for _, point := range slices.Backward(s.points) {
		if !point.isDone && point.isExpired() {
			if err := s.endInTime(point, false); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Shared) open(ctx context.Context, point *Point) error {
	if point.hasEnded() {
		return sql.ErrTxDone
	}
	if err := s.touch(point.origin); err != nil {
		return err
	}
	point.born, point.wasUnguarded = ticks.Add(1), s.isUnguarded
	s.points = append(s.points, point)
	return s.control(ctx, "SAVEPOINT ", point)
}

// find returns the savepoint that a statement names, or that of its BEGIN.
func (s *Shared) find(from origin, name string) *Point {
	for _, point := range slices.Backward(s.points) {
		isMeant := point.kind == ofName && point.covers(from) || point.kind == ofBegin && point.origin == from
		if isMeant && point.name == name && !point.isDone {
			return point
		}
	}
	return nil
}

func (s *Shared) end(ctx context.Context, point *Point, keep bool) (err error) {
	switch {
	case point.isDone:
		return sql.ErrTxDone
	case keep:
		if err = s.failed(); err == nil {
			err = s.restore(ctx, point)
		}
	default:
		err = s.rollBackTo(ctx, point)
	}
	if err != nil {
		return err
	}
	point.isDone = true
	for _, later := range s.points[slices.Index(s.points, point):] {
		later.isDone = later.isDone || later.kind == ofName && point.covers(later.origin)
	}
	// RELEASE also ends all later savepoints.
	left := len(s.points)
	for left > 0 && s.points[left-1].isDone {
		left--
	}
	if left < len(s.points) {
		point, s.points = s.points[left], s.points[:left]
		return s.control(ctx, "RELEASE SAVEPOINT ", point)
	}
	return nil
}

func (s *Shared) rollBackTo(ctx context.Context, point *Point) error {
	if point.isMixed {
		return s.Fail(errors.Join(s.named(mixed), s.failure))
	}
	// Code that only reads often ends with a deferred Rollback.
	if point.mayHaveWritten && s.hasStartIn(point) {
		// This rollback and later ones report nothing, because pgx would put that in place of the application's error.
		s.Fail(errors.Join(s.named(started), s.failure))
		s.isSpoiled.Store(true)
	}
	if err := s.control(ctx, "ROLLBACK TO SAVEPOINT ", point); err != nil {
		return err
	}
	left := slices.Index(s.points, point) + 1
	for _, later := range s.points[left:] {
		later.isDone = true
	}
	s.points, s.failure, s.isUnguarded = s.points[:left], nil, point.wasUnguarded
	return nil
}

func (s *Shared) control(ctx context.Context, verb string, point *Point) error {
	later, cancel := Outlasting(ctx)
	defer cancel()
	switch err := s.exec(later, verb+point.label()); {
	case err == nil:
		return nil
	case s.failure == nil:
		return s.Fail(s.interrupted(ctx, err))
	case s.wasInterrupted.Load():
		return s.Fail(fmt.Errorf("%w: %w", s.named(cutOff), s.failure))
	}
	// The statement's failure has taken the savepoint with it, and decides about a retry.
	return s.Fail(fmt.Errorf("%w: %w", s.named("a statement has failed, and so has the rollback to its savepoint"), s.failure))
}
