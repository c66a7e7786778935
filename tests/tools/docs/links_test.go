package main

import (
	"os"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestRepositoryHasNoBrokenLinks(t *testing.T) {
	const root = "../../.."
	names, err := sourceFiles(os.DirFS(root))
	require.NoError(t, err)
	require.Subset(t, names, []string{"clientgo/doc.go", ".github/workflows/ci.yml"})
	links, err := checkLinks(os.DirFS(root), names)
	require.NoError(t, err)
	require.Greater(t, links, 100)
}

func TestLinkNeedsItsFileAndHeading(t *testing.T) {
	const keys = "# Keys\n\n## A `Scan`, again\n\n## Limits\n\n### Limits\n\n```sh\n# comment\n```\n"
	for _, c := range []struct {
		name, text string
		links      int
		problem    string
	}{
		{"docs/a.md", "[k](keys.md#a-scan-again), [l](keys.md#limits-1), [app](../app/), `app/doc.go`", 4, ""},
		{"docs/a.md", "# Top\n[t](#top), [web](https://example.com/x.md), `F[T](x)`", 1, ""},
		{"docs/a.md", "[`k`](gone.md)", 1, "docs/a.md: gone.md: no such file"},
		{"docs/a.md", "[k](keys.md#comment)", 1, "keys.md#comment: no such heading"},
		{"docs/a.md", "[k](#keys)", 1, "a.md#keys: no such heading"},
		{"docs/a.md", "[k](../app/doc.go#keys)", 1, "no such heading"},
		{"docs/a.md", "[k](" + ownURL + "docs/gone.md)", 1, "docs/gone.md: no such file"},
		{"tests/README.md", "[k](keys.md)", 1, "no such file"},
		{"README.md", "`app/gone`", 1, "app/gone: no such file"},
		{"CHANGELOG.md", "`app/gone`, [k](docs/keys.md)", 1, ""},
		{"app/a.go", "// See docs/keys.md#limits, keys.md and ../docs/keys.md.", 3, ""},
		{"app/a.go", "var a, b = s.md, \"*.md\" // https://example.com/docs/gone.md, tests/tools/docs/x", 0, ""},
		{"app/a.go", "// See docs/gone.md.", 1, "app/a.go: docs/gone.md: no such file"},
		{"app/a.go", "// The pages in docs/guide.", 1, "docs/guide: no such file"},
		{"app/a.go", "// " + ownURL + "docs/keys.md#gone", 1, "no such heading"},
		{"cmd/a.go", `const remedy = "see\ndocs/keys.md#gone"`, 1, "cmd/a.go: docs/keys.md#gone: no such heading"},
		{"cmd/a.go", "const help = `as the manual's gone.md shows`", 1, "gone.md: no such file"},
		{"tools/run", `cat "$top/docs/keys.md"`, 1, ""},
		{"docs/alerts.yml", "runbook: keys.md#gone", 1, "no such heading"},
		{"picture.png", "\x00 gone.md", 0, ""},
		{"app/testdata/old.txt", "gone.md", 0, ""},
	} {
		files := fstest.MapFS{"docs/keys.md": {Data: []byte(keys)}, "app/doc.go": {Data: []byte("# Keys")}}
		files[c.name] = &fstest.MapFile{Data: []byte(c.text)}
		links, err := checkLinks(files, []string{c.name})
		require.Equal(t, c.links, links, c.text)
		if c.problem == "" {
			require.NoError(t, err, c.text)
		} else {
			require.ErrorContains(t, err, c.problem, c.text)
		}
	}
}
