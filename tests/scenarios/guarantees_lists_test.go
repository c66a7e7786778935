//go:build lists

package scenarios_test

import (
	"io/fs"
	"os"
	"path"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// All tests of each guarantee exist. "make lists" runs this test.
func TestEveryGuaranteeHasATest(t *testing.T) {
	t.Parallel()
	sources := map[string]string{}
	var all []guarantee
	for _, s := range guaranteeSections {
		all = append(all, s.guarantees...)
	}
	for _, c := range guaranteeComments {
		for _, g := range c.guarantees {
			all = append(all, guarantee{g.name, g.tests})
		}
	}
	for _, g := range all {
		for _, test := range g.tests {
			dir, name := path.Split(test)
			if dir == "" {
				dir = "tests/scenarios/"
			}
			if sources[dir] == "" {
				sources[dir] = readTestSources(t, dir)
			}
			exists := strings.Contains(sources[dir], "\nfunc "+name+"(t *testing.T)")
			require.True(t, exists, "%q: there is no %s in %s", g.name, name, dir)
		}
	}
}

// readTestSources returns the text of all test files in a directory of the repository.
func readTestSources(t *testing.T, dir string) string {
	t.Helper()
	repository := os.DirFS("../..")
	files, err := fs.Glob(repository, path.Join(dir, "*_test.go"))
	require.NoError(t, err)
	var all strings.Builder
	for _, file := range files {
		text, err := fs.ReadFile(repository, file)
		require.NoError(t, err)
		all.Write(text)
	}
	return all.String()
}
