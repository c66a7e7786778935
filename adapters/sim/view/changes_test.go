package view

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLongValueIsReducedToItsChanges(t *testing.T) {
	const id = "{project:shop,number:1,title:the cart is empty,"
	filler := strings.Repeat("é", 60)
	for name, c := range map[string]struct{ value, other, want string }{
		"short":            {"{a:1,b:2}", "{a:1,b:3}", "{a:1,b:2}"},
		"only version":     {id + "}", "", "{project:shop,number:1,title:the…"},
		"last field":       {id + "state:done}", id + "state:open}", "…state:done}"},
		"adjacent fields":  {id + "a:1,b:1,c:0}", id + "a:0,b:0,c:0}", "…a:1,b:1…"},
		"distant fields":   {"a:1," + id + "b:1}", "a:0," + id + "b:0}", "a:1…b:1}"},
		"many fields":      {id + "1,2,3,4,5", id + "0", "…1,2,3,4…"},
		"removed field":    {id + "last:0}", id + "owner:ada,last:0}", "…rt is empty,last:0}"},
		"long field":       {filler + "new", filler + "old", "…" + strings.Repeat("é", leadingRunes) + "new"},
		"truncated":        {filler, filler + "old", "…" + strings.Repeat("é", leadingRunes)},
		"escapes are kept": {"k" + strings.Repeat(`\x00`, 9), "", "k" + strings.Repeat(`\x00`, 7) + "…"},
	} {
		require.Equal(t, c.want, shorten(c.value, c.other), name)
	}
}

// linesOf returns the line of a transaction for each event, without its time, name and outcome.
func linesOf(events ...Event) (lines []string) {
	var txns Transactions
	for i, e := range events {
		e.Kind, e.Txn = Send, fmt.Sprint(i)
		txns.Record(e)
	}
	for _, txn := range txns.List() {
		_, line, _ := strings.Cut(txn.String(), ": ")
		lines = append(lines, strings.TrimSuffix(line, "; read only"))
	}
	return lines
}

func TestVersionsOfARecordDiffer(t *testing.T) {
	record := func(owner, state string) []Pair {
		value := strings.Repeat("x", 2*maxPrintable) + "," + owner + "," + state
		return []Pair{NewPair([]byte("k"), []byte(value), false)}
	}
	require.Equal(t, []string{
		`writes "k"="…open"`,
		`writes "k"="…done"`,
		`reads "k"="…done"`,
		`reads "k"="…ada…"; writes "k"="…bob…"`,
	}, linesOf(
		Event{Writes: record("ada", "open")},
		Event{Writes: record("ada", "done")},
		Event{Reads: record("ada", "done")},
		Event{Reads: record("ada", "open"), Writes: record("bob", "open")},
	))

	var raw RawCalls
	for _, state := range []string{"open", "done"} {
		raw.Record(Event{Kind: Send, Verb: "RawPut", Writes: record("ada", state)})
		raw.End(0, "", "raw put", "ok")
	}
	require.Contains(t, raw.Lines()[1], `raw put "k"="…done"`)

	var log Log
	log.Record(Event{Reads: record("ada", "open"), Writes: record("ada", "done")})
	require.Empty(t, log.Events()[0].Reads[0].long+log.Events()[0].Writes[0].long)
}

func TestIndexEntriesDoNotHideARecord(t *testing.T) {
	const id, key = `\x02id\x00`, `x\x00\x00\x07\x02id\x00`
	for name, entry := range map[string]Pair{"added": {Value: id}, "removed": {Absent: true}, "empty": {}} {
		for _, n := range []int{shownPairs, 2 * maxPairs} {
			var entries []Pair
			for i := range n {
				entry.Key = fmt.Sprint(i)
				entries = append(entries, entry)
			}
			old := []Pair{{Key: key, Value: "old"}}
			lines := linesOf(
				Event{Reads: old, Writes: append(entries[:n:n], Pair{Key: key, Value: "new"})},
				Event{Reads: old, Writes: append(entries[:n:n], Pair{Key: key, Absent: true})},
			)
			require.Contains(t, lines[0], `writes "`+key+`"="new"`, name)
			require.Contains(t, lines[1], `writes "`+key+`" deleted`, name)
		}
	}
	var reads []Pair
	for i := range shownPairs {
		reads = append(reads, Pair{Key: fmt.Sprint(i), Value: id})
	}
	require.Contains(t, linesOf(Event{Reads: append(reads, Pair{Key: key, Value: "old"})})[0], `reads "`+key+`"="old"`)
}
