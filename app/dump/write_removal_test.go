package dump

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// during dumps a range, and calls fn after the first line. It returns the number of dumped keys.
func during(w *simtest.World, db *app.Client, r app.KeyRange, fn func()) int {
	report, err := Write(w.Context(), db, &pausingWriter{pause: fn}, WriteOptions{Range: r})
	require.NoError(w, err)
	return int(report.Keys)
}

// pausingWriter calls pause at its first write.
type pausingWriter struct{ pause func() }

func (p *pausingWriter) Write(text []byte) (int, error) {
	if p.pause != nil {
		p.pause()
		p.pause = nil
	}
	return io.Discard.Write(text)
}

func removeVersions(w *simtest.World, a *app.Admin, prefix string) error {
	_, err := a.DeleteRange(w.Context(), app.PrefixRange([]byte(prefix)))
	return err
}

func TestRunningDumpBlocksTheRemovalOfItsKeys(t *testing.T) {
	long := append([]byte("k0009"), bytes.Repeat([]byte(":/\xff"), 1000)...)
	for _, released := range []bool{true, false} {
		simulate(t, sim.Config{TiKV85: released, NoGCStates: released}, 1, func(w *simtest.World, db *app.Client) {
			store(w, db, false, numbered(10))
			operator := w.Client("operator").Admin()
			require.Equal(w, 10, during(w, db, app.KeyRange{Start: []byte("k"), End: long}, func() {
				time.Sleep(12 * time.Minute) // the barrier must be renewed
				err := removeVersions(w, operator, "k0009")
				require.ErrorIs(w, err, app.ErrBlocked)
				require.ErrorContains(w, err, "a running dump")
				require.NotContains(w, err.Error(), "k0")
			}))
			state, err := operator.GCState(w.Context())
			require.NoError(w, err)
			require.Empty(w, state.Barriers)
			during(w, db, app.KeyRange{}, func() { require.NoError(w, removeVersions(w, operator.IgnoringBackups(), "k")) })
		})
	}
}

func TestRunningDumpBlocksNoOtherRemoval(t *testing.T) {
	cfg := sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 7, Name: "app"}, {ID: 8, Name: "other"}}}
	simulate(t, cfg, 1, func(w *simtest.World, _ *app.Client) {
		db, other := w.Client("app", app.WithKeyspace("app")), w.Client("other", app.WithKeyspace("other"))
		store(w, db, false, data{"a": "1", "k1": "1"})
		store(w, other, false, data{"k1": "1"})
		snapshot, err := db.Snapshot(w.Context())
		w.NoErr(err)
		hold, err := snapshot.Hold(w.Context())
		w.NoErr(err)
		require.Equal(w, 1, during(w, db, app.PrefixRange([]byte("k")), func() {
			require.NoError(w, removeVersions(w, db.Admin(), "a"), "another range, which a plain hold has")
			require.NoError(w, removeVersions(w, other.Admin(), "k"), "another keyspace")
			store(w, db, false, data{"k2": "1"})
			require.NoError(w, removeVersions(w, db.Admin(), "k2"), "keys that are newer than the dump")
			require.ErrorIs(w, removeVersions(w, db.Admin(), "k"), app.ErrBlocked)
		}))
		w.NoErr(hold.Release(w.Context()))
	})
}
