package run

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// TestWatchersSeeEveryVersionOnce runs the watch scenario with and without a keyspace, GC and a hung store.
func TestWatchersSeeEveryVersionOnce(t *testing.T) {
	var marks Marks
	for seed := range uint64(12) {
		r := runWatchScenario(seed, nil)
		require.Empty(t, r.violations, "seed %d", seed)
		marks.Add(&r.marks)
	}
	require.Greater(t, marks[MarkWatched], uint64(300))
	for _, m := range []Mark{
		MarkWatchResumed, MarkWatchTooOld, MarkWatchResolves, MarkWatchLockRemoved, MarkAwaited, MarkFeedEpoch,
	} {
		require.NotZero(t, marks[m], "%s", m)
	}
}

// writesOfEachKey gives all keys the same write records.
type writesOfEachKey []mvcc.Write

func (w writesOfEachKey) Writes([]byte) []mvcc.Write { return w }

func TestWatchHistoryRejectsWrongBatches(t *testing.T) {
	key, one, two := []byte("a"), []byte("1"), []byte("2")
	first := app.Change{Key: key, Value: one, StartTS: 10, CommitTS: 11}
	second := app.Change{Key: key, Value: two, Previous: one, StartTS: 20, CommitTS: 21}
	guessed := second
	guessed.Value = one
	batch := func(through ports.Timestamp, changes ...app.Change) app.WatchBatch {
		return app.WatchBatch{Changes: changes, Through: through}
	}
	wrong := func(batches ...app.WatchBatch) []string {
		h := &watchHistory{keys: [][]byte{key, []byte("b")}, archive: writesOfEachKey{
			{Kind: ports.KindPut, Value: one, StartTS: 10, CommitTS: 11}, {Kind: ports.KindLock, StartTS: 12, CommitTS: 13},
			{Kind: ports.KindPut, Value: two, StartTS: 20, CommitTS: 21},
		}}
		h.begin("watcher", app.PrefixRange(key), 5).batches = batches
		return h.wrong()
	}
	require.Empty(t, wrong(batch(11, first), batch(20), batch(30, second)))
	require.Len(t, wrong(batch(21, first)), 1, "lost")
	require.Len(t, wrong(batch(11, first), batch(30, first, second)), 1, "repeated")
	require.Len(t, wrong(batch(30, second, first)), 1, "out of order")
	require.Len(t, wrong(batch(20, first, second)), 1, "early")
	require.Len(t, wrong(batch(30, first, guessed)), 1, "another value")
	require.Len(t, wrong(batch(11, first), batch(11)), 1, "no progress")
}
