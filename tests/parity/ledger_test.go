package parity

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLedgerMatchesUpstream(t *testing.T) {
	upstream, ledger := readTable(t, "upstream.tsv", upstreamHeader), readTable(t, "ledger.tsv", ledgerHeader)
	require.Len(t, upstream, 960)
	for _, wrong := range checkLedger(upstream, ledger, checkForm) {
		t.Error(wrong)
	}
	t.Log(summary(ledger))
}

// checkForm returns an error message if a test reference is malformed. TestTablesNameExistingTests resolves it.
func checkForm(name string) string {
	if !namePattern.MatchString(name) {
		return fmt.Sprintf("%q names nothing", name)
	}
	return ""
}

func readTable(t *testing.T, file, header string) []row {
	t.Helper()
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	rows, err := parseTable(string(text), header)
	require.NoError(t, err, file)
	return rows
}

func TestCatalogResolvesTestReferences(t *testing.T) {
	top := t.TempDir()
	write := func(name, text string) {
		name = filepath.Join(top, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o755))
		require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
	}
	write("core/raw/a_test.go", "package raw\n"+
		"func TestThis(t *testing.T) { t.Run(\"a case\", nil) }\n"+
		"func FuzzThat(f *testing.F) {}\n"+
		"func Testing() {}\n"+
		"func (suite) TestMethod() {}\n"+
		"func TestTalk(t *testing.T) { play(\"testdata/talk\") }\n"+
		"func TestTable(t *testing.T) { read(\"testdata/table.tsv\") }\n"+
		"// func TestCommented(t *testing.T) {}\n")
	write("core/raw/a.go", "package raw\nfunc TestInProgram() {}\nvar text = \"no case\"\n")
	write("core/raw/testdata/talk/one.txt",
		"# A split: the call\n# goes on.\ncall\n----\n\n# Another one.\n\n# Another one still.\n")
	write("open_test.go", "package root\nfunc TestOpen(t *testing.T) {}\n")
	write("ports/porttest/network.go", "package porttest\nvar clause = \"a shared case\"\n")
	for name, want := range map[string]string{
		"./core/raw.TestThis":                                "",
		"./core/raw.FuzzThat":                                "",
		"./core/raw.TestTable":                               "",
		"./core/raw.TestThis/a case":                         "",
		"./core/raw.TestThis/a shared case":                  "",
		"./.TestOpen":                                        "",
		"./core/raw.TestTalk/one.txt#A split":                "",
		"./core/raw.TestTalk/one.txt#A split: the call goes": "",
		"./core/raw.TestTalk/one.txt#Another one.":           "",
		"./core/raw.TestThis/no case":                        "no such case",
		"./core/raw.TestThis/one.txt#A split":                "plays no scripts",
		"./core/raw.TestTalk":                                "name a conversation",
		"./core/raw.TestTalk/one.txt":                        "name a conversation",
		"./core/raw.TestTalk/one.txt#Another":                "2 conversations begin so",
		"./core/raw.TestTalk/two.txt#A split":                "no such script",
		"./core/raw.TestTalk/one.txt#goes on":                "0 conversations begin so",
		"./core/raw.Testing":                                 "does not exist",
		"./core/raw.TestMethod":                              "does not exist",
		"./core/raw.TestCommented":                           "does not exist",
		"./core/raw.TestInProgram":                           "does not exist",
		"./core/missing.TestThis":                            "does not exist",
		"core/raw.TestThis":                                  "names nothing",
		"":                                                   "names nothing",
		"./core/raw.TestThis,./core/raw.FuzzThat":            "names nothing",
	} {
		got := newCatalog(top).checkName(name)
		if want == "" {
			require.Empty(t, got, name)
		}
		require.Contains(t, got, want, name)
	}
	write("core/bad/a_test.go", "no Go")
	require.NotEmpty(t, newCatalog(top).checkName("./core/bad.TestThis"))
}

// ledgerRow returns a ledger row for a made-up upstream test.
func ledgerRow(name, tests, status, note string) row {
	return row{name + "_test.go", "Test" + strings.ToUpper(name), "raw", tests, status, note}
}

func TestCheckLedgerReportsInvalidRows(t *testing.T) {
	upstream := []row{{"a_test.go", "TestA", "raw", "does a"}, {"b_test.go", "TestB", "raw", "does b"}}
	find := func(name string) string {
		if name == "Get" || name == "Open" || name == "raw.BenchmarkGet" {
			return ""
		}
		return name + " is missing"
	}
	good := ledgerRow("b", "", "n/a", "no such thing here")
	benchmark := row{"a_test.go", "BenchmarkA", "raw", "Get", "tested", ""}
	for name, c := range map[string]struct {
		ledger []row
		want   string
	}{
		"tested":        {[]row{ledgerRow("a", "Get", "tested", ""), good}, ""},
		"two tests":     {[]row{ledgerRow("a", "Get; Open", "tested", ""), good}, ""},
		"waits":         {[]row{ledgerRow("a", "", "waits", "a feature"), good}, "no row may wait"},
		"declined":      {[]row{ledgerRow("a", "", "declined", "slow; instead: Get"), good}, ""},
		"rest declined": {[]row{ledgerRow("a", "Get", "tested", "rest declined: slow; instead: Get"), good}, ""},
		"differs":       {[]row{ledgerRow("a", "Get", "tested", "differs: later"), good}, ""},
		"rest waits":    {[]row{ledgerRow("a", "Get", "tested", "rest waits: a feature"), good}, "no row may wait"},
		"rest n/a":      {[]row{ledgerRow("a", "Get", "tested", "rest n/a: no handles"), good}, ""},
		"row missing":   {[]row{good}, "a_test.go TestA raw: 0 rows, not 1"},
		"row twice":     {[]row{good, good, ledgerRow("a", "", "n/a", "x")}, "b_test.go TestB raw: 2 rows, not 1"},
		"row invented": {
			[]row{ledgerRow("a", "", "n/a", "x"), good, ledgerRow("c", "", "n/a", "x")}, "no such test upstream",
		},
		"order":        {[]row{good, ledgerRow("a", "", "n/a", "x")}, "not in upstream's order"},
		"missing":      {[]row{ledgerRow("a", "Get; Put", "tested", ""), good}, "a_test.go TestA raw: Put is missing"},
		"twice":        {[]row{ledgerRow("a", "Get; Get", "tested", ""), good}, "Get is named twice"},
		"not named":    {[]row{ledgerRow("a", "", "tested", ""), good}, " is missing"},
		"benchmark":    {[]row{ledgerRow("a", "raw.BenchmarkGet", "tested", ""), good}, "a test is not"},
		"no benchmark": {[]row{benchmark, good}, "a benchmark is answered by a benchmark"},
		"remark":       {[]row{ledgerRow("a", "Get", "tested", "fine"), good}, `note "fine"`},
		"empty remark": {[]row{ledgerRow("a", "Get", "tested", "differs: "), good}, `note "differs: "`},
		"rest, no way": {[]row{ledgerRow("a", "Get", "tested", "rest declined: x"), good}, `note "rest declined: x"`},
		"no reason":    {[]row{ledgerRow("a", "", "n/a", ""), good}, "n/a needs a reason and no test"},
		"only reason":  {[]row{ledgerRow("a", "", "declined", "slow"), good}, "declined needs"},
		"only way":     {[]row{ledgerRow("a", "", "declined", "; instead: Get"), good}, "declined needs"},
		"with a test":  {[]row{ledgerRow("a", "Get", "declined", "slow; instead: Get"), good}, "declined needs"},
		"status":       {[]row{ledgerRow("a", "", "done", ""), good}, `a_test.go TestA raw: status "done"`},
	} {
		t.Run(name, func(t *testing.T) {
			got := strings.Join(checkLedger(upstream, c.ledger, find), "; ")
			if c.want == "" {
				require.Empty(t, got)
			}
			require.Contains(t, got, c.want)
		})
	}
}

func TestSummaryCountsRowsByStatus(t *testing.T) {
	ledger := []row{
		ledgerRow("a", "Get; Open", "tested", ""), ledgerRow("b", "Get", "tested", "differs: later"),
		ledgerRow("c", "", "n/a", "x"),
		ledgerRow("d", "", "declined", "x; instead: y"),
		ledgerRow("e", "Put", "tested", "rest declined: x; instead: y"),
	}
	require.Equal(t, "parity: rows=5 tested=3 (differs=1 partly=1 ours=3) n/a=1 declined=1 waits=0", summary(ledger))
}

func TestParseTableChecksHeaderAndColumns(t *testing.T) {
	rows, err := parseTable("a\tb\n1\t2\n\t\n", "a\tb")
	require.NoError(t, err)
	require.Equal(t, []row{{"1", "2"}, {"", ""}}, rows)
	_, err = parseTable("a\tc\n", "a\tb")
	require.Error(t, err)
	_, err = parseTable("a\tb\n1\n", "a\tb")
	require.Error(t, err)
}
