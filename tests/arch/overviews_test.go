package arch

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// buildingBlocks are the packages of app and adapters that programs do not import. The root package's comment may omit
// them.
var buildingBlocks = []string{"app/audit", "app/record"}

// publicPackages returns the importable packages directly below the given folders.
func publicPackages(t *testing.T, folders ...string) []string {
	t.Helper()
	var packages []string
	for _, folder := range folders {
		files, err := filepath.Glob(filepath.Join(top, folder, "*", "*.go"))
		require.NoError(t, err)
		require.NotEmpty(t, files, folder)
		for _, file := range files {
			if name := filepath.Base(filepath.Dir(file)); name != "internal" && !strings.HasSuffix(file, "_test.go") {
				packages = append(packages, path.Join(folder, name))
			}
		}
	}
	return slices.Compact(packages)
}

func readText(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(top, name))
	require.NoError(t, err)
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}

func TestRootCommentNamesThePublicPackages(t *testing.T) {
	named := regexp.MustCompile(`\b(?:app|adapters)/\w+`).FindAllString(readText(t, "doc.go"), -1)
	packages := publicPackages(t, "app", "adapters")
	for _, p := range packages {
		if !slices.Contains(named, p) && !slices.Contains(buildingBlocks, p) {
			t.Errorf("doc.go does not name %s", p)
		}
	}
	require.Subset(t, packages, named, "doc.go names a package that does not exist")
	require.Subset(t, packages, buildingBlocks)
}

func TestLayerDiagramNamesThePublicPackages(t *testing.T) {
	_, section, found := strings.Cut(readText(t, "docs/internals/design.md"), "## Layers\n\n```\n")
	require.True(t, found, "docs/internals/design.md has no diagram of the layers")
	diagram, _, _ := strings.Cut(section, "```")
	named := namesByLayer(diagram)
	for _, p := range publicPackages(t, "app", "core", "ports", "adapters") {
		if !named[p] {
			t.Errorf("the layers in docs/internals/design.md lack %s", p)
		}
	}
}

// namesByLayer returns each word of the diagram as "layer/word". A layer's lines begin with one that has its folder in
// the first column.
func namesByLayer(diagram string) map[string]bool {
	firstColumn, word := regexp.MustCompile(`^ {3}(\w+)`), regexp.MustCompile(`\w+`)
	named := map[string]bool{}
	var folder string
	for line := range strings.Lines(diagram) {
		if m := firstColumn.FindStringSubmatch(line); m != nil {
			folder = m[1]
		}
		for _, w := range word.FindAllString(line, -1) {
			named[path.Join(folder, w)] = true
		}
	}
	return named
}
