package textfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
)

func inUTF16(order binary.AppendByteOrder, text string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

// pieces is a source that returns at most size bytes a read.
type pieces struct {
	io.Reader
	size func() int
}

func (p pieces) Read(to []byte) (int, error) { return p.Reader.Read(to[:min(len(to), p.size())]) }

func scanAll(src io.Reader, maxLine int) ([]string, error) {
	lines, s := []string{}, NewScanner(src, maxLine)
	for s.Scan() {
		if lines = append(lines, string(s.Bytes())); s.Line() != len(lines) {
			return nil, errors.New("wrong line number")
		}
	}
	return lines, s.Err()
}

func TestEveryEncodingGivesTheLinesOfTheText(t *testing.T) {
	ending := regexp.MustCompile("\r\n|\r|\n")
	alphabet := []string{"a", " ", "ü", "\n", "\r", "\r\n", "一", "\u0a0d", "\ufffd", "\ufeff", "😀"}
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		text := alphabet[random.IntN(6)] + alphabet[random.IntN(6)]
		for range random.IntN(40) {
			text += alphabet[random.IntN(len(alphabet))]
		}
		want := ending.Split(text, -1)
		last := len(want)
		if want[last-1] == "" {
			want = want[:last-1]
		}
		open := func(file string) io.Reader {
			return pieces{strings.NewReader(file), func() int { return random.IntN(6) }}
		}
		for _, form := range []struct{ file, invalid string }{
			{text, "\xfca"}, {"\ufeff" + text, "\xff"},
			{inUTF16(binary.LittleEndian, "\ufeff"+text), "\x00\xd8a\x00"},
			{inUTF16(binary.LittleEndian, "\ufeff"+text), "a"},
			{inUTF16(binary.BigEndian, "\ufeff"+text), "\xdc\x00"},
			{inUTF16(binary.BigEndian, "\ufeff"+text), "\x00\x00"},
		} {
			decoded, err := Decode([]byte(form.file))
			require.NoError(t, err, "seed %d", seed)
			require.Equal(t, text, string(decoded), "seed %d", seed)

			lines, err := scanAll(open(form.file), len(text))
			require.NoError(t, err, "seed %d", seed)
			require.Equal(t, want, lines, "seed %d", seed)

			lines, err = scanAll(open(form.file+form.invalid), len(text))
			var invalid *Error
			require.ErrorAs(t, err, &invalid, "seed %d", seed)
			require.Equal(t, last, invalid.Line, "seed %d", seed)
			require.Equal(t, want[:last-1], lines, "seed %d", seed)
		}
	}
}

func TestOtherEncodingsAreRejectedWithLineAndCause(t *testing.T) {
	for file, want := range map[string]Error{
		"\xff\xfe\x00\x00a\x00\x00\x00":         {1, causeZero},
		"\x00\x00\xfe\xff\x00\x00\x00a":         {1, causeZero},
		"a\x00\x00\x00":                         {1, causeZero},
		"\x00\x00\x00a":                         {1, causeZero},
		"a\r\nM\xfcller\r\n":                    {2, causeNotUTF8},
		"a\nb\n\xe4\xb8":                        {3, causeNotUTF8},
		"\xff\xfe\n\x00a":                       {2, causeNotUTF16},
		inUTF16(binary.LittleEndian, "a\n"):     {1, causeZero},
		"\xff\xfe\n\x00\x3d\xd8a\x00":           {2, causeNotUTF16},
		inUTF16(binary.LittleEndian, "用户\n"):    {2, causeZero},
		inUTF16(binary.LittleEndian, "一a\nb\n"): {1, causeZero},
	} {
		for _, src := range []io.Reader{strings.NewReader(file), iotest.OneByteReader(strings.NewReader(file))} {
			_, err := io.ReadAll(NewReader(src))
			require.Equal(t, &want, err, "%q", file)
		}
	}
	require.EqualError(t, &Error{2, "why"}, "line 2: why")
}

func TestTextEndsAtDamageBetweenGenuineReplacementCharacters(t *testing.T) {
	for order, half := range map[binary.AppendByteOrder]string{
		binary.LittleEndian: "\x3d\xd8", binary.BigEndian: "\xd8\x3d",
	} {
		text, err := Decode([]byte(inUTF16(order, "\ufeff😀\ufffd\na") + half + inUTF16(order, "b\n\n\ufffd\n")))
		require.Equal(t, &Error{2, causeNotUTF16}, err)
		require.Equal(t, "😀\ufffd\na", string(text))
	}
}

func TestEmptyFilesHaveNoLines(t *testing.T) {
	for _, file := range []string{"", "\ufeff", "\xff\xfe", "\xfe\xff"} {
		lines, err := scanAll(strings.NewReader(file), 0)
		require.NoError(t, err)
		require.Empty(t, lines)
	}
}

func TestLongLineIsRejectedWithoutBeingReadWhole(t *testing.T) {
	const limit = 3*bufferSize + 1
	longest := strings.Repeat("x", limit)
	src := strings.NewReader("a\n" + longest + "\r\n" + strings.Repeat(longest, 4))
	lines, err := scanAll(src, limit)
	require.Equal(t, []string{"a", longest}, lines)
	require.EqualError(t, err, "line 3: the line is longer than 196609 bytes")
	require.Greater(t, src.Len(), 2*limit)
}

func TestLineIsReturnedWithoutWaitingForMoreInput(t *testing.T) {
	for _, typed := range []string{"\n", "y\n", "y\r", "ü\n", "\ufeff\n", "\xff\xfe\n\x00"} {
		waited := false
		more := pieces{strings.NewReader(""), func() int { waited = true; return 1 }}
		s := NewScanner(io.MultiReader(iotest.OneByteReader(strings.NewReader(typed)), more), 10)
		require.True(t, s.Scan(), "%q", typed)
		require.False(t, waited, "%q", typed)
	}
}

func TestFailedSourceGivesItsErrorAndNoPartialLine(t *testing.T) {
	lines, err := scanAll(io.MultiReader(strings.NewReader("a\nb\xc3"), iotest.ErrReader(io.ErrUnexpectedEOF)), 10)
	require.Equal(t, []string{"a"}, lines)
	require.Equal(t, io.ErrUnexpectedEOF, err)
}

func BenchmarkScanner(b *testing.B) {
	file := bytes.Repeat([]byte(`{"key":"user/0000001","value":"`+strings.Repeat("v", 100)+"\"}\n"), 100_000)
	b.SetBytes(int64(len(file)))
	for b.Loop() {
		for s := NewScanner(bytes.NewReader(file), 1<<20); s.Scan(); {
		}
	}
}
