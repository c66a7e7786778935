package migration

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// simulate runs a test once, on a simulated cluster without random faults.
func simulate(t *testing.T, cfg sim.Config, test simtest.Test) {
	t.Helper()
	result := simtest.Try(t, cfg, 1, test)
	require.False(t, result.Failed(), "%v", result.Failures)
}

func put(ctx context.Context, db *tikvx.Client, key, value string) error {
	return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put([]byte(key), []byte(value)) })
}

var key = []byte("k")

// tests/peer/check expects the same results from the functions for client-go.
func TestExamplesRenameAndListKeys(t *testing.T) {
	simulate(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		w.NoErr(put(ctx, db, "dir/a", "1"))
		w.NoErr(put(ctx, db, "dir/b", "2"))
		w.NoErr(rename(ctx, db, []byte("dir/a"), []byte("dir/c")))
		keys, err := names(ctx, db, []byte("dir/"))
		w.NoErr(err)
		require.Equal(w, []string{"dir/c", "dir/b"}, keys)
	})
}

func TestExamplesClaimAKeyThatSwappingNilDoesNotCreate(t *testing.T) {
	simulate(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *tikvx.Client) {
		swap, err := db.Raw().CompareAndSwap(w.Context(), key, nil, []byte("ada"))
		w.NoErr(err)
		require.False(w, swap.Swapped)
		for _, free := range []bool{true, false} {
			got, err := claim(w.Context(), db, key, []byte("ada"))
			w.NoErr(err)
			require.Equal(w, free, got)
		}
	})
}

func TestPagesAreRightThatOnlyGetReadsAtMaxTimestamp(t *testing.T) {
	simulate(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx, newest := w.Context(), db.SnapshotAt(tikvx.MaxTimestamp)
		w.NoErr(put(ctx, db, "k", "v"))
		value, err := newest.Get(ctx, key)
		w.NoErr(err)
		require.Equal(w, "v", string(value))
		_, err = newest.BatchGet(ctx, [][]byte{key})
		require.ErrorIs(w, err, tikvx.ErrMisuse)
		it := newest.Iterator(ctx)
		require.False(w, it.Next())
		require.ErrorIs(w, it.Err(), tikvx.ErrMisuse)
		_, err = db.Begin(ctx, tikvx.StartAt(tikvx.MaxTimestamp))
		require.ErrorIs(w, err, tikvx.ErrMisuse)
	})
}

func TestPagesAreRightThatAnOutageIsRetryableAfterTheTimeout(t *testing.T) {
	simulate(t, sim.Config{Stores: 1}, func(w *simtest.World, db *tikvx.Client) {
		w.Do(func(w *sim.World) { w.Crash(1) })
		start := time.Now()
		_, err := db.Get(w.Context(), key)
		require.ErrorIs(w, err, tikvx.ErrUnavailable)
		require.True(w, tikvx.Retryable(err))
		require.InDelta(w, 40, time.Since(start).Seconds(), 1)
	})
}

func TestPagesAreRightThatGCWaitsAndDestroyRangeNeedsIt(t *testing.T) {
	simulate(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx, unused := w.Context(), tikvx.PrefixRange(key)
		require.ErrorIs(w, db.Admin().DestroyRange(ctx, unused), tikvx.ErrBlocked)
		ts, err := db.Timestamp(ctx)
		w.NoErr(err)
		start := time.Now()
		report, err := db.Admin().GC(ctx, 0, tikvx.UpTo(ts))
		w.NoErr(err)
		require.Equal(w, ts, report.SafePoint)
		require.GreaterOrEqual(w, time.Since(start), 100*time.Second)
	})
}

func TestPagesAreRightThatALockAfterAReadChecksTheReadTimestamp(t *testing.T) {
	simulate(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		tx, err := db.Begin(ctx, tikvx.Pessimistic())
		w.NoErr(err)
		_, err = tx.Get(ctx, key)
		require.ErrorIs(w, err, tikvx.ErrNotFound)
		w.NoErr(put(ctx, db, "k", "newer"))
		_, err = tx.Lock(ctx, [][]byte{key})
		require.ErrorIs(w, err, tikvx.ErrConflict)
		value, err := tx.GetForUpdate(ctx, key)
		w.NoErr(err)
		require.Equal(w, "newer", string(value))
		w.NoErr(tx.Rollback(ctx))
	})
}

func TestPagesAreRightAboutRawResultsAndArguments(t *testing.T) {
	simulate(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *tikvx.Client) {
		ctx, raw := w.Context(), db.Raw()
		_, err := raw.Get(ctx, key)
		require.ErrorIs(w, err, tikvx.ErrNotFound)
		w.NoErr(raw.BatchPut(ctx, []tikvx.KV{{Key: []byte("a")}, {Key: []byte("b")}}))
		pairs, err := raw.BatchGet(ctx, [][]byte{[]byte("b"), key, []byte("a"), []byte("b")})
		w.NoErr(err)
		require.Len(w, pairs, 2)
		require.Equal(w, "a", string(pairs[0].Key))

		require.ErrorIs(w, raw.Put(ctx, key, nil, tikvx.TTL(3600)), tikvx.ErrMisuse)

		for _, empty := range []tikvx.ScanOption{tikvx.Limit(0), tikvx.Range([]byte("b"), []byte("a"))} {
			it := raw.Iterator(ctx, empty)
			require.False(w, it.Next())
			require.ErrorIs(w, it.Err(), tikvx.ErrMisuse)
		}
	})
}

func TestPagesAreRightThatATransactionOfLengthZeroCanNeedItsCommit(t *testing.T) {
	simulate(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		flushed, err := db.Begin(ctx, tikvx.Pipelined())
		w.NoErr(err)
		w.NoErr(errors.Join(flushed.Put(key, []byte("v")), flushed.Flush(ctx)))
		require.Zero(w, flushed.Len())
		_, err = flushed.Commit(ctx)
		w.NoErr(err)
		_, err = db.Get(ctx, key)
		w.NoErr(err)

		locked, err := db.Begin(ctx)
		w.NoErr(err)
		_, err = locked.Lock(ctx, [][]byte{key})
		w.NoErr(err)
		require.Zero(w, locked.Len())
		w.NoErr(put(ctx, db, "k", "newer"))
		_, err = locked.Commit(ctx)
		require.ErrorIs(w, err, tikvx.ErrConflict)
	})
}

func TestPagesAreRightThatOnlySnapshotsShareATimestampAndOutliveACommit(t *testing.T) {
	simulate(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		w.NoErr(put(ctx, db, "k", "v"))
		ts, err := db.Timestamp(ctx)
		w.NoErr(err)
		tx, err := db.Begin(ctx, tikvx.StartAt(ts))
		w.NoErr(err)
		_, err = db.Begin(ctx, tikvx.StartAt(ts))
		require.ErrorIs(w, err, tikvx.ErrMisuse)

		it, snapshots := tx.Iterator(ctx), []*tikvx.Snapshot{tx.Snapshot(), db.SnapshotAt(ts)}
		commit, err := tx.Commit(ctx)
		w.NoErr(err)
		require.Equal(w, tikvx.NothingToCommit, commit.Mode)
		require.False(w, it.Next())
		require.ErrorIs(w, it.Err(), tikvx.ErrFinished)
		for _, snap := range snapshots {
			_, err = snap.Get(ctx, key)
			w.NoErr(err)
		}
	})
}

func TestPagesAreRightThatTheDefaultTimeoutEndsALongerLockWait(t *testing.T) {
	simulate(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx, keys := w.Context(), [][]byte{key}
		holder, err := db.Begin(ctx, tikvx.Pessimistic())
		w.NoErr(err)
		_, err = holder.Lock(ctx, keys)
		w.NoErr(err)
		waiter, err := db.Begin(ctx, tikvx.Pessimistic())
		w.NoErr(err)
		start := time.Now()
		_, err = waiter.Lock(ctx, keys, tikvx.WaitUpTo(5000))
		require.ErrorIs(w, err, tikvx.ErrLockTimeout)
		_, err = waiter.Lock(ctx, keys, tikvx.WaitUpTo(50*time.Second))
		require.ErrorIs(w, err, tikvx.ErrUnavailable)
		require.InDelta(w, 40, time.Since(start).Seconds(), 1)
		w.NoErr(errors.Join(waiter.Rollback(ctx), holder.Rollback(ctx)))
	})
}
