package verdict_test

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// markup matches the targets of links, and the marks of comments, code and emphasis.
var markup = regexp.MustCompile("\\]\\([^)]*\\)|//|[][`*]")

func TestEachPromiseIsAQuotation(t *testing.T) {
	var sources string
	for _, pattern := range []string{
		"docs/*.md", "docs/internals/simulator.md", "app/*.go", "app/*/*.go", "ports/*.go", "tests/simrun/*/doc.go",
	} {
		files, err := filepath.Glob(filepath.Join("../../..", pattern))
		require.NoError(t, err)
		for _, file := range files {
			if text, err := os.ReadFile(file); !strings.HasSuffix(file, "_test.go") {
				require.NoError(t, err)
				sources += strings.Join(strings.Fields(markup.ReplaceAllString(string(text), "")), " ")
			}
		}
	}
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "promise.go", nil, 0)
	require.NoError(t, err)
	pkg, err := new(types.Config).Check("verdict", files, []*ast.File{file}, nil)
	require.NoError(t, err)
	require.NotNil(t, pkg.Scope().Lookup("Liveness"))
	for _, name := range pkg.Scope().Names() {
		if c, ok := pkg.Scope().Lookup(name).(*types.Const); ok && !strings.Contains(sources, constant.StringVal(c.Val())) {
			t.Errorf("no page or comment has the promise %s: %v", name, c.Val())
		}
	}
}

func TestOnlyAClearlyHigherRateIsExcessive(t *testing.T) {
	baseline, err := verdict.ParseRates("common runs=5000 slow=500\nrare runs=5000\nuncertain runs=100\n")
	require.NoError(t, err)
	for _, c := range []struct {
		scenario     string
		runs, lapses int
		excessive    bool
	}{
		{"common", 1000, 150, false}, {"common", 1000, 250, true}, {"common", 5, 5, false}, {"common", 50, 30, true},
		{"rare", 50, 2, false}, {"rare", 50, 4, true}, {"rare", 20_000, 40, false}, {"rare", 1000, 12, true},
		{"uncertain", 20_000, 200, false}, {"uncertain", 20, 20, true}, {"unrecorded", 20, 20, false},
	} {
		rates, twice := verdict.Rates{}, []verdict.Lapse{{Cost: verdict.Slow}, {Cost: verdict.Slow}}
		for seed := range c.runs {
			if seed == c.lapses {
				twice = nil
			}
			rates.Add(c.scenario, uint64(seed), twice)
		}
		require.Equal(t, c.excessive, len(rates.Excess(baseline)) > 0, "%+v", c)
		again, err := verdict.ParseRates(rates.String())
		require.NoError(t, err)
		require.Equal(t, rates.String(), again.String())
	}
	_, err = verdict.ParseRates("common runs=many\n")
	require.Error(t, err)
}
