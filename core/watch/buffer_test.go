package watch

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// room returns a buffer for n changes with a key and a value of one byte each.
func room(n int) Spec { return Spec{Buffer: n * (changeOverhead + 2)} }

// The backlog comes in key order, which is here the reverse of the commit order.
func TestBacklogCostsAboutOneScanForEachBuffer(t *testing.T) {
	const changes, perBuffer = 200, 16
	r := newRig(t, room(perBuffer))
	r.begin()
	var got []ports.Timestamp
	for scans := 0; len(got) < changes; scans++ {
		require.LessOrEqual(t, scans, changes/(perBuffer*7/8))
		for ts := start + changes; ts > r.registered[1].Checkpoint; ts-- {
			r.rows(1, committed("b=1", ts))
			require.LessOrEqual(t, r.Buffered(), r.spec.Buffer)
		}
		r.rows(1, initialized)
		r.resolve(1, 1000)
		for _, c := range r.batches[0].Changes {
			require.Equal(t, start+1+ports.Timestamp(len(got)), c.CommitTS)
			got = append(got, c.CommitTS)
		}
		r.next()
	}
	require.Equal(t, []NoticeKind{NoticeFull}, r.notices())
}

func TestSlowCallerEndsTheFeedsUntilItReturns(t *testing.T) {
	r := live(t, room(2))
	r.rows(1, committed("b=1", 21))
	r.resolve(1, 25)
	r.rows(1, committed("b=2", 31), committed("b=3", 41))
	r.resolve(1, 50)
	require.Equal(t, "cancel", r.effects())
	r.ticks(20)
	require.Equal(t, "b=1@21 through 25", r.next())
	require.Empty(t, r.effects())
	require.Equal(t, "b=2@31 through 40", r.next())
	require.Equal(t, "open 1; register 1 [a,q) from 40", r.effects())
}

func TestCommitThatExceedsTheBufferEndsTheWatchAfterEarlierChanges(t *testing.T) {
	r, large := live(t, room(2)), []ports.FeedRow{committed("b=1", 31), committed("c=1", 31), committed("d=1", 31)}
	r.rows(1, append(large, committed("e=1", 21))...)
	r.resolve(1, 50)
	require.Equal(t, "e=1@21 through 30", r.next())
	require.True(t, r.Done())
	require.False(t, r.Failure().Failed())
	commitTS, size := r.Oversize()
	require.Equal(t, ports.Timestamp(31), commitTS)
	require.Greater(t, size, r.spec.Buffer)
}

func TestRepeatedChangesDoNotExceedTheBuffer(t *testing.T) {
	r := live(t, room(2))
	for range 3 {
		r.rows(1, committed("b=1", 31), committed("c=1", 31))
		r.regionError(1, ports.FaultNotLeader)
		r.ticks(1)
		r.rows(1, initialized)
	}
	r.resolve(1, 50)
	require.Equal(t, "b=1@31 c=1@31 through 50", r.next())
}

func TestPrewritesThatDoNotFitComeAgainAsVersions(t *testing.T) {
	r := live(t, room(2))
	r.rows(1, prewritten("b=1", 20), prewritten("c=1", 22), prewritten("d=1", 24))
	require.Zero(t, r.Buffered())
	r.rows(1, commit("b=", 20, 21), prewritten("e=1", 26))
	require.Zero(t, r.Buffered())
	r.resolve(1, 22)
	require.Equal(t, "through 20", r.next())
	require.Equal(t, "cancel; open 1; register 1 [a,q) from 20", r.effects())
}

// The dropped prewrite of "b" was the later flush. The scanned one must not be taken for the only one.
func TestScanThatHasLostPrewritesTrustsNoOthers(t *testing.T) {
	r := newRig(t, room(2))
	r.begin()
	r.rows(1, prewritten("b=2", 20), commit("c=", 30, 31), prewritten("d=1", 20), commit("e=", 40, 41))
	require.Equal(t, ports.Timestamp(30), r.ceiling)
	r.rows(1, prewritten("b=1", 20), initialized, commit("b=", 20, 21))
	r.resolve(1, 50)
	require.Equal(t, "through 20", r.next())
}

func TestFinishedTransactionFreesItsPrewrites(t *testing.T) {
	r := live(t, Spec{})
	for _, kind := range []ports.RowKind{ports.RowPrewrite, ports.RowCommit} {
		for i := range 2 * keptPrewrites {
			r.rows(1, row(kind, fmt.Sprintf("b%d=1", i), 20, 21))
		}
	}
	require.Zero(t, r.spans.all[0].prewrites)
	r.resolve(1, 50)
	require.Len(t, r.batches[0].Changes, 2*keptPrewrites)
}

// BenchmarkChanges matches, orders and yields two-phase commits of 100-byte values, 100,000 for each resolved
// timestamp.
func BenchmarkChanges(b *testing.B) {
	const perMessage, perBatch = 50, 100_000
	r, value := live(b, Spec{Buffer: 64 << 20}), make([]byte, 100)
	rows := make([]ports.FeedRow, 2*perMessage)
	b.ReportAllocs()
	b.ResetTimer()
	for n := 0; n < b.N; n += perMessage {
		ts := start + ports.Timestamp(1+2*n)
		for i := range perMessage {
			k := fmt.Appendf(rows[i].Key[:0], "key/%08d", (n+i)*7919%1e8)
			commitTS := ts + ports.Timestamp(perMessage+i*7%perMessage)
			rows[i] = ports.FeedRow{Kind: ports.RowPrewrite, Key: k, Value: value, Previous: value, StartTS: ts}
			rows[perMessage+i] = ports.FeedRow{Kind: ports.RowCommit, Key: k, StartTS: ts, CommitTS: commitTS}
		}
		if r.rows(1, rows...); (n+perMessage)%perBatch == 0 {
			r.resolve(1, ts+2*perMessage-1)
			require.Len(b, r.batches[0].Changes, perBatch)
			r.batches = nil
			r.demand()
		}
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "changes/s")
}
