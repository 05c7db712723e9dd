package tests

import (
	"database/sql"
	"regexp"
	"sync/atomic"
	"testing"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/libraries"
)

func TestTheIdentityIsCheckedWithoutTheRightToTheServersIdentifier(t *testing.T) {
	onlyWithPostgres(t)
	const right = "execute on function pg_control_system"
	for _, name := range databases {
		admin := must(sql.Open("postgres", dsn(name)+" user=postgres"))
		defer admin.Close()
		must(admin.Exec("grant " + right + " to app; revoke " + right + " from public; grant insert on t to narrow"))
		defer func() { must(admin.Exec("grant " + right + " to public; revoke insert on t from narrow")) }()
	}
	for _, library := range libraries.All {
		t.Run(library.Name, func(t *testing.T) {
			var isUpgraded atomic.Bool
			r := newRow()
			writer := func(database string) func() error {
				orders, config := ordersWith(t, library, dsn(database)+" user=narrow")
				own := throughGateway(t, config, func(p passage) (int, string) {
					status, body := p.forward()
					if !isUpgraded.Load() {
						const older = `"query": "SELECT system_identifier::text FROM pg_control_system()"`
						body = regexp.MustCompile(`"query": ?"[^"]*"`).ReplaceAllString(body, older)
					}
					return status, body
				})
				return func() error {
					return own.Transact(t.Context(), func(ctx Context, _ *Transaction) error { return orders.Exec(ctx, r.insert()) })
				}
			}
			write := writer("orders")
			fails(t, write(), triumvir.ErrNotPrepared, "orders: this user may not check")
			isUpgraded.Store(true)
			fails(t, writer("stock")(), triumvir.ErrNotPrepared, "another database")
			r.isIn(t)
			ok(t, write())
			r.isIn(t, "orders")
		})
	}
}
