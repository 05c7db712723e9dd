package tests

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// A package imports only those of earlier layers. The compiler keeps applications out of the internal ones.
var layers = [][]string{
	{"internal/jsontext", "internal/sqltext", "internal/sqlwatch", "internal/tasks", "internal/tuning"},
	{"internal/cluster", "internal/sqlproxy"},
	{"internal/branch", "internal/worker"},
	{"internal/ledger", "internal/pools"},
	{"."},
	{"triumvirpgx/internal/pgxconn"},
	{"triumvirgorm", "triumvirpgx", "triumvirtest"},
}

func layerOf(directory string) int {
	return slices.IndexFunc(layers, func(layer []string) bool { return slices.Contains(layer, directory) })
}

func TestTheLayers(t *testing.T) {
	ok(t, fs.WalkDir(os.DirFS(".."), ".", func(file string, _ fs.DirEntry, err error) error {
		if strings.HasPrefix(file, "tests") || path.Ext(file) != ".go" {
			return err
		}
		own := layerOf(path.Dir(file))
		if own < 0 {
			t.Errorf("%s is in no layer", file)
		}
		for _, spec := range must(parser.ParseFile(token.NewFileSet(), "../"+file, nil, parser.ImportsOnly)).Imports {
			below, isOurs := strings.CutPrefix(must(strconv.Unquote(spec.Path.Value)), "triumvir.dev/triumvir")
			if isOurs && layerOf(path.Join(".", below)) >= own {
				t.Errorf("%s must not import %s", file, spec.Path.Value)
			}
		}
		return err
	}))
}
