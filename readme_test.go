package tikvx_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// pages are the documents of the project.
var pages = []string{
	"README.md", "docs/DESIGN.md", "docs/compatibility.md", "docs/decisions/README.md", "docs/guarantees.md",
	"docs/migration.md", "docs/modelchecking.md", "docs/observability.md", "docs/operations.md", "docs/simulation.md",
}

// squeeze takes the indentation away.
func squeeze(text string) string {
	var lines []string
	for line := range strings.Lines(text) {
		lines = append(lines, strings.TrimSpace(line))
	}
	return strings.TrimSpace(strings.Join(lines, "\n"))
}

// Simulated tests that users copy fail if they test nothing.
func TestExamplesAreStrict(t *testing.T) {
	files, err := filepath.Glob("examples/*/*_test.go")
	require.NoError(t, err)
	files = append(files, "adapters/sim/simtest/example_test.go", "adapters/sim/simtest/doc.go")
	found := 0
	for _, file := range append(files, pages...) {
		text := squeeze(strings.ReplaceAll(read(t, file), "//\t", ""))
		for _, begin := range regexp.MustCompile(`simtest\.(?:Run|RunBoth|Exhaust)\(t, .*\{\n.*`).FindAllString(text, -1) {
			require.Contains(t, begin, "\nw.Strict()", file)
			found++
		}
	}
	require.Greater(t, found, 8)
}

// Links lead to files that exist, as do the paths that stand in the text.
func TestPagesLeadSomewhere(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)#]+)[^)]*\)`)
	path := regexp.MustCompile("`((?:adapters|app|cmd|core|docs|ports|tests)(?:/[^` ]*)?)`")
	for _, page := range pages {
		text := read(t, page)
		for _, to := range link.FindAllStringSubmatch(text, -1) {
			if !strings.Contains(to[1], "://") {
				exists(t, page, filepath.Join(filepath.Dir(page), to[1]))
			}
		}
		for _, to := range path.FindAllStringSubmatch(text, -1) {
			exists(t, page, to[1])
		}
	}
}

// The tests that the page of guarantees names exist.
func TestGuaranteesAreTested(t *testing.T) {
	var tests string
	for _, folder := range []string{
		"tests/client", "tests/guarantees", "tests/parity", "app", "app/audit", "examples/transfer", "adapters/sim/embed",
	} {
		files, err := filepath.Glob(folder + "/*_test.go")
		require.NoError(t, err)
		for _, file := range files {
			tests += read(t, file)
		}
	}
	named := regexp.MustCompile("`(Test[A-Z]\\w+)`").FindAllStringSubmatch(read(t, "docs/guarantees.md"), -1)
	require.Greater(t, len(named), 10)
	for _, name := range named {
		require.True(t, strings.Contains(tests, "func "+name[1]+"(t *testing.T)"), name[1])
	}
}

func exists(t *testing.T, page, path string) {
	t.Helper()
	_, err := os.Stat(filepath.FromSlash(path))
	require.NoError(t, err, page)
}

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	return string(text)
}

// README says which Go version the module needs, shows commands that exist, and how long each takes.
func TestFirstHour(t *testing.T) {
	readme, makefile := read(t, "README.md"), read(t, "Makefile")
	version := regexp.MustCompile(`(?m)^go (\S+)$`).FindStringSubmatch(read(t, "go.mod"))
	require.NotNil(t, version)
	require.Contains(t, readme, "It needs Go "+version[1]+" or newer")
	intro, _, _ := strings.Cut(readme, "\n## ")
	require.Regexp(t, `\nmake demo .*\nmake test `, intro, "the first screen has the commands for a fresh clone")
	require.Contains(t, readme, "\ngo install ./cmd/tikvx ")
	require.Contains(t, readme, "\ngo mod edit -replace github.com/tikvx/tikvx=")
	require.Contains(t, readme, "`go get github.com/tikvx/tikvx`")
	rows := regexp.MustCompile("(?m)^\\| `make (\\w+)[^`]*` \\| [^|]+ \\| ([^|]*)\\|$").FindAllStringSubmatch(readme, -1)
	require.Greater(t, len(rows), 4)
	for _, row := range rows {
		require.Contains(t, makefile, "\n"+row[1]+": ", row[0])
		require.NotEmpty(t, strings.TrimSpace(row[2]), row[0])
	}
	for _, target := range []string{"demo", "test"} {
		recipe := regexp.MustCompile(`\n` + target + `: .*\n(?:\t@mkdir .*\n)?\t(.*)`).FindStringSubmatch(makefile)
		require.NotNil(t, recipe, target)
		require.Regexp(t, `^@echo "`+target+`: compiling`, recipe[1], "it says what it does before it takes time")
	}
}
