package dump

import (
	"bytes"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
)

// endless is a reader that repeats the pieces that a function returns, and counts its bytes.
type endless struct {
	piece  func(i int) string
	buffer bytes.Buffer
	pieces int
	read   int
}

// Read implements [io.Reader].
func (e *endless) Read(p []byte) (int, error) {
	for ; e.buffer.Len() < len(p); e.pieces++ {
		e.buffer.WriteString(e.piece(e.pieces))
	}
	e.read += len(p)
	return e.buffer.Read(p)
}

func repeated(text string) func(int) string {
	text = strings.Repeat(text, 1<<10)
	return func(int) string { return text }
}

// allocated returns the number of bytes that fn allocates.
func allocated(fn func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

// readWithin reads an input in which a pair may have maxPair bytes, and returns the size of its pairs.
func readWithin(r io.Reader, maxPair int) (size int, _ error) {
	in, err := openInput(r, &LoadOptions{}, func(bool, bool) pairRules {
		return pairRules{limits: app.Limits{Key: dumpfile.MaxKeySize, Entry: maxPair, Txn: maxPair}}
	})
	if err != nil {
		return 0, err
	}
	err = dumpfile.Drain(in, func(p dumpfile.Pair) error {
		size += p.Size()
		return nil
	})
	return size, err
}

func TestEndlessLineIsRejectedAtALimit(t *testing.T) {
	const maxPair = 1 << 20
	header, _, _ := strings.Cut(dumpText(nil, false), "\n")
	for _, c := range []struct {
		start, want string
		piece       func(int) string
	}{
		{`{"key":"a","value":"`, "the line is longer than", repeated("v")},
		{`{"key":"a","value":"`, "the line is longer than", repeated(`\u0000`)},
		{`{"key":"a","value_hex":"`, "the line is longer than", repeated("00")},
		{`{"key":"`, "the key has more than", repeated("k")},
		{`{"x":1`, "more than 64 members", func(i int) string { return fmt.Sprintf(`,"%x":1`, i) }},
		{`{"x":`, "nested more than 32", repeated("[")},
		{`{"x":[`, "in addition to its key and its value", repeated("1,")},
		{`{"`, "in addition to its key and its value", repeated("n")},
		{`{"from":"`, "in addition to its key and its value", repeated("k")},
		{`{`, "in addition to its key and its value", repeated(" ")},
		{`x`, "in addition to its key and its value", repeated("x")},
	} {
		rest := &endless{piece: c.piece}
		var err error
		size := allocated(func() { _, err = readWithin(io.MultiReader(pipe(header+"\n"+c.start), rest), maxPair) })
		require.ErrorIs(t, err, ErrFormat, c.start)
		require.ErrorContains(t, err, "line 2: ", c.start)
		require.ErrorContains(t, err, c.want, c.start)
		require.Less(t, rest.read, 7*maxPair, c.start)
		require.Less(t, size, 16*maxPair, c.start)
	}
}

func TestEndlessEmptyLinesAreRejected(t *testing.T) {
	files := map[string]string{"key,value\na,1\n": strings.Repeat(" ", 1000) + "\n"}
	if !testing.Short() {
		files[rowsOf(numbered(1))] = "\n"
	}
	for start, line := range files {
		_, err := readWithin(io.MultiReader(pipe(start), &endless{piece: repeated(line)}), 100)
		require.ErrorContains(t, err, "bytes of empty lines")
	}
}

func TestLargeRowTakesASmallMultipleOfItsPair(t *testing.T) {
	const size = 8 << 20
	text := dumpText(data{"a": strings.Repeat("\n", size-1)}, false)
	require.Less(t, allocated(func() {
		got, err := readWithin(file(text), size)
		require.NoError(t, err)
		require.Equal(t, size, got)
	}), 3*size)
}

func TestRowsDoNotDependOnHowTheTextArrives(t *testing.T) {
	want := data{"a\U000e0001😀\x00": "\xff\x01", "\xfe": `"\`}
	text := strings.Replace(dumpText(want, false), "{", `{"later": [{"a": "}\"]"}, 1], `, 1)
	got, err := readAll(iotest.OneByteReader(pipe(text)), LoadOptions{})
	require.NoError(t, err)
	require.Equal(t, want, got)
	require.Equal(t, data{"a": "1", "b": "2"}, mustRead(t, rowsOf(data{"a": "1"})+dumpfile.BOM+rowsOf(data{"b": "2"})))
}

func TestMergeHoldsOneValueAtATime(t *testing.T) {
	const runs, size = 16, 256 << 10
	values := 3
	race := debug.BuildSetting{Key: "-race", Value: "true"}
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, race) {
		values++ // an instrumented build allocates one value more
	}
	s := dumpfile.Sorter{Dir: t.TempDir(), RunSize: size}
	defer s.Close()
	for i := range runs {
		require.NoError(t, s.Add(dumpfile.Pair{Key: []byte{byte(runs - i)}, Value: make([]byte, size)}))
	}
	require.Less(t, allocated(func() {
		sorted, err := s.Sorted()
		require.NoError(t, err)
		require.NoError(t, dumpfile.Drain(sorted, nil))
	}), values*size)
}
