package api

import (
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var write = flag.Bool("write", false, "add to the lists what is exported now, for a release")

// list is a file of released names, with the packages that export them.
type list struct {
	file, module, dir, tags string
	promised, lenders       []string
}

func TestReleasedNamesStay(t *testing.T) {
	for _, l := range []list{
		{"api.txt", module, "../../..", "", promised, lenders},
		{"clientgo.txt", clientgo, "../../../clientgo", "", promisedOfClientgo, nil},
		{"clientgo-valueentry.txt", clientgo, "../../../clientgo", "valueentry", promisedOfClientgo, nil},
	} {
		t.Run(l.file, l.compare)
	}
}

func (l list) compare(t *testing.T) {
	text, err := os.ReadFile(l.file)
	require.NoError(t, err)
	released := strings.Split(strings.TrimSpace(string(text)), "\n")
	packages, err := load(l.dir, l.tags, slices.Concat(l.promised, l.lenders))
	require.NoError(t, err)
	for _, line := range missing(released, exports(l.module, packages, released)) {
		t.Error(line)
	}
	if *write && !t.Failed() {
		lines := append(released, exports(l.module, packages[:len(l.promised)], released)...)
		slices.Sort(lines)
		require.NoError(t, os.WriteFile(l.file, []byte(strings.Join(slices.Compact(lines), "\n")+"\n"), 0o644))
	}
}

// What counts as a change, shown on one small package.
func TestChanges(t *testing.T) {
	const old = `
		const Limit = 5
		type T struct { A int }
		func (*T) Reset() {}
		type Sink interface { Post(int) }
		func Open(name string) (*T, error) { return nil, nil }`
	released := exports(module, []*types.Package{check(t, old)}, nil)
	for name, c := range map[string]struct{ from, to, finds string }{
		"nothing":                      {"", "", ""},
		"more":                         {"A int", "A int; B string", ""},
		"a method of the value":        {"(*T) Reset", "(T) Reset", ""},
		"a type behind an alias":       {"type T struct { A int }", "type T = U; type U struct { A int }", ""},
		"another name for a parameter": {"name string", "path string", ""},
		"a field that is gone":         {"A int", "B int", "gone:    pkg p, type T struct, A int"},
		"another type of a field":      {"A int", "A uint", "changed: pkg p, type T struct, A int"},
		"another value":                {"= 5", "= 6", "changed: pkg p, const Limit = 5"},
		"another result": {
			"(*T, error) { return nil, nil }", "*T { return nil }", "changed: pkg p, func Open(string) (*p.T, error)",
		},
		"a type that is not comparable": {"A int", "A int; b []int", "gone:    pkg p, type T comparable"},
		"one more method to implement":  {"Post(int)", "Post(int); Close()", "changed: pkg p, type Sink interface { Post }"},
	} {
		t.Run(name, func(t *testing.T) {
			now := exports(module, []*types.Package{check(t, strings.Replace(old, c.from, c.to, 1))}, released)
			found := missing(released, now)
			if c.finds == "" {
				require.Empty(t, found)
				return
			}
			require.Len(t, found, 1)
			line, _, _ := strings.Cut(found[0], "\n")
			require.Equal(t, c.finds, line)
		})
	}
}

func check(t *testing.T, source string) *types.Package {
	t.Helper()
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "p.go", "package p\n"+source, 0)
	require.NoError(t, err)
	p, err := new(types.Config).Check("p", files, []*ast.File{file}, nil)
	require.NoError(t, err)
	return p
}
