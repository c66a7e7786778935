package scenarios_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// PD has no GC states, and TiDB publishes a txn safe point in etcd without advancing the GC safe point. The stores of
// such a cluster collect all keyspaces, so the safe point also applies to a keyspace with its own GC.
func TestSafePointInEtcdAppliesToEveryKeyspace(t *testing.T) {
	t.Parallel()
	keyspaces := []ports.Keyspace{{ID: 7, Name: "shared"}, {ID: 8, Name: "own", OwnGC: true}}
	run(t, sim.Config{NoGCStates: true, Keyspaces: keyspaces}, func(w *simtest.World, plain *app.Client) {
		for _, db := range []*app.Client{
			plain, w.Client("shared", app.WithKeyspace("shared")), w.Client("own", app.WithKeyspace("own")),
		} {
			old, recent := overwrite(w, db, "old"), overwrite(w, db, "new")
			require.Equal(w, "old", valueText(w.Context(), old, "k"))
			w.Do(func(s *sim.World) { s.SaveTiDBSafePoint(recent.TS()) })
			time.Sleep(2 * time.Minute)
			require.ErrorIs(w, errorOf(old.Get(w.Context(), b("k"))), app.ErrTooOld)
			require.Equal(w, "new", valueText(w.Context(), recent, "k"))
		}
	})
}

// PD has no GC states, and etcd has a txn safe point for each keyspace. Only a keyspace with its own GC uses that key.
func TestSafePointOfAKeyspaceInEtcdAppliesOnlyToItsOwnGC(t *testing.T) {
	t.Parallel()
	keyspaces := []ports.Keyspace{{ID: 7, Name: "shared"}, {ID: 8, Name: "own", OwnGC: true}}
	run(t, sim.Config{NoGCStates: true, Keyspaces: keyspaces}, func(w *simtest.World, plain *app.Client) {
		inPlain := overwrite(w, plain, "old")
		inShared := overwrite(w, w.Client("shared", app.WithKeyspace("shared")), "old")
		own := w.Client("own", app.WithKeyspace("own"))
		old, recent := overwrite(w, own, "old"), overwrite(w, own, "new")
		w.Do(func(s *sim.World) {
			onAdminReply(s, func(x *sim.PDExchange, r *ports.AdminReply) {
				if x.Admin.Kind == ports.AdminSavedSafePoint && x.Admin.Keyspace != ports.NullKeyspace {
					r.New = recent.TS()
				}
			})
		})
		time.Sleep(2 * time.Minute)
		require.ErrorIs(w, errorOf(old.Get(w.Context(), b("k"))), app.ErrTooOld)
		require.Equal(w, "new", valueText(w.Context(), recent, "k"))
		require.Equal(w, "old", valueText(w.Context(), inShared, "k"))
		require.Equal(w, "old", valueText(w.Context(), inPlain, "k"))
	})
}

// collectWithoutNotice runs a round of client-go's GC with the given life time. It does not wait after it has advanced
// the txn safe point, and has no such safe point on PD 8.5.
func collectWithoutNotice(t *testing.T, wall *sim.Wall, db *app.Client, cfg sim.Config, life time.Duration) {
	point, err := db.TimestampBefore(t.Context(), life)
	require.NoError(t, err)
	kinds := []ports.AdminKind{ports.AdminAdvanceTxnSafePoint, ports.AdminAdvanceGCSafePoint}
	collector := wall.Client("client-go")
	defer collector.Close()
	send := collector.Administer
	if cfg.NoGCStates {
		kinds, send = []ports.AdminKind{ports.AdminUpdateGCSafePoint}, collector.AdministerServiceGC
	}
	for _, kind := range kinds {
		done := make(chan ports.Event, 1)
		request := &ports.AdminRequest{Kind: kind, Keyspace: ports.NullKeyspace, TS: point}
		send(request, ports.Never, ports.Tok{Gen: 1}, sinkFunc(func(ev ports.Event) { done <- ev }))
		require.Equal(t, ports.EventPlaced, (<-done).Kind)
	}
	wall.Do((*sim.World).Compact)
}

// The last round has a life time below five minutes, but keeps more than half of the time since the round before.
func TestOldSnapshotFailsRightAfterARoundWithoutNotice(t *testing.T) {
	t.Parallel()
	for _, cfg := range []sim.Config{{}, pdWithoutGCStates} {
		runOnWall(t, cfg, func(t *testing.T, wall *sim.Wall, db *app.Client) {
			ctx := t.Context()
			for _, life := range []time.Duration{10 * time.Minute, 10 * time.Minute, time.Minute} {
				if life == time.Minute {
					collectWithoutNotice(t, wall, db, cfg, life)
				}
				require.NoError(t, put(ctx, db, "k", "old"))
				snapshot, err := db.Snapshot(ctx)
				require.NoError(t, err)
				require.NoError(t, put(ctx, db, "k", "new"))
				time.Sleep(life + 7*time.Second)
				collectWithoutNotice(t, wall, db, cfg, life)
				require.ErrorIs(t, errorOf(snapshot.Get(ctx, b("k"))), app.ErrTooOld, life)
			}
		})
	}
}

// GC removes the deletion with which an old transaction conflicts, before its commit begins or while its prewrite is in
// flight. With a short deadline, the cached safe point would be valid for as long as a one-phase commit can succeed.
func TestOldCommitFailsRightAfterARoundWithoutNotice(t *testing.T) {
	t.Parallel()
	for _, cfg := range []sim.Config{{}, pdWithoutGCStates} {
		for _, inFlight := range []bool{false, true} {
			runOnWall(t, cfg, func(t *testing.T, wall *sim.Wall, other *app.Client) {
				db, err := embed.Client(wall, "old", app.FastCommits())
				require.NoError(t, err)
				defer func() { require.NoError(t, db.Close(t.Context())) }()
				tx := beginBeforeADeletion(t, db, other)
				time.Sleep(10*time.Minute + 7*time.Second)
				wall.Do(func(w *sim.World) {
					w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) { holdFor(w, x, 2*time.Second, x.Release) })
				})
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				result := make(chan error)
				commit := func() { result <- errorOf(tx.Commit(ctx)) }
				if inFlight {
					go commit()
					time.Sleep(time.Second)
				}
				collectWithoutNotice(t, wall, other, cfg, 10*time.Minute)
				if !inFlight {
					go commit()
				}
				require.ErrorIs(t, <-result, app.ErrTooOld)
				require.ErrorIs(t, errorOf(other.Get(ctx, b("k"))), app.ErrNotFound)
			})
		}
	}
}

// The transaction is just under five minutes old when its commit begins, and GC passes it while its prewrite is in
// flight. The short deadline would let the cached safe point cover a one-phase commit.
func TestCommitThatGrowsOldFailsAfterARoundWithoutNotice(t *testing.T) {
	t.Parallel()
	for _, cfg := range []sim.Config{{}, pdWithoutGCStates} {
		runOnWall(t, cfg, func(t *testing.T, wall *sim.Wall, other *app.Client) {
			db, err := embed.Client(wall, "old", app.FastCommits())
			require.NoError(t, err)
			defer func() { require.NoError(t, db.Close(t.Context())) }()
			time.Sleep(10 * time.Second) // the commit begins soon after a refresh
			tx := beginBeforeADeletion(t, db, other)
			time.Sleep(5*time.Minute - 2*time.Second)
			wall.Do(func(w *sim.World) {
				w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) { holdFor(w, x, 4*time.Second, x.Release) })
			})
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			result := make(chan error)
			go func() { result <- errorOf(tx.Commit(ctx)) }()
			time.Sleep(3 * time.Second)
			collectWithoutNotice(t, wall, other, cfg, 5*time.Minute)
			require.ErrorIs(t, <-result, app.ErrTooOld)
			require.ErrorIs(t, errorOf(other.Get(ctx, b("k"))), app.ErrNotFound)
		})
	}
}

// beginBeforeADeletion returns a transaction of db that has read and written a key, which other has then deleted.
func beginBeforeADeletion(t *testing.T, db, other *app.Client) *app.Txn {
	ctx := t.Context()
	require.NoError(t, put(ctx, db, "k", "old"))
	tx, err := db.Begin(ctx)
	require.NoError(t, err)
	require.NoError(t, errorOf(tx.Get(ctx, b("k"))))
	require.NoError(t, tx.Put(b("k"), b("late")))
	require.NoError(t, other.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Delete(b("k")) }))
	return tx
}

func TestOnlyOldReadsAskPDAndNotBesideACollectorThatGivesNotice(t *testing.T) {
	t.Parallel()
	run(t, pdWithoutGCStates, func(w *simtest.World, _ *app.Client) {
		var checks safePointChecks
		db := w.Client("reader", app.WithVisitor(&checks))
		s := overwrite(w, db, "v")
		checksAfter := func(d time.Duration) int {
			time.Sleep(d)
			checks = 0
			require.Equal(w, "v", valueText(w.Context(), s, "k"))
			return int(checks)
		}
		require.Zero(w, checksAfter(4*time.Minute+50*time.Second))
		require.Equal(w, 1, checksAfter(20*time.Second))
		w.Do(func(c *sim.World) { c.SaveTiDBSafePoint(s.TS() - 1) })
		require.Zero(w, checksAfter(time.Minute))
	})
}

func TestOldReadWaitsOnlyBrieflyForAnUnresponsivePD(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
		s := overwrite(w, db, "v")
		time.Sleep(6 * time.Minute)
		read := func(timeout time.Duration) time.Duration {
			ctx, cancel := context.WithTimeout(w.Context(), timeout)
			defer cancel()
			began := time.Now()
			require.Equal(w, "v", valueText(ctx, s, "k"))
			return time.Since(began).Round(100 * time.Millisecond)
		}
		require.Zero(w, read(time.Minute))
		w.Do(func(c *sim.World) { c.SilencePD(time.Minute) })
		require.Equal(w, time.Second, read(time.Minute))
		require.Equal(w, 200*time.Millisecond, read(400*time.Millisecond))
		time.Sleep(20 * time.Second)
		require.Zero(w, read(time.Minute), "a query has failed")
		w.Do((*sim.World).ResumePD)
	})
}
