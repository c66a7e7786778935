package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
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
		require.Equal(t, want, o.ids("table "+line), line)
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
func TestTableCommandsAsPrinted(t *testing.T) {
	t.Parallel()
	var help, manual string
	for _, page := range []string{"cli.md", "tables.md"} {
		text, err := os.ReadFile("../../docs/" + page)
		require.NoError(t, err)
		manual += string(text)
	}
	root := tableCommand(&target{})
	for _, cmd := range append(root.Commands(), root) {
		help += cmd.Example + "\n"
	}
	command := regexp.MustCompile(`(?m)^ *tikvx (table [a-z'].*?)(?: +#.*| --pd .*)?$`)
	for _, text := range []string{manual, help} {
		o := newOperator(t, sim.Config{})
		require.NoError(t, store(o, logins, login{}))
		path, intact := o.file(`{"ID":"1","Email":"ada@example.com"}`), o.data(personSpace.Range())
		files := strings.NewReplacer("@people.jsonl", "'@"+path+"'", "people.jsonl", "'"+path+"'")
		lines := command.FindAllStringSubmatch(text, -1)
		require.Greater(t, len(lines), 10)
		for _, m := range lines {
			switch {
			case strings.HasPrefix(m[1], "table get") && text == help: // the help sorts the commands by name
				o.match("table put people '@"+path+"'", "0 ")
			case strings.HasPrefix(m[1], "table drop-index"): // each text drops the same index
				o.match("put --ignore-tables"+asTuples+"'"+peopleSpace+"' '"+intact[peopleSpace]+"'", "0 ")
			}
			require.Regexp(t, "^0 ", o.try("yes\n", files.Replace(m[1])), m[1])
		}
	}
}

type event struct {
	ID    string
	At    time.Time
	Seen  []time.Time
	Until *time.Time
	Last  struct{ At time.Time }
}

func TestTableBoundsSelectByTheRecordsOwnTimes(t *testing.T) {
	t.Parallel()
	o, space := newOperator(t, sim.Config{}), tuple.New("events")
	events := table.Define[event](space, table.ID(tuple.Of1[string](space.Sub("id")), "ID"),
		table.On(tuple.Of1[int64](space.Sub("at")), "At"), table.On(tuple.Of1[int64](space.Sub("seen")), "Seen").OmitZero(),
		table.On(tuple.Of1[int64](space.Sub("until")), "Until"),
		table.On(tuple.Of1[time.Time](space.Sub("exact")), "Last.At"))
	day := time.Date(2031, 5, 6, 0, 0, 0, 0, time.UTC)
	for i, offset := range []time.Duration{
		-time.Nanosecond, 0, 100 * time.Microsecond, 400 * time.Microsecond, 700 * time.Microsecond,
		24*time.Hour - time.Nanosecond, 24 * time.Hour,
	} {
		at := day.Add(offset).In(time.FixedZone("", 7200))
		e := event{ID: string(rune('a' + i)), At: at, Seen: []time.Time{{}, at}, Until: &at}
		e.Last.At = at
		require.NoError(t, store(o, events, e))
	}
	const d = "2031-05-06T00:00:00.0004Z"
	for bounds, want := range map[string]string{
		"--after " + d: "efg", "--from " + d: "defg", "--to " + d: "abc", "--through " + d: "abcd",
		"--after " + d + " --limit 1": "e", "--to " + d + " --reverse --limit 1": "c", "--from " + d + " --to " + d: "",
		"--after '2031-05-06 02:00:00+02:00' --to " + d: "c", "--through 9999-12-31": "abcdefg", "--after 9999-12-31": "",
		"--from 2031-05-06 --through 2031-05-06": "bcdef", "--after 2031-05-06": "g", "--to 2031-05-06": "a",
	} {
		for _, index := range []string{"at", "seen", "until", "exact"} {
			require.Equal(t, want, o.ids("table query events --index "+index+" "+bounds), "%s %s", index, bounds)
		}
	}
	require.Equal(t, "d", o.ids("table query events --index exact "+d))
	o.match("table unlist events Last --yes", "2 .*first drop it", "table count events --index at --after "+d, "0 3\n$",
		"table query events --index at --from 06.05.2031", "2 .*--from: At must be a time .* or a date",
		"table query events --index at --from 2031-05-07 --to 2031-05-06", "2 .*end before")
}

// ids runs a line, and returns the IDs of the records that it prints. Each must be one letter.
func (o operator) ids(line string) (ids string) {
	o.t.Helper()
	result := o.try("", line)
	require.Regexp(o.t, "^0 ", result, line)
	for _, m := range regexp.MustCompile(`(?m)^(?:0 )?{"ID":"(.)",.*}$`).FindAllStringSubmatch(result, -1) {
		ids += m[1]
	}
	return ids
}
