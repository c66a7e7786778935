package record_test

import (
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/ports"
)

func pairOf(l *record.Log, key string, v record.Value) []record.Pair {
	h, _ := l.Selects([]byte(key))
	return []record.Pair{{Key: h, Value: v}}
}

func TestOnlyKeysInRangeAreMissing(t *testing.T) {
	l := newLog(io.Discard, new([]error))
	pairOf(l, "d", record.Absent)
	want, found := pairOf(l, "b", record.Absent), pairOf(l, "c", record.Present)
	pairOf(l, "a", record.Absent)
	covered := ports.KeyRange{Start: []byte("b"), End: []byte("d")}
	require.Equal(t, append(found, want...), l.Missing(found, covered, 9))
	require.Equal(t, found, l.Missing(found, covered, 9), "a key that is gone is recorded once")
	require.Len(t, l.Missing(nil, ports.KeyRange{}, 9), 3)
}

// A scan before a key's commit correctly lacks the key. The key must stay known for the scans after the commit.
func TestKeyIsKnownUntilAScanFollowsItsCommit(t *testing.T) {
	l := newLog(io.Discard, new([]error)) // the client's newest timestamp is 7
	written := pairOf(l, "k", record.Present)
	require.Len(t, l.Missing(nil, ports.KeyRange{}, 6), 1)
	l.Add(record.Written, written, 7)
	require.Len(t, l.Missing(nil, ports.KeyRange{}, 8), 1)
	l.Add(record.Committed, nil, 7, 10)
	require.Len(t, l.Missing(nil, ports.KeyRange{}, 9), 1)
	require.Len(t, l.Missing(nil, ports.KeyRange{}, 10), 1)
	require.Empty(t, l.Missing(nil, ports.KeyRange{}, 11))
}

func TestKnownKeysAreBounded(t *testing.T) {
	l := newLog(io.Discard, new([]error))
	const keys, latest = 50_000, 7000
	name := func(i int) []byte { return fmt.Appendf(nil, "account/%08d", i) }
	for i := range keys {
		l.Selects(name(i))
	}
	require.Len(t, l.Missing(nil, ports.KeyRange{Start: name(keys - latest)}, 9), latest)
	require.Less(t, len(l.Missing(nil, ports.KeyRange{}, 9)), 8000)
}

func BenchmarkNewKeyInTheSample(b *testing.B) {
	l := newLog(io.Discard, new([]error))
	var key []byte
	for i := uint64(0); b.Loop(); i++ {
		key = fmt.Appendf(key[:0], "%016x", i*0x9e3779b97f4a7c15)
		l.Selects(key)
	}
}
