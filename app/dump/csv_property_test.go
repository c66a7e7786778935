package dump

import (
	"encoding/binary"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
)

// readTable returns the pairs of a file as a load of raw keys reads them.
func readTable(text string, opts CSVOptions, allowsEmpty bool) (data, error) {
	in, err := openInput(pipe(text), &LoadOptions{Raw: true, CSV: opts}, func(bool, bool) pairRules {
		return pairRules{limits: app.Limits{Key: 1000, Value: 1000}, emptyValues: true, asksOfEmpty: !allowsEmpty}
	})
	if err != nil {
		return nil, err
	}
	d := data{}
	err = dumpfile.Drain(in, func(p dumpfile.Pair) error {
		d[string(p.Key)] = string(p.Value)
		return nil
	})
	return d, err
}

// drawnTable is a table with the way in which it is exported.
type drawnTable struct {
	rows [][]string
	// key and value are the indexes of the two columns.
	key, value int
	hasHeader  bool
	// save converts the file as another program saves it again.
	save func(string) string
}

func drawTable(t *rapid.T) drawnTable {
	// A table has few kinds of pieces, so that one hard piece is not hidden by the error for another.
	pieces := rapid.SliceOfN(rapid.SampledFrom(hardPieces), 1, 4).Draw(t, "pieces")
	cell := rapid.Map(rapid.SliceOfN(rapid.SampledFrom(append(pieces, "z")), 1, 3), func(parts []string) string {
		return strings.Join(parts, "")
	})
	order := rapid.Permutation([]int{0, 1, 2}[:rapid.IntRange(2, 3).Draw(t, "width")]).Draw(t, "order")
	table := drawnTable{key: order[0], value: order[1], hasHeader: rapid.Bool().Draw(t, "header")}
	for _, key := range rapid.SliceOfNDistinct(cell, 1, 4, rapid.ID).Draw(t, "keys") {
		row := rapid.SliceOfN(cell, len(order), len(order)).Draw(t, "row")
		row[table.key] = key
		if rapid.IntRange(0, 15).Draw(t, "odd value") == 9 {
			row[table.value] = rapid.SampledFrom([]string{"", null}).Draw(t, "value")
		}
		table.rows = append(table.rows, row)
	}
	table.save = rapid.SampledFrom([]func(string) string{
		func(text string) string { return text },
		func(text string) string { return dumpfile.BOM + text },
		func(text string) string { return utf16Text(binary.LittleEndian, dumpfile.BOM+text) },
	}).Draw(t, "saved")
	return table
}

// export returns the file of a table, the options that say where its columns are, and its pairs.
func (d *drawnTable) export(w *tableWriter, separator string) (text string, opts CSVOptions, want data) {
	text, rows := w.write(d.rows, separator)
	want = data{}
	for _, row := range rows {
		want[row[d.key]] = row[d.value]
	}
	if d.hasHeader {
		names := slices.Repeat([]string{"note"}, len(d.rows[0]))
		names[d.key], names[d.value] = "key", "value"
		header, _ := w.write([][]string{names}, separator)
		return header + text, opts, want
	}
	opts.NoHeader = true
	if len(d.rows[0]) > 2 || d.key != 0 {
		opts.Columns = []string{fmt.Sprint(d.key + 1), fmt.Sprint(d.value + 1)}
	}
	return text, opts, want
}

// hasOnlyCRLF reports whether each line of a text ends with CRLF. Without a dialect that is the line ending, as the
// manual states, even if MySQL has written values that all end with CR.
func hasOnlyCRLF(text string) bool { return strings.Count(text, "\n") == strings.Count(text, "\r\n") }

// looksOrdinary reports whether a file cannot be told from ordinary CSV with other pairs. That is a file with a row of
// white space, which is skipped. Without a dialect, it is also an export in which all quotes are where a writer of CSV
// puts them. In TSV, one of them must be doubled too.
func looksOrdinary(text, separator string, w *tableWriter, opts CSVOptions) bool {
	if !opts.Dialect.hasEscapes() && regexp.MustCompile(`(^|[\r\n])[ \t\x1a`+separator+`]+[\r\n]`).MatchString(text) {
		return true
	}
	field := `("([^"]|"")*"|[^"\r\n` + separator + `]*)`
	isCSV := regexp.MustCompile(`^(` + field + `[\r\n` + separator + `])*$`).MatchString(text)
	quoted := regexp.MustCompile(`"([^"]|"")*"`).FindAllString(text, -1)
	hasDoubled := slices.ContainsFunc(quoted, func(field string) bool { return strings.Count(field, `"`) > 2 })
	return opts.Dialect == DialectDefault && w.dialect != DialectCSV && w.dialect != DialectDefault && isCSV &&
		(hasDoubled || separator != "\t" && strings.Contains(text, `"`))
}

// With the right flags a table loads exactly. With fewer flags, and with the flags of a dialect for a form that none
// reads, it loads exactly or is refused, unless it looks like ordinary CSV. A NULL never loads.
func TestTablesLoadExactlyOrSaySo(t *testing.T) {
	divideChecks(t, 5) // a case has the files of all writers
	rapid.Check(t, func(t *rapid.T) {
		table := drawTable(t)
		for _, w := range tableWriters {
			separator := rapid.SampledFrom([]rune(w.separators)).Draw(t, "separator")
			text, plain, want := table.export(&w, string(separator))
			if len(want) == 0 {
				continue
			}
			file := table.save(text)
			if strings.HasPrefix(text, dumpfile.BOM) {
				file = dumpfile.BOM + text // the first mark of a file is never data
			}
			right := plain
			right.Separator, right.Dialect = separator, w.dialect
			hasNull := slices.Contains(slices.Collect(maps.Values(want)), null)
			if w.dialect != DialectDefault && !hasNull {
				exact := right
				exact.Verbatim = true
				got, err := readTable(file, exact, true)
				require.NoError(t, err, "%s: %q", w.name, text)
				require.Equal(t, want, got, "%s: %q", w.name, text)
			}
			guesses := []CSVOptions{plain, plain, right}
			guesses[1].Separator = separator
			if w.dialect == DialectDefault {
				guesses[2].Dialect = DialectMySQL
			}
			if w.dialect == DialectMySQL && hasOnlyCRLF(text) {
				guesses = guesses[2:]
			}
			for _, opts := range guesses {
				got, err := readTable(file, opts, false)
				if err != nil {
					require.ErrorIs(t, err, ErrFormat)
				} else if !maps.Equal(want, got) && !looksOrdinary(text, string(separator), &w, opts) {
					require.Equal(t, want, got, "%s, with %+v: %q", w.name, opts, text)
				}
			}
		}
	})
}

// Two files of one writer are joined, each with its own first bytes and header.
func TestJoinedTablesLoadExactlyOrSaySo(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		first, second := drawTable(t), drawTable(t)
		w := rapid.SampledFrom(tableWriters).Draw(t, "writer")
		separator := string(rapid.SampledFrom([]rune(w.separators)).Draw(t, "separator"))
		if !first.hasHeader || !second.hasHeader {
			second.rows, second.key, second.value = first.rows, first.key, first.value
		}
		text, opts, want := first.export(&w, separator)
		more, _, added := second.export(&w, separator)
		maps.Copy(want, added)
		mark := rapid.SampledFrom([]string{"", dumpfile.BOM, "\x1a"}).Draw(t, "mark")
		if text == "" || strings.HasPrefix(text, dumpfile.BOM) || w.dialect == DialectMySQL && hasOnlyCRLF(text+more) {
			return
		}
		got, err := readTable(text+mark+more, opts, false)
		if err == nil && !maps.Equal(want, got) && !looksOrdinary(text+mark+more, separator, &w, opts) &&
			!looksOrdinary(text+more, separator, &w, opts) {
			require.Equal(t, want, got, "%s: %q", w.name, text+mark+more)
		}
	})
}

// couldBeExport reports whether a database's text export with this separator could be text: all lines that are not
// blank have the same number of fields, and at least two. With needsEscapes, each backslash must begin an escape.
func couldBeExport(text, separator string, needsEscapes bool) bool {
	escape := `\\\r\n|\\[\\bfnrtvx0-7"'\t\r\n` + separator + `]`
	fields := []string{
		`\\N|([^\\\n` + separator + `]|` + escape + `)*`,
		`\\N|[^\\"\n` + separator + `]*|"([^\\"]|` + escape + `)*"`,
	}
	if !needsEscapes {
		fields = append(fields, `[^\n`+separator+`]*`)
	}
	first, _, _ := strings.Cut(text, "\n")
	for width := 2; width <= 1+strings.Count(text, separator); width++ {
		for _, field := range fields {
			row := fmt.Sprintf(`(%s)([%s](%[1]s)){%[3]d}`, field, separator, width-1)
			if regexp.MustCompile(`^((` + row + `|\s*)\r?\n)+$`).MatchString(text) {
				return true
			}
		}
		if width > strings.Count(first, separator) && !strings.ContainsAny(first, `\"`) {
			break
		}
	}
	return false
}

// A comma-separated file that follows RFC 4180 loads without flags. It is refused only if it could be a database's text
// export with other pairs: one with a NULL, with escapes or, without a header, with another separator.
func TestRFC4180IsRefusedOnlyIfItCouldBeAnExport(t *testing.T) {
	pieces := []string{
		"a", "n", "t", "N", "U", "0", ".", " ", ",", ";", "|", `"`, `"a"`, "'", `\`, `\\`, `\N`, "NULL", "\r\n", "{", "#",
	}
	rapid.Check(t, func(t *rapid.T) {
		few := rapid.SliceOfN(rapid.SampledFrom(pieces), 1, 5).Draw(t, "pieces")
		cell := rapid.Map(rapid.SliceOfN(rapid.SampledFrom(append(few, "z")), 1, 3), func(parts []string) string {
			return strings.Join(parts, "")
		})
		table := drawnTable{value: 1, hasHeader: rapid.Bool().Draw(t, "header")}
		width := rapid.IntRange(2, 3).Draw(t, "width")
		for _, key := range rapid.SliceOfNDistinct(cell, 1, 4, rapid.ID).Draw(t, "keys") {
			if strings.TrimSpace(key) == "" {
				key += "k" // a row of white space is skipped
			}
			table.rows = append(table.rows, append([]string{key}, rapid.SliceOfN(cell, width-1, width-1).Draw(t, "row")...))
		}
		w := tableWriter{ending: "\r\n", field: func(text, separator string) (string, bool) {
			return csvWriter("", rapid.IntRange(0, 3).Draw(t, "quoted") == 3)(text, separator)
		}}
		text, opts, want := table.export(&w, ",")
		cut := rapid.SampledFrom([]string{"", w.ending}).Draw(t, "cut")
		got, err := readTable(strings.TrimSuffix(text, cut), opts, false)
		if err == nil {
			require.Equal(t, want, got, "%q", text)
			return
		}
		require.ErrorIs(t, err, ErrAmbiguous, "%q", text)
		hasNull := regexp.MustCompile(`(?m)(^|,)(\\N|NULL)[,\r]`).MatchString(text)
		hasEscapes := strings.Contains(text, `\`) && couldBeExport(text, ",", true)
		hasOtherSeparator := !table.hasHeader && (couldBeExport(text, ";", false) || couldBeExport(text, "|", false))
		require.True(t, hasNull || hasEscapes || hasOtherSeparator, "%q: %v", text, err)

		opts.Dialect, opts.Separator = DialectCSV, ','
		got, err = readTable(text, opts, false)
		require.NoError(t, err, "%q", text)
		require.Equal(t, want, got, "%q", text)
	})
}
