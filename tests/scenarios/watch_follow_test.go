package scenarios_test

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// mirror is a copy of jobRange that checks each batch.
type mirror struct {
	pairs   map[string]string
	through tikvx.Timestamp
	resets  int
}

func (m *mirror) apply(w *simtest.World, db *tikvx.Client, batch tikvx.WatchBatch) {
	if batch.Reset {
		m.pairs = map[string]string{}
		m.resets++
	}
	for _, c := range batch.Changes {
		m.pairs[string(c.Key)] = string(c.Value)
		if c.Deleted {
			delete(m.pairs, string(c.Key))
		}
	}
	if batch.Through == 0 {
		return
	}
	require.Greater(w, batch.Through, m.through)
	m.through = batch.Through
	want := map[string]string{}
	for kv, err := range db.SnapshotAt(batch.Through).Scan(w.Context(), tikvx.Range(jobRange.Start, jobRange.End)) {
		w.NoErr(err)
		want[string(kv.Key)] = string(kv.Value)
	}
	require.True(w, maps.Equal(want, m.pairs), "the copy has %d pairs, the scan %d", len(m.pairs), len(want))
}

// fillJobs writes n values of 100 bytes in one transaction.
func fillJobs(w *simtest.World, db *tikvx.Client, n int, letter string) {
	w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
		for i := range n {
			w.NoErr(tx.Put(fmt.Append(nil, "job/", i), []byte(strings.Repeat(letter, 100))))
		}
		return nil
	}))
}

func TestFollowStartsWithASnapshotInPagesWithinItsBuffer(t *testing.T) {
	t.Parallel()
	const buffer = 4 << 10
	for _, pairs := range []int{0, 4, 100} {
		runSeed(t, sim.Config{Splits: [][]byte{[]byte("job/5")}}, 1, func(w *simtest.World, db *tikvx.Client) {
			fillJobs(w, db, pairs, "a")
			var m mirror
			for batch, err := range db.Follow(w.Context(), jobRange, 0, tikvx.WatchBuffer(buffer)) {
				w.NoErr(err)
				require.LessOrEqual(w, len(batch.Changes)*(128+100), buffer)
				m.apply(w, db, batch)
				if m.pairs["job/last"] != "" {
					break
				}
				putKey(w, db, "job/last", "v")
			}
			require.Equal(w, 1, m.resets)
			require.Len(w, m.pairs, pairs+1)
		})
	}
}

func TestFollowResumesWithoutASnapshot(t *testing.T) {
	t.Parallel()
	runSeed(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
		after := putKey(w, db, "job/1", "v")
		putKey(w, db, "job/2", "v")
		for batch, err := range db.Follow(w.Context(), jobRange, after) {
			w.NoErr(err)
			require.False(w, batch.Reset)
			require.Len(w, batch.Changes, 1)
			break
		}
		for name, r := range map[string]tikvx.KeyRange{"r": {}, "reversed": {Start: jobRange.End, End: jobRange.Start}} {
			for _, err := range db.Follow(w.Context(), r, 0) {
				require.ErrorIs(w, err, tikvx.ErrMisuse, name)
			}
		}
	})
}

func TestFollowBacksOffIfEachCommitIsTooLarge(t *testing.T) {
	t.Parallel()
	runSeed(t, sim.Config{}, 1, func(w *simtest.World, writer *tikvx.Client) {
		db, o := observedClient(w, "follower")
		var m mirror
		began := time.Now()
		for batch, err := range db.Follow(w.Context(), jobRange, 0, tikvx.WatchBuffer(1<<10)) {
			w.NoErr(err)
			m.apply(w, writer, batch)
			if time.Since(began) > 5*time.Minute {
				break
			}
			if batch.Reset {
				fillJobs(w, writer, 10, fmt.Sprint(m.resets%10))
			}
		}
		require.InDelta(w, 20, m.resets, 3)
		log, _ := o.said()
		require.Contains(w, log, `msg="a follower starts over with a snapshot" backoff=30s`)
	})
}

func TestFollowSurvivesGCAndOutagesDuringItsSnapshot(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		gcLife time.Duration
		resets int
	}{"outage": {0, 1}, "outage and GC": {time.Minute, 2}} {
		runSeed(t, sim.Config{GCLife: c.gcLife}, 1, func(w *simtest.World, writer *tikvx.Client) {
			fillJobs(w, writer, 50, "a")
			db, o := observedClient(w, "follower")
			var m mirror
			for batch, err := range db.Follow(w.Context(), jobRange, 0, tikvx.WatchBuffer(1<<10)) {
				w.NoErr(err)
				m.apply(w, writer, batch)
				if batch.Through != 0 {
					break
				}
				if batch.Reset && m.resets == 1 {
					fillJobs(w, writer, 50, "b")
					w.Do(func(s *sim.World) {
						for _, store := range s.Stores() {
							s.Crash(store.ID)
						}
						s.After(s.Now().Add(3*time.Minute), s.Repair)
					})
				}
			}
			require.Equal(w, c.resets, m.resets, name)
			log, _ := o.said()
			require.Contains(w, log, "the end of its snapshot", name)
		})
	}
}

func TestFollowReportsASnapshotThatItsLoopNeverFinishes(t *testing.T) {
	t.Parallel()
	runSeed(t, sim.Config{GCLife: time.Minute}, 1, func(w *simtest.World, writer *tikvx.Client) {
		fillJobs(w, writer, 50, "a")
		db, o := observedClient(w, "follower")
		began := time.Now()
		for batch, err := range db.Follow(w.Context(), jobRange, 0, tikvx.WatchBuffer(1<<10)) {
			w.NoErr(err)
			require.Zero(w, batch.Through)
			if time.Since(began) > 45*time.Second {
				break
			}
			_, waiting := o.said()
			require.Equal(w, time.Since(began) > 30*time.Second, waiting == "the end of its snapshot", waiting)
			time.Sleep(4 * time.Second)
		}
	})
}

func TestFollowEndsWithItsContextDuringABackoff(t *testing.T) {
	t.Parallel()
	runSeed(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
		ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		var last error
		for batch, err := range db.Follow(ctx, jobRange, 0, tikvx.WatchBuffer(1<<10)) {
			last = err
			if batch.Reset {
				fillJobs(w, db, 10, "a")
			}
		}
		require.ErrorIs(w, last, context.DeadlineExceeded)
		require.InDelta(w, time.Minute, time.Since(began), float64(time.Second))
	})
}
