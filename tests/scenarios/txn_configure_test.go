package scenarios_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

func TestConfigureChoosesTheCommitModeOrChangesNothing(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, _ *tikvx.Client) {
		db := w.Client("fast", app.FastCommits())
		for want, opts := range map[tikvx.CommitMode][]tikvx.TxnOption{
			tikvx.TwoPhase: {nil, tikvx.TwoPhaseOnly(), tikvx.LowPriority()},
			tikvx.OnePhase: {tikvx.TwoPhaseOnly(), tikvx.HoldGC()},
		} {
			tx, err := db.Begin(w.Context())
			w.NoErr(err)
			require.True(w, tx.ReadOnly())
			w.NoErr(tx.Put(b("a"), b("1")))
			if err := tx.Configure(opts...); want == tikvx.OnePhase {
				require.ErrorIs(w, err, tikvx.ErrMisuse)
			}
			commit, err := tx.Commit(w.Context())
			w.NoErr(err)
			require.Equal(w, want, commit.Mode)
			require.ErrorIs(w, tx.Configure(), tikvx.ErrFinished)
		}
	})
}

// A transaction that becomes pessimistic may have read, so neither a lock nor a write may pass a newer version.
func TestLatePessimisticLosesNoUpdate(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		tx, err := db.Begin(ctx)
		w.NoErr(err)
		rival, err := db.Begin(ctx)
		w.NoErr(err)
		w.NoErr(rival.Put(b("a"), b("rival")))
		w.NoErr(errorOf(rival.Commit(ctx)))

		w.NoErr(tx.Configure(tikvx.Pessimistic()))
		require.ErrorIs(w, tx.Configure(tikvx.LowPriority()), tikvx.ErrMisuse)
		require.ErrorIs(w, errorOf(tx.Lock(ctx, [][]byte{b("a")})), tikvx.ErrConflict)
		w.NoErr(errorOf(tx.Lock(ctx, [][]byte{b("b")})))
		require.False(w, tx.ReadOnly())
		w.NoErr(tx.Put(b("a"), b("late")))
		require.ErrorIs(w, errorOf(tx.Commit(ctx)), tikvx.ErrConflict)

		tx, err = db.Begin(ctx)
		w.NoErr(err)
		w.NoErr(errorOf(tx.Lock(ctx, [][]byte{b("b")})))
		require.ErrorIs(w, tx.Configure(tikvx.Pessimistic()), tikvx.ErrMisuse)
	})
}
