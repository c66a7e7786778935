package dump

import (
	"encoding/binary"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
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
	text = pick("", "\ufeff") + strings.TrimSuffix(text, pick("", ending))
	text = pick(text, utf16Text(binary.LittleEndian, text), utf16Text(binary.BigEndian, text))
	got, err := readAll(pipe(text), LoadOptions{})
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

func TestCSVColumnsAreFoundByNameOrNumber(t *testing.T) {
	for text, opts := range map[string]CSVOptions{
		"Users, May 2026\n\nkey,value\na,1\n\x1a":          {},
		"Users\nexported,today\nkey,value\n\"\",\"\"\na,1": {},
		"key, value\na,1\n":                                {},
		"\"two\nlines\",key,value\nx,a,1":                  {},
		"sep=|\nkey|value\na|1":                            {},
		"key:value\na:1":                                   {Separator: ':'},
		"Users\nn;ID;Name\nx;a;1":                          csvOptions("id name", false),
		"Users,,\n,n,name\na,x,1":                          csvOptions("1 3", false),
		"\n,\na\t1":                                        csvOptions("", true),
		"1;\"x,y,z\";a":                                    csvOptions("3 1", true),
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
		{text: "[\n{}]", want: "the input is a JSON array"},
		{text: "# export\n" + rowsOf(data{"secret": "1"}), want: "looks like JSON Lines"},
		{text: ",,\n", want: "only empty rows"},
		{text: "k\xe9y,value\n", want: "line 1: the text is not valid UTF-8"},
		{text: "key,value\r\na,1\r\nb,s\xe9cret", want: "line 3: the text is not valid UTF-8"},
		{text: "key,value,Key\n", want: `line 1: two columns have the name "key"`},
		{text: "secret,1\nkey,value\nb,2", want: "line 2: the rows above this header look like data"},
		{text: "key,value\na,1\n\ufeffkey,value", want: "line 3: the row repeats the header"},
		{text: "key, value\na, secret", want: "line 2: a field has spaces around it"},
		{text: "t\r\nkey,value\r\na,\"\r\n\r\"\r\nb,secret,2", want: "line 6: the row has 3 fields, but line 2 has 2"},
		{text: "key,value\rsecret", want: "line 2: the row has only 1 of the 2 fields"},
		{text: "key,value\na,\"secret\nb,2\n", want: "line 2: a double quote is not closed"},
		{text: "key,value\na,\"secret\"1\n", want: "line 2: text follows the closing quote"},
		{text: "key,value\n,secret", want: "line 2: the key is empty"},
		{"secret,1\n", `no header has the columns "id" and "name"`, csvOptions("id name", false)},
		{"secret,1;2\n", `line 1: both ',' and ';' may separate the fields`, csvOptions("", true)},
		{"secret,1,2\n", "line 1: the row has 3 fields; name the key and the value", csvOptions("", true)},
		{"\nsecret\na,1", "line 2: the row does not have the columns 1 and 2", csvOptions("", true)},
	} {
		_, err := readAll(pipe(c.text), LoadOptions{CSV: c.opts})
		require.ErrorIs(t, err, ErrFormat, c.want)
		require.ErrorContains(t, err, c.want)
		require.NotContains(t, err.Error(), "secret")
	}
	for _, opts := range []CSVOptions{
		csvOptions("a", false), csvOptions("0 1", false), csvOptions("a b", true), {Separator: '"'}, {Separator: '§'},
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
