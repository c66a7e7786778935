package simtest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/view"
)

func recordNotes(x *excerpt, verb, text string, n int) {
	for i := range n {
		x.Record(view.Event{Kind: view.Note, Verb: verb, Text: fmt.Sprint(text, i)})
	}
}

// wordsOf returns the lines of an excerpt without the heading and the times.
func wordsOf(x *excerpt) string {
	_, lines, _ := strings.Cut(x.String(), "\n")
	return strings.Join(strings.Fields(strings.ReplaceAll(lines, "t=0s", "")), " ")
}

func TestExcerptKeepsARareLogLineAmongManyRequests(t *testing.T) {
	var x excerpt
	recordNotes(&x, httpNote, "a", 8)
	x.Record(view.Event{Kind: view.Fault, Text: "fault"})
	recordNotes(&x, httpNote, "b", 50)
	recordNotes(&x, logNote, "promoted", 1)
	recordNotes(&x, httpNote, "c", 10)
	x.Record(view.Event{Kind: view.Failure, Text: "check"})
	recordNotes(&x, logNote, "later", 1)
	require.Equal(t, "… a2 a3 a4 a5 a6 a7 !! fault b0 b1 b2 b3 b4 b5 … promoted0 … c4 c5 c6 c7 c8 c9 ## FAILED check",
		wordsOf(&x))
}

func TestExcerptIsBoundedAndEndsWithTheFailure(t *testing.T) {
	var x excerpt
	for range 1000 {
		x.Record(view.Event{Kind: view.Fault, Text: "fault"})
		recordNotes(&x, logNote, strings.Repeat("é", 1000), 3)
	}
	recordNotes(&x, logNote, "last", 1)
	x.Record(view.Event{Kind: view.Failure, Text: "check"})
	require.Less(t, strings.Count(x.String(), "\n"), maxStoryLines+3*excerptContext)
	require.NotContains(t, x.String(), strings.Repeat("é", maxExcerptWidth))
	require.True(t, strings.HasSuffix(wordsOf(&x), "é… last0 ## FAILED check"))
}

func TestRunWithoutHostsHasNoExcerpt(t *testing.T) {
	var x excerpt
	x.Record(view.Event{Kind: view.Fault, Text: "fault"})
	recordNotes(&x, "", "note", 1)
	x.Record(view.Event{Kind: view.Failure, Text: "check"})
	require.Empty(t, x.String())
}

func TestFirstHTTPLine(t *testing.T) {
	for data, want := range map[string]string{
		"GET /a?b=c HTTP/1.1\r\nHost: a\r\n": "GET /a?b=c", "HTTP/1.0 404 Not Found\r\n": "404 Not Found",
		"PRI * HTTP/2.0\r\n": "", "\x16\x03 HTTP/1.1\r\n": "", "GET / HTTP/1.1": "", "body\nGET / HTTP/1.1\r\n": "",
	} {
		line, isRequest := firstHTTPLine([]byte(data))
		require.Equal(t, want, line, data)
		require.Equal(t, strings.HasPrefix(want, "GET"), isRequest, data)
	}
}

func TestLogLinesArePrintable(t *testing.T) {
	for line, want := range map[string]string{
		"\x1b[1;31mERR\x1b[0m late": "ERR late", "\x00\xff\rover\x1b[2J": `\x00\xff\rover\x1b[2J`,
		"a\tb \"ü\" \\ \ufffd": "a\tb \"ü\" \\ \ufffd",
	} {
		require.Equal(t, want, printable(line))
	}
}
