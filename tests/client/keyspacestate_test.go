package client_test

import (
	"iter"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

// runInKeyspace runs a scenario with a client of a keyspace. disable returns when that client has noticed.
func runInKeyspace(t *testing.T, test func(w *simtest.World, db *tikvx.Client, disable func())) {
	t.Helper()
	cfg := sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 1, Name: "shop"}}}
	run(t, cfg, func(w *simtest.World, _ *tikvx.Client) {
		db := w.Client("tenant", tikvx.WithKeyspace("shop"))
		test(w, db, func() {
			w.NoErr(db.Admin().SetKeyspaceState(w.Context(), "shop", ports.KeyspaceDisabled))
			time.Sleep(65 * time.Second)
		})
	})
}

func TestScanEndsWithItsPageInADisabledKeyspace(t *testing.T) {
	for _, kind := range []string{"snapshot", "transaction", "raw"} {
		runInKeyspace(t, func(w *simtest.World, db *tikvx.Client, disable func()) {
			ctx := w.Context()
			for _, k := range []string{"a", "b", "c", "d"} {
				commitPairs(w, db, k, "v")
				w.NoErr(db.Raw().Put(ctx, b(k), b("v")))
			}
			snapshot, err := db.Snapshot(ctx)
			w.NoErr(err)
			tx, err := db.Begin(ctx)
			w.NoErr(err)
			scans := map[string]iter.Seq2[tikvx.KV, error]{
				"snapshot":    snapshot.Scan(ctx, tikvx.PageSize(2)),
				"transaction": tx.Scan(ctx, tikvx.PageSize(2)),
				"raw":         db.Raw().Scan(ctx, tikvx.PageSize(2)),
			}
			var got []error
			for _, err := range scans[kind] {
				if got = append(got, err); len(got) == 1 {
					disable()
				}
			}
			require.Len(w, got, 3, kind)
			require.ErrorIs(w, got[2], tikvx.ErrRejected, kind)
			w.NoErr(tx.Rollback(ctx))
		})
	}
}

func TestLoadWritesNothingToADisabledKeyspace(t *testing.T) {
	runInKeyspace(t, func(w *simtest.World, db *tikvx.Client, disable func()) {
		tx, err := db.Begin(w.Context(), tikvx.Pipelined(), smallBuffer)
		w.NoErr(err)
		w.NoErr(tx.Put(b("first"), b("v")))
		w.NoErr(tx.Flush(w.Context()))
		disable()
		require.ErrorIs(w, loadRows(tx), tikvx.ErrRejected)
		require.Equal(w, 1, storedLocks(w))
		w.NoErr(tx.Rollback(w.Context()))
	})
}
