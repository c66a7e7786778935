package manual_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/tests/tools/manual"
)

// TestMain lets the tests name files by their paths in the repository.
func TestMain(m *testing.M) {
	if err := os.Chdir("../../.."); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// The README's list of pages links to every page.
func TestReadmeListsEveryPage(t *testing.T) {
	pages, err := manual.Pages(os.DirFS("."))
	require.NoError(t, err)
	require.Equal(t, "README.md", pages[0])
	_, list, _ := strings.Cut(readFile(t, "README.md"), "\n## Documentation\n")
	for _, page := range pages[1:] {
		require.Contains(t, list, "]("+page+")")
	}
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	return string(text)
}

// The README states the required Go version and shows only commands that exist. The tutorial sets up a module.
// CONTRIBUTING.md gives the duration of each make target that it lists.
func TestReadmeSetupMatchesRepository(t *testing.T) {
	readme, makefile := readFile(t, "README.md"), readFile(t, "Makefile")
	version := regexp.MustCompile(`(?m)^go (\S+)$`).FindStringSubmatch(readFile(t, "go.mod"))
	require.NotNil(t, version)
	require.Contains(t, readme, "It needs Go "+version[1]+" or newer")
	intro, _, _ := strings.Cut(readme, "\n## ")
	require.Regexp(t, `\nmake demo .*\nmake test `, intro, "the first screen has the commands for a fresh clone")
	tutorial := readFile(t, "docs/tutorial.md")
	require.Contains(t, tutorial, "\ngo install ./cmd/tikvx ")
	require.Contains(t, tutorial, "\ngo mod edit -replace github.com/tikvx/tikvx=")
	require.Contains(t, readme, "`go get github.com/tikvx/tikvx`")
	targetRow := regexp.MustCompile("(?m)^\\| `make ([\\w-]+)[^`]*` \\| [^|]+ \\| ([^|]*)\\|$")
	rows := targetRow.FindAllStringSubmatch(readFile(t, "CONTRIBUTING.md"), -1)
	require.Greater(t, len(rows), 4)
	for _, row := range rows {
		require.Contains(t, makefile, "\n"+row[1]+": ", row[0])
		require.NotEmpty(t, strings.TrimSpace(row[2]), row[0])
	}
	for _, target := range []string{"demo", "test"} {
		recipe := regexp.MustCompile(`\n` + target + `: .*\n(?:\t@mkdir .*\n)?\t(.*)`).FindStringSubmatch(makefile)
		require.NotNil(t, recipe, target)
		require.Regexp(t, `^@echo "`+target+`: compiling`, recipe[1], "it prints a message before the slow step")
	}
}
