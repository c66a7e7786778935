package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const moduleRoot = "../../.."

func generateFrom(t *testing.T, root string) string {
	t.Helper()
	p, err := loadPage(root)
	require.NoError(t, err)
	text, err := p.generate()
	require.NoError(t, err)
	return string(text)
}

func TestGeneratedFileIsUpToDate(t *testing.T) {
	committed, err := os.ReadFile(filepath.Join(moduleRoot, output))
	require.NoError(t, err)
	require.True(t, string(committed) == generateFrom(t, moduleRoot), "run go run ./tests/tools/rootpage")
}

// The test copies the source packages with their files renamed, so that they sort in reverse.
func TestOutputDoesNotDependOnFileOrder(t *testing.T) {
	root := t.TempDir()
	for _, folder := range folders {
		require.NoError(t, os.MkdirAll(filepath.Join(root, folder), 0o700))
		names, err := filepath.Glob(filepath.Join(moduleRoot, folder, "*.go"))
		require.NoError(t, err)
		names = slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") })
		for i, name := range names {
			text, err := os.ReadFile(name)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(filepath.Join(root, folder, filepath.Base(names[len(names)-1-i])), text, 0o600))
		}
	}
	require.True(t, generateFrom(t, moduleRoot) == generateFrom(t, root))
}

// Every exported name of app, and every method of a listed type, is listed once: for all users, for query engines, or
// as omitted on purpose.
func TestListIsComplete(t *testing.T) {
	p, err := loadPage(moduleRoot)
	require.NoError(t, err)
	listed := map[symbol]int{}
	for _, s := range omitted {
		assert.Contains(t, p.decls, s, "an omitted name is not declared")
		listed[s]++
	}
	for name := range strings.FieldsSeq(strings.Join(engineNames, " ")) {
		e, err := p.resolve(name)
		require.NoError(t, err)
		for _, d := range e {
			listed[d.symbol]++
		}
	}
	for _, method := range engineMethods { // the generator checks the method itself
		typ, _, _ := strings.Cut(method, ".")
		hasType := func(d *declaration) bool { return d.name == typ }
		assert.True(t, slices.ContainsFunc(slices.Concat(slices.Concat(p.entries...)...), hasType), "%s is not listed", typ)
	}
	originals, typesWithMethods := map[symbol]bool{}, 0
	for _, d := range slices.Concat(slices.Concat(p.entries...)...) {
		listed[d.symbol]++
		original := p.original(d)
		originals[original.symbol] = true
		typesWithMethods += min(1, len(methodGroups[d.name]))
		for _, group := range groupsOf(d.name) {
			for name := range strings.FieldsSeq(group.names) {
				listed[symbol{original.pkg, original.name + "." + name}]++
			}
		}
	}
	assert.Equal(t, len(methodGroups), typesWithMethods, "methodGroups has a type that is not listed")
	for s := range p.decls {
		receiver, _, isMethod := strings.Cut(s.name, ".")
		if isMethod && originals[symbol{s.pkg, receiver}] || !isMethod && s.pkg == "app" {
			assert.Equal(t, 1, listed[s], "%s must be in names.go or engines.go once", s)
		}
	}
}

func TestTypesWithoutAliasAreQualifiedInSignatures(t *testing.T) {
	p, err := loadPage(moduleRoot)
	require.NoError(t, err)
	assert.Equal(t, "(ctx context.Context, p *app.Ports) (iter.Seq[app.Ports], KV)",
		p.qualify("app", "(ctx context.Context, p *Ports) (iter.Seq[Ports], KV)"))
}

func TestLinksAreRewrittenForRootPackage(t *testing.T) {
	p, err := loadPage(moduleRoot)
	require.NoError(t, err)
	for _, c := range []struct{ pkg, text, want string }{
		{"app", "[Txn], [*Error] and [ports.Timestamp]", "[Txn], [*Error] and [Timestamp]"},
		{"app", "[Txn.Get]", "[app.Txn.Get]"},
		{"app", "[KeyRange.Contains]", "[ports.KeyRange.Contains]"},
		{"app", "[Pauses.Add]", "[" + module + "/internal/drive.Pauses.Add]"},
		{"app", "[Open], not [New] or [FastCommits]", "[Open], not [app.New] or [app.FastCommits]"},
		{"app", "[context.Canceled], []KV, keys[N] and [a, b]", "[context.Canceled], []KV, keys[N] and [a, b]"},
		{"ports", "[ReplicaMixed]", "[Mixed]"},
		{"ports", "[KV] is not the KV of app", "[ports.KV] is not the KV of app"},
	} {
		assert.Equal(t, c.want, p.rewriteLinks(c.pkg, c.text))
	}
}
