package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// lockedKeys returns the locked keys, and the number of locks by start_ts.
func lockedKeys(locks func(func(app.Lock, error) bool)) (keys []string, txns map[ports.Timestamp]int, err error) {
	txns = map[ports.Timestamp]int{}
	for l, err := range locks {
		if err != nil {
			return keys, txns, err
		}
		keys = append(keys, string(l.Key))
		txns[l.StartTS]++
	}
	return keys, txns, nil
}

// Locks lists each lock of a range once, across pages, and does not resolve any.
func TestLocksListsEachLockInTheRangeOnce(t *testing.T) {
	t.Parallel()
	cfg := sim.Config{Splits: keyList("k0500", "k2000", "m")}
	runTask(t, cfg, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(t, err)
		var want []string
		for i := range 2500 {
			want = append(want, fmt.Sprintf("k%04d", i))
		}
		_, err = tx.Lock(ctx, keyList(want...))
		require.NoError(t, err)
		admin := db.Admin()
		for range 2 {
			keys, txns, err := lockedKeys(admin.Locks(ctx, app.KeyRange{}, ports.MaxTimestamp))
			require.NoError(t, err)
			require.Equal(t, want, keys)
			require.Equal(t, map[ports.Timestamp]int{tx.StartTS(): 2500}, txns)
		}
		keys, _, err := lockedKeys(admin.Locks(ctx, keyRange("k0498", "k0502"), tx.StartTS()))
		require.NoError(t, err)
		require.Equal(t, want[498:502], keys)
		keys, _, err = lockedKeys(admin.Locks(ctx, app.KeyRange{}, tx.StartTS()-1))
		require.NoError(t, err)
		require.Empty(t, keys)
		require.NoError(t, tx.Rollback(ctx))

		future := ports.TimestampAt(time.Now().Add(100 * 365 * 24 * time.Hour))
		for _, ts := range []ports.Timestamp{0, future} {
			_, _, err = lockedKeys(admin.Locks(ctx, app.KeyRange{}, ts))
			require.ErrorIs(t, err, app.ErrMisuse, "it would end the process of a store")
			_, err = admin.ResolveLocks(ctx, app.KeyRange{}, ts)
			require.ErrorIs(t, err, app.ErrMisuse)
		}
	})
}

func TestLockWaitsReportsWaiterAndHolder(t *testing.T) {
	t.Parallel()
	w, err := sim.New(sim.Config{Splits: keyList("m")})
	require.NoError(t, err)
	defer w.Close()
	db, _, err := embed.Tasks(w, "client", 1)
	require.NoError(t, err)
	var holder, waiter ports.Timestamp
	done := 0
	w.Go("holder", func(task *sim.Task) {
		ctx, cancel := embed.Context(w, time.Hour)
		defer cancel()
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(t, err)
		holder = tx.StartTS()
		_, err = tx.Lock(ctx, keyList("z"))
		require.NoError(t, err)
		task.Sleep(500 * time.Millisecond)
		waits, err := db.Admin().LockWaits(ctx)
		require.NoError(t, err)
		require.Equal(t, []app.Wait{{Waiter: waiter, Holder: holder, Key: []byte("z"), Mode: ports.LockModeExclusive}},
			waits)
		require.NoError(t, tx.Rollback(ctx))
		done++
	})
	other, _, err := embed.Tasks(w, "other", 2)
	require.NoError(t, err)
	w.Go("waiter", func(task *sim.Task) {
		ctx, cancel := embed.Context(w, time.Hour)
		defer cancel()
		task.Sleep(100 * time.Millisecond)
		tx, err := other.Begin(ctx, app.Pessimistic())
		require.NoError(t, err)
		waiter = tx.StartTS()
		_, err = tx.Lock(ctx, keyList("z"))
		require.NoError(t, err)
		require.NoError(t, tx.Rollback(ctx))
		done++
	})
	w.Run(w.Now().Add(time.Minute), func() bool { return done == 2 })
	require.Equal(t, 2, done)
}

// TiKV keeps the long value of an earlier flush, and does not distinguish an empty short value from a missing one.
func TestAdminVersionsShowsTheLastValueOfAPipelinedTransaction(t *testing.T) {
	t.Parallel()
	r := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, _ *app.Client) {
		ctx, db, k := w.Context(), w.Client("writer", app.WithEmptyValues()), []byte("k")
		long, other := strings.Repeat("long", 100), strings.Repeat("other", 100)
		var want []string
		for _, values := range [][]string{{long, ""}, {long, "short"}, {long, "", other}, {long, "short", ""}, {"", long}} {
			w.NoErr(db.Update(ctx, func(ctx context.Context, tx *app.Txn) (err error) {
				for _, v := range values {
					err = errors.Join(err, tx.Put(k, []byte(v)), tx.Flush(ctx))
				}
				return err
			}, app.Pipelined()))
			want = slices.Insert(want, 0, values[len(values)-1])
			_, err := db.Get(ctx, k)
			w.NoErr(err)
		}
		expect := func() {
			versions, err := db.Admin().Versions(ctx, k)
			w.NoErr(err)
			var got []string
			for _, v := range versions {
				got = append(got, string(v.Value))
			}
			require.Equal(w, want, got)
		}
		expect()

		time.Sleep(time.Hour)
		_, err := db.Admin().GC(ctx, 10*time.Minute)
		w.NoErr(err)
		tx, err := db.Begin(ctx, app.Pipelined())
		w.NoErr(err)
		w.NoErr(errors.Join(tx.Put(k, k), tx.Flush(ctx)))
		expect() // below the safe point, and under a lock
		w.NoErr(tx.Rollback(ctx))
	})
	require.Empty(t, r.Failures)
}

func TestAdminVersionsListsAllRecordsNewestFirst(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
		long := strings.Repeat("long", 100)
		require.NoError(t, put(ctx, db, "k", "1"))
		require.NoError(t, put(ctx, db, "k", long))
		require.NoError(t, db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Delete([]byte("k")) }))
		require.NoError(t, put(ctx, db, "k", "3"))
		versions, err := db.Admin().Versions(ctx, []byte("k"))
		require.NoError(t, err)
		got, last := "", ports.MaxTimestamp
		for _, v := range versions {
			got += fmt.Sprintf(" %s %v", v.Value, v.Deleted)
			require.Less(t, v.TS, last)
			require.Less(t, v.StartTS, v.TS)
			last = v.TS
		}
		require.Equal(t, " 3 false  true "+long+" false 1 false", got)
		versions, err = db.Admin().Versions(ctx, []byte("none"))
		require.NoError(t, err)
		require.Empty(t, versions)
		_, err = db.Admin().Versions(ctx, nil)
		require.ErrorIs(t, err, app.ErrMisuse)
	})
}
