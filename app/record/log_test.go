package record_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/ports"
)

func newLog(to io.Writer, failures *[]error) *record.Log {
	var mu sync.Mutex
	return record.NewLog(record.Config{
		To: to, Share: record.All, Newest: func() ports.Timestamp { return 7 }, Cluster: func() uint64 { return 3 },
		Failed: func(err error) {
			mu.Lock()
			defer mu.Unlock()
			*failures = append(*failures, err)
		},
	})
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestLinesRoundTrip(t *testing.T) {
	for _, want := range []record.Line{
		{Kind: record.Opened, Numbers: [4]uint64{1, 2, math.MaxUint64, 4}},
		{Kind: record.Read, Numbers: [4]uint64{5}, Pairs: []record.Pair{{Key: 1, Value: 2}, {Key: 3, Value: math.MaxUint64}}},
		{Kind: record.Locked, Numbers: [4]uint64{5, 6}, Pairs: []record.Pair{{Key: 1 << 60, Value: 2}}},
		{Kind: record.Committed, Numbers: [4]uint64{5, 0xfedcba9876543210}},
	} {
		text := want.Append(nil)
		var got record.Line
		require.True(t, got.Parse(text[:len(text)-1]), "%s", text)
		require.Equal(t, want.Kind, got.Kind)
		require.Equal(t, want.Numbers, got.Numbers)
		require.Equal(t, len(want.Pairs), len(got.Pairs))
		require.Equal(t, text, got.Append(nil))
		whole := string(text[:len(text)-1])
		for _, wrong := range []string{whole + "\n", whole[1:], whole[:len(whole)-1], "x" + whole[1:], ""} {
			require.False(t, got.Parse([]byte(wrong)), "%q", wrong)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte("r 0000000000000001 0000000000000002 0000000000000003"))
	f.Fuzz(func(t *testing.T, text []byte) {
		var l record.Line
		if l.Parse(text) {
			require.Equal(t, string(text)+"\n", string(l.Append(nil)))
			for n := 1; n <= min(len(text), 200); n++ {
				require.NotEqual(t, l.Parse(text[:n]), record.Truncated(text[:n]), "a beginning is a line, or truncated")
			}
		}
		if record.Truncated(text) {
			require.Regexp(t, `^[a-z]( [0-9a-f]{16})*( [0-9a-f]{0,15})?$`, string(text))
		}
	})
}

func TestShareSelectsItsFraction(t *testing.T) {
	for _, wrong := range []float64{math.NaN(), -0.1, 1.1, math.Inf(1), math.Inf(-1)} {
		_, ok := record.ShareOf(wrong)
		require.False(t, ok, wrong)
	}
	all, _ := record.ShareOf(1)
	none, _ := record.ShareOf(0)
	half, _ := record.ShareOf(0.5)
	quarter, _ := record.ShareOf(0.25)
	n := 0
	for i := range 10000 {
		h := record.Hash([]byte{byte(i), byte(i >> 8)})
		require.True(t, all.Has(h))
		require.False(t, none.Has(h))
		require.True(t, half.Has(h) || !quarter.Has(h), "a smaller share is a part of a greater one")
		if half.Has(h) {
			n++
		}
	}
	require.InDelta(t, 5000, n, 200)
	require.True(t, all.Has(math.MaxUint64))
}

// Concurrent calls are written as whole lines, and Close waits for them.
func TestLogWritesEverything(t *testing.T) {
	var to bytes.Buffer
	var failures []error
	l := newLog(&to, &failures)
	var calls sync.WaitGroup
	for range 8 {
		calls.Go(func() {
			for range 100 {
				l.Add(record.Read, []record.Pair{{Key: 1, Value: 2}}, 5)
			}
		})
	}
	calls.Wait()
	l.Add(record.Read, make([]record.Pair, 2500), 5)
	l.Skip()
	l.Close(t.Context())
	l.Add(record.Aborted, nil, 5)
	lines := strings.Split(to.String(), "\n")
	require.Equal(t, "", lines[0])
	require.Equal(t, "o 0000000000000001 0000000000000003 ffffffffffffffff 0000000000000007", lines[1])
	require.Equal(t, 800+3, strings.Count(to.String(), "\nr 0000000000000005 "))
	require.Equal(t, []string{"e 0000000000000001", ""}, lines[len(lines)-2:])
	require.Empty(t, failures)
}

func TestUnusedLogWritesNothing(t *testing.T) {
	var to bytes.Buffer
	newLog(&to, nil).Close(t.Context())
	require.Zero(t, to.Len())
}

// A call may still be finishing after Close has returned and the application has closed the file.
func TestNothingIsWrittenAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var to bytes.Buffer
		l := newLog(&to, nil)
		l.Close(t.Context())
		l.Add(record.Read, []record.Pair{{Key: 1, Value: 2}}, 5)
		synctest.Wait()
		require.Empty(t, to.String())
	})
}

// A blocked writer blocks no call. Lines beyond the buffer limit are dropped, and the record ends with a Lost line.
func TestSlowWriterBlocksNoCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var to bytes.Buffer
		var failures []error
		free := make(chan struct{})
		l := newLog(writerFunc(func(p []byte) (int, error) {
			<-free
			return to.Write(p)
		}), &failures)
		for range 1000 {
			l.Add(record.Read, make([]record.Pair, 1000), 5)
		}
		require.Equal(t, []error{record.ErrSlow}, failures)
		l.Close(t.Context()) // times out after five seconds
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		l.Close(ended)
		require.Len(t, failures, 3)
		close(free)
		synctest.Wait()
		require.True(t, strings.HasSuffix(to.String(), "\nl 0000000000000007\n"))
		require.Less(t, to.Len(), 33<<20) // one batch is being written, and one is pending
	})
}

// If the writer fails, panics or calls runtime.Goexit, the record ends and the client is not affected.
func TestWriterFailureEndsRecord(t *testing.T) {
	for want, write := range map[string]writerFunc{
		"no space":                         func([]byte) (int, error) { return 0, errors.New("no space") },
		"short write":                      func([]byte) (int, error) { return 1, nil },
		"panic in the writer: broken":      func([]byte) (int, error) { panic("broken") },
		"the writer called runtime.Goexit": func([]byte) (int, error) { runtime.Goexit(); return 0, nil },
	} {
		synctest.Test(t, func(t *testing.T) {
			var failures []error
			n := 0
			l := newLog(writerFunc(func(p []byte) (int, error) {
				n++
				return write(p)
			}), &failures)
			for range 3 {
				l.Add(record.Aborted, nil, 5)
				synctest.Wait()
			}
			l.Close(t.Context())
			require.Equal(t, 1, n)
			require.Len(t, failures, 1)
			require.EqualError(t, failures[0], want)
		})
	}
}

func BenchmarkRead(b *testing.B) {
	l := newLog(io.Discard, new([]error))
	key, value := []byte("account/00042"), make([]byte, 100)
	b.ReportAllocs()
	for b.Loop() {
		h, _ := l.Selects(key)
		l.Add(record.Read, []record.Pair{{Key: h, Value: record.ValueOf(value)}}, 5)
	}
}

func BenchmarkKeyOutsideTheSample(b *testing.B) {
	l := newLog(io.Discard, new([]error))
	key := []byte("account/00042")
	for b.Loop() {
		l.Selects(key)
	}
}
