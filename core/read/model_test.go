package read

import (
	"bytes"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

func TestGetMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newReadCluster(t)
		snapshot, name := c.snapshot(), c.drawKey("get")
		withCommitTS, committed := rapid.Bool().Draw(t, "commit-ts"), c.commitTS[name]
		m := new(Get)
		m.Init([]byte(name), snapshotTS, Options{CommitTS: withCommitTS}, farDeadline)
		m = runToResult(c, m)
		for range 2 {
			require.False(t, m.Failure().Failed(), "%+v", m.Failure())
			value, found := m.Value()
			want, exists := snapshot[name]
			require.Equal(t, exists, found)
			require.Equal(t, want, string(value))
			require.Equal(t, withCommitTS && found, m.CommitTS() != 0)
			require.True(t, m.CommitTS() == 0 || m.CommitTS() == committed)
			c.drain()
		}
		require.Equal(t, snapshot, c.snapshot())
	})
}

// No effect of a read has a deadline later than the read's own, whatever faults occur.
func TestEffectsRespectReadDeadline(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newReadCluster(t)
		c.FaultsLeft, c.deadline = 1000, ports.Instant(rapid.IntRange(1, 500).Draw(t, "ms"))*ports.Instant(time.Millisecond)
		m := new(Get)
		m.Init([]byte(c.drawKey("get")), snapshotTS, Options{}, c.deadline)
		runToResult(c, m)
	})
}

func TestBatchGetMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newReadCluster(t)
		snapshot := c.snapshot()
		var keys [][]byte
		for range rapid.IntRange(0, 20).Draw(t, "number") {
			keys = append(keys, []byte(c.drawKey("get")))
		}
		slices.SortFunc(keys, slices.Compare[[]byte])
		keys = slices.CompactFunc(keys, slices.Equal[[]byte])
		withCommitTS := rapid.Bool().Draw(t, "commit-ts")
		var want []ports.KV
		var committed []ports.Timestamp
		for _, k := range keys {
			if v, ok := snapshot[string(k)]; ok {
				want, committed = append(want, ports.KV{Key: k, Value: []byte(v)}), append(committed, c.commitTS[string(k)])
			}
		}
		if !withCommitTS {
			committed = nil
		}
		m := new(BatchGet)
		m.Init(keys, snapshotTS, Options{CommitTS: withCommitTS}, farDeadline)
		m = runToResult(c, m)
		for range 2 {
			require.False(t, m.Failure().Failed(), "%+v", m.Failure())
			require.Equal(t, len(want), len(m.Pairs()))
			for i, p := range m.Pairs() {
				require.Equal(t, want[i], p)
			}
			require.ElementsMatch(t, committed, m.CommitTS())
			c.drain()
		}
		require.Equal(t, snapshot, c.snapshot())
	})
}

// isProperSubrange reports whether a lies within b and differs from it.
func isProperSubrange(a, b ports.KeyRange) bool {
	start := bytes.Compare(a.Start, b.Start)
	end := bytes.Compare(a.End, b.End)
	if len(b.End) == 0 {
		end = -len(a.End)
	}
	return start >= 0 && end <= 0 && (start > 0 || end < 0)
}

func TestScanMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newReadCluster(t)
		snapshot := c.snapshot()
		rng := ports.KeyRange{}
		if rapid.Bool().Draw(t, "from") {
			rng.Start = []byte(c.drawKey("start"))
		}
		if rapid.Bool().Draw(t, "until") {
			rng.End = []byte(c.drawKey("end"))
		}
		reverse, keysOnly := rapid.Bool().Draw(t, "reverse"), rapid.Bool().Draw(t, "keys only")
		limit := rapid.IntRange(1, 10).Draw(t, "limit")
		var got []ports.KV
		for more, left := true, rng; more; {
			m := new(ScanPage)
			c.keysOnly = keysOnly
			m.Init(left, snapshotTS, limit, reverse, keysOnly, Options{}, farDeadline)
			m = runToResult(c, m)
			require.False(t, m.Failure().Failed(), "%+v", m.Failure())
			got = append(got, m.Pairs()...)
			require.LessOrEqual(t, len(m.Pairs()), min(limit, c.Env.Knobs.LongPage()))
			before := left
			left, more = m.Next()
			require.True(t, !more || isProperSubrange(left, before), "a page made no progress")
			c.drain()
		}
		var want []ports.KV
		for _, k := range slices.Sorted(maps.Keys(snapshot)) {
			kv := ports.KV{Key: []byte(k)}
			if !keysOnly {
				kv.Value = []byte(snapshot[k])
			}
			if rng.Contains(kv.Key) {
				want = append(want, kv)
			}
		}
		if reverse {
			slices.Reverse(want)
		}
		require.Equal(t, want, got)
	})
}
