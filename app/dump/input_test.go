package dump

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
)

// rowsOf returns the rows of pairs in key order.
func rowsOf(d data) string {
	var text []byte
	for _, k := range slices.Sorted(maps.Keys(d)) {
		text = dumpfile.AppendRow(text, &dumpfile.Pair{Key: []byte(k), Value: []byte(d[k])})
	}
	return string(text)
}

// dumpText returns a dump of all keys.
func dumpText(d data, raw bool) string {
	sum := dumpfile.NewChecksum()
	for _, k := range slices.Sorted(maps.Keys(d)) {
		sum.Add(&dumpfile.Pair{Key: []byte(k), Value: []byte(d[k])})
	}
	return string(dumpfile.AppendHeader(nil, &dumpfile.Header{Version: Version, Raw: raw})) + rowsOf(d) +
		string(dumpfile.AppendTrailer(nil, sum, app.KeyRange{}))
}

func smallLimits(raw, isDump bool) pairRules {
	limits := app.Limits{Key: 100, Entry: 200, Txn: 1000, Value: 300}
	return pairRules{limits: limits, emptyKey: raw && isDump, emptyValues: raw || isDump}
}

// readAll returns the pairs of an input under smallLimits.
func readAll(r io.Reader, opts LoadOptions) (data, error) {
	in, err := openInput(r, &opts, smallLimits)
	if err != nil {
		return nil, err
	}
	d := data{}
	return d, dumpfile.Drain(in, func(p dumpfile.Pair) error {
		d[string(p.Key)] = string(p.Value)
		return nil
	})
}

func mustRead(t require.TestingT, text string) data {
	d, err := readAll(pipe(text), LoadOptions{})
	require.NoError(t, err)
	return d
}

func gzipped(text string) string {
	var b strings.Builder
	z, _ := gzip.NewWriterLevel(&b, gzip.HuffmanOnly)
	_, _ = io.WriteString(z, text)
	_ = z.Close()
	return b.String()
}

func utf16Text(order binary.AppendByteOrder, text string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

// randomBytes returns a string that is not empty, of pieces that need every kind of escape.
func randomBytes(random *rand.Rand) string {
	pieces := []string{
		"a", "key", " ", "/", `"`, `\`, "\n", "\r", "\b", "\x00", "\x7f", "ü", "\u0085", "\u2028", "\ufeff", "\ufffd", "😀",
		"\U000e0001", `\u0041`, "}", "\xff", "\xed\xa0\x80",
	}
	var text string
	for range 1 + random.IntN(5) {
		text += pieces[random.IntN(len(pieces))]
	}
	return text
}

func randomData(random *rand.Rand) data {
	d := data{}
	for range 1 + random.IntN(5) {
		d[randomBytes(random)] = randomBytes(random)
	}
	return d
}

// reformatted returns JSON Lines as encoding/json writes them: with other escapes, and with sorted members.
func reformatted(text string) (out string) {
	for line := range strings.Lines(text) {
		var members map[string]any
		_ = json.Unmarshal([]byte(line), &members)
		b, _ := json.MarshalIndent(members, "", " ")
		out += strings.ReplaceAll(string(b), "\n", "") + "\n"
	}
	return out
}

// checkSavedForms requires that a file gives its pairs however it is saved.
func checkSavedForms(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	want := randomData(random)
	for _, text := range []string{dumpText(want, false), rowsOf(want)} {
		if random.IntN(2) == 0 {
			text = reformatted(text)
		}
		ending := []string{"\n", "\r\n", "\r", " \n\t\n"}[random.IntN(4)]
		text = strings.Repeat(ending, random.IntN(2)) + strings.ReplaceAll(text, "\n", ending)
		text = strings.TrimSuffix(text, []string{"", ending}[random.IntN(2)])
		marked := dumpfile.BOM + text
		forms := []string{text, marked, utf16Text(binary.LittleEndian, marked), utf16Text(binary.BigEndian, marked)}
		text = forms[random.IntN(len(forms))]
		if random.IntN(4) == 0 {
			text = gzipped(text)
		}
		got, err := readAll(pipe(text), LoadOptions{})
		require.NoError(t, err, "seed %d", seed)
		require.Equal(t, want, got, "seed %d", seed)
	}
}

func TestEverySavedFormGivesTheSamePairs(t *testing.T) {
	for seed := range uint64(60) {
		checkSavedForms(t, seed)
	}
}

// checkDamage requires that a dump with a changed, removed or cut-off part gives its pairs or a FormatError.
func checkDamage(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 1))
	want := randomData(random)
	text := dumpText(want, false)
	at := random.IntN(len(text) - 1)
	_, err := readAll(pipe(text[:at]), LoadOptions{})
	require.ErrorIs(t, err, ErrFormat, "seed %d", seed)
	for _, damaged := range []string{text[:at] + text[at+1:], text[:at] + randomBytes(random) + text[at+1:]} {
		if got, err := readAll(pipe(damaged), LoadOptions{}); err == nil {
			require.Equal(t, want, got, "seed %d", seed)
		} else {
			require.ErrorIs(t, err, ErrFormat, "seed %d", seed)
		}
	}
}

func TestDamagedDumpNeverGivesOtherPairs(t *testing.T) {
	for seed := range uint64(60) {
		checkDamage(t, seed)
	}
}

// checkRow requires that the fast path, the general path and encoding/json agree on a line. It reports whether the fast
// path has accepted the line.
func checkRow(t *testing.T, line []byte) bool {
	fast, rest, isFast := new(dumpfile.RowParser).Parse(line)
	isFast = isFast && len(rest) == 0
	o, err := dumpfile.ParseObject(line)
	var general dumpfile.Pair
	if err == nil {
		general, err = o.Pair()
	}
	if err != nil {
		require.False(t, isFast, "%q", line)
		return false
	}
	var members map[string]string
	require.NoError(t, json.Unmarshal(line, &members), "%q", line)
	for name, got := range map[string][]byte{"key": general.Key, "value": general.Value} {
		decoded, err := hex.DecodeString(members[name+"_hex"])
		require.NoError(t, err)
		require.Equal(t, members[name]+string(decoded), string(got), "%q", line)
	}
	if isFast {
		require.Equal(t, dumpfile.AppendRow(nil, &general), dumpfile.AppendRow(nil, &fast), "%q", line)
	}
	return isFast
}

func TestRowCodecAgreesWithEncodingJSON(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	inserts := []string{`\`, `"`, `\/`, `\ud83d`, `\ude00`, `\u00E9`, `\u00`, "\t", "\xc3", "0", " ", ","}
	for range 500 {
		p := dumpfile.Pair{
			Key: []byte(randomBytes(random)), Value: []byte(randomBytes(random)), Expires: random.Int64N(2) << 31,
		}
		line := bytes.TrimSuffix(dumpfile.AppendRow(nil, &p), []byte("\n"))
		require.True(t, checkRow(t, line), "%q", line)
		got, _, _ := new(dumpfile.RowParser).Parse(line)
		require.Equal(t, p, got)
		checkRow(t, slices.Insert(line, random.IntN(len(line)), []byte(inserts[random.IntN(len(inserts))])...))
	}
}

// A stream may report its failure only once, and then seem to have ended.
func TestReadErrorWithinTheFirstBytesIsNotLost(t *testing.T) {
	_, err := decompress(iotest.TimeoutReader(strings.NewReader("BZ,1\n")), nil)
	require.ErrorIs(t, err, iotest.ErrTimeout)
}

func TestBytesAfterACompressedDumpAreNamed(t *testing.T) {
	whole := dumpText(data{"a": "1", "b": "2"}, false)
	lines := strings.SplitAfterN(whole, "\n", 2)
	packed, members := gzipped(whole), gzipped(lines[0])+gzipped(lines[1])
	for _, opts := range []LoadOptions{{}, {Edited: true}, {workers: new(dumpfile.Workers)}} {
		for _, rest := range []string{"\n", "\x1f\x8b", "a line of a script's log\n", string(make([]byte, 512))} {
			for _, file := range []string{packed, members} {
				_, err := readAll(pipe(file+rest), opts)
				require.ErrorIs(t, err, ErrFormat)
				require.ErrorContains(t, err, "other bytes follow its compressed data")
				require.NotErrorIs(t, err, ErrIncomplete)
				require.False(t, isDamage(err))
			}
		}
		for file, want := range map[string]string{
			packed[:len(packed)-1]:                            "the dump is incomplete",
			members[:len(gzipped(lines[0]))+5]:                "the dump is incomplete",
			gzipped(lines[0]) + "garbage" + gzipped(lines[1]): "the compressed data is damaged",
		} {
			_, err := readAll(pipe(file), opts)
			require.ErrorContains(t, err, want)
		}
	}
}

func TestDefectIsReportedWithLineAndCause(t *testing.T) {
	const row = `{"key":"secret","value":"secret"}` + "\n"
	whole := dumpText(data{"a": "secret", "b": "2"}, false)
	lines := strings.SplitAfter(whole, "\n")
	edited := func(old, with string) string { return strings.Replace(whole, old, with, 1) }
	packed := gzipped(whole)
	for _, c := range [][2]string{
		{" \n", "the input is empty"},
		{row + `{"key":"secret"}`, `line 2: no value: "value" or "value_hex" is missing`},
		{row + "\nsecret\n", "line 3: not a JSON object"},
		{`{"key":"a","value":null}`, `line 1: "value" is not a string`},
		{`{"key":"a","value":""}`, "line 1: the value is empty"},
		{`{"key":"","value":"1"}`, "line 1: the key is empty"},
		{`{"key":"a","key":"b","value":"1"}`, "line 1: a member occurs twice"},
		{`{"key":"a","key_hex":"61","value":"1"}`, `line 1: both "key" and "key_hex"`},
		{`{"key_hex":"6","value":"1"}`, `line 1: "key_hex" is not pairs of hexadecimal digits`},
		{`{"key":"\ud800","value":"1"}`, `line 1: "key" is not valid Unicode`},
		{row + "{\"key\":\"\xfc\",\"value\":\"1\"}", "line 2: the text is not valid UTF-8"},
		{`{"key":"a","value":"1","secret":5}`, "line 1: a member other than"},
		{`{"key":"a","value":"1"}{}`, "line 1: text follows the JSON object"},
		{`{"key":"a","value":"1","expires":"soon"}`, `line 1: "expires" is not a time`},
		{`{"key":"a","value":"1","expires":"2030-01-01T00:00:00Z"}`, "line 1: the other kind of keys"},
		{rowsOf(data{strings.Repeat("k", 101): "1"}), "too large: the key has 101 bytes, limit 100"},
		{rowsOf(data{"k": strings.Repeat("v", 200)}), "too large: the key with its value has 201 bytes, limit 200"},
		{dumpText(data{"k": strings.Repeat("v", 301)}, true), "too large: the value has 301 bytes, limit 300"},
		{row + rowsOf(data{"k": strings.Repeat("v", 2*dumpfile.BlockSize)}),
			"line 2: tikvx: too large: the line is longer than"},
		{lines[0] + lines[1], "its last line is missing"},
		{lines[0] + lines[1][:9], "line 2: the dump is incomplete"},
		{lines[0] + lines[1] + lines[3], "line 3: the dump is damaged or was edited: it has 1 keys"},
		{lines[0] + lines[2] + lines[1] + lines[3], "line 3: the dump is damaged or was edited: the keys are not in"},
		{lines[1] + lines[2] + lines[3], "line 3: this is the last line of a dump whose first line is missing"},
		{whole + whole, "line 5: text follows the last line"},
		{row + whole, "line 2: a dump begins within the input"},
		{edited(`"2"`, `"3"`), "line 4: the dump is damaged or was edited: the checksum does not match"},
		{edited(`"count"`, `"n"`), "line 4: the dump is damaged or was edited: its last line has no count"},
		{edited(`"to":""`, `"to":"b"`), "line 3: the dump is damaged or was edited: the key is outside its range"},
		{edited(`:1,`, `:2,`), "line 1: the dump has version 2"},
		{edited(`transactional`, `other`), `line 1: "keys" is neither`},
		{packed[:len(packed)-9], "the dump is incomplete"},
		{"\xfd7zXZ\x00\x00\x04\xe6\xd6\xb4", "compressed with xz, but only gzip is read; pipe it through xz -dc"},
		{"\x28\xb5\x2f\xfd\x24\x00", "compressed with zstd"},
		{"P*M\x18\x04\x00\x00\x00", "compressed with zstd"},
		{"BZh91AY&SY\xc1\xc0\x80", "compressed with bzip2"},
		{"\x04\x22\x4d\x18\x64\x40\xa7", "pipe it through lz4 -dc"},
		{"\x02\x21\x4c\x18\x05\x00", "pipe it through lz4 -dc"},
		{"PK\x03\x04\x0a\x00\x00\x00", "is a zip archive"},
		{"PK\x05\x06\x00\x00\x00\x00", "is a zip archive"},
		{`{"key":"a","value":"1"} , ` + "\r\n", "line 1: a comma follows the JSON object"},
		{`{"key":"a","value":"1"},`, "line 1: a comma follows the JSON object"},
		{`{"key":"a","value":"1", }`, "line 1: a comma follows the last member"},
		{`{"key":"a","value":"1"},{}`, "line 1: text follows the JSON object"},
		{packed[:len(packed)-8] + "\x00\x00\x00\x00" + packed[len(packed)-4:], "the compressed data is damaged"},
	} {
		_, err := readAll(pipe(c[0]), LoadOptions{})
		require.ErrorIs(t, err, ErrFormat, c[1])
		require.ErrorContains(t, err, c[1])
		require.NotContains(t, err.Error(), "secret")
	}
	_, err := readAll(pipe(whole), LoadOptions{Raw: true})
	require.ErrorIs(t, err, ErrKind)
}

func TestTextMayBeginLikeAZipArchive(t *testing.T) {
	_, err := readAll(pipe("PK,v\na,1\n"), LoadOptions{CSV: CSVOptions{Columns: []string{"PK", "v"}}})
	require.NoError(t, err)
}

// FuzzInput runs all readers of the package on arbitrary input, and their seeded properties.
func FuzzInput(f *testing.F) {
	whole := dumpText(data{"a": "1", "\xff": "\"\n"}, true)
	for i, text := range []string{
		whole, gzipped(whole), utf16Text(binary.LittleEndian, dumpfile.BOM+whole),
		"key,value\na,\"1\n2\"\n", "title\nKey;Value\ra;1",
		`{"key":"\ud83d\ude00","value_hex":"ff","expires":"2030-01-01T00:00:00+01:00"}`,
	} {
		f.Add([]byte(text), uint64(i))
	}
	f.Fuzz(func(t *testing.T, text []byte, seed uint64) {
		checkRow(t, text[:bytes.IndexAny(append(slices.Clip(text), '\n'), "\r\n")])
		checkSavedForms(t, seed)
		checkDamage(t, seed)
		checkCSV(t, seed)
		for dialect := range DialectNone + 1 {
			if _, err := readAll(bytes.NewReader(text), LoadOptions{CSV: headerless(dialect)}); err != nil {
				require.ErrorIs(t, err, ErrFormat)
			}
		}
		d, err := readAll(bytes.NewReader(text), LoadOptions{Raw: true})
		if err != nil {
			require.ErrorIs(t, err, ErrFormat)
			return
		}
		require.Equal(t, d, mustRead(t, dumpText(d, true)))
	})
}

func BenchmarkRows(b *testing.B) {
	d := numbered(10_000)
	for k := range d {
		d[k] = strings.Repeat("v", 100)
	}
	text := dumpText(d, false)
	b.Run("read", func(b *testing.B) {
		b.SetBytes(int64(len(text)))
		for b.Loop() {
			in, err := openInput(file(text), &LoadOptions{}, smallLimits)
			require.NoError(b, err)
			require.NoError(b, dumpfile.Drain(in, nil))
		}
	})
	b.Run("write", func(b *testing.B) {
		p := dumpfile.Pair{Key: []byte("k0000"), Value: []byte(d["k0000"])}
		row, sum := dumpfile.AppendRow(nil, &p), dumpfile.NewChecksum()
		b.SetBytes(int64(len(row)))
		for b.Loop() {
			row = dumpfile.AppendRow(row[:0], &p)
			sum.Add(&p)
		}
	})
}
