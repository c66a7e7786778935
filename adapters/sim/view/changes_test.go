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
		"long field":       {filler + "new", filler + "old", "…" + strings.Repeat("é", leadingRunes) + "new"},
		"truncated":        {filler, filler + "old", "…" + strings.Repeat("é", leadingRunes)},
		"escapes are kept": {"k" + strings.Repeat(`\x00`, 9), "", "k" + strings.Repeat(`\x00`, 7) + "…"},
	} {
		require.Equal(t, `"`+c.want+`"`, describeValue(c.value, c.other), name)
	}
}

func TestNoChangedFieldIsHidden(t *testing.T) {
	const id = "{project:shop,number:1,title:the cart is empty,"
	for name, c := range map[string]struct{ value, other, want string }{
		"equal to another":     {"rev:2,s:done,n:1,s:done,n:2}", "rev:1,s:done,n:1,s:todo,n:2}", `"…rev:2…s:done…"`},
		"exchanged":            {"s:b,n:1,s:a,n:2}", "s:a,n:1,s:b,n:2}", `"…s:b…s:a…"`},
		"inserted":             {"new:1,a:0,b:0,rev:2}", "a:0,b:0,rev:1}", `"…new:1…rev:2}"`},
		"removed":              {"last:0}", "owner:ada,last:0}", `"…rt is empty,last:0}" (without "owner:ada")`},
		"removed and changed":  {"q:1,rev:2}", "owner:ada,q:1,rev:1}", `"…rev:2}" (without "owner:ada")`},
		"removed beside":       {"rev:2}", "owner:ada,rev:1}", `"…rev:2}" (without "owner:ada")`},
		"another in its place": {"done:1}", "owner:ada}", `"…done:1}" (without "owner:ada}")`},
		"removed element":      {"7,9,rev:2}", "7,8,9,rev:1}", `"…rev:2}" (without "8")`},
		"five changes":         {"1,2,3,4,5", "0", `"…1,2,3,4…" (and 1 more change)`},
		"long edit":            {strings.Repeat("1,", 40), strings.Repeat("0,", 40), `"…1,1,1,1…" (and 36 more changes)`},
	} {
		require.Equal(t, c.want, describeValue(id+c.value, id+c.other), name)
	}
}

func TestOnlyTextIsDividedAtCommas(t *testing.T) {
	describe := func(value, other string) string {
		return describeValue(NewPair(nil, []byte(value), false).text(), NewPair(nil, []byte(other), false).text())
	}
	const lease = "lease\x01\x06\x6d\x00\x00\x00\x04\x00\x01\x06\x6d"
	const renewed, held = lease + "\x01\x02\x03\x04\x00\x01ada", lease + "\x00,\x03,\x00\x01ada"
	require.Equal(t, `"…\x01\x06m\x01\x02\x03\x04\x00\x01ada"`, describe(renewed, held))

	for filler, divided := range map[string]bool{"é": true, "\r\n\t": true, `\x00`: true, "\x00": false, "\xff": false} {
		record := strings.Repeat(filler, shownRunes) + ","
		require.Equal(t, divided, strings.Contains(describe(record+"a:1", record+"b:1,a:1"), "without"), "%q", filler)
	}
	long := strings.Repeat("é", maxCompared)
	require.Equal(t, `"…a:1…"`, describe("id:12,a:1,x"+long, "id:12,a:0,x"+long), "the compared part ends inside a rune")
}

func TestWriteIsComparedWithTheVersionThatItReplaces(t *testing.T) {
	order := func(fields string) []Pair { return []Pair{{Key: "k", Value: strings.Repeat("x", shownRunes) + fields}} }
	first, moved, paid := order(",London,open,0"), order(",Paris,open,0"), order(",Paris,open,50")
	const reverted = `"k"="…London…0"`

	lines := linesOf(Event{Writes: first}, Event{Writes: moved}, Event{Writes: paid},
		Event{Writes: order(",London,open,7"), Outcome: Aborted}, Event{Writes: first}, Event{Reads: first})
	require.Equal(t, `writes "k"="…London…"`, lines[0])
	require.Equal(t, []string{"writes " + reverted, "reads " + reverted}, lines[4:])

	var txns Transactions
	txns.Record(Event{Kind: Send, Txn: "stale", Reads: first})
	txns.Record(Event{Kind: Send, Txn: "other", Writes: paid})
	txns.Record(Event{Kind: Send, Txn: "stale", Writes: order(",London,sent,0")})
	require.Contains(t, txns.List()[0].String(), `writes "k"="…London,sent,0"`)

	var raw RawCalls
	for _, writes := range [][]Pair{first, moved, paid, first} {
		raw.Record(Event{Kind: Send, Verb: "RawPut", Writes: writes})
		raw.End(0, "", "raw put", "ok")
	}
	require.Contains(t, raw.Lines()[3], reverted)
}

func TestKeyThatAFailureNamesIsShown(t *testing.T) {
	for key, named := range map[string]string{"k": `"k"`, `x\x00\x00\ak`: `"k"`, `\x02id\x00\x15\x01`: `("id", 1)`} {
		var writes []Pair
		for i := range shownPairs {
			writes = append(writes, Pair{Key: fmt.Sprint(i), Value: "v"})
		}
		var txns Transactions
		txns.Record(Event{Kind: Send, Txn: "1", Writes: append(writes, Pair{Key: key, Value: "-1"})})
		require.NotContains(t, txns.List()[0].String(), `="-1"`)
		txns.Record(Event{Kind: Failure, Text: "after T1 has written " + named + ": negative"})
		require.Contains(t, txns.List()[0].String(), `writes "`+key+`"="-1"`)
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
		`reads "k"="…ada…"; writes "k"="…bob,open"`,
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
