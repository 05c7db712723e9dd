// These tests need no server and no driver, and `go test ./...` runs them. Their build constraint lets them use a newer
// standard library than the module does.
//
// The module ../tests has links to the files shared_*_test.go, and also runs their tests with a real cluster.
package tests

import (
	"fmt"
	"log/slog"
	"testing"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirtest"
)

func TestMain(m *testing.M) {
	slog.SetDefault(slog.New(slog.DiscardHandler))
	m.Run()
	workers.Wait()
	fmt.Println("Left out: the tests in clients/go/tests, which need servers. Run them with `cargo xtask test --lane go`.")
}

var outbox triumvir.Outbox

// A shop has no databases here.
type shop struct {
	*triumvir.Client
	t *testing.T
}

func (*shop) config() triumvir.Config { return triumvir.Config{} }

// inBothWorldsOnce has only the fake here.
func inBothWorldsOnce(t *testing.T, test func(*testing.T, world)) {
	t.Parallel()
	t.Run("fake", func(t *testing.T) {
		fake := triumvirtest.NewFake(t)
		test(t, world{&shop{fake.Client, t}, limited(t), fake})
	})
}
