package scenarios_test

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

const sortMessage = "sorts its backlog"

// writeBacklog commits random puts and deletes of keys in jobRange, and lets a minute pass. If large is set, one commit
// in the middle has 8 KiB.
func writeBacklog(w *simtest.World, db *tikvx.Client, large bool) (after, end tikvx.Timestamp) {
	const commits = 60
	draw := rand.New(rand.NewPCG(w.Seed(), 0)).IntN
	after = freshTS(w, db)
	for i := range commits {
		w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) (err error) {
			for range 1 + draw(3) {
				key := fmt.Append(nil, "job/", draw(10))
				if draw(4) == 0 {
					err = tx.Delete(key)
				} else {
					err = tx.Put(key, b(strings.Repeat(fmt.Sprint(i), draw(50))))
				}
			}
			if large && i == commits/2 {
				err = tx.Put(b("job/large"), make([]byte, 8<<10))
			}
			return err
		}))
	}
	time.Sleep(time.Minute)
	return after, freshTS(w, db)
}

// changesThrough returns the changes of a watch up to its first batch that reaches end, or up to its error.
func changesThrough(
	w *simtest.World, batches iter.Seq2[tikvx.WatchBatch, error], end tikvx.Timestamp,
) (changes []tikvx.Change, _ error) {
	through := tikvx.Timestamp(0)
	for batch, err := range batches {
		if err != nil {
			return changes, err
		}
		for _, c := range batch.Changes {
			require.True(w, through < c.CommitTS && c.CommitTS <= batch.Through)
		}
		require.Greater(w, batch.Through, through)
		changes, through = append(changes, batch.Changes...), batch.Through
		if through >= end {
			break
		}
	}
	return changes, nil
}

func TestSortedWatchEqualsAPlainOne(t *testing.T) {
	for seed := range uint64(sized(12, 4)) {
		runSeed(t, sim.Config{Splits: [][]byte{b("job/3"), b("job/7")}}, seed, func(w *simtest.World, _ *tikvx.Client) {
			var o watchObserver
			db := w.Client("watcher", tikvx.WithEmptyValues(), tikvx.WithLogger(slog.New(slog.NewTextHandler(&o, nil))))
			large, dir, buffer := seed%4 == 1, t.TempDir(), tikvx.WatchBuffer(2<<10)
			watch := db.Watch
			switch seed % 4 {
			case 2:
				watch = db.Follow
			case 3:
				dir = filepath.Join(dir, "absent")
			}
			after, end := writeBacklog(w, db, large)
			want, wantErr := changesThrough(w, watch(w.Context(), jobRange, after, buffer), end)
			got, err := changesThrough(w, watch(w.Context(), jobRange, after, buffer, tikvx.SortOnDisk(dir)), end)
			require.Equal(w, want, got)
			require.Equal(w, wantErr, err)
			require.Equal(w, large, err != nil)
			log, _ := o.said()
			require.Equal(w, 1, strings.Count(log, sortMessage))
			require.Equal(w, seed%4 == 3, strings.Contains(log, "cannot be sorted"))
		})
	}
}

// reports is a hook that keeps all reports of watches.
type reports struct {
	mu   sync.Mutex
	list []tikvx.WatchProgress
}

func (r *reports) OnWatchProgress(_ context.Context, p tikvx.WatchProgress) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list = append(r.list, p)
}

func TestSortedWatchReportsAsOneWatch(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, _ *tikvx.Client) {
		var r reports
		db := w.Client("watcher", tikvx.WithEmptyValues(), tikvx.WithHooks(&r))
		after, end := writeBacklog(w, db, false)
		yielded, batches := 0, 0
		for batch, err := range db.Watch(w.Context(), jobRange, after, tikvx.WatchBuffer(2<<10), tikvx.SortOnDisk("")) {
			w.NoErr(err)
			yielded += len(batch.Changes)
			batches++
			if batches == 5 {
				time.Sleep(20 * time.Second)
				r.mu.Lock()
				last := r.list[len(r.list)-1]
				r.mu.Unlock()
				require.Equal(w, "the body of its loop", last.Waiting)
				require.Equal(w, batch.Through, last.Through)
				require.Zero(w, last.Regions, "a feed is open")
			}
			if batch.Through >= end {
				break
			}
		}
		w.NoErr(db.Close(w.Context()))
		for i, p := range r.list {
			require.Equal(w, uint64(1), p.ID)
			require.Equal(w, i == len(r.list)-1, p.Ended)
			yielded -= p.Changes
		}
		require.Zero(w, yielded)
	})
}

func TestCancelEndsASortedBacklog(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, _ *tikvx.Client) {
		db := w.Client("watcher", tikvx.WithEmptyValues())
		after, _ := writeBacklog(w, db, false)
		ctx, cancel := context.WithCancel(w.Context())
		defer cancel()
		var errs []error
		for _, err := range db.Watch(ctx, jobRange, after, tikvx.WatchBuffer(2<<10), tikvx.SortOnDisk("")) {
			errs = append(errs, err)
			if len(errs) == 5 {
				cancel()
			}
		}
		require.Len(w, errs, 6)
		require.ErrorIs(w, errs[5], tikvx.ErrCancelled)
	})
}
