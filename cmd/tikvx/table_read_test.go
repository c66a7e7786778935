package main

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

func TestTableQueries(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	for line, want := range map[string]string{
		`get people a`: "a", `get '("people", "id")' c`: "c", `get people --index email b@x`: "b",
		`query people`: "abc", `query people b`: "b", `query people --after a --reverse`: "cb",
		`query people --index city Oslo`: "ab", `query people --index city Oslo Bob`: "b", `query people --index city Os`: "",
		`query people --index '("people", "city")' Oslo --from B`: "b", `query people --index email`: "ab",
		`query people --index year --from -5 --to 2000`: "ba", `query people --index year --after -5 --through 2000`: "ac",
		`query people --index year --reverse --limit 2`: "ca", `query people --index year -- -5`: "b",
	} {
		result, got := o.try("", "table "+line), ""
		for _, m := range regexp.MustCompile(`(?m)^(?:0 )?{"ID":"(.)",.*}$`).FindAllStringSubmatch(result, -1) {
			got += m[1]
		}
		require.Equal(t, want, got, "%s: %s", line, result)
		require.Regexp(t, "^0 ", result, line)
	}
	o.match(
		`table count people`, "0 3\n$", `table count people --index city Oslo --json`, `0 {"count":2}\n$`,
		`table get people z`, "1 .*no such record", `table get nobody a`, "1 .*is no table",
		`table get people --index phone 1`, `1 .*has no index \("people", "phone"\)`,
		`table get people --index city Oslo Ada`, "2 .*not a unique index", `table get people a b`, "2 .*too many values",
		`table query people --index year x`, "2 .*Year must be an integer", `table query people --index year null`, "2 ",
		`table query people a --from b`, "2 .*--from: too many", `table query people --from b --to a`, "2 .*end before",
		`table query people --index ''`, "2 .*--index is empty", `table query people --limit 0`, "2 ",
		`table query '(people)'`, "2 .*TABLE must be", `table qeury people`, "2 .*did you mean query",
		`table '("people")'`, `2 .*give the space of its records, \("people", "id"\)`,
	)
}

// The commands of the manual and of the help work in their order.
func TestTableRecordCommandsAsPrinted(t *testing.T) {
	t.Parallel()
	manual, err := os.ReadFile("../../docs/cli.md")
	require.NoError(t, err)
	var help string
	for _, cmd := range tableCommand(&target{}).Commands() {
		help += cmd.Example + "\n"
	}
	for _, text := range []string{string(manual), help} {
		o := newOperator(t, sim.Config{})
		require.NoError(t, store(o, logins, login{}))
		path := o.file(`{"ID":"1","Email":"ada@example.com"}`)
		lines := regexp.MustCompile(`(?m)^ *tikvx (table [a-z].*?)(?: +#.*| > .*)?$`).FindAllStringSubmatch(text, -1)
		require.Greater(t, len(lines), 10)
		for _, m := range lines {
			if strings.HasPrefix(m[1], "table get") && text == help { // the help sorts the commands by name
				o.match("table put people '@"+path+"'", "0 ")
			}
			require.Regexp(t, "^0 ", o.try("yes\n", strings.Replace(m[1], "@people.jsonl", "'@"+path+"'", 1)), m[1])
		}
	}
}
