package main

import (
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

// checkSample checks a text for a small client-go and a small tikvx. Its first paragraph is the guide, and the rest is
// the page of names. Code spans are written in single quotes.
func checkSample(page string) (string, error) {
	const list = `# a comment
kv.Limit const public
kv.Next func public
kv.Old func deprecated
kv.Probe type internal
kv.Probe.Peek func internal
rawkv.Client type public
rawkv.Client.Get func public
rawkv.Client.Put func public
rawkv.Client.Sync func public
`
	guide, tables, _ := strings.Cut(strings.ReplaceAll(page, "'", "`"), "\n\n")
	file := func(lines ...string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(strings.Join(lines, "\n"))} }
	return checkMigrationPages(fstest.MapFS{
		comparisonPage: file(),
		migrationPage:  file(guide),
		namesPage:      file(tables),
		"api.go":       file("package tikvx", "type Raw = app.Raw", "const Max = 1", "func After() { var Local int }"),
		"api_test.go":  file("package tikvx", "func Helper() {}"),
		"app/raw.go": file("package app", "type Raw struct{ Size int }", "func (*Raw) Get() {}", "func (Raw) Put() {}",
			"func (*Pool[T]) Delete() {}"),
	}, list)
}

const samplePage = `Use 'tikvx.Raw.Size' for 'kv.Limit', with 'time.Second' and '"a.Setting"'.

| client-go | tikvx |
|---|---|
| 'kv.*' | 'tikvx.Max' |
| 'kv.Ne*' | 'tikvx.After(key)' |
| 'kv.Old' | Deprecated there |
| 'rawkv.Client' | 'Raw' |
| 'Client.Get', 'Put' | 'raw.Get', 'Put' |
| 'Client.Sync' | None: every write is durable |
`

func TestMigrationSummaryCountsFunctionsByVerdict(t *testing.T) {
	summary, err := checkSample(strings.Replace(samplePage, "| 'kv.*'", "| 'kv.Probe' | Internal there |\n| 'kv.*'", 1))
	require.NoError(t, err)
	require.Equal(t, "names=9 functions=6 (replaced=3 unreplaced=1 deprecated=1 internal=1)", summary)
}

func TestMigrationPageIsRejectedForEachKindOfUntruth(t *testing.T) {
	for _, c := range []struct{ old, with, problem string }{
		{"| 'kv.Ne*' | 'tikvx.After(key)' |\n", "", "kv.Next has no row"},
		{"'Client.Get', 'Put'", "'Client.Get'", "rawkv.Client.Put has no row"},
		{"'Client.Get', 'Put'", "'Client.*'", "rawkv.Client.Get has no row"},
		{"'kv.Old'", "'kv.Old', 'Older'", "kv.Older matches no name"},
		{"'kv.Old'", "'kv.Old', 'Next'", "kv.Next is public in client-go, not deprecated"},
		{"Deprecated there", "Internal there", "kv.Old is deprecated in client-go, not internal"},
		{"None: every write is durable", "for TiDB only", "names nothing to use"},
		{"None: every write is durable", "None: sorry", "gives no reason"},
		{"is durable", strings.Repeat("is durable ", 20), "a cell has more than"},
		{"'kv.Old'", strings.Repeat("'kv.Old' ", 9), "1 to 8 names"},
		{"'raw.Get', 'Put'", "'raw.Get', 'Delete'", "there is no Delete"},
		{"'raw.Get'", "'kv.Next'", "there is no kv.Next"},
		{"After(key)", "After(tikvx.Min)", "there is no tikvx.Min"},
		{"'tikvx.Max'", "'tikvx.Local'", "there is no tikvx.Local"},
		{"'tikvx.Max'", "'tikvx.Helper'", "there is no tikvx.Helper"},
		{"Raw.Size", "Raw.Length", "there is no tikvx.Raw.Length"},
		{"'kv.Limit'", "'kv.Limits'", "there is no kv.Limits"},
	} {
		require.Contains(t, samplePage, c.old)
		_, err := checkSample(strings.Replace(samplePage, c.old, c.with, 1))
		require.ErrorContains(t, err, c.problem)
	}
}
