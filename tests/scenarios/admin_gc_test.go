package scenarios_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// GC keeps the versions that recent snapshots see. Reads below the safe point fail with ErrTooOld.
func TestGCDropsOnlyVersionsBelowTheSafePoint(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		require.NoError(t, put(ctx, db, "k", "1"))
		old, err := db.Snapshot(ctx)
		require.NoError(t, err)
		require.NoError(t, put(ctx, db, "k", "2"))
		task.Sleep(time.Hour)
		young, err := db.Snapshot(ctx)
		require.NoError(t, err)
		require.NoError(t, put(ctx, db, "k", "3"))

		plan, err := db.Admin().GC(ctx, 10*time.Minute, app.DryRun())
		require.NoError(t, err)
		require.Equal(t, "1", valueText(ctx, old, "k"), "a dry run changes nothing")
		report, err := db.Admin().GC(ctx, 10*time.Minute)
		require.NoError(t, err)
		require.InDelta(t, plan.SafePoint.Physical(), report.SafePoint.Physical(), 1000)
		require.Empty(t, report.BlockedBy)
		require.Zero(t, report.Locks)
		state, err := db.Admin().GCState(ctx)
		require.NoError(t, err)
		require.Equal(t, app.GCState{TxnSafePoint: report.SafePoint, SafePoint: report.SafePoint}, state)

		w.Compact()
		require.Equal(t, "2", valueText(ctx, young, "k"))
		_, err = old.Get(ctx, []byte("k"))
		require.ErrorIs(t, err, app.ErrTooOld)
		again, err := db.Admin().GC(ctx, 24*time.Hour)
		require.NoError(t, err)
		require.Equal(t, report.SafePoint, again.SafePoint, "a safe point never goes back")
	})
}

// A GC barrier keeps the versions that are visible at its timestamp, and the report names the barrier.
func TestBarrierBlocksGC(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		require.NoError(t, put(ctx, db, "k", "1"))
		old, err := db.Snapshot(ctx)
		require.NoError(t, err)
		admin := db.Admin()
		require.NoError(t, admin.SetBarrier(ctx, app.Barrier{Name: "backup", TS: old.TS(), TTL: 2 * time.Hour}))
		require.NoError(t, put(ctx, db, "k", "2"))
		task.Sleep(time.Hour)
		for _, opts := range [][]app.GCOption{{app.DryRun()}, nil} {
			report, err := admin.GC(ctx, time.Minute, opts...)
			require.NoError(t, err)
			require.Equal(t, old.TS(), report.SafePoint)
			require.Contains(t, report.BlockedBy, "backup")
		}
		w.Compact()
		require.Equal(t, "1", valueText(ctx, old, "k"))
		require.NoError(t, admin.DeleteBarrier(ctx, "backup"))
		require.NoError(t, admin.DeleteBarrier(ctx, "backup"))
		report, err := admin.GC(ctx, time.Minute)
		require.NoError(t, err)
		require.Greater(t, report.SafePoint, old.TS())
		err = admin.SetBarrier(ctx, app.Barrier{Name: "late", TS: old.TS(), TTL: time.Hour})
		require.ErrorIs(t, err, app.ErrTooOld)
	})
}

// TiDB runs GC itself, so GC requires the option BesideTiDB.
func TestGCIsBlockedWhileTiDBIsRegistered(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		w.RegisterTiDB(true)
		_, err := db.Admin().GC(ctx, time.Hour)
		require.ErrorIs(t, err, app.ErrBlocked)
		require.ErrorIs(t, db.Admin().ServeGC(ctx, time.Hour), app.ErrBlocked)
		_, err = db.Admin().GC(ctx, time.Hour, app.BesideTiDB())
		require.NoError(t, err)
	})
}

// A client with injected faults leaves locks in random regions. GC resolves all of them without changing the outcome of
// any transaction.
func TestGCResolvesLocks(t *testing.T) {
	t.Parallel()
	total := 0
	rapid.Check(t, func(t *rapid.T) {
		cfg := sim.Config{Seed: rapid.Uint64().Draw(t, "seed")}
		for i := range rapid.IntRange(0, 12).Draw(t, "splits") {
			cfg.Splits = append(cfg.Splits, fmt.Appendf(nil, "k%02d", 8*i+5))
		}
		var opts []app.ClientOption
		if rapid.Bool().Draw(t, "fast") {
			opts = append(opts, app.FastCommits())
		}
		runTask(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
			faults := injectWriteFaults(w, "writer", cfg.Seed)
			faults.rate = 0.5
			writer, _, err := embed.Tasks(w, "writer", cfg.Seed, opts...)
			require.NoError(t, err)
			committed := map[string]string{}
			for i := range 20 {
				keys := []string{fmt.Sprintf("k%02d", i), fmt.Sprintf("k%02d", 99-i)}
				short, cancel := embed.Context(w, 20*time.Millisecond)
				err := writer.Update(short, func(_ context.Context, tx *app.Txn) error {
					return cmp.Or(tx.Put([]byte(keys[0]), []byte("v")), tx.Put([]byte(keys[1]), []byte("v")))
				})
				cancel()
				for _, k := range keys {
					committed[k] = app.OutcomeOf(err).String()
				}
			}
			task.Sleep(time.Minute)
			left := len(w.Locks())
			report, err := db.Admin().GC(ctx, time.Second)
			require.NoError(t, err)
			// Resolving one lock can also resolve other locks of the same transaction. The scan does not count those locks.
			require.LessOrEqual(t, report.Locks, left)
			require.Equal(t, left > 0, report.Locks > 0)
			require.Empty(t, w.Locks())
			total += left
			for k, outcome := range committed {
				_, err := db.SnapshotAt(ports.MaxTimestamp).Get(ctx, []byte(k))
				switch outcome {
				case app.Committed.String():
					require.NoError(t, err, k)
				case app.Aborted.String():
					require.ErrorIs(t, err, app.ErrNotFound, k)
				}
			}
		})
	})
	if !testing.Short() { // a short run has too few cases
		require.Greater(t, total, 50)
	}
}

// GC rolls back a transaction below the safe point, and the commit reports Aborted. The transaction is too young to
// have a GC hold.
func TestGCRollsBackOldTransactions(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(t, err)
		_, err = tx.Lock(ctx, [][]byte{[]byte("k")})
		require.NoError(t, err)
		require.NoError(t, tx.Put([]byte("k"), []byte("v")))
		task.Sleep(30 * time.Second)
		_, err = db.Admin().GC(ctx, time.Second)
		require.NoError(t, err)
		_, err = tx.Commit(ctx)
		require.Error(t, err)
		require.Equal(t, app.Aborted, app.OutcomeOf(err))
		require.Empty(t, w.Locks())
	})
}

// Of several processes, only one runs each GC round. When a process stops, the remaining processes continue.
func TestServeGCRunsEachRoundInOneProcess(t *testing.T) {
	t.Parallel()
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	defer w.Close()
	const keep = 10 * time.Minute
	ended := 0
	for i := range 3 {
		db, _, err := embed.Tasks(w, fmt.Sprint("collector", i), uint64(i))
		require.NoError(t, err)
		w.Go(fmt.Sprint("collector", i), func(*sim.Task) {
			ctx, cancel := embed.Context(w, time.Duration(i+1)*3*time.Hour)
			defer cancel()
			err := db.Admin().ServeGC(ctx, keep)
			require.True(t, errors.Is(err, context.DeadlineExceeded), "%v", err)
			ended++
		})
	}
	moves, last := 0, ports.Timestamp(0)
	for range 9 * 60 {
		w.Run(w.Now().Add(time.Minute), nil)
		state := w.GCStates()
		if len(state) == 0 || state[0].GCSafePoint == last {
			continue
		}
		moves, last = moves+1, state[0].GCSafePoint
	}
	age := time.Duration(w.Allocated().Physical()-last.Physical()) * time.Millisecond
	require.Less(t, age, 2*keep+5*time.Minute)
	require.InDelta(t, 9*60/11, moves, 10, "rounds in nine hours")
	w.Run(w.Now().Add(time.Minute), nil)
	require.Equal(t, 3, ended)
}

// ResolveLocks removes the expired locks of a range in several steps. It keeps the locks of live transactions and the
// locks outside the range.
func TestResolveLocksRemovesOnlyExpiredLocksInRange(t *testing.T) {
	t.Parallel()
	cfg := sim.Config{}
	for i := range 100 {
		cfg.Splits = append(cfg.Splits, fmt.Appendf(nil, "k%02d", i))
	}
	runTask(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		lock := func(keys ...string) *app.Txn {
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(t, err)
			for _, k := range keys {
				_, err = tx.Lock(ctx, [][]byte{[]byte(k)})
				require.NoError(t, err)
			}
			return tx
		}
		o := &foreignClient{world: w, task: task, Client: w.Client("dead")}
		for i := range 100 {
			k := fmt.Sprintf("k%02d5", i)
			o.call(k, &ports.PrewriteRequest{
				Mutations: []ports.Mutation{{Key: []byte(k), Value: []byte("v")}}, Primary: []byte(k),
				StartTS: w.Reserve(1), TTL: 3000, TxnSize: 1,
			})
		}
		dead := len(w.Locks())
		require.Equal(t, 100, dead)
		tx := lock("k17", "z")
		task.Sleep(10 * time.Second)
		now, err := db.Timestamp(ctx)
		require.NoError(t, err)
		steps := 0
		report, err := db.Admin().ResolveLocks(ctx, app.KeyRange{End: []byte("y")}, now, app.Parallel(3),
			app.OnProgress(func(app.RangeReport) { steps++ }))
		require.NoError(t, err)
		require.Equal(t, dead, report.Items)
		require.Greater(t, steps, 1)
		require.Nil(t, report.Rest)
		require.Len(t, w.Locks(), 2)
		require.NoError(t, tx.Rollback(ctx))

		_, err = db.Admin().ResolveLocks(ctx, app.KeyRange{}, now, app.Parallel(65))
		require.ErrorIs(t, err, app.ErrMisuse)
	})
}

func TestADayWithoutGCIsLoggedOnce(t *testing.T) {
	t.Parallel()
	for _, collected := range []bool{false, true} {
		runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
			var log bytes.Buffer
			watcher, _, err := embed.Tasks(w, "watcher", 1, app.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
			require.NoError(t, err)
			if collected {
				task.Sleep(20 * time.Hour)
				_, err := db.Admin().GC(ctx, time.Hour)
				require.NoError(t, err)
			}
			task.Sleep(23 * time.Hour)
			require.NotContains(t, log.String(), "no garbage")
			if !collected {
				task.Sleep(25 * time.Hour)
				require.Equal(t, 1, strings.Count(log.String(), "no garbage was collected"))
			}
			require.NoError(t, watcher.Close(ctx))
		})
	}
}

func TestGCReportsItsPhaseAndProgress(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		for i := range 1100 {
			require.True(t, w.Split([]byte{'k', byte(i >> 8), byte(i)}))
		}
		task.Sleep(time.Hour)
		var reported []app.GCProgress
		follow := app.OnGCProgress(func(p app.GCProgress) { reported = append(reported, p) })
		_, err := db.Admin().GC(ctx, 10*time.Minute, app.DryRun(), follow)
		require.NoError(t, err)
		require.Empty(t, reported)
		report, err := db.Admin().GC(ctx, 10*time.Minute, follow)
		require.NoError(t, err)
		require.Len(t, reported, 3)
		require.Equal(t, app.GCProgress{Phase: app.GCWaiting, Wait: reported[0].Wait, Report: report}, reported[0])
		require.GreaterOrEqual(t, reported[0].Wait, 100*time.Second)
		require.Equal(t, app.GCProgress{Phase: app.GCResolving, Report: report}, reported[1])
		require.Equal(t, app.GCProgress{Phase: app.GCResolving, Regions: 1000, Report: report}, reported[2])
	})
}

// GC also resolves the locks of crashed clients when the disks are almost full. Admin.Stores reports the available
// space.
func TestGCWorksOnAlmostFullDisks(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		o := &foreignClient{t, w, task, w.Client("other")}
		o.commitPrimary("a", "z")
		task.Sleep(time.Hour)
		before, err := db.Admin().Stores(ctx)
		require.NoError(t, err)
		for _, s := range w.Stores() {
			w.SetDisk(s.ID, sim.DiskAlmostFull)
		}
		report, err := db.Admin().GC(ctx, 10*time.Minute)
		require.NoError(t, err)
		require.Equal(t, 1, report.Locks)
		require.Empty(t, w.Locks())
		after, err := db.Admin().Stores(ctx)
		require.NoError(t, err)
		for i := range after {
			require.NotZero(t, after[i].Space.Available)
			require.Less(t, after[i].Space.Available, before[i].Space.Available)
			require.Equal(t, before[i].Space.Capacity, after[i].Space.Capacity)
		}
	})
}

// Raw keys in a keyspace have versions. A client that uses only raw keys can collect the old versions.
func TestGCDropsOldRawVersions(t *testing.T) {
	t.Parallel()
	cfg := sim.Config{Keyspaces: testKeyspaces(), API: sim.APIV2}
	runTask(t, cfg, func(ctx context.Context, _ *app.Client, task *sim.Task, w *sim.World) {
		db, _, err := embed.Tasks(w, "raw", 1, app.WithKeyspace("app"))
		require.NoError(t, err)
		for i := range 5 {
			require.NoError(t, db.Raw().Put(ctx, []byte("k"), []byte{byte(i)}))
		}
		require.NoError(t, db.Raw().Delete(ctx, []byte("k")))
		require.Equal(t, 5, w.OldRawVersions())
		task.Sleep(time.Hour)
		w.Compact()
		require.Equal(t, 5, w.OldRawVersions(), "the safe point has not moved")
		_, err = db.Admin().GC(ctx, 10*time.Minute)
		require.NoError(t, err)
		w.Compact()
		require.Zero(t, w.OldRawVersions())
		require.NoError(t, db.Close(ctx))
	})
}

// The last 1,000 of 4,000 keys are deleted and then written again, one second apart. Small ranges are counted exactly.
func TestEstimateGarbageCountsOldVersions(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, _ *sim.World) {
		for round, first := range []int{0, 3000, 3000} {
			require.NoError(t, db.Update(ctx, func(_ context.Context, tx *app.Txn) (err error) {
				for i := first; i < 4000 && err == nil; i++ {
					if key := fmt.Appendf(nil, "%04d", i); round == 1 {
						err = tx.Delete(key)
					} else {
						err = tx.Put(key, []byte("value"))
					}
				}
				return err
			}))
			task.Sleep(time.Second)
		}
		for keep, want := range map[time.Duration]int64{0: 200, 1500 * time.Millisecond: 200, 2500 * time.Millisecond: 0} {
			g, err := db.Admin().EstimateGarbage(ctx, app.PrefixRange([]byte("39")), keep)
			require.NoError(t, err)
			require.Equal(t, app.Garbage{Keys: 100, Sampled: 100, Versions: want, Bytes: want * 13 / 2}, g, keep)
		}
		g, err := db.Admin().EstimateGarbage(ctx, app.KeyRange{}, 0)
		require.NoError(t, err)
		require.Equal(t, [2]int64{4000, 1000}, [2]int64{g.Keys, g.Sampled})
		require.InEpsilon(t, 2000, g.Versions, 0.15)
		_, err = db.Admin().EstimateGarbage(ctx, app.KeyRange{}, -1)
		require.ErrorIs(t, err, app.ErrMisuse)
	})
}
