// These tests need no server and no driver, and `go test ./...` runs them.
//
// The module ../tests has links to the helpers in the files shared_*_test.go.
package tests

import (
	"fmt"
	"log/slog"
	"testing"
)

func TestMain(m *testing.M) {
	slog.SetDefault(slog.New(slog.DiscardHandler))
	m.Run()
	workers.Wait()
	fmt.Println("Left out: the tests in clients/go/tests, which need servers. Run them with `cargo xtask test --lane go`.")
}
