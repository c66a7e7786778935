package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// runAfterGC runs f with a client of a keyspace. GC has passed the timestamp unused, but not the timestamp to.
func runAfterGC(
	t *testing.T, api sim.API, f func(ctx context.Context, a *app.Admin, w *sim.World, unused, to ports.Timestamp),
) {
	cfg := sim.Config{API: api, Keyspaces: testKeyspaces()}
	runTask(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		unused, err := db.Timestamp(ctx)
		require.NoError(t, err)
		task.Sleep(2 * time.Minute)
		require.NoError(t, errorOf(db.Admin().GC(ctx, time.Minute)))
		to, err := db.Timestamp(ctx)
		require.NoError(t, err)
		f(ctx, db.Admin(), w, unused, to)
	}, app.WithKeyspace("app"))
}

func requireWrongAPIVersion(t *testing.T, err error) {
	t.Helper()
	require.ErrorIs(t, err, app.ErrRejected)
	require.ErrorContains(t, err, "WithKeyspace needs storage.api-version 2")
	require.Equal(t, app.NotApplied, app.OutcomeOf(err))
}

func requireNoBarrier(ctx context.Context, t *testing.T, a *app.Admin) {
	t.Helper()
	state, err := a.GCState(ctx)
	require.NoError(t, err)
	require.Empty(t, state.Barriers)
}

// stopFlashback runs a flashback until it has closed its regions, and returns its job.
func stopFlashback(ctx context.Context, t *testing.T, a *app.Admin, to ports.Timestamp) (job app.FlashbackJob) {
	stopped := errors.New("stopped")
	_, err := a.Flashback(ctx, adminRange, to, func(saved app.FlashbackJob) error {
		job = saved
		if job.Phase == app.FlashbackFinishing {
			return stopped
		}
		return nil
	})
	require.ErrorIs(t, err, stopped)
	return job
}

func discardJob(app.FlashbackJob) error { return nil }

func TestRangeJobsInAKeyspaceFailWithAPIVersion1(t *testing.T) {
	t.Parallel()
	for _, api := range []sim.API{sim.APIV1, sim.APIV1TTL} {
		runAfterGC(t, api, func(ctx context.Context, a *app.Admin, _ *sim.World, unused, to ports.Timestamp) {
			for _, r := range []app.KeyRange{adminRange, app.AllKeys()} {
				requireWrongAPIVersion(t, errorOf(a.DeleteRange(ctx, r)))
				requireWrongAPIVersion(t, errorOf(a.Flashback(ctx, r, to, discardJob)))
				requireWrongAPIVersion(t, a.DestroyRange(ctx, r))
				requireWrongAPIVersion(t, a.DestroyRange(ctx, r, app.UnusedSince(unused)))
			}
			requireNoBarrier(ctx, t, a)
		})
	}
}

// Earlier releases have started such jobs, whose barriers stop GC.
func TestFlashbackInAKeyspaceCanBeCancelledWithAPIVersion1(t *testing.T) {
	t.Parallel()
	runAfterGC(t, sim.APIV1, func(ctx context.Context, a *app.Admin, w *sim.World, _, to ports.Timestamp) {
		remove := w.Intercept(ports.VerbGet, func(x *sim.Exchange) { x.Answer(&ports.GetReply{NotFound: true}) })
		job := stopFlashback(ctx, t, a, to)
		remove()
		_, err := a.ResumeFlashback(ctx, job)
		requireWrongAPIVersion(t, err)
		require.ErrorContains(t, err, fmt.Sprint("CancelFlashback ", uint64(job.StartTS)))
		require.NoError(t, a.CancelFlashback(ctx, job.Range, job.StartTS))
		requireNoBarrier(ctx, t, a)
	})
}

func TestClosedRegionPassesTheCheckOfTheAPIVersion(t *testing.T) {
	t.Parallel()
	runAfterGC(t, sim.APIV2, func(ctx context.Context, a *app.Admin, _ *sim.World, _, to ports.Timestamp) {
		job := stopFlashback(ctx, t, a, to)
		require.NoError(t, errorOf(a.ResumeFlashback(ctx, job)))
		requireNoBarrier(ctx, t, a)
	})
}

func TestRangeJobsStopIfTheAPIVersionIsUnknown(t *testing.T) {
	t.Parallel()
	runAfterGC(t, sim.APIV2, func(ctx context.Context, a *app.Admin, w *sim.World, unused, to ports.Timestamp) {
		remove := w.Intercept(ports.VerbGet, (*sim.Exchange).AnswerMalformed)
		require.Error(t, errorOf(a.Flashback(ctx, adminRange, to, discardJob)))
		require.Error(t, a.DestroyRange(ctx, adminRange, app.UnusedSince(unused)))
		require.ErrorIs(t, a.DestroyRange(ctx, adminRange), app.ErrBlocked, "the first call needs only PD")
		remove()
		require.NoError(t, errorOf(a.Flashback(ctx, adminRange, to, discardJob)))
		require.NoError(t, a.DestroyRange(ctx, adminRange, app.UnusedSince(unused)))
	})
}

func TestBlockedDestroyRangeDoesNotWaitForTheStores(t *testing.T) {
	t.Parallel()
	runAfterGC(t, sim.APIV2, func(ctx context.Context, a *app.Admin, w *sim.World, _, _ ports.Timestamp) {
		defer w.Intercept(ports.VerbGet, (*sim.Exchange).Drop)()
		began := w.Now()
		require.ErrorIs(t, a.DestroyRange(ctx, adminRange), app.ErrBlocked)
		require.Less(t, w.Now().Sub(began), 2*time.Second)
	})
}

// withoutKeyspace runs f with a client that has no keyspace, on a cluster with API version 2. GC has passed the
// timestamp past. The client shop has since written the keys of shopKeys in the keyspace 7.
func withoutKeyspace(
	t *testing.T, f func(ctx context.Context, a *app.Admin, w *sim.World, shop *app.Client, past ports.Timestamp),
) {
	cfg := sim.Config{API: sim.APIV2, Keyspaces: testKeyspaces()}
	runTask(t, cfg, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		past, err := db.Timestamp(ctx)
		require.NoError(t, err)
		require.NoError(t, errorOf(db.Admin().GC(ctx, 0, app.UpTo(past))))
		shop, _, err := embed.Tasks(w, "shop", 1, app.WithKeyspace("app"))
		require.NoError(t, err)
		for _, k := range shopKeys {
			require.NoError(t, shop.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put(k, k) }))
		}
		f(ctx, db.Admin(), w, shop, past)
		require.NoError(t, shop.Close(ctx))
	})
}

var shopKeys = keyList("account/1", "log/1", "t1", "user/9")

func TestRangeJobsWithoutAKeyspaceReachOnlyTiDBsKeys(t *testing.T) {
	t.Parallel()
	withoutKeyspace(t, func(ctx context.Context, a *app.Admin, _ *sim.World, shop *app.Client, past ports.Timestamp) {
		holder, err := shop.Begin(ctx, app.Pessimistic())
		require.NoError(t, err)
		require.NoError(t, errorOf(holder.GetForUpdate(ctx, shopKeys[0])))
		callAll := func(r app.KeyRange) []error {
			return []error{
				a.DestroyRange(ctx, r, app.UnusedSince(past)), errorOf(a.Flashback(ctx, r, past+1, discardJob)),
				errorOf(a.DeleteRange(ctx, r)),
			}
		}
		for _, r := range []app.KeyRange{
			app.AllKeys(), {Start: b("user/5")}, {Start: b("tmp/")}, keyRange("log/", "log0"), keyRange("m", "u"),
			keyRange("t1", "u\x00"), app.PrefixRange(b("x\x00\x00\x07")), app.PrefixRange(b("x\x00\x00\x09")),
		} {
			for i, err := range callAll(r) {
				require.ErrorIs(t, err, app.ErrRejected, "call %d on %q", i, r)
				require.ErrorContains(t, err, "WithKeyspace")
				require.Equal(t, app.NotApplied, app.OutcomeOf(err))
			}
		}
		var holders []ports.Timestamp
		for l, err := range shop.Admin().Locks(ctx, app.KeyRange{}, ports.MaxTimestamp) {
			require.NoError(t, err)
			holders = append(holders, l.StartTS)
		}
		require.Contains(t, holders, holder.StartTS())
		require.NoError(t, holder.Rollback(ctx))
		for _, r := range []app.KeyRange{keyRange("t1", "t2"), keyRange("t", "u"), keyRange("m", "n")} {
			require.NoError(t, errors.Join(callAll(r)...), "%q", r)
		}
		for _, k := range shopKeys {
			require.NoError(t, errorOf(shop.Get(ctx, k)), "%s", k)
		}
		requireNoBarrier(ctx, t, a)
	})
}

// No client can open an archived keyspace, so only a client without a keyspace can free its space.
func TestArchivedKeyspaceCanBeDestroyed(t *testing.T) {
	t.Parallel()
	withoutKeyspace(t, func(ctx context.Context, a *app.Admin, w *sim.World, _ *app.Client, past ports.Timestamp) {
		destroyed := 0
		w.Intercept(ports.VerbUnsafeDestroyRange, func(*sim.Exchange) { destroyed++ })
		backup := app.Barrier{Name: "backup-abcdefghijklmnop", TS: past + 1, TTL: time.Hour}
		require.NoError(t, a.SetBarrier(ctx, backup))
		for _, state := range []app.KeyspaceState{ports.KeyspaceArchived, ports.KeyspaceTombstone} {
			require.NoError(t, a.SetKeyspaceState(ctx, "closed", state))
			for _, prefix := range keyList("x\x00\x00\x09", "r\x00\x00\x09", "x\x00\x00\x09user/") {
				before := destroyed
				require.ErrorIs(t, a.DestroyRange(ctx, app.PrefixRange(prefix)), app.ErrBlocked)
				require.NoError(t, a.DestroyRange(ctx, app.PrefixRange(prefix), app.UnusedSince(past)))
				require.Greater(t, destroyed, before)
			}
		}
		for _, wider := range []app.KeyRange{
			{Start: b("x\x00\x00\x09")}, keyRange("x\x00\x00\x09", "x\x00\x00\x0a\x00"),
			keyRange("x\x00\x00\x08", "x\x00\x00\x0a"), keyRange("x\x00\x00", "x\x00\x00\x0a"),
		} {
			require.ErrorIs(t, a.DestroyRange(ctx, wider, app.UnusedSince(past)), app.ErrRejected, "%q", wider)
		}
	})
}

// Earlier releases have started such jobs, whose regions are closed.
func TestFlashbackWithoutAKeyspaceCanBeEndedWithAPIVersion2(t *testing.T) {
	t.Parallel()
	withoutKeyspace(t, func(ctx context.Context, a *app.Admin, w *sim.World, _ *app.Client, past ports.Timestamp) {
		start := func() app.FlashbackJob {
			defer w.Intercept(ports.VerbGet, func(x *sim.Exchange) { x.Answer(&ports.GetReply{NotFound: true}) })()
			return stopFlashback(ctx, t, a, past+1)
		}
		require.NoError(t, errorOf(a.ResumeFlashback(ctx, start())))
		requireNoBarrier(ctx, t, a)
		job := start()
		require.NoError(t, a.CancelFlashback(ctx, job.Range, job.StartTS))
		requireNoBarrier(ctx, t, a)
	})
}
