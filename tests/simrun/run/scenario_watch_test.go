package run

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

func TestFollowerThatNeverCompletesItsSnapshotIsNoticed(t *testing.T) {
	r := newWatchScenario(newTrial("watch", 1), time.Second)
	r.startCluster(setup{})
	r.world.Intercept(ports.VerbScan, func(x *sim.Exchange) {
		x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy})
	})
	r.run()
	require.Contains(t, strings.Join(r.finish().Wrong, "\n"), "the follower: no end")
}

func TestDelayCheckerExcusesOnlyUnexpiredPrewritesOfTheRange(t *testing.T) {
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	defer w.Close()
	start := w.Reserve(1)
	for lock, want := range map[*ports.Lock]int{
		{Kind: ports.KindPut, Key: []byte("a"), TTL: 60_000}:             0,
		{Kind: ports.KindPut, Key: []byte("a"), TTL: 3000}:               1,
		{Kind: ports.KindPut, Key: []byte("b"), TTL: 60_000}:             1,
		{Kind: ports.KindPessimisticLock, Key: []byte("a"), TTL: 60_000}: 1,
	} {
		lock.StartTS = start
		c := delayChecker{trial: &trial{world: w}, faultless: true, interval: time.Second, watches: []*checkedWatch{
			{keys: app.SingleKey([]byte("a")), through: &start, excused: func() bool { return false }},
		}}
		for d := time.Duration(0); d < 15*time.Second; d += delaySampling {
			c.sample(ts.Add(start, d), []ports.Lock{*lock})
		}
		require.Len(t, c.Wrong, want, "%+v", lock)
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
		var f verdict.Findings
		h.check(&f)
		return f.Wrong
	}
	require.Empty(t, wrong(batch(11, first), batch(20), batch(30, second)))
	require.Len(t, wrong(batch(21, first)), 1, "lost")
	require.Len(t, wrong(batch(11, first), batch(30, first, second)), 1, "repeated")
	require.Len(t, wrong(batch(30, second, first)), 1, "out of order")
	require.Len(t, wrong(batch(20, first, second)), 1, "early")
	require.Len(t, wrong(batch(30, first, guessed)), 1, "another value")
	require.Len(t, wrong(batch(11, first), batch(11)), 1, "no progress")

	wrongCopy := func(batches ...app.WatchBatch) string {
		return (&watchCall{batches: batches}).checkCopy([]app.Change{first, second})
	}
	reset, stale := app.WatchBatch{Reset: true}, app.Change{Key: []byte("gone")}
	require.Empty(t, wrongCopy(batch(0, stale), reset, batch(15, first), batch(30, second)))
	require.NotEmpty(t, wrongCopy(batch(0, stale), batch(15, first)), "no reset")
	require.NotEmpty(t, wrongCopy(batch(15, first), batch(30)), "lost")
	require.NotEmpty(t, wrongCopy(batch(15, first), batch(12)), "back")
}
