package watch

import (
	"fmt"
	"runtime"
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
		require.LessOrEqual(t, scans, changes/perBuffer)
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

// The dropped prewrite of "b" came from the later flush. The watch must not assume that the scanned prewrite is the
// only one.
func TestScanThatHasLostPrewritesTrustsNoOthers(t *testing.T) {
	r := newRig(t, room(2))
	r.begin()
	r.rows(1, prewritten("b=2", 20), commit("c=", 30, 31), prewritten("d=1", 20), commit("e=", 40, 41))
	require.Equal(t, ports.Timestamp(30), r.buffer.ceiling)
	r.rows(1, prewritten("b=1", 20), initialized, commit("b=", 20, 21))
	r.resolve(1, 50)
	require.Equal(t, "through 20", r.next())
}

func liveHeap() int {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

// One prewrite in a hundred belongs to a key that is not committed.
func TestHeapFollowsTheCountedBytes(t *testing.T) {
	for _, keyLen := range []int{12, 1030} {
		r := live(t, Spec{Buffer: 4 << 20})
		base, n := liveHeap(), r.spec.Buffer/(changeOverhead+keyLen)
		check := func(when string) {
			require.LessOrEqual(t, liveHeap()-base, r.Buffered()*5/4+64<<10, "%s, keys of %d bytes", when, keyLen)
		}
		for _, kind := range []ports.RowKind{ports.RowPrewrite, ports.RowCommit} {
			for i := range n {
				if kind == ports.RowPrewrite || i%100 != 0 {
					r.rows(1, row(kind, fmt.Sprintf("b%0*d=", keyLen-1, i), 20, 21))
				}
			}
			require.Equal(t, n*(changeOverhead+keyLen), r.Buffered())
			check("full")
		}
		r.resolve(1, 50)
		check("lent")
		r.batches = nil
		r.demand()
		require.Less(t, r.Buffered(), r.spec.Buffer/90)
		check("yielded")
		runtime.KeepAlive(r)
	}
}

func TestLargeBacklogComesInSeveralBatchesOfWholeCommits(t *testing.T) {
	const commits, perCommit = batchChanges / 2, 3
	r := live(t, Spec{Buffer: 64 << 20})
	for k := range perCommit {
		for i := range commits {
			r.rows(1, committed(fmt.Sprintf("b%d=1", k), start+1+ports.Timestamp(i*7919%commits)))
		}
	}
	r.resolve(1, current)
	r.demand()
	require.Len(t, r.batches, 2)
	first, second := r.batches[0], r.batches[1]
	require.Len(t, first.Changes, (batchChanges/perCommit+1)*perCommit)
	require.Equal(t, first.Changes[len(first.Changes)-1].CommitTS, first.Through)
	require.Equal(t, first.Through+1, second.Changes[0].CommitTS)
	require.Len(t, second.Changes, commits*perCommit-len(first.Changes))
	require.Equal(t, current, second.Through)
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
			changes := 0
			for len(r.batches) > 0 {
				changes, r.batches = changes+len(r.batches[0].Changes), nil
				r.demand()
			}
			require.Equal(b, perBatch, changes)
		}
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "changes/s")
}
