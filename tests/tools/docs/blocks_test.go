package main

import (
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestCodeInPagesComesFromTestedSources(t *testing.T) {
	packages, err := checkCodeBlocks("../../..")
	require.NoError(t, err)
	require.Subset(t, packages, []string{"./adapters/debug", "./adapters/otel", "./examples/counter"})
	require.NotContains(t, packages, "./clientgo", "it belongs to another module")
}

func TestBlockMustAppearInCodeThatRuns(t *testing.T) {
	const examples = `package p_test

func ExampleCompiled() {
	compiled()
	both()
}

func ExampleRun() {
	if run() {
		both()
	}
	// Output: 1
}

func helper() { helped() }
`
	const unrun = `docs/page.md: ExampleCompiled in adapters/p/example_test.go is not run`
	for block, problem := range map[string]string{
		"if run() {\n\tboth()\n}":    "",
		"both()":                     "",
		"func helper() { helped() }": "",
		"compiled()":                 unrun,
		examples:                     unrun,
		"missing()":                  "docs/page.md: in no example or test",
	} {
		root := t.TempDir()
		for name, text := range map[string]string{
			"adapters/p/example_test.go": examples, "docs/page.md": "```go\n" + block + "\n```\n",
		} {
			require.NoError(t, os.MkdirAll(filepath.Join(root, filepath.Dir(name)), 0o700))
			require.NoError(t, os.WriteFile(filepath.Join(root, name), []byte(text), 0o600))
		}
		packages, err := checkCodeBlocks(root)
		if problem != "" {
			require.ErrorContains(t, err, problem, block)
			continue
		}
		require.NoError(t, err, block)
		require.Equal(t, []string{"./adapters/p"}, packages, block)
	}
}

func TestBlocksThatAreNotRunAreListed(t *testing.T) {
	pages, blocks, err := listNotRun(fstest.MapFS{
		"README.md":          {Data: []byte("```sh\ntikvx ping\n```\n")},
		"docs/a/b/c/page.md": {Data: []byte("# Guide\n\n<!-- not run: needs TiUP -->\n```sh\ntiup playground\n```\n")},
	})
	require.NoError(t, err)
	require.Equal(t, 2, pages)
	require.Equal(t, []string{"docs/a/b/c/page.md:3: needs TiUP"}, blocks)
}
