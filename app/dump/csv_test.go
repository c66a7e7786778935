package dump

import (
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
)

// checkCSV requires that a table gives its pairs however it is laid out and saved.
func checkCSV(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 2))
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	field := func() (text string) {
		for range random.IntN(5) {
			text += pick("a", " ", ",", ";", "\t", `"`, "\n", "\r", "\r\n", "ü", "😀", `\`)
		}
		return text + pick("x", "\r", `"`)
	}
	separator, ending, order := pick(",", ";", "\t"), pick("\n", "\r\n", "\r"), random.Perm(3)
	row := func(fields ...string) string {
		cells := make([]string, len(fields))
		for i, f := range fields {
			if strings.ContainsAny(f, separator+"\r\n") || f[0] == '"' || random.IntN(4) == 0 {
				f = `"` + strings.ReplaceAll(f, `"`, `""`) + `"`
			}
			cells[order[i]] = f
		}
		return strings.Join(cells, separator) + ending + pick("", "", ending, separator+separator+ending)
	}
	text := pick("", "sep="+separator+ending) + pick("", `"Users, May`+ending, "Users"+separator+separator+ending+ending)
	text += row(pick("key", "KEY"), pick("value", "Value"), "note")
	want := data{}
	for range random.IntN(5) {
		key, value := field(), field()
		want[key] = value
		text += row(key, value, field())
	}
	marked := "\ufeff" + strings.TrimSuffix(text, pick("", ending))
	text = pick(marked[3:], marked, utf16Text(binary.LittleEndian, marked), utf16Text(binary.BigEndian, marked))
	got, err := readAll(pipe(text), LoadOptions{})
	if errors.Is(err, ErrAmbiguous) {
		got, err = readAll(pipe(text), LoadOptions{CSV: CSVOptions{Dialect: DialectCSV}})
	}
	require.NoError(t, err, "seed %d: %q", seed, text)
	require.Equal(t, want, got, "seed %d: %q", seed, text)
}

func TestEveryLayoutOfCSVGivesTheSamePairs(t *testing.T) {
	for seed := range uint64(150) {
		checkCSV(t, seed)
	}
}

func csvOptions(columns string, noHeader bool) CSVOptions {
	return CSVOptions{Columns: strings.Fields(columns), NoHeader: noHeader}
}

func headerless(d Dialect) CSVOptions { return CSVOptions{NoHeader: true, Dialect: d} }

func TestCSVColumnsAreFoundByNameOrNumber(t *testing.T) {
	for text, opts := range map[string]CSVOptions{
		"Users, May 2026\n\nkey,value\na,1\n\x1a":          {},
		"Users\nexported,today\nkey,value\n\"\",\"\"\na,1": {Skip: 2},
		"\"a\r\n{\r\na,1\r\n":                              {Skip: 2, NoHeader: true},
		"key,value\n,,,,\n\"\",\"\",\"\"\na,1":             {},
		"key, value\na, 1\n":                               {},
		"\"n\"; \"value\"; \"key\"\n\"x\"; \"1\"; \"a\"\n": {},
		"key, value\na,1\n":                                {},
		"\"two\nlines\",key,value\nx,a,1":                  {},
		"sep=|\nkey|value\na|1":                            {},
		"key:value\na:1":                                   {Separator: ':'},
		"Users\nn;ID;Name\nx;a;1":                          csvOptions("id name", false),
		"Users,,\n,n,name\na,x,1":                          {Columns: []string{"1", "name"}},
		"\n,\na\t1":                                        csvOptions("", true),
		"1;\"x,y,z\";a\n1;x;a":                             csvOptions("3 1", true),
	} {
		got, err := readAll(pipe(text), LoadOptions{CSV: opts})
		require.NoError(t, err, "%q", text)
		require.Equal(t, data{"a": "1"}, got, "%q", text)
	}
	require.Equal(t, data{" a": `{"b":"c"} `}, mustRead(t, "key\tvalue\n a\t{\"b\":\"c\"} \n"))
}

func TestAmbiguousCSVIsRejectedWithLineAndCause(t *testing.T) {
	for _, c := range []struct {
		text, want string
		opts       CSVOptions
	}{
		{text: "id,name\nsecret,1", want: `no CSV header names the columns "key" and "value"; name other columns`},
		{text: "Prices\nkey|value\nsecret|1", want: "line 2: the header's columns are separated by '|'; add --separator '|'"},
		{text: "key;value\nsecret;1", want: "add --separator ';'", opts: CSVOptions{Separator: ','}},
		{"id:name\nsecret:1", "add --separator ':'", csvOptions("id name", false)},
		{"id,1,2\nsecret,a,b", "a position or a name; give two positions, such as --columns 1,3", csvOptions("id 2", false)},
		{"id,2025,2026\nsecret,a,b", "such as --columns 1,3 --no-header --skip 1", csvOptions("1 2026", false)},
		{text: "[\n{}]", want: "the input is a JSON array"},
		{text: "# export\n" + rowsOf(data{"secret": "1"}), want: "looks like JSON Lines"},
		{text: ",,\n", want: "only empty rows"},
		{text: "k\xe9y,value\n", want: "line 1: the text is not valid UTF-8"},
		{text: "key,value\r\na,1\r\nb,s\xe9cret", want: "line 3: the text is not valid UTF-8"},
		{text: "key,value,Key\n", want: `line 1: the input is ambiguous: two columns have the name "key"`},
		{text: "secret,1\nkey,value\nb,2", want: "line 1: the input is ambiguous: the row could be data"},
		{text: "# export\nsecret,1\n\nkey,value\nb,2", want: "line 2: the input is ambiguous: the row could be data"},
		{text: "a, 1\nsecret,1\n\nkey,value\nb,2", want: "ignore the lines above the header with --skip 3"},
		{text: "secret,\"1\n2\"\nkey,value\nb,2", want: "line 1: the input is ambiguous: the row could be data"},
		{text: "secret, 1\nkey, value\nb, 2", want: "line 1: the input is ambiguous: the row could be data"},
		{text: "key\tvalue\na\t\"secret\"1\n", want: "or name the format of the file with --dialect"},
		{"key,value\n", "fewer lines than the 2 that --skip names", CSVOptions{Skip: 2}},
		{"t\r\nkey,value\nsecret", "line 3: the row has only 1", CSVOptions{Skip: 1}},
		{"a\t1\nsecret\t\\N", "line 2: the value is NULL", headerless(DialectPostgreSQL)},
		{"\\N\tsecret", "line 1: the key is NULL", headerless(DialectMySQL)},
		{"a\t1\n\\.\n\nsecret\t2", `line 4: text follows the line \.`, headerless(DialectPostgreSQL)},
		{"a\t\\\n\nb\tsecret\\", "line 3: the input ends after a backslash", headerless(DialectMySQL)},
		{"key\tvalue\r\nb\tsecret\n", "line 2: the row ends with LF, but the first", CSVOptions{Dialect: DialectMySQL}},
		{text: "key,value\na,1\n\ufeffkey,value", want: "line 3: the input is ambiguous: the row looks like a header"},
		{text: "key, value\na,  secret", want: "line 2: a field has spaces around it"},
		{text: "key ,value\nsecret ,1", want: "line 2: a field has spaces around it"},
		{text: "t\r\nkey,value\r\na,\"\r\n\r\"\r\nb,secret,2", want: "line 6: the row has 3 fields, but line 2 has 2"},
		{text: "key,value\rsecret", want: "line 2: the row has only 1 of the 2 fields"},
		{text: "key,value\na,\"secret\nb,2\n", want: "line 2: a double quote is not closed"},
		{text: "key,value\na,\"secret\"1\n", want: "line 2: text follows the closing quote"},
		{text: "key,value\n,secret", want: "line 2: the key is empty"},
		{"secret,1\n", `no header has the columns "id" and "name"`, csvOptions("id name", false)},
		{`{"id":"secret","name":"Ada"}`, `is JSON Lines, but --columns`, csvOptions("id name", false)},
		{` { "key": "secret", "value": "1" }`, `only the strings "key" and "value"`, CSVOptions{Separator: ','}},
		{`{"id":"secret","name":"Ada"}`, `line 1: the input is JSON Lines`, csvOptions("1 2", false)},
		{`{"id":"secret","name":"Ada"}` + "\r\n", `line 1: the input is JSON Lines`, csvOptions("", true)},
		{"{secret},1\n", `no header has the columns`, csvOptions("id name", false)},
		{"secret,1;2\n", `line 1: the input is ambiguous: both ',' and ';' may separate the fields`, csvOptions("", true)},
		{"secret,1,2\n", "line 1: the row has 3 fields; name the key and the value", csvOptions("", true)},
		{"secret,1\\,2\n", "; or name the format of the file with --dialect", csvOptions("", true)},
		{"\nsecret\na,1", "line 2: the row does not have the columns 1 and 2", csvOptions("", true)},
	} {
		_, err := readAll(pipe(c.text), LoadOptions{CSV: c.opts})
		require.ErrorIs(t, err, ErrFormat, c.want)
		require.ErrorContains(t, err, c.want)
		require.NotContains(t, err.Error(), "secret")
	}
	for _, opts := range []CSVOptions{
		csvOptions("a", false), csvOptions("0 1", false), csvOptions("a b", true), {Separator: '"'}, {Separator: '§'},
		{Skip: -1}, {Dialect: DialectNone + 1}, {Dialect: DialectMySQL, Separator: '\\'},
	} {
		_, err := readAll(pipe("key,value\na,1"), LoadOptions{CSV: opts})
		require.ErrorIs(t, err, app.ErrMisuse, "%+v", opts)
	}
}

func TestLongCSVRowIsRejectedWithoutBeingReadWhole(t *testing.T) {
	for start, piece := range map[string]string{"a,": "xx", `a,"`: "x\n"} {
		rest := strings.NewReader(strings.Repeat(piece, 8*csvSlack))
		_, err := readAll(io.MultiReader(strings.NewReader("key,value\n"+start), rest), LoadOptions{})
		require.ErrorContains(t, err, "line 2: the row is longer than")
		require.Positive(t, rest.Len())
	}
}

func TestWideCSVRowIsRejectedInLittleMemory(t *testing.T) {
	const size = 2 << 20
	for _, c := range []struct {
		text, want string
		dialect    Dialect
	}{
		{"key,value\na,b" + strings.Repeat(",", size), "line 2: the row has 2097154 fields, but line 1 has 2", DialectCSV},
		{"key\tvalue\na\tb" + strings.Repeat("\tx", size/2), "line 2: the row has 1048578 fields", DialectMySQL},
		{"key,value" + strings.Repeat(",", size), "line 1: the row has 2097154 fields, limit 65536", DialectCSV},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		src, err := openCSV(file(c.text), &CSVOptions{Dialect: c.dialect}, pairRules{}, 8<<20)
		if err == nil {
			err = dumpfile.Drain(src, nil)
		}
		runtime.ReadMemStats(&after)
		require.ErrorContains(t, err, c.want)
		limit := 1 << 20
		if src == nil {
			limit = 32 << 20 // for maxFields, whatever the size
		}
		require.Less(t, int(after.TotalAlloc-before.TotalAlloc), limit, c.want)
	}
}

// The rules are those of the page COPY in PostgreSQL's manual, and of LOAD DATA in MySQL's.
func TestDialectsGiveTheExportedValues(t *testing.T) {
	for _, c := range []struct {
		dialect Dialect
		text    string
		want    data
	}{
		{DialectPostgreSQL, "a\t\"It begins\nb\tends\"\r\n \t \n\\.\n", data{"a": `"It begins`, "b": `ends"`, " ": " "}},
		{DialectPostgreSQL, `a\tb` + "\t" + `\b\f\n\r\t\v\\\Z\"` + "\n", data{"a\tb": "\b\f\n\r\t\v\\Z\""}},
		{DialectPostgreSQL, "a\t" + `\0\1011\777\8\x4g\xFf0\xg\x` + "\n", data{"a": "\x00A1\xff8\x04g\xff0xgx"}},
		{DialectPostgreSQL, "\\\\N\t\\Nx\\N\n\\.\tx,y;z\n", data{`\N`: "NxN", ".": "x,y;z"}},
		{DialectMySQL, "a\t" + `\0\b\n\r\t\Z\\\f\x41\101"` + "\n", data{"a": "\x00\b\n\r\t\x1a\\fx41101\""}},
		{DialectMySQL, "a\r\\\t\t1\r\\\n2\nb\t3\r\n", data{"a\r\t": "1\r\n2", "b": "3\r"}},
		{DialectNone, "\"a\t\\N\rb\"\tC:\\new\\\r\n", data{`"a`: `\N`, `b"`: `C:\new\`}},
		{DialectNone, "a,\"1\n", data{"a": `"1`}},
		{DialectCSV, "a\t\"1\\n\t\"\n", data{"a": "1\\n\t"}},
	} {
		got, err := readAll(pipe(c.text), LoadOptions{CSV: headerless(c.dialect)})
		require.NoError(t, err, "%v %q", c.dialect, c.text)
		require.Equal(t, c.want, got, "%v %q", c.dialect, c.text)
	}
	got, err := readAll(pipe("n|value|key\n\\N|x\\|y|a\n"),
		LoadOptions{CSV: CSVOptions{Dialect: DialectPostgreSQL, Separator: '|'}})
	require.NoError(t, err)
	require.Equal(t, data{"a": "x|y"}, got)
}

func TestQuoteAfterASpaceHidesNoRow(t *testing.T) {
	for _, text := range []string{
		"key, value, note\na,1, \"best\" one\nb,2, good\nc,3, fair\n",
		"key, value, note\na,1, \"best one\nb,2, good\nc,3, 27\"\n",
		"key, value, note\na,1, \"\nb,2, \"\nc,3, other\n",
		"note, key, value\nx, \"a\", \"1\"\n\"x, y\", b, 2\nx, c, 3\n",
		"key, value, owner\na, 1, \"Smith, John\"\r\nb, 2, Doe\nc, 3, \"\"\"Al\"\", Jr.\"",
		"key, owner, value\na, \"Smith, John\", 1\nb, \"x, \", 2\nc, \",\", \"3\"\n",
		"key, x, y, value\na, \"p, q\", \"best\" one, 1\nb, \"p, q\", 2\nc, \"27, \"p, q\", 3\n",
	} {
		got, err := readTable(text, CSVOptions{}, true)
		if errors.Is(err, ErrAmbiguous) {
			got, err = readTable(text, CSVOptions{Separator: ',', Spaced: true}, true)
		}
		require.NoError(t, err, "%q", text)
		require.Equal(t, data{"a": "1", "b": "2", "c": "3"}, got, "%q", text)
	}
	_, err := readAll(pipe("key, value, note\na, 1, \"p, q\nb, 2, r\"\n"), LoadOptions{})
	require.ErrorContains(t, err, "line 2: the row has 4 fields")

	long := strings.Repeat("v", 2*csvSlack)
	src, err := openCSV(pipe("key, owner, value\na, \"Smith, John\", "+long), &CSVOptions{}, pairRules{}, 1<<20)
	require.NoError(t, err)
	pair, err := src.Next()
	require.NoError(t, err)
	require.Equal(t, long, string(pair.Value))
}

func TestCutExportOfADatabaseReplacesNothing(t *testing.T) {
	const whole = "a\t1\nb\thello\nc\t3\n"
	for _, dialect := range []Dialect{DialectPostgreSQL, DialectMySQL} {
		simulate(t, sim.Config{Stores: 1}, 1, func(w *simtest.World, db *app.Client) {
			opts := LoadOptions{Replace: true, All: true, CSV: headerless(dialect)}
			_, err := Load(w.Context(), db, file(whole), opts)
			require.NoError(w, err)
			_, err = Load(w.Context(), db, file(whole[:9]), opts)
			require.ErrorIs(w, err, ErrAmbiguous)
			require.ErrorContains(w, err, "line 2: the input is ambiguous: the row has no line ending")
			require.Equal(w, data{"a": "1", "b": "hello", "c": "3"}, contents(w, db, false))
		})
	}
}

// An export that is cut within any row, even in the header or in a column that is not loaded, never loads in silence.
func TestEveryCutWithinARowIsReported(t *testing.T) {
	rows := []string{"key\tvalue\tnote\n", "a\tx\\\\\tone\n", "b\ty\ttwo\\\nlines\n"}
	for _, dialect := range []Dialect{DialectPostgreSQL, DialectMySQL} {
		for i, row := range rows {
			for n := 1; n <= len(row); n++ {
				text := strings.Join(rows[:i], "") + row[:n]
				_, err := readTable(text, CSVOptions{Dialect: dialect, Verbatim: true}, true)
				require.Equal(t, n < len(row), err != nil, "%v %q: %v", dialect, text, err)
			}
		}
	}
}

func TestFirstRowOfPunctuationIsData(t *testing.T) {
	for text, want := range map[string]data{
		";\t;\na\t1\n":                {";": ";", "a": "1"},
		"\";\",\",\"\na,1\n":          {";": ",", "a": "1"},
		"\"\"\"\",\" \"\na,1\n":       {`"`: " ", "a": "1"},
		",,\n\"\",\"\"\n;\n\t\na,1\n": {"a": "1"},
	} {
		got, err := readAll(pipe(text), LoadOptions{CSV: headerless(DialectDefault)})
		require.NoError(t, err, "%q", text)
		require.Equal(t, want, got, "%q", text)
	}
}
