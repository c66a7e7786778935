package dump

import (
	"encoding/binary"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

func TestOrdinaryFilesLoadWithoutAWarning(t *testing.T) {
	one, two, noHeader := data{"a": "1"}, data{"a": "1", "b": "2"}, headerless(DialectDefault)
	simulate(t, sim.Config{Stores: 1}, 1, func(w *simtest.World, db *app.Client) {
		for _, c := range []struct {
			text string
			opts CSVOptions
			want data
		}{
			{text: "Prices\n\nkey,value\na,1\n", want: one},
			{text: "Prices,\n,\nkey,value\na,1\n", want: one},
			{text: "Users, May\n# by,me\nkey,value\na,1\n", want: one},
			{text: "key, value\na, 1\n", want: one},
			{text: "key, value, owner\na,1, \"Smith, John\"\n", want: one},
			{text: "key,value\na,1\n , \n", want: one},
			{text: "key,value\na,1\nb,2\na,1\n", want: two},
			{text: "key,value\r\na,1\r\nb,2\n", want: two},
			{text: "key\tvalue\r\na\t1\r\nb\t2\n", want: two},
			{text: "key,value\na,1\rb,2\n", want: two},
			{text: "key,value\na,1\nb,\"2\"\n", want: two},
			{text: "\"key\"\t\"value\"\n\"a\"\t\"1\"\n", want: one},
			{text: "key,value,path\na,1,C:\\temp\n", want: one},
			{text: "key,value\na,\ufffd\n", want: data{"a": "\ufffd"}},
			{text: "sep=,\n\nkey,value\n\"a\",\\n\n", want: data{"a": `\n`}},
			{text: "key,value\na,C:\\temp\nb,C:\\Users\n", want: data{"a": `C:\temp`, "b": `C:\Users`}},
			{text: "key,value\na,C:\\temp\nb,\"x, y\"\n", want: data{"a": `C:\temp`, "b": "x, y"}},
			{text: "key,value\r\na,C:\\\r\nb,2\r\n", want: data{"a": `C:\`, "b": "2"}},
			{text: "key\tvalue\na\tC:\\New\n", want: data{"a": `C:\New`}},
			{text: "key\tvalue\na\t5\" disk\n", want: data{"a": `5" disk`}},
			{text: "key\tvalue\na\t\"one\ntwo\"\n", want: data{"a": "one\ntwo"}},
			{text: "key\tvalue\r\na\t\"{\"\"s\"\":\"\"x\\ny\"\"}\"\r\n", want: data{"a": `{"s":"x\ny"}`}},
			{
				text: utf16Text(binary.LittleEndian, "\ufeffkey\tvalue\r\na\t\"5\"\" \ufffd\"\r\n"),
				want: data{"a": "5\" \ufffd"},
			},
			{"id,2025,2026\na,0,1\n", csvOptions("id 2026", false), one},
			{"2025,2026\na,1\n", csvOptions("2025 2026", false), one},
			{"id,2,3\na,1,0\n", csvOptions("id 2", false), one},
			{"\"a\",\"1\"\n", noHeader, one},
			{"a,\"{\"\"n\"\":1,\"\"s\"\":\"\"x;\\ny\"\"}\"\n", noHeader, data{"a": `{"n":1,"s":"x;\ny"}`}},
			{"a,x;y\nb,2", noHeader, data{"a": "x;y", "b": "2"}},
			{"\"a\",\"x|y\"\n\"b\",\"p|q\"\n", noHeader, data{"a": "x|y", "b": "p|q"}},
			{"a,\"x, y; z\"\r\n", noHeader, data{"a": "x, y; z"}},
			{"a;1,5\rb;2\r", noHeader, data{"a": "1,5", "b": "2"}},
			{"a\t1\n\\.", headerless(DialectPostgreSQL), one},
			{"a\t\"1\"\nb\t2\n", headerless(DialectMySQL), data{"a": `"1"`, "b": "2"}},
			{"key\tvalue\r\na\t1\r\n", CSVOptions{Dialect: DialectMySQL}, one},
		} {
			report, err := Load(w.Context(), db, file(c.text), LoadOptions{CSV: c.opts, Replace: true, All: true})
			require.NoError(w, err, "%q", c.text)
			require.Empty(w, report.Warnings, "%q", c.text)
			require.Equal(w, c.want, contents(w, db, false), "%q", c.text)
		}
	})
}

func verbatim(opts CSVOptions) CSVOptions {
	opts.Verbatim = true
	return opts
}

func withCommas(opts CSVOptions) CSVOptions {
	opts.Separator = ','
	return opts
}

func TestAmbiguousLineFailsUntilTheNamedOptionDecides(t *testing.T) {
	noHeader, mysql, postgres := headerless(DialectDefault), headerless(DialectMySQL), headerless(DialectPostgreSQL)
	asCSV, asNone := CSVOptions{Dialect: DialectCSV}, CSVOptions{Dialect: DialectNone}
	one, two := data{"a": "1"}, data{"a": "1", "b": "2"}
	for _, c := range []struct {
		text, message string
		opts, decided CSVOptions
		// want is nil if no option decides.
		want data
	}{
		{"a,1\nb,2\n", "1: .* --no-header if", csvOptions("1 2", false), csvOptions("1 2", true), two},
		{
			"t\n\"i\nd\",n\na,1", "2: .* --no-header --skip 3",
			csvOptions("1 2", false), CSVOptions{NoHeader: true, Skip: 3}, one,
		},
		{"#fff,white\nkey,value\na,1\n", "1: .* --skip 1", CSVOptions{}, CSVOptions{Skip: 1}, one},
		{"a\tx\\ny\n", "1: .* backslash.* --dialect", noHeader, postgres, data{"a": "x\ny"}},
		{"key,value\nb,2\na,C:\\temp\n", "3: .* backslash", CSVOptions{}, asCSV, data{"a": `C:\temp`, "b": "2"}},
		{
			"key,value\na,x\\ny\nb,C:\\\\Users\n", "2: .* --dialect .* --separator ','",
			CSVOptions{}, withCommas(CSVOptions{Dialect: DialectPostgreSQL}), data{"a": "x\ny", "b": `C:\Users`},
		},
		{"\"a\",\"two\\\nlines\"\n", "1: .* backslash", noHeader, CSVOptions{}, nil},
		{"key\tvalue\na\t\"to be\"\n", "2: .* quotes .* --dialect", CSVOptions{}, asNone, data{"a": `"to be"`}},
		{"key\tvalue\na\t\"x\nb\ty\"\n", "2: .* quotes", CSVOptions{}, asNone, data{"a": `"x`, "b": `y"`}},
		{"key,value\na,\"\"\"\"\nb,5\"\n", "2: .* quotes", CSVOptions{}, asNone, data{"a": `""""`, "b": `5"`}},
		{"\"\"\t\"\"\na\t1\n", "1: .* quotes", noHeader, headerless(DialectNone), data{`""`: `""`, "a": "1"}},
		{"a\t1\nb\t2\r\n", "2: .* mixed.* --dialect", noHeader, mysql, data{"a": "1", "b": "2\r"}},
		{"a\t\\N\n", "1: .* NULL.* --dialect", noHeader, headerless(DialectNone), data{"a": `\N`}},
		{"key;value\na;NULL\n", "2: .* NULL.* --dialect .* --separator ';'", CSVOptions{}, asCSV, data{"a": "NULL"}},
		{"a\tNULL\n", "1: .* NULL.* --verbatim", mysql, verbatim(mysql), data{"a": "NULL"}},
		{"1\t\"a\"\n", "1: .* quotes .* --verbatim", mysql, verbatim(mysql), data{"1": `"a"`}},
		{"a,\"1\"\n", "1: .* quotes .* --verbatim", withCommas(mysql), verbatim(withCommas(mysql)), data{"a": `"1"`}},
		{"a\t1\r\n", "1: .* the CR .* --verbatim", mysql, verbatim(mysql), data{"a": "1\r"}},
		{"a\t12345\nb\t123", "2: .* cut off", postgres, CSVOptions{}, nil},
		{"a|x,\"y\"\n", "1: .* --separator", noHeader, CSVOptions{NoHeader: true, Separator: '|'}, data{"a": `x,"y"`}},
		{"a|x,y\n", "1: .* --separator", noHeader, CSVOptions{NoHeader: true, Separator: '|'}, data{"a": "x,y"}},
		{
			"a;1,5\nb;2,5\n", "1: .* --separator",
			noHeader, CSVOptions{NoHeader: true, Separator: ';'}, data{"a": "1,5", "b": "2,5"},
		},
		{"a,1\n\ufeffb,2\n", "2: .* joined.* --verbatim", noHeader, verbatim(noHeader), data{"a": "1", "\ufeffb": "2"}},
		{"a,1\x1a", "1: .* end-of-file mark.* --verbatim", noHeader, verbatim(noHeader), data{"a": "1\x1a"}},
		{"key,value\nvalue,key\n", "2: .* header.* --verbatim", CSVOptions{}, verbatim(CSVOptions{}), data{"value": "key"}},
		{
			"key, value, note\na, 1, \"x\nb, 2, y\"\n", "2: .* quote after a space.* --separator ', '",
			CSVOptions{}, withCommas(CSVOptions{Spaced: true}), two,
		},
	} {
		simulate(t, sim.Config{Stores: 1}, 1, func(w *simtest.World, db *app.Client) {
			for _, r := range []io.Reader{pipe(c.text), file(c.text)} {
				_, err := Load(w.Context(), db, r, LoadOptions{CSV: c.opts})
				require.ErrorIs(w, err, ErrAmbiguous, "%q", c.text)
				require.ErrorIs(w, err, ErrFormat)
				require.Regexp(w, "line "+c.message+".*; 0 keys were written", err.Error())
			}
			require.Empty(w, contents(w, db, false))
			if c.want != nil {
				_, err := Load(w.Context(), db, file(c.text), LoadOptions{CSV: c.decided})
				require.NoError(w, err, "%q", c.text)
				require.Equal(w, c.want, contents(w, db, false), "%q", c.text)
			}
		})
	}
}

func TestEmptyValueIsAmbiguousWhereItWouldBeLoaded(t *testing.T) {
	_, err := readTable("key,value\na,\n", CSVOptions{}, false)
	require.ErrorIs(t, err, ErrAmbiguous)
	require.ErrorContains(t, err, "--allow-empty")
	got, err := readTable("key,value\na,\n", CSVOptions{}, true)
	require.NoError(t, err)
	require.Equal(t, data{"a": ""}, got)

	_, err = readTable("a,\nkey,value\nm,\n", CSVOptions{}, true)
	require.ErrorIs(t, err, ErrAmbiguous)
	require.ErrorContains(t, err, "above the header")
}

func TestKeyWithTwoValuesNeedsLastWins(t *testing.T) {
	const row = `{"key":"a","value":"1"}` + "\n"
	const expiring = `{"key":"a","value":"1","expires":"2100-01-01T00:00:00Z"}` + "\n"
	for _, runSize := range []int{1, 0} {
		simulate(t, sim.Config{Stores: 1}, 1, func(w *simtest.World, db *app.Client) {
			opts := LoadOptions{TempDir: t.TempDir(), runSize: runSize, Overwrite: true}
			const text = "key,value\nsmith,Ada\nb,2\nsmith,Bob\nsmith,Bob\n"
			_, err := Load(w.Context(), db, file(text), opts)
			require.ErrorIs(w, err, ErrAmbiguous)
			require.Regexp(w, "line 2: .* line 5 .* --last-wins .*; 0 keys were written", err.Error())
			_, err = Load(w.Context(), db, file(expiring+row), LoadOptions{Raw: true})
			require.ErrorIs(w, err, ErrAmbiguous)

			report, err := Load(w.Context(), db, file(row+row), opts)
			w.NoErr(err)
			require.EqualValues(w, 1, report.Duplicates)
			opts.LastWins = true
			_, err = Load(w.Context(), db, file(text), opts)
			w.NoErr(err)
			require.Equal(w, data{"a": "1", "b": "2", "smith": "Bob"}, contents(w, db, false))
		})
	}
}

func TestDamagedUTF16IsRejected(t *testing.T) {
	whole := utf16Text(binary.LittleEndian, "\ufeffkey,value\na,12345")
	for _, text := range []string{whole[:len(whole)-1], whole + "\x3d\xd8y\x00\n\x00"} {
		_, err := readAll(pipe(text), LoadOptions{})
		require.ErrorContains(t, err, "line 2: the text is not valid UTF-16")
	}
}
