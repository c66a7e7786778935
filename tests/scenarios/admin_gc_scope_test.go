package scenarios_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func TestGCStopsAtUpTo(t *testing.T) {
	t.Parallel()
	for _, noGCStates := range []bool{false, true} {
		cfg := sim.Config{NoGCStates: noGCStates}
		runTask(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
			var snapshots []*app.Snapshot
			for _, v := range []string{"0", "1", "2"} {
				require.NoError(t, put(ctx, db, "k", v))
				s, err := db.Snapshot(ctx)
				require.NoError(t, err)
				snapshots = append(snapshots, s)
				task.Sleep(5 * time.Minute)
			}
			admin, bound := db.Admin(), snapshots[1].TS()
			for _, ts := range []ports.Timestamp{0, ports.MaxTimestamp, 2 * bound, ports.Timestamp(bound.Physical())} {
				require.ErrorIs(t, errorOf(admin.GC(ctx, 0, app.UpTo(ts))), app.ErrMisuse)
			}
			require.ErrorIs(t, admin.ServeGC(ctx, time.Hour, app.UpTo(bound)), app.ErrMisuse)
			report, err := admin.GC(ctx, 12*time.Minute, app.UpTo(bound), app.DryRun())
			require.NoError(t, err)
			require.Less(t, report.SafePoint, bound, "keep still applies")

			for _, opts := range [][]app.GCOption{{app.UpTo(bound), app.DryRun()}, {app.UpTo(bound)}} {
				report, err = admin.GC(ctx, 0, opts...)
				require.NoError(t, err)
				require.Equal(t, bound, report.SafePoint)
			}
			w.Compact()
			require.ErrorIs(t, errorOf(snapshots[0].Get(ctx, b("k"))), app.ErrTooOld)
			require.Equal(t, "1", valueText(ctx, snapshots[1], "k"))

			// A cancelled round leaves the txn safe point beyond the bound of the next round.
			short, cancel := embed.Context(w, time.Second)
			defer cancel()
			require.Error(t, errorOf(admin.GC(short, time.Minute)))
			report, err = admin.GC(ctx, 0, app.UpTo(snapshots[2].TS()))
			require.NoError(t, err)
			require.Equal(t, snapshots[2].TS(), report.SafePoint)
		})
	}
}

// inKeyspaces runs f with clients of a keyspace with its own GC and of a keyspace that shares the cluster's.
func inKeyspaces(t *testing.T, f func(ctx context.Context, own, shared *app.Client, task *sim.Task, w *sim.World)) {
	cfg := sim.Config{API: sim.APIV2, Keyspaces: testKeyspaces()}
	runTask(t, cfg, func(ctx context.Context, own *app.Client, task *sim.Task, w *sim.World) {
		shared, _, err := embed.Tasks(w, "shared", 1, app.WithKeyspace("app"))
		require.NoError(t, err)
		f(ctx, own, shared, task, w)
	}, app.WithKeyspace("other"))
}

func TestGCOfOwnKeyspaceLeavesOtherKeyspaces(t *testing.T) {
	t.Parallel()
	inKeyspaces(t, func(ctx context.Context, own, shared *app.Client, task *sim.Task, w *sim.World) {
		require.ErrorIs(t, errorOf(shared.Admin().GC(ctx, time.Minute, app.OwnKeyspace())), app.ErrRejected)
		for _, name := range []string{"app", "other"} {
			crashing, process, err := embed.Tasks(w, "crashing in "+name, 1, app.WithKeyspace(name))
			require.NoError(t, err)
			tx, err := crashing.Begin(ctx, app.Pessimistic())
			require.NoError(t, err)
			require.NoError(t, errorOf(tx.Lock(ctx, keyList("locked"))))
			process.Crash()
		}
		old, err := own.Timestamp(ctx)
		require.NoError(t, err)
		task.Sleep(10 * time.Minute)

		report, err := own.Admin().GC(ctx, 5*time.Minute, app.OwnKeyspace())
		require.NoError(t, err)
		require.Equal(t, 1, report.Locks)
		require.Len(t, w.Locks(), 1)
		require.Contains(t, w.GCStates(),
			ports.GCState{Keyspace: 8, TxnSafePoint: report.SafePoint, GCSafePoint: report.SafePoint})
		require.Contains(t, w.GCStates(), ports.GCState{Keyspace: ports.NullKeyspace})
		require.ErrorIs(t, errorOf(own.SnapshotAt(old).Get(ctx, b("k"))), app.ErrTooOld)
		require.ErrorIs(t, errorOf(shared.SnapshotAt(old).Get(ctx, b("k"))), app.ErrNotFound)
	})
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
		require.ErrorIs(t, db.Admin().ServeGC(ctx, time.Minute, app.OwnKeyspace()), app.ErrMisuse)
	})
}

// PD 8.5 has only the cluster's safe point. A round that has resolved the locks of one keyspace must never advance it,
// even if such a PD becomes the leader during the round.
func TestGCOfOwnKeyspaceNeverAdvancesTheClustersSafePoint(t *testing.T) {
	t.Parallel()
	inKeyspaces(t, func(ctx context.Context, own, _ *app.Client, task *sim.Task, w *sim.World) {
		task.Sleep(10 * time.Minute)
		downgrade := app.OnGCProgress(func(app.GCProgress) { w.SetGCStates(false) })
		require.ErrorIs(t, errorOf(own.Admin().GC(ctx, 5*time.Minute, app.OwnKeyspace(), downgrade)), app.ErrUnsupported)
		require.ErrorIs(t, own.Admin().ServeGC(ctx, 5*time.Minute, app.OwnKeyspace()), app.ErrUnsupported)
		state, err := own.Admin().GCState(ctx)
		require.NoError(t, err)
		require.Zero(t, state.SafePoint)
	})
}

func TestGlobalBarrierHoldsBackEveryKeyspace(t *testing.T) {
	t.Parallel()
	inKeyspaces(t, func(ctx context.Context, own, shared *app.Client, task *sim.Task, w *sim.World) {
		admin := shared.Admin()
		barrier, err := admin.StartGlobalBarrier(ctx, "backup", app.Forever)
		require.NoError(t, err)
		require.NoError(t, admin.DeleteBarrier(ctx, barrier.Name), "global barriers have their own names")
		task.Sleep(10 * time.Minute)
		for _, scope := range []app.GCOption{nil, app.OwnKeyspace()} {
			report, err := own.Admin().GC(ctx, 5*time.Minute, scope)
			require.NoError(t, err)
			require.Equal(t, barrier.TS, report.SafePoint)
			require.Contains(t, report.BlockedBy, barrier.Name)
		}
		require.NoError(t, admin.DeleteGlobalBarrier(ctx, barrier.Name))
		require.NoError(t, errorOf(own.Admin().GC(ctx, 5*time.Minute, app.OwnKeyspace())))
		require.ErrorIs(t, admin.SetGlobalBarrier(ctx, barrier), app.ErrRejected)

		w.SetGCStates(false)
		require.ErrorIs(t, errorOf(admin.StartGlobalBarrier(ctx, "backup", time.Hour)), app.ErrUnsupported)
		require.ErrorIs(t, admin.SetGlobalBarrier(ctx, barrier), app.ErrUnsupported)
		require.ErrorContains(t, admin.DeleteGlobalBarrier(ctx, barrier.Name), "too old for global barriers")
	})
}

func TestGlobalBarrierBelowTheFloorIsRefusedForGood(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, _ *sim.World) {
		admin := db.Admin()
		refusal := func(b app.Barrier) error {
			err := admin.SetGlobalBarrier(ctx, b)
			require.ErrorIs(t, err, app.ErrRejected)
			require.Equal(t, app.NotApplied, app.OutcomeOf(err))
			require.False(t, app.Retryable(err))
			return err
		}
		issued, err := db.Timestamp(ctx)
		require.NoError(t, err)
		early := app.Barrier{Name: "early", TS: issued, TTL: time.Hour}
		require.ErrorContains(t, refusal(early), "StartGlobalBarrier")

		first, err := admin.StartGlobalBarrier(ctx, "first", time.Minute)
		require.NoError(t, err)
		require.ErrorContains(t, refusal(early), fmt.Sprintf("below the timestamp %d;", first.TS))
		task.Sleep(50 * time.Second)
		require.NoError(t, admin.SetGlobalBarrier(ctx, first), "a renewal")
		task.Sleep(2 * time.Minute)
		require.Error(t, refusal(first), "a renewal after the expiry")
		require.ErrorIs(t, admin.SetGlobalBarrier(ctx, app.Barrier{Name: "unset", TTL: time.Hour}), app.ErrMisuse)
	})
}

// PD's floor is in the future at first, and later at an old barrier. The TTL is shorter than the wait for the floor.
func TestStartedGlobalBarrierIsReadableAndCurrent(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, _ *sim.World) {
		for i, ttl := range []time.Duration{time.Second, app.Forever, time.Hour, time.Second} {
			name := fmt.Sprint("backup ", i/2)
			require.NoError(t, put(ctx, db, "k", fmt.Sprint(i)))
			barrier, err := db.Admin().StartGlobalBarrier(ctx, name, ttl)
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(i), valueText(ctx, db.SnapshotAt(barrier.TS), "k"))
			state, err := db.Admin().GCState(ctx)
			require.NoError(t, err)
			stored := state.Global[i/2]
			require.Equal(t, app.Barrier{Name: name, TS: stored.TS, TTL: ttl}, barrier)
			require.InDelta(t, ttl.Seconds(), stored.TTL.Seconds(), 1)
			task.Sleep(time.Minute)
		}
	})
}

func TestInterruptedStartOfAGlobalBarrierHasAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		short, cancel := embed.Context(w, time.Second)
		defer cancel()
		_, err := db.Admin().StartGlobalBarrier(short, "backup", time.Hour)
		require.Equal(t, app.Unknown, app.OutcomeOf(err), "%v", err)
		state, err := db.Admin().GCState(ctx)
		require.NoError(t, err)
		require.Len(t, state.Global, 1)
	})
}

// GC deletes the expired barriers that have the prefix of a client's holds. Global barriers have their own names.
func TestExpiredGlobalBarrierLeavesTheBarrierWithTheSameName(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		admin := db.Admin()
		global, err := admin.StartGlobalBarrier(ctx, "tikvx-backup", time.Minute)
		require.NoError(t, err)
		ts := global.TS
		require.NoError(t, admin.SetBarrier(ctx, app.Barrier{Name: global.Name, TS: ts, TTL: app.Forever}))
		task.Sleep(time.Hour)
		// The first round fails before PD has deleted the expired barrier, so the second round sees it again.
		heal := w.InterceptPD(func(x *sim.PDExchange) {
			if x.Admin != nil && x.Admin.Kind == ports.AdminAdvanceTxnSafePoint {
				x.Fail(ports.CauseRejected)
			}
		})
		serving, stop := embed.Context(w, time.Hour)
		defer stop()
		var reached ports.Timestamp
		require.Error(t, admin.ServeGC(serving, 10*time.Minute, app.OnRound(func(r app.GCReport, err error) {
			if heal(); err == nil {
				reached = r.SafePoint
				stop()
			}
		})))
		require.Equal(t, ts, reached)
	})
}

// Stores drop versions by the cluster's safe point, so a longer keep of one keyspace protects nothing. A barrier does.
func TestClustersGCAlsoLimitsAKeyspaceWithItsOwnGC(t *testing.T) {
	t.Parallel()
	inKeyspaces(t, func(ctx context.Context, own, shared *app.Client, task *sim.Task, w *sim.World) {
		var snapshots []*app.Snapshot
		for _, v := range []string{"0", "1", "2"} {
			require.NoError(t, put(ctx, own, "k", v))
			s, err := own.Snapshot(ctx)
			require.NoError(t, err)
			snapshots = append(snapshots, s)
		}
		require.NoError(t, own.Admin().SetBarrier(ctx, app.Barrier{Name: "job", TS: snapshots[1].TS(), TTL: app.Forever}))
		task.Sleep(10 * time.Minute)
		require.NoError(t, errorOf(own.Admin().GC(ctx, time.Hour, app.OwnKeyspace())))
		require.NoError(t, errorOf(shared.Admin().GC(ctx, 5*time.Minute)))
		w.Compact()
		require.ErrorIs(t, errorOf(snapshots[0].Get(ctx, b("k"))), app.ErrTooOld)
		require.Equal(t, "1", valueText(ctx, snapshots[1], "k"))
	})
}
