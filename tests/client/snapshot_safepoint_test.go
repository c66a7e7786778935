package client_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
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
