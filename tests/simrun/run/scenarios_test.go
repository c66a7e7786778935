package run

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/tests/simrun/load"
)

// reach runs a scenario or a workload for about a second, and then until it has reached each mark. So no test depends
// on what a particular seed does.
func reach(t *testing.T, name string, marks ...Mark) {
	t.Helper()
	t.Parallel()
	const most = 300
	sum := NewSweep()
	for seed := uint64(1); seed <= most/3 && sum.Events < sized[uint64](150_000, 1) || len(marks) > 0; seed++ {
		require.Less(t, seed, uint64(most), "never met: %v", marks)
		r := Run(name, seed, nil)
		require.Empty(t, r.Wrong, "seed %d", seed)
		sum.Add(&r)
		marks = slices.DeleteFunc(marks, func(m Mark) bool { return r.Marks[m] > 0 })
	}
	require.Empty(t, sum.Excess())
}

// span returns n consecutive marks.
func span(first Mark, n int) (marks []Mark) {
	for i := range Mark(n) {
		marks = append(marks, first+i)
	}
	return marks
}

func TestGCDuringWorkloadsLosesNoData(t *testing.T) {
	reach(t, "workload", MarkCollected, MarkCollectedLock)
}

func TestLargeTransactionsUnderFaults(t *testing.T) { reach(t, "bulk", MarkLoadCommitted) }

func TestReplicaReadsUnderFaults(t *testing.T) { reach(t, "replicas", MarkReplicaRead, MarkStaleRead) }

func TestSerializableTransactionsUnderFaults(t *testing.T) {
	reach(t, "serializable", MarkSerializable, MarkSerializableConflict)
}

func TestWatchersSeeEveryVersionOnce(t *testing.T) {
	reach(t, "watch", MarkWatched, MarkWatchResumed, MarkWatchTooOld, MarkWatchResolves, MarkWatchLockRemoved, MarkAwaited,
		MarkFeedEpoch, MarkFollowStartedOver)
}

func TestWatchesStayWithinTheirBound(t *testing.T) {
	reach(t, "watch-stall", MarkWatchConflictLost, MarkWatchDelayChecked)
}

func TestHotReadsEndBatchesInEveryWay(t *testing.T) {
	reach(t, "hot-reads", span(MarkMerged, int(MarkMergedPuts-MarkMerged))...)
}

func TestHotWritesEndBatchesInEveryWay(t *testing.T) {
	reach(t, "hot-writes", span(MarkMergedPuts, int(MarkSharedCommit-MarkMergedPuts))...)
}

func TestBatchesShareCommitsUnderFaults(t *testing.T) {
	reach(t, "batches", MarkSharedCommit, MarkSharedUnknown)
}

func TestForeignTransactions(t *testing.T) {
	reach(t, "foreign", span(MarkForeign, int(numForeignKinds))...)
}

func TestLastingFaultsBoundCallsAndUsage(t *testing.T) { reach(t, "lasting-fault") }

func TestDeadlocksEnd(t *testing.T) { reach(t, "deadlocks", MarkDeadlock) }

func TestEveryContenderGetsItsTurn(t *testing.T) { reach(t, "contenders", MarkContended) }

func TestAdminJobsLoseNoData(t *testing.T) {
	reach(t, "admin", append(span(MarkAdmin, int(load.NumAdminJobs)), MarkServedGC, MarkHeld, MarkThrottled)...)
}

func TestAdminJobsBesideLocks(t *testing.T) { reach(t, "admin-locks") }

func TestOutcomesWhileGarbageIsCollected(t *testing.T) {
	reach(t, "gc-outcome", MarkForgotten, MarkFastForgotten)
}

func TestCompetingGCWorkersRespectBarriers(t *testing.T) {
	reach(t, "gc-race", MarkServedGC, MarkBarrierHeld, MarkBarrierRejected, MarkCollectorCrashed, MarkPDUpgraded)
}

func TestLocksAreResolvedDuringSplits(t *testing.T) { reach(t, "splits", MarkResolvedSplit) }

func TestKeyspacesAreIsolated(t *testing.T) { reach(t, "keyspaces", MarkNeighbours) }

func TestOwnRequestsHaveTrueOutcomesUnderAllFaults(t *testing.T) {
	reach(t, "direct", MarkCommitted, MarkAborted, MarkUnknown)
}

func TestCallsProgressBesideAFullStore(t *testing.T) { reach(t, "full-store") }

func TestCallsOfRandomRanges(t *testing.T) { reach(t, "ranges") }

func TestClientsFindRecreatedRegions(t *testing.T) { reach(t, "recovery") }

func TestLongLivedClientsNoticeChanges(t *testing.T) { reach(t, "long-lived") }

func TestLeasesFenceWrites(t *testing.T) { reach(t, "lease", MarkFenced, MarkLeaseTakenOver) }

func TestLeasesMakeProgressDespiteSlowness(t *testing.T) { reach(t, "lease-slowness") }

func TestTablesBesideGC(t *testing.T) { reach(t, "tables", MarkCollected) }

func TestFeedsBesideGC(t *testing.T) { reach(t, "feeds", MarkCollected) }

func TestDumpsBesideGC(t *testing.T) { reach(t, "dumps", MarkCollected) }
