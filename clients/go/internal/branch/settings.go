package branch

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"triumvir.dev/triumvir/internal/sqltext"
)

// A setting is what an inner transaction has found before its SET LOCAL. The release of a savepoint would keep the new
// value, so that later statements would run under its role or its tenant.
type setting struct{ name, former string }

// isTransaction reports whether the application takes the savepoint for a whole transaction.
func (p *Point) isTransaction() bool { return p.kind == ofBegin || p.kind == ofHandle && p.via == nil }

// checkSettings refuses a statement that would get the settings of somebody else's inner transaction.
func (s *Shared) checkSettings(from origin) error {
	for _, point := range s.points {
		if !point.isDone && len(point.settings) > 0 && !point.covers(from) {
			return s.Refuse(fmt.Sprintf(foreignSetting, point.settings[0].name))
		}
	}
	return nil
}

// remember calls send for a statement that may change settings.
func (s *Shared) remember(ctx context.Context, from origin, statement string, args []any, send func() error) error {
	names, setsSession := sqltext.Settings(statement, args)
	s.isChanged = s.isChanged || setsSession
	var owner *Point
	for _, point := range s.points {
		if !point.isDone && point.isTransaction() && point.covers(from) {
			owner = point
		}
	}
	if owner == nil {
		return send()
	}
	settings := owner.settings
	for _, name := range names {
		if slices.ContainsFunc(settings, func(known setting) bool { return known.name == name }) {
			continue
		}
		// The branch in a test's transaction does not know its server.
		if former, err := s.show(ctx, name); err == nil {
			settings = append(settings, setting{name, former})
		} else if mysqlNumber(err) == 0 {
			return err
		}
	}
	err := send()
	if err == nil {
		owner.settings = settings
	}
	return err
}

// show returns "" for a setting that the session does not know yet. That is also its value after a transaction.
func (s *Shared) show(ctx context.Context, name string) (string, error) {
	ctx, cancel := Outlasting(ctx)
	defer cancel()
	if !s.isUnguarded {
		return s.conn.Ask(ctx, "SELECT current_setting('"+name+"', true)")
	}
	// A LOCK TABLE may follow, and SHOW takes no snapshot.
	if err := s.exec(ctx, "SAVEPOINT triumvir_show"); err != nil {
		return "", err
	}
	value, err := s.conn.Ask(ctx, `SHOW "`+name+`"`)
	if sqlState(err) == "42704" {
		err = nil
	}
	return value, cmp.Or(err, s.exec(ctx, "ROLLBACK TO triumvir_show; RELEASE triumvir_show"))
}

// restore ends the settings of an inner transaction that commits.
func (s *Shared) restore(ctx context.Context, point *Point) error {
	if len(point.settings) == 0 {
		return nil
	}
	var statements []string
	for _, old := range slices.Backward(point.settings) {
		statements = append(statements, fmt.Sprintf("SELECT set_config('%s', %s, true)", old.name, literal(old.former)))
	}
	// The rollback to a later savepoint would bring them back.
	for _, later := range s.points[slices.Index(s.points, point)+1:] {
		later.isMixed = true
	}
	s.isPinned = true
	if err := cmp.Or(s.exec(ctx, strings.Join(statements, "; ")), postgres{s.Branch}.guardAgain(ctx)); err != nil {
		return s.Fail(err)
	}
	return nil
}
