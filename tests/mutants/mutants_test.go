package main

import (
	"fmt"
	"go/format"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func entries(t *testing.T) []*entry {
	t.Helper()
	list, err := readList()
	require.NoError(t, err)
	require.NotEmpty(t, list)
	return list
}

// record returns the ID of the entry's bug record.
func (e *entry) record() string {
	id, _, _ := strings.Cut(e.name, "/")
	return id
}

// isInvented reports whether the entry is a plausible bug that no client is known to have had. Such an entry is
// named after its subject, as in ROUTE/idle, and not after a numbered record.
func (e *entry) isInvented() bool {
	return !strings.Contains(e.record(), "-") && e.record() != "CLASSIC"
}

// readRecords returns the IDs of all bug records.
func readRecords() ([]string, error) {
	text, err := data.ReadFile("records.tsv")
	if err != nil {
		return nil, err
	}
	var ids []string
	for line := range strings.Lines(string(text)) {
		id, _, _ := strings.Cut(line, "\t")
		ids = append(ids, id)
	}
	return ids, nil
}

// TestEveryRecordHasItsEntry checks that every recorded bug of a TiKV client has an entry in the lists.
func TestEveryRecordHasItsEntry(t *testing.T) {
	records, err := readRecords()
	require.NoError(t, err)
	require.Len(t, records, 130)
	named, about := map[string]bool{}, map[string]bool{}
	for _, e := range entries(t) {
		require.False(t, named[e.name], "%s: %s is there twice", e.line, e.name)
		named[e.name], about[e.record()] = true, true
		kinds := 0
		for _, is := range []bool{e.isMutant(), e.waits != "", e.moot != ""} {
			if is {
				kinds++
			}
		}
		require.Equal(t, 1, kinds, "%s: %s has hunks, or waits, or is moot", e.line, e.name)
		known := slices.Contains(records, e.record()) || e.record() == "CLASSIC" || e.isInvented()
		require.True(t, known, "%s: no record %s", e.line, e.record())
		require.Equal(t, e.isMutant(), strings.Contains(e.name, "/"), "%s: mutants have a name behind the record", e.line)
		require.Equal(t, e.isMutant(), e.description != "", "%s: mutants say what they are", e.line)
	}
	for _, id := range records {
		require.True(t, about[id], "record %s has no entry", id)
	}
}

// folders returns the directories of the mutated packages.
func (f *combined) folders() []string {
	folders := map[string]bool{}
	for name := range f.files {
		folders[path.Dir(name)] = true
	}
	return slices.Sorted(maps.Keys(folders))
}

func TestParseList(t *testing.T) {
	list, err := parseList("x", strings.Join([]string{
		"# a comment", "== A-1/word", "What it is,", "in two lines.", "kill: seeds", "kill: core/x TestX",
		"unit: core/x TestY",
		"--- f.go", " \tkept", "-\told", "+\tnew", "", "--- g.go", "-gone", "== B-2", "waits: core/y#Z", "== C-3", "moot: no",
	}, "\n"))
	require.NoError(t, err)
	require.Len(t, list, 3)
	a := list[0]
	require.Equal(t, "A-1", a.record())
	require.Equal(t, "What it is, in two lines.", a.description)
	require.Equal(t, []string{"seeds", "core/x TestX"}, a.kills)
	require.Equal(t, []string{"core/x TestY"}, a.units)
	require.Equal(t, []hunk{{"f.go", "\tkept\n\told\n", "\tkept\n\tnew\n"}, {"g.go", "gone\n", ""}}, a.hunks)
	require.Equal(t, "core/y#Z", list[1].waits)
	require.Equal(t, "no", list[2].moot)
	require.False(t, list[1].isMutant() || list[2].isMutant())

	for _, bad := range []string{"text\n== A", "== A/b\n--- f\nneither"} {
		_, err := parseList("x", bad)
		require.Error(t, err, bad)
	}
}

func TestHunkMustMatchExactlyOnce(t *testing.T) {
	e := &entry{name: "A-1/word", hunks: []hunk{{"f", "a\n", "b\n"}, {"f", "b\nc\n", "d\n"}}}
	read := func(text string) func(string) ([]byte, error) {
		return func(string) ([]byte, error) { return []byte(text), nil }
	}
	changed, err := e.apply(read("x\na\nc\n"))
	require.NoError(t, err)
	require.Equal(t, map[string]string{"f": "x\nd\n"}, changed)
	for _, text := range []string{"", "a\na\nc\n", "xa\nc\n", "a\n"} {
		_, err := e.apply(read(text))
		require.Error(t, err, "%q: a text that is not found exactly once", text)
	}
}

func TestKillsRoundTrip(t *testing.T) {
	k := kills{"b": {"seeds watch", 7, 1}, "a": {killer: "core/x TestX"}}
	require.Equal(t, "a\tcore/x TestX\nb\tseeds watch @7+1\n", k.String())
	for _, by := range k {
		require.Equal(t, by, parseKill(by.String()))
	}
	root := t.TempDir()
	read, err := readKills(root)
	require.NoError(t, err)
	require.Empty(t, read)
	require.NoError(t, k.write(root))
	read, err = readKills(root)
	require.NoError(t, err)
	require.Equal(t, k, read)
}

func TestCacheOnlyReordersKillers(t *testing.T) {
	e := &entry{name: "A-1/word", kills: []string{"seeds", "core/x TestX"}, units: []string{"core/x TestY"}}
	for cached, want := range map[string]string{
		"":                 "[seeds core/x TestX core/x TestY]",
		"core/x TestGone":  "[seeds core/x TestX core/x TestY]",
		"seeds watch @7+1": "[seeds core/x TestX core/x TestY]",
		"seeds @7+1":       "[seeds @7+1 seeds core/x TestX core/x TestY]",
		"core/x TestX":     "[core/x TestX seeds core/x TestY]",
	} {
		require.Equal(t, want, fmt.Sprint(kills{e.name: parseKill(cached)}.killers(e)), cached)
	}
}

// TestBlindMutantsFailFullRun checks the summary line, and that a mutant that no test detects fails a full run.
func TestBlindMutantsFailFullRun(t *testing.T) {
	for _, c := range []struct {
		tally tally
		ok    bool
		said  string
	}{
		{tally{killed: 5, general: 4, hunted: 5, known: 5, waiting: 2}, true,
			"killed 5 of 5, by general means 4 (blind 0, waiting 2)"},
		{tally{killed: 4, hunted: 5, known: 5}, false, "FAILED killed 4 of 5, by general means 0 (blind 0, waiting 0)"},
		{tally{killed: 5, hunted: 5, known: 7, blind: 2}, false,
			"FAILED killed 5 of 7, by general means 0 (blind 2, waiting 0)"},
		{tally{killed: 200, general: 189, hunted: 200, known: 200}, true,
			"killed 200 of 200, by general means 189 (blind 0, waiting 0)"},
		{tally{killed: 2, hunted: 2, known: 7, blind: 2, quick: true}, true,
			"quick hunt: killed 2 of 2 hunted, by general means 0, of 7 in all (blind 2, waiting 0)"},
		{tally{killed: 1, hunted: 2, known: 7, quick: true}, false,
			"FAILED quick hunt: killed 1 of 2 hunted, by general means 0, of 7 in all (blind 0, waiting 0)"},
	} {
		require.Equal(t, c.ok, c.tally.ok(), c.said)
		require.Equal(t, c.said, c.tally.String())
	}
}

// TestCombineGuardsEachMutant combines two mutants of one function and one of another. It also checks that patches
// which do not change just a body are rejected.
func TestCombineGuardsEachMutant(t *testing.T) {
	const text = "package p\n\nfunc f(n int) int {\n\treturn n // same\n}\n\nfunc g() {\n\tprintln()\n}\n"
	read := func(string) ([]byte, error) { return []byte(text), nil }
	replace := func(old, new string) *entry { return &entry{name: old + new, hunks: []hunk{{"p/f.go", old, new}}} }
	f, err := combine([]*entry{
		replace("\treturn n // same\n", "\treturn 2 * n\n"), replace("\treturn n // same\n", "\treturn 0 // none\n"),
		replace("\tprintln()\n", ""),
	}, read)
	require.NoError(t, err)
	require.Equal(t, []string{"p"}, f.folders())
	formatted, err := format.Source([]byte(f.files["p/f.go"]))
	require.NoError(t, err)
	require.Equal(t, `package p
func f(n int) int {
	if activeMutant == 2 {
		return 0 // none
	}
	if activeMutant == 1 {
		return 2 * n
	}
	return n // same
}
func g() {
	if activeMutant == 3 {
		return
	}
	println()
}
`, regexp.MustCompile("\n+").ReplaceAllString(string(formatted), "\n"))
	for _, bad := range []*entry{
		replace("func g() {\n", "func h() {\n"), replace("func g() {\n", "func g() {\n"),
		replace("\tprintln()\n", "again:\n\tgoto again\n"), replace("\tprintln()\n", "}\n"),
	} {
		_, err := combine([]*entry{bad}, read)
		require.Error(t, err, bad.name)
	}
}
