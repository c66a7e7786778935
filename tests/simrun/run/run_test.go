package run_test

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/tests/simrun/run"
)

const hashes = "testdata/hashes.txt"

// fewer returns all seeds, or the first n of them with the flag -short.
func fewer(n int, seeds ...uint64) []uint64 {
	if testing.Short() {
		return seeds[:n]
	}
	return seeds
}

// firstRuns returns the reports of the seeds 1 to 20, or 1 to 7 with the flag -short. Several tests share them.
var firstRuns = sync.OnceValue(func() (reports []run.Report) {
	for _, seed := range fewer(7, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20) {
		reports = append(reports, run.Seed(seed, nil))
	}
	return reports
})

// TestHashes compares the first seeds' runs with their recorded hashes, and so detects any change in the behaviour of
// the client or the simulator. After an intended change, regenerate the file with UPDATE_HASHES=1 and give the reason
// in the commit.
func TestHashes(t *testing.T) {
	var lines []string
	for _, r := range firstRuns() {
		require.Empty(t, r.Wrong, "seed %d", r.Seed)
		lines = append(lines, fmt.Sprintf("%d %s %d %016x", r.Seed, r.Workload, r.Events, r.Hash))
	}
	got := strings.Join(lines, "\n") + "\n"
	if os.Getenv("UPDATE_HASHES") == "1" {
		require.False(t, testing.Short(), "a short run has only some of the hashes")
		require.NoError(t, os.WriteFile(hashes, []byte(got), 0o644))
	}
	want, err := os.ReadFile(hashes)
	require.NoError(t, err)
	if testing.Short() {
		want = want[:min(len(got), len(want))]
	}
	require.Equal(t, string(want), got)
}

// TestRunsAreDeterministic runs seeds of different workloads twice.
func TestRunsAreDeterministic(t *testing.T) {
	for _, seed := range fewer(2, 103, 104, 101, 102, 105, 106, 107) {
		require.Empty(t, run.Twice(seed), "seed %d", seed)
	}
}

// TestRunsReportCoverage checks that runs count triples and marks, and list the triples that only longer runs reach.
func TestRunsReportCoverage(t *testing.T) {
	var sum run.Report
	for _, r := range firstRuns()[:7] {
		sum.Add(r)
	}
	require.NotEmpty(t, sum.Triples.Unreached())
	require.Contains(t, sum.Triples.String(), "txn.Commit/deciding Reply\n")
	require.Less(t, len(sum.Marks.Missing()), run.NumMarks/2)
	var none run.Marks
	require.Len(t, none.Missing(), run.NumMarks)
	require.Greater(t, sum.Needed.Requests, 2*sum.Needed.Txns)
}

// TestTraceChangesNothing shows that a run is the same with and without its trace,
// and that the trace is the same every time.
func TestTraceChangesNothing(t *testing.T) {
	var first, second bytes.Buffer
	seed := uint64(3)
	if testing.Short() {
		seed = 1 // its run has a quarter of the events
	}
	a, b := run.Seed(seed, &first), run.Seed(seed, &second)
	require.Equal(t, firstRuns()[seed-1].Hash, a.Hash)
	require.Equal(t, a.Hash, b.Hash)
	require.NotZero(t, first.Len())
	require.Equal(t, first.String(), second.String())
}

// In the first seed, a stuck store drops four attempts of a rollback before Close. In the second, a region's peers
// change while a call backs off from its busy leader. In the third, a final step dials a moved store's old address for
// longer than its client's MaxCommitAge. In the fourth, an outage stalls the commit of a primary until it gives up.
func TestSeedsOfLongRetries(t *testing.T) {
	for _, seed := range fewer(1, 20270102072, 20270102242, 31500126, 51370284) {
		require.Empty(t, run.Seed(seed, nil).Wrong, "seed %d", seed)
	}
}

// PD's clock jumps at a transaction's start, and no client queries PD until after the transaction's prewrite. Its
// heartbeats must be checked against its true age.
func TestSeedOfClockJumpBeforeIdlePD(t *testing.T) {
	require.Empty(t, run.Seed(20270105350, nil).Wrong)
}

// In this seed a transaction's first heartbeat is early, so twice its TTL would exceed three times its age.
func TestSeedOfEarlyHeartbeat(t *testing.T) {
	require.Empty(t, run.Seed(20270108900450, nil).Wrong)
}

// In this seed PD's first responses are slow, so its timestamps alone would understate a transaction's age by a third.
func TestSeedOfSlowFirstTimestamps(t *testing.T) {
	require.Empty(t, run.Seed(20270108950070, nil).Wrong)
}

// In this seed a slow response of PD makes a transaction's first lock shorter than the TTL that its heartbeat asks for.
func TestSeedOfSlowStartTimestamp(t *testing.T) {
	require.Empty(t, run.Seed(20270108176313, nil).Wrong)
}

// In this seed seven batches of one commit wait for locks at the same time.
func TestSeedOfCommitBehindManyLocks(t *testing.T) {
	require.Empty(t, run.Seed(20270108170116, nil).Wrong)
}

// In this seed PD reports an older version of a region while prewrites are retried. They must not wait for a newer one.
func TestSeedOfOlderRegionFromPD(t *testing.T) {
	require.Empty(t, run.Seed(20270108176248, nil).Wrong)
}

// In this seed a region is merged away while PD reports an older version. Its calls must not keep it.
func TestSeedOfMergedRegionAndOlderPD(t *testing.T) {
	require.Empty(t, run.Seed(20270109300683, nil).Wrong)
}

// TestSeedsOfBulk runs large transactions, which few of the first seeds have. Its seeds cover region changes, all
// faults, and runs in which no step may fail.
func TestSeedsOfBulk(t *testing.T) {
	flushed := uint64(0)
	for _, seed := range fewer(3, 23, 115, 184, 46, 207) {
		r := run.Seed(seed, nil)
		require.Equal(t, "bulk", r.Workload)
		require.Empty(t, r.Wrong, "seed %d", seed)
		flushed += r.Marks[run.MarkLoadCommitted]
	}
	require.Greater(t, flushed, uint64(100))
}

// TestSeedsOfReplicas runs replica reads and stale reads, which few of the first seeds have. Its seeds cover region
// changes, all faults, and runs in which no step may fail.
func TestSeedsOfReplicas(t *testing.T) {
	var marks run.Marks
	for _, seed := range fewer(2, 40, 122, 163, 204, 245) {
		r := run.Seed(seed, nil)
		require.Equal(t, "replicas", r.Workload)
		require.Empty(t, r.Wrong, "seed %d", seed)
		marks.Add(&r.Marks)
	}
	require.Greater(t, marks[run.MarkReplicaRead], uint64(100))
	require.Greater(t, marks[run.MarkStaleRead], uint64(100))
}
