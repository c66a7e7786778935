package view

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLogKeepsTheLatestEvents(t *testing.T) {
	log := Log{Limit: 3}
	for i := range 5 {
		log.Record(Event{At: time.Duration(i)})
	}
	require.Equal(t, []Event{{At: 2}, {At: 3}, {At: 4}}, log.Events())
	require.EqualValues(t, 5, log.Total())
	require.EqualValues(t, 2, log.Picture("").Dropped)

	log.Record(Event{Text: strings.Repeat("é", maxText)})
	require.Equal(t, strings.Repeat("é", maxText/2)+"…", log.Events()[2].Text)
}

func TestPrintableEscapesAndShortens(t *testing.T) {
	require.Equal(t, `é\"\x00\xff\n`, Printable([]byte("é\"\x00\xff\n")))
	require.Equal(t, strings.Repeat("k", maxPrintable)+"…", Printable([]byte(strings.Repeat("k", 1000))))
}

func TestFaultNamesItsTaskRequestAndKeys(t *testing.T) {
	e := Event{
		At: time.Second, Kind: Fault, Fault: "reply-lost", Task: "ada", Client: "shop", Store: 2, Request: "17",
		Verb: "Commit", Keys: []string{"a", "b", "c", "d", "e"},
	}
	require.Equal(t, `t=1s           !! reply-lost: ada@shop's Commit "a" "b" "c" and 2 more to s2 (request 17)`,
		e.String())
	e = Event{Kind: Fault, Fault: "stale-pd", Task: "ada", Client: "client", PD: true, Request: "q1", Verb: "GetRegion"}
	require.Equal(t, `t=0s           !! stale-pd: ada's GetRegion to PD`, e.String())
}

func TestTransactionsShowReadsWritesAndOutcomes(t *testing.T) {
	put := []Pair{{Key: "a", Value: "2"}, {Key: "b", Absent: true}}
	var txns Transactions
	for _, e := range []Event{
		{At: 1000, Kind: Reply, PD: true, Task: "ada", Txn: "1.0"},
		{At: 2000, Kind: Send, Task: "bob", Txn: "2.0"},
		{Kind: Reply, Task: "bob", Txn: "2.0", Reads: []Pair{{Key: "a", Value: "1"}, {Key: "c", Absent: true}}},
		{Kind: Send, Task: "ada", Txn: "1.0", Writes: put, Locks: true},
		{Kind: Execute, Task: "ada", Txn: "1.0", Outcome: Committed},
		{Kind: Result, Task: "ada", Outcome: Unknown},
		{Kind: Reply, Task: "bob", Txn: "1.0", Foreign: true, Outcome: Aborted},
		{Kind: Send, Task: "bob", Txn: "9.0", Foreign: true},
		{At: 3000, Kind: Send, Task: "eve", Txn: "3.0", Writes: put[:1], Locks: true},
		{Kind: Reply, Task: "eve", Txn: "3.0", Outcome: Aborted, Error: "write conflict"},
		{At: 4000, Kind: Send, Client: "shop", Txn: "4.0", Ranges: [][2]string{{"a", "m"}, {"c", "m"}, {"m", ""}}},
		{Kind: Send, Client: "shop", Txn: "4.0", Locks: true},
	} {
		txns.Record(e)
	}
	var lines []string
	for _, txn := range txns.List() {
		lines = append(lines, strings.Join(strings.Fields(txn.String()), " "))
	}
	require.Equal(t, []string{
		`t=1µs ada T1: writes "a"="2" "b" deleted; committed, reported as unknown`,
		`t=2µs bob T2: reads "a"="1" "c" absent; read only`,
		`t=3µs eve T3: writes "a"="2"; aborted (write conflict)`,
		`t=4µs shop T4: scans ["a", ""); undecided`,
	}, lines)
	require.Equal(t, [2]int{0, 5}, [2]int{txns.List()[0].First, txns.List()[0].Last})
}

func TestRejectedTransactionIsAbortedOnceItsTaskGoesOn(t *testing.T) {
	var txns Transactions
	txns.Record(Event{Kind: Send, Task: "ada", Txn: "1.0", Request: "1", Locks: true})
	txns.Record(Event{Kind: Reply, Task: "ada", Txn: "1.0", Request: "1", Error: "locked"})
	require.Equal(t, Undecided, txns.List()[0].Outcome)
	txns.Record(Event{Kind: Send, Task: "ada", Txn: "2.0", Request: "2", Locks: true})
	txns.Record(Event{Kind: Lost, Task: "ada", Txn: "2.0", Request: "2", Error: "no answer in time"})
	txns.Record(Event{Kind: Send, Task: "ada", Txn: "3.0", Request: "3"})
	require.Equal(t, Aborted, txns.List()[0].Outcome)
	require.Equal(t, Undecided, txns.List()[1].Outcome, "a lost request may have been applied")
}

func TestPageKeepsTextOutOfItsMarkup(t *testing.T) {
	const markup = `</title></script><!--<script>alert(1)</script>`
	p := Picture{Title: markup, Events: []Event{{Kind: Message, Task: markup, Text: markup}}}
	var page strings.Builder
	require.NoError(t, p.WriteHTML(&page))
	require.NotContains(t, page.String(), "<script>alert")
	require.Equal(t, 2, strings.Count(page.String(), "</script>"))

	_, data, _ := strings.Cut(page.String(), `id="run">`)
	data, _, _ = strings.Cut(data, "</script>")
	var read Picture
	require.NoError(t, json.Unmarshal([]byte(data), &read))
	require.Equal(t, p, read)
}

func TestFilesAreWrittenOrTheErrorIsReturned(t *testing.T) {
	dir := t.TempDir()
	for _, variable := range []string{"TMPDIR", "TMP"} {
		t.Setenv(variable, dir)
	}
	p := Picture{Title: "../TestBank/fast"}
	path, err := p.WriteTemp()
	require.NoError(t, err)
	require.Equal(t, dir, filepath.Dir(path))
	require.Contains(t, path, "TestBank-fast")

	require.NoError(t, p.WriteFile(filepath.Join(dir, "new", "run.html")))
	require.Error(t, p.WriteFile(filepath.Join(path, "below a file")))
	require.NoError(t, os.RemoveAll(dir))
	_, err = p.WriteTemp()
	require.Error(t, err)
}
