package dumpfile

import (
	"bytes"
	"compress/gzip"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

// member returns a text as one gzip member.
func member(text string, level int) []byte {
	var zipped bytes.Buffer
	z, _ := gzip.NewWriterLevel(&zipped, level) // the level is valid
	_, _ = io.WriteString(z, text)              // a buffer does not fail
	_ = z.Close()
	return zipped.Bytes()
}

// openUnzip returns a reader that guesses from the second member on, however small the members are.
func openUnzip(t *testing.T, file io.Reader) (*Unzip, error) {
	u, workers := new(Unzip), new(Workers)
	t.Cleanup(workers.Wait)
	err := u.Reset(file, workers)
	u.members.offset += serialBytes
	u.members.minDecoded = 0
	return u, err
}

// readMembers reads to the end, and returns the size of the text that the serial reader has inflated.
func readMembers(t *testing.T, u *Unzip, afterRead func()) (serial int) {
	for buffer := make([]byte, BlockSize); ; afterRead() {
		n, err := u.Read(buffer)
		if !u.members.current.isDecoded {
			serial += n
		}
		if err == io.EOF {
			return serial
		}
		require.NoError(t, err)
	}
}

// FuzzUnzip requires the text and the error of package gzip. The file arrives in pieces of the given size.
func FuzzUnzip(f *testing.F) {
	a, empty := member("a\n", gzip.BestSpeed), member("", gzip.BestSpeed)
	nested := member(string(a)+string(a), gzip.NoCompression)
	named := slices.Concat(a[:3], []byte{8}, a[4:10], []byte("name\x00"), a[10:])
	for _, file := range [][][]byte{
		{}, {a}, {a, a, empty, a}, {a, nested, a, a}, {a, a, named, a, named}, {a, a, []byte("garbage that follows")},
		{a, a, a[:len(a)-1]}, {a, a[:12], a}, {a, a[:len(a)-8], []byte("1234\x02\x00\x00\x00"), a},
		{a, a[:len(a)-4], []byte("\x01\x00\x00\x00"), a}, {a, []byte(memberStart + memberStart)},
	} {
		f.Add(slices.Concat(file...), uint8(0), false)
		f.Add(slices.Concat(file...), uint8(200), false)
		f.Add(slices.Concat(file...), uint8(10), true)
	}
	f.Fuzz(func(t *testing.T, file []byte, size uint8, fails bool) {
		open := func() io.Reader {
			var pieces []io.Reader
			for p := range slices.Chunk(file, int(size)+1) {
				pieces = append(pieces, bytes.NewReader(p))
			}
			if fails {
				pieces = append(pieces, iotest.ErrReader(io.ErrClosedPipe))
			}
			return io.MultiReader(pieces...)
		}
		z, wantErr := gzip.NewReader(open())
		u, err := openUnzip(t, open())
		require.Equal(t, wantErr, err)
		if err == nil {
			want, wantErr := io.ReadAll(z)
			got, err := io.ReadAll(u)
			require.ErrorIs(t, err, wantErr)
			require.Equal(t, want, got)
		}
	})
}

func TestOnlyUnusualMembersAreInflatedSerially(t *testing.T) {
	usual, oversized := strings.Repeat("usual\n", 1000), strings.Repeat("x", maxMember+1)
	some := bytes.Repeat(member(usual, gzip.BestSpeed), 50)
	for _, test := range []struct {
		text  string
		level int
	}{{oversized, gzip.BestSpeed}, {oversized, gzip.NoCompression}, {"a false " + memberStart, gzip.NoCompression}} {
		u, err := openUnzip(t, bytes.NewReader(slices.Concat(some, member(test.text, test.level), some)))
		require.NoError(t, err)
		require.Equal(t, len(usual)+len(test.text), readMembers(t, u, func() {}))
	}
}

func TestTinyMembersAreInflatedSerially(t *testing.T) {
	for size, serial := range map[int]int{minMember - 1: 9, minMember: 1} {
		u, err := openUnzip(t, bytes.NewReader(bytes.Repeat(member(strings.Repeat("x", size), gzip.BestSpeed), 9)))
		require.NoError(t, err)
		u.members.minDecoded = minMember
		require.Equal(t, serial*size, readMembers(t, u, func() {}))
	}
}

func TestGuessingStopsAtAnOversizedMember(t *testing.T) {
	usual, oversized := member("usual", gzip.BestSpeed), member(strings.Repeat("x", maxMember+1), gzip.BestSpeed)
	u, err := openUnzip(t, bytes.NewReader(slices.Concat(usual, usual, oversized, usual, usual)))
	require.NoError(t, err)
	_, err = io.ReadFull(u, make([]byte, 2*len("usual")))
	require.NoError(t, err)
	require.Len(t, u.members.queue, 1)
	require.Zero(t, cap(u.members.queue[0].decoded))
}

func TestReadAheadIsBoundedByBytesAndCores(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for _, test := range []struct{ cores, textSize, want int }{
		{1, 100, 4}, {4, 100, 10}, {20, 100, maxWorkers}, {1, 3e6, 2}, {20, 3e6, 3},
	} {
		runtime.GOMAXPROCS(test.cores)
		zipped := member(strings.Repeat("x", test.textSize), gzip.BestSpeed)
		u, err := openUnzip(t, bytes.NewReader(bytes.Repeat(zipped, test.want+3)))
		require.NoError(t, err)
		most := 0
		readMembers(t, u, func() { most = max(most, len(u.members.queue)+1) })
		require.Equal(t, test.want, most, "%+v", test)
	}
}
