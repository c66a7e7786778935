package dumpfile

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
)

// manyPairs returns ascending pairs for about ten blocks. One of them has a value of largest bytes.
func manyPairs(largest int) []Pair {
	pairs := make([]Pair, 3000)
	for i := range pairs {
		pairs[i] = Pair{Key: fmt.Appendf(nil, "k%04d", i), Value: bytes.Repeat([]byte{'v', byte(i)}, 200)}
		pairs[i].Expires = int64(i % 2 * i)
	}
	pairs[2000].Value = bytes.Repeat([]byte("v"), largest)
	return pairs
}

func dumpOf(pairs []Pair) []byte {
	text, sum := AppendHeader(nil, &Header{Version: Version}), NewChecksum()
	for i := range pairs {
		sum.Add(&pairs[i])
		text = AppendRow(text, &pairs[i])
	}
	return AppendTrailer(text, sum, app.KeyRange{})
}

func TestOutputDoesNotDependOnTheWorkers(t *testing.T) {
	pairs := manyPairs(2 * MemberSize)
	write := func(compress bool, limit int) []byte {
		var file bytes.Buffer
		workers := &Workers{Limit: limit}
		w, sum := NewWriter(&file, compress, workers), NewConcurrentChecksum(workers)
		_, _ = w.Write(AppendHeader(nil, &Header{Version: Version})) // Flush returns the error
		for i := range pairs {
			sum.Add(&pairs[i])
			require.NoError(t, w.WriteRow(&pairs[i]))
		}
		_, _ = w.Write(AppendTrailer(nil, sum, app.KeyRange{}))
		require.NoError(t, w.Flush())
		return file.Bytes()
	}
	want, zipped := dumpOf(pairs), write(true, 1)
	require.True(t, bytes.Equal(want, write(false, 2)))
	require.True(t, bytes.Equal(zipped, write(true, 0)))
	z, err := gzip.NewReader(bytes.NewReader(zipped))
	require.NoError(t, err)
	text, err := io.ReadAll(z)
	require.NoError(t, err)
	require.True(t, bytes.Equal(want, text))
}

// flakyWriter fails its first call only.
type flakyWriter struct{ calls int }

func (w *flakyWriter) Write(p []byte) (int, error) {
	if w.calls++; w.calls == 1 {
		return 0, io.ErrClosedPipe
	}
	return len(p), nil
}

func TestNothingIsWrittenAfterAnError(t *testing.T) {
	out := new(flakyWriter)
	w := NewWriter(out, false, &Workers{Limit: 2})
	_, err := io.WriteString(w, strings.Repeat("x", 4*MemberSize))
	require.ErrorIs(t, err, io.ErrClosedPipe)
	require.ErrorIs(t, w.WriteRow(&Pair{}), io.ErrClosedPipe)
	require.ErrorIs(t, w.Flush(), io.ErrClosedPipe)
	require.Equal(t, 1, out.calls)
}
