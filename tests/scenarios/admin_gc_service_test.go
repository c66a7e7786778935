package scenarios_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// pdWithoutGCStates configures a PD without the GC state API, like release 8.5. Most tests in this file use it.
var pdWithoutGCStates = sim.Config{NoGCStates: true}

// overwrite writes a value to the key "k", and returns a snapshot that sees it.
func overwrite(w *simtest.World, db *tikvx.Client, value string) *tikvx.Snapshot {
	w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b("k"), b(value)) }))
	s, err := db.Snapshot(w.Context())
	w.NoErr(err)
	return s
}

// collectAsClientGo advances the GC safe point as client-go does: it ignores GC barriers and does not publish the safe
// point in etcd.
func collectAsClientGo(w *simtest.World, to tikvx.Timestamp) {
	w.Do(func(w *sim.World) {
		request := &ports.AdminRequest{Kind: ports.AdminUpdateGCSafePoint, TS: to}
		w.Client("client-go").AdministerServiceGC(request, ports.Never, ports.Tok{}, sinkFunc(func(ports.Event) {}))
	})
	time.Sleep(10 * time.Millisecond)
	w.Do((*sim.World).Compact)
}

// safePointChecks counts how often operations wait for the safe point from PD.
type safePointChecks int

func (n *safePointChecks) Visit(machine, _ string, kind ports.EventKind) {
	if machine == "gc.Check" && kind == ports.EventTell {
		*n++
	}
}

// countOverReads returns the number of checks that 100 reads cause, at one read every three seconds.
func (n *safePointChecks) countOverReads(w *simtest.World, db *tikvx.Client) int {
	before := *n
	for range 100 {
		time.Sleep(3 * time.Second)
		s, err := db.Snapshot(w.Context())
		w.NoErr(err)
		_, err = s.Get(w.Context(), b("k"))
		w.NoErr(err)
	}
	return int(*n - before)
}

func TestReadsWaitForPDOnlyIfTheSafePointIsUnpublished(t *testing.T) {
	t.Parallel()
	run(t, pdWithoutGCStates, func(w *simtest.World, _ *tikvx.Client) {
		var checks safePointChecks
		var log bytes.Buffer
		db := w.Client("reader", app.WithVisitor(&checks), tikvx.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		old := overwrite(w, db, "old")
		recent := overwrite(w, db, "new")
		require.Zero(w, checks.countOverReads(w, db))
		require.Empty(w, log.String())

		collectAsClientGo(w, recent.TS())
		time.Sleep(30 * time.Second)
		_, err := old.Get(w.Context(), b("k"))
		require.ErrorIs(w, err, tikvx.ErrTooOld)
		require.Equal(w, 100, checks.countOverReads(w, db))
		require.Equal(w, 1, strings.Count(log.String(), "does not publish"))

		_, err = db.Admin().GC(w.Context(), time.Minute)
		w.NoErr(err)
		require.LessOrEqual(w, checks.countOverReads(w, db), 1, "the collector publishes now")
	})
}

func TestSafePointCheckDetectsGCImmediately(t *testing.T) {
	t.Parallel()
	run(t, pdWithoutGCStates, func(w *simtest.World, _ *tikvx.Client) {
		db := w.Client("reader", tikvx.WithSafePointCheck())
		old := overwrite(w, db, "old")
		collectAsClientGo(w, overwrite(w, db, "new").TS())
		_, err := old.Get(w.Context(), b("k"))
		require.ErrorIs(w, err, tikvx.ErrTooOld)
	})
}

func TestGCWithoutGCStatesStopsAtAHold(t *testing.T) {
	t.Parallel()
	run(t, pdWithoutGCStates, func(w *simtest.World, db *tikvx.Client) {
		ctx, admin := w.Context(), db.Admin()
		first, second := overwrite(w, db, "first"), overwrite(w, db, "second")
		overwrite(w, db, "third")
		hold, err := second.Hold(ctx)
		w.NoErr(err)
		time.Sleep(20 * time.Minute)

		dry, err := admin.GC(ctx, 10*time.Minute, tikvx.DryRun())
		w.NoErr(err)
		require.Equal(w, second.TS(), dry.SafePoint)
		again, err := first.Hold(ctx)
		require.NoError(w, err, "a dry run advances nothing")
		w.NoErr(again.Release(ctx))

		report, err := admin.GC(ctx, 10*time.Minute)
		w.NoErr(err)
		state, err := admin.GCState(ctx)
		w.NoErr(err)
		require.Len(w, state.Barriers, 1)
		require.Contains(w, report.BlockedBy, state.Barriers[0].Name)
		require.Equal(w, [3]tikvx.Timestamp{second.TS(), second.TS(), second.TS()},
			[3]tikvx.Timestamp{report.SafePoint, state.SafePoint, state.TxnSafePoint})
		w.Do((*sim.World).Compact)
		_, err = first.Get(ctx, b("k"))
		require.ErrorIs(w, err, tikvx.ErrTooOld)
		_, err = first.Hold(ctx)
		require.ErrorIs(w, err, tikvx.ErrTooOld)
		value, err := second.Get(ctx, b("k"))
		w.NoErr(err)
		require.Equal(w, "second", string(value))

		w.NoErr(hold.Release(ctx))
		report, err = admin.GC(ctx, 10*time.Minute)
		w.NoErr(err)
		require.Greater(w, report.SafePoint, second.TS())
	})
}

// PD accepts a service safe point below a GC safe point that client-go has set, so the client must delete such a
// service safe point again.
func TestBarrierBelowTheGCSafePointIsDeleted(t *testing.T) {
	t.Parallel()
	run(t, pdWithoutGCStates, func(w *simtest.World, db *tikvx.Client) {
		ctx, admin := w.Context(), db.Admin()
		old, recent := overwrite(w, db, "old"), overwrite(w, db, "new")
		collectAsClientGo(w, recent.TS())
		err := admin.SetBarrier(ctx, tikvx.Barrier{Name: "backup", TS: old.TS(), TTL: tikvx.Forever})
		require.ErrorIs(w, err, tikvx.ErrTooOld)
		require.Equal(w, tikvx.NotApplied, tikvx.OutcomeOf(err))

		hold, err := recent.Hold(ctx)
		w.NoErr(err)
		_, err = old.Hold(ctx)
		require.ErrorIs(w, err, tikvx.ErrTooOld)
		time.Sleep(time.Second)
		state, err := admin.GCState(ctx)
		w.NoErr(err)
		require.Len(w, state.Barriers, 1)
		require.Equal(w, recent.TS(), state.Barriers[0].TS, "the other hold keeps its barrier")
		w.NoErr(hold.Release(ctx))
	})
}

func TestRejectedBarrierUpdateKeepsTheOldBarrier(t *testing.T) {
	t.Parallel()
	run(t, pdWithoutGCStates, func(w *simtest.World, db *tikvx.Client) {
		ctx, admin := w.Context(), db.Admin()
		old, recent := overwrite(w, db, "old"), overwrite(w, db, "new")
		barrier := tikvx.Barrier{Name: "backup", TS: recent.TS(), TTL: tikvx.Forever}
		w.NoErr(admin.SetBarrier(ctx, barrier))
		time.Sleep(time.Hour)
		_, err := admin.GC(ctx, time.Minute)
		w.NoErr(err)
		err = admin.SetBarrier(ctx, tikvx.Barrier{Name: "backup", TS: old.TS(), TTL: time.Hour})
		require.ErrorIs(w, err, tikvx.ErrTooOld)
		state, err := admin.GCState(ctx)
		w.NoErr(err)
		require.Equal(w, []tikvx.Barrier{barrier}, state.Barriers)
	})
}

func TestReservedOrPathLikeBarrierNamesAreMisuse(t *testing.T) {
	t.Parallel()
	run(t, pdWithoutGCStates, func(w *simtest.World, db *tikvx.Client) {
		ts := overwrite(w, db, "v").TS()
		for _, name := range []string{"gc_worker", "..", ".", "a/../gc_worker", "/gc_worker", "gc_worker/", "a//b"} {
			err := db.Admin().SetBarrier(w.Context(), tikvx.Barrier{Name: name, TS: ts, TTL: time.Hour})
			require.ErrorIs(w, err, tikvx.ErrMisuse, name)
			require.ErrorIs(w, db.Admin().DeleteBarrier(w.Context(), name), tikvx.ErrMisuse, name)
		}
	})
}

// With a short GCLife, the simulated PD's etcd cannot be read. Holds, GC barriers and GC then fail with ErrUnsupported.
func TestBarriersAndGCAreUnsupportedWithoutEtcd(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{NoGCStates: true, GCLife: time.Minute}, func(w *simtest.World, _ *tikvx.Client) {
		var checks safePointChecks
		ctx, db := w.Context(), w.Client("reader", app.WithVisitor(&checks))
		s := overwrite(w, db, "v")
		_, err := s.Hold(ctx)
		require.ErrorIs(w, err, tikvx.ErrUnsupported)
		err = db.Admin().SetBarrier(ctx, tikvx.Barrier{Name: "backup", TS: s.TS(), TTL: tikvx.Forever})
		require.ErrorIs(w, err, tikvx.ErrUnsupported)
		_, err = db.Admin().GC(ctx, time.Minute)
		require.ErrorIs(w, err, tikvx.ErrUnsupported)
		require.Equal(w, 100, checks.countOverReads(w, db))
		_, err = s.Get(ctx, b("k"))
		require.ErrorIs(w, err, tikvx.ErrTooOld, "no barrier is left")
	})
}

func TestGCRoundRestartsAfterAPDUpgrade(t *testing.T) {
	t.Parallel()
	run(t, pdWithoutGCStates, func(w *simtest.World, db *tikvx.Client) {
		overwrite(w, db, "v")
		time.Sleep(time.Hour)
		waits := 0
		report, err := db.Admin().GC(w.Context(), 10*time.Minute, tikvx.OnGCProgress(func(p tikvx.GCProgress) {
			if p.Phase == tikvx.GCWaiting {
				waits++
				w.Do(func(w *sim.World) { w.SetGCStates(true) })
			}
		}))
		w.NoErr(err)
		require.Equal(w, 2, waits)
		require.NotZero(w, report.SafePoint)
	})
}

func TestTiDBBlocksGCWithoutGCStates(t *testing.T) {
	t.Parallel()
	run(t, pdWithoutGCStates, func(w *simtest.World, db *tikvx.Client) {
		oldest := overwrite(w, db, "v").TS()
		w.Do(func(w *sim.World) {
			w.RegisterTiDB(true)
			w.SetTiDBMinStartTS(oldest)
		})
		time.Sleep(time.Hour)
		_, err := db.Admin().GC(w.Context(), time.Minute)
		require.ErrorIs(w, err, tikvx.ErrBlocked)
		report, err := db.Admin().GC(w.Context(), time.Minute, tikvx.BesideTiDB())
		w.NoErr(err)
		require.Equal(w, oldest, report.SafePoint)
		require.Contains(w, report.BlockedBy, "TiDB")
	})
}

// A TiDB with a longer GC life time overwrites the published safe point before clients have read it.
func TestGCStopsAtASafePointThatTiDBHasLowered(t *testing.T) {
	t.Parallel()
	run(t, pdWithoutGCStates, func(w *simtest.World, db *tikvx.Client) {
		ctx, old := w.Context(), overwrite(w, db, "old")
		overwrite(w, db, "new")
		time.Sleep(time.Hour)
		lower := tikvx.OnGCProgress(func(p tikvx.GCProgress) {
			if p.Phase == tikvx.GCWaiting {
				w.Do(func(w *sim.World) { w.SaveTiDBSafePoint(old.TS()) })
			}
		})
		report, err := db.Admin().GC(ctx, 10*time.Minute, tikvx.BesideTiDB(), lower)
		w.NoErr(err)
		w.Do((*sim.World).Compact)
		value, err := old.Get(ctx, b("k"))
		w.NoErr(err)
		require.Equal(w, "old", string(value))
		require.Equal(w, old.TS(), report.SafePoint)
		require.Contains(w, report.BlockedBy, "TiDB")
	})
}

func TestKeyspaceWithOwnGCUsesClusterServiceSafePoints(t *testing.T) {
	t.Parallel()
	cfg := sim.Config{NoGCStates: true, Keyspaces: []ports.Keyspace{{ID: 7, Name: "own", OwnGC: true}}}
	run(t, cfg, func(w *simtest.World, plain *tikvx.Client) {
		ctx, db := w.Context(), w.Client("own", tikvx.WithKeyspace("own"))
		old, held := overwrite(w, db, "old"), overwrite(w, db, "held")
		hold, err := held.Hold(ctx)
		w.NoErr(err)
		time.Sleep(time.Hour)
		report, err := plain.Admin().GC(ctx, time.Minute)
		w.NoErr(err)
		require.Equal(w, held.TS(), report.SafePoint)
		_, err = old.Get(ctx, b("k"))
		require.ErrorIs(w, err, tikvx.ErrTooOld)
		w.NoErr(hold.Release(ctx))
	})
}
