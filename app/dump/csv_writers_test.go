package dump

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app/internal/dumpfile"
)

// null stands for a NULL in a table.
const null = "\x00NULL"

// tableWriter writes tables as an ordinary program does.
type tableWriter struct {
	name string
	// dialect reads what the writer writes. It is DialectDefault if no dialect does.
	dialect Dialect
	ending  string
	// separators has those that the program can write.
	separators string
	// field returns the text of a field, or false if the form cannot hold it.
	field func(text, separator string) (string, bool)
}

const usualSeparators = ",;\t|"

var tableWriters = []tableWriter{
	{"spreadsheet", DialectCSV, "\r\n", usualSeparators, csvWriter("", false)},
	{"CSV with all fields quoted", DialectCSV, "\n", usualSeparators, csvWriter("", true)},
	{"COPY as CSV", DialectCSV, "\n", usualSeparators, csvWriter(`""`, false)},
	{"COPY", DialectPostgreSQL, "\n", usualSeparators, func(text, separator string) (string, bool) {
		escapes := []string{"\b", `\b`, "\f", `\f`, "\n", `\n`, "\r", `\r`, "\t", `\t`, "\v", `\v`}
		escapes = append(escapes, separator, `\`+separator)
		return escape(text, `\N`, "", escapes...), text == null || !strings.Contains(text, "\x00")
	}},
	{"INTO OUTFILE", DialectMySQL, "\n", usualSeparators, func(text, separator string) (string, bool) {
		return escape(text, `\N`, "", "\x00", `\0`, "\n", "\\\n", separator, `\`+separator), true
	}},
	{"INTO OUTFILE, ENCLOSED BY", DialectDefault, "\n", usualSeparators, func(text, _ string) (string, bool) {
		return escape(text, `\N`, `"`, "\x00", `\0`, "\n", "\\\n", `"`, `\"`), true
	}},
	{"mysql --batch", DialectMySQL, "\n", "\t", func(text, _ string) (string, bool) {
		return escape(text, "NULL", "", "\x00", `\0`, "\n", `\n`, "\t", `\t`), true
	}},
	{"cut", DialectNone, "\n", usualSeparators, func(text, separator string) (string, bool) {
		return text, !strings.ContainsAny(text, separator+"\r\n\x00")
	}},
}

// csvWriter returns the field function of a writer of CSV, which writes the empty string as empty.
func csvWriter(empty string, quotesAll bool) func(text, separator string) (string, bool) {
	return func(text, separator string) (string, bool) {
		switch {
		case text == null:
			return "", true
		case quotesAll || strings.ContainsAny(text, separator+"\"\r\n"):
			text = `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
		case text == "":
			text = empty
		}
		return text, !strings.Contains(text, "\x00")
	}
}

// escape returns a field with backslash escapes, between two quotes.
func escape(text, nullText, quote string, escapes ...string) string {
	if text == null {
		return nullText
	}
	return quote + strings.NewReplacer(append(escapes, `\`, `\\`)...).Replace(text) + quote
}

// write returns the text of the rows that the form can hold, and these rows.
func (w *tableWriter) write(table [][]string, separator string) (text string, rows [][]string) {
	for _, row := range table {
		var fields []string
		for _, cell := range row {
			if field, ok := w.field(cell, separator); ok {
				fields = append(fields, field)
			}
		}
		if len(fields) == len(row) {
			text, rows = text+strings.Join(fields, separator)+w.ending, append(rows, row)
		}
	}
	return text, rows
}

// hardPieces are the parts of the keys and values of the tables.
var hardPieces = []string{
	"a", "b", "n", "N", "0", "7", "x41", ".", " ", ",", ";", "\t", "|", `"`, `""`, `"a"`, "'", `\`, `\\`, `\N`, `\.`,
	"NULL", "\n", "\r", "\r\n", "\b", "\f", "\v", "\x00", "\x1a", "ü", "😀", dumpfile.BOM, "key", "value", "{", "#",
}

// testdata/exports.json has what PostgreSQL and MariaDB wrote for this table, by writer and separator.
func exportedTable() (table [][]string) {
	for _, piece := range hardPieces {
		table = append(table, []string{piece, "x" + piece + "y" + piece})
	}
	return append(table, []string{"empty", ""}, []string{"null", null})
}

func TestWritersAgreeWithTheDatabases(t *testing.T) {
	text, err := os.ReadFile("testdata/exports.json")
	require.NoError(t, err)
	var exports []struct{ Server, Writer, Separator, Text string }
	require.NoError(t, json.Unmarshal(text, &exports))
	require.Len(t, exports, 4*len(usualSeparators)+1)
	for _, e := range exports {
		w := tableWriters[slices.IndexFunc(tableWriters, func(w tableWriter) bool { return w.name == e.Writer })]
		got, _ := w.write(exportedTable(), e.Separator)
		require.Equal(t, e.Text, got, "%s of %s, with %q", e.Writer, e.Server, e.Separator)
	}
}
