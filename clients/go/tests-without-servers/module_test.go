package tests

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// An application with old drivers.
const (
	oldModule = `module shop

go 1.27

require (
	github.com/go-sql-driver/mysql v1.7.1
	github.com/jackc/pgx/v5 v5.7.2
	golang.org/x/sync v0.1.0
	gorm.io/gorm v1.25.7
)
`
	oldProgram = `package shop

import (
	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/pgxpool"
	_ "golang.org/x/sync/errgroup"
	_ "gorm.io/gorm"
)
`
	newImports = `package shop

import (
	_ "triumvir.dev/triumvir"
	_ "triumvir.dev/triumvir/triumvirgorm"
	_ "triumvir.dev/triumvir/triumvirpgx"
	_ "triumvir.dev/triumvir/triumvirtest"
)
`
)

func TestTheModuleRaisesNoVersion(t *testing.T) {
	directory := t.TempDir()
	write := func(name, text string) { ok(t, os.WriteFile(filepath.Join(directory, name), []byte(text), 0o644)) }
	tool := func(args ...string) string {
		var complaints strings.Builder
		command := exec.Command("go", args...)
		command.Dir, command.Stderr = directory, &complaints
		output, err := command.Output()
		if err != nil {
			t.Fatal(args, err, complaints.String())
		}
		return string(output)
	}
	versions := func() string {
		tool("mod", "tidy")
		return tool("list", "-m", "go", "github.com/go-sql-driver/mysql", "github.com/jackc/pgx/v5", "golang.org/x/sync", "golang.org/x/text", "gorm.io/gorm")
	}
	write("go.mod", oldModule)
	write("old.go", oldProgram)
	before := versions()
	write("new.go", newImports)
	tool("mod", "edit", "-replace", "triumvir.dev/triumvir="+must(filepath.Abs("..")))
	equal(t, versions(), before)
}

func TestNoDriverIsForcedOnAnybody(t *testing.T) {
	equal(t, strings.Contains(string(must(os.ReadFile("../go.mod"))), "\nrequire"), false)
	equal(t, run(t, "go", "list", "-deps", "-f", "{{with .Module}}{{if not .Main}}{{.Path}}{{end}}{{end}}", "..", "../triumvirtest"), "")
}
