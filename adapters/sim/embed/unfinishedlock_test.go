package embed_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

// TestUnfinishedLocks: a call that locks keys and ends before it is done gives up what its requests lock, also those
// whose answers are lost, and those that reach their store after the call has returned. Its transaction stays open.
func TestUnfinishedLocks(t *testing.T) {
	failed := 0
	rapid.Check(t, func(t *rapid.T) {
		seed := rapid.Uint64().Draw(t, "seed")
		share := rapid.SampledFrom([]float64{0, 0.5}).Draw(t, "share of broken connections")
		detours := rapid.SampledFrom([]float64{0, 0.5}).Draw(t, "share of late requests")
		patience := time.Duration(rapid.IntRange(1, 100).Draw(t, "ms")) * time.Millisecond
		keys := keyList("b", "c", "d", "e", "f")[:rapid.IntRange(1, 5).Draw(t, "keys")]
		w, err := sim.New(sim.Config{Seed: seed, Splits: keyList("c", "e")})
		require.NoError(t, err)
		defer w.Close()
		faults := injectWriteFaults(w, "locker", seed)
		faults.rate, faults.onlyResets = 0, true
		db, _, err := embed.Tasks(w, "locker", seed)
		require.NoError(t, err)
		done := false
		w.Go("locker", func(task *sim.Task) {
			defer func() { done = true }()
			ctx, cancel := embed.Context(w, time.Hour)
			defer cancel()
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(t, err)
			_, err = tx.Lock(ctx, keyList("a"))
			require.NoError(t, err)
			faults.rate, faults.detourRate = share, detours
			if lockSome(w, tx, keys, patience) != nil {
				failed++
				task.Sleep(time.Minute)
				require.Len(t, w.Locks(), 1, "the call has failed after %v", patience)
			}
			require.NoError(t, tx.Rollback(ctx))
		})
		require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return done }))
	})
	require.Positive(t, failed)
}

// lockSome locks some keys, and gives up after a time.
func lockSome(w *sim.World, tx *app.Txn, keys [][]byte, patience time.Duration) error {
	short, cancel := embed.Context(w, patience)
	defer cancel()
	_, err := tx.Lock(short, keys)
	return err
}
