package tests

import (
	"log/slog"
	"regexp"
	"strings"
	"testing"
)

func TestADeniedIdentityIsReportedOnce(t *testing.T) {
	var log strings.Builder
	s := plainShop(t)
	config := s.config()
	config.Logger = slog.New(slog.NewTextHandler(&log, nil))
	denied := either("SELECT rolname::text FROM pg_authid", "SELECT user FROM mysql.user")
	own := throughGateway(t, config, func(p passage) (int, string) {
		status, body := p.forward()
		return status, regexp.MustCompile(`"query": ?"[^"]*"`).ReplaceAllString(body, `"query": "`+denied+`"`)
	})
	for range 2 {
		r := newRow()
		ok(t, own.Transact(t.Context(), s.order(r, nil)))
		r.isEverywhere(t)
	}
	equal(t, strings.Count(log.String(), "may not check"), len(databases))
}
