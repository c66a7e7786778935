package dump

import (
	"bufio"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// readSpaced returns the pairs of rows with a space after each comma, whose first field is the key and whose last is
// the value. Quotes after a space in the other columns have the given reading. It returns nil for invalid rows.
func readSpaced(text string, width int, reading quoteReading) data {
	r := newCSVRows(bufio.NewReaderSize(pipe(text), len(text)+1), csvSyntax{DialectCSV, ',', true}, 1, len(text))
	r.keep, r.verbatim = width, true
	if reading != quotesAsSyntax {
		r.loaded = []int{0, width - 1}
	}
	for pairs := (data{}); ; {
		r.startRow()
		r.ignoredQuotes = reading
		switch err := r.readFields(fieldStart); {
		case errors.Is(err, io.EOF):
			return pairs
		case err == nil && r.isEmpty():
		case err != nil || r.count != width:
			return nil
		default:
			pairs[string(r.field(0))] = string(r.field(width - 1))
		}
	}
}

// One release read every such quote as syntax, and the next as data. A file that either could read is still read, and
// as by the later one if both could.
func TestQuotesAfterSpacesAreReadAsByAnEarlierRelease(t *testing.T) {
	notes := []string{
		`x`, `""`, `"`, `27"`, `"best" one`, `"best one`, `"p, q"`, `"p,"`, `"""p"", q"`, "\"p\nq\"", "\"p\r\n\"",
		"\"p\n\n\"\"q\"\" r\"", "\"p\nq, r, s\"", "\"p, q\nr, s, t, u\nv\"",
	}
	for _, first := range notes {
		for _, second := range notes {
			for _, third := range notes {
				text := "a, " + first + ", " + second + ", 1\nb, " + third + ", y, \"2\n\"\n"
				want := readSpaced(text, 4, quotesAsData)
				if want == nil {
					want = readSpaced(text, 4, quotesAsSyntax)
				}
				if want != nil {
					require.Equal(t, want, readSpaced(text, 4, quotesUndecided), "%q", text)
				}
			}
		}
	}
}

func TestNoteOfSeveralLinesHidesNoRow(t *testing.T) {
	for _, note := range []string{"two\nlines", "one, two\r\n", "\n\n\"\"Al\"\"", strings.Repeat("line\n", 1000)} {
		require.Equal(t, data{"a": "1", "b": "2"}, mustRead(t, "key, value, note\na, 1, \""+note+"\"\nb, 2, x\n"), note)
		require.Equal(t, data{"a": "1", "b": "2"}, mustRead(t, "key, note, value\nb, x, 2\na, \""+note+"\", 1"), note)
	}
	require.Equal(t, data{"a": "1"}, mustRead(t, "key, value, note\na, 1, \"\"\n\"\", \"\", \"\"\n"))

	const shortRow = "key, value, note\na, 1, \"\nb, 2\nc, 3, \"\n"
	_, err := readTable(shortRow, CSVOptions{Spaced: true}, true)
	require.ErrorContains(t, err, "line 3: the row has only 2")
	got, err := readTable(shortRow, CSVOptions{Verbatim: true}, true)
	require.NoError(t, err)
	require.Equal(t, data{"a": "1"}, got)

	opts := CSVOptions{NoHeader: true, Spaced: true, Columns: []string{"1", "2"}}
	got, err = readTable("a, 1, \"\nb, 2, \"\n", opts, true)
	require.NoError(t, err)
	require.Equal(t, data{"a": "1", "b": "2"}, got)
}
