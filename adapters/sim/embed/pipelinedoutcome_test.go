package embed_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

// TestPipelinedOutcomes: whatever happens to the answers of stores, a pipelined transaction takes effect as a whole or
// not at all, and its caller is told nothing that is untrue. Where the stores can be reached it leaves no locks.
func TestPipelinedOutcomes(t *testing.T) {
	told := map[app.Outcome]int{}
	rapid.Check(t, func(t *rapid.T) {
		seed := rapid.Uint64().Draw(t, "seed")
		patience := time.Duration(rapid.IntRange(1, 200).Draw(t, "ms")) * time.Millisecond
		w, err := sim.New(sim.Config{Seed: seed, Splits: [][]byte{[]byte("m")}})
		require.NoError(t, err)
		defer w.Close()
		faults := injectWriteFaults(w, "writer", seed)
		faults.rate = rapid.SampledFrom([]float64{0, 0.05, 0.2}).Draw(t, "share of distorted answers")
		faults.detourRate = rapid.SampledFrom([]float64{0, 0.1, 0.5}).Draw(t, "share of late requests")
		writer, _, err := embed.Tasks(w, "writer", seed)
		require.NoError(t, err)
		other, _, err := embed.Tasks(w, "other", seed)
		require.NoError(t, err)
		done := false
		w.Go("writer", func(task *sim.Task) {
			defer func() { done = true }()
			for round := range 3 {
				n := rapid.IntRange(1, 20).Draw(t, "keys")
				leaves := rapid.IntRange(0, 3).Draw(t, "leaves") == 0
				outcome := loadOnce(task, w, writer, round, n, patience, leaves)
				told[outcome]++
				task.Sleep(2 * time.Minute) // until no request is late any more
				if faults.rate == 0 {
					require.Empty(t, w.Locks(), "its caller has left after %v", patience)
				}
				found := countKeys(t, w, other, round)
				require.Contains(t, []int{0, n}, found)
				if outcome != app.Unknown {
					require.Equal(t, outcome == app.Committed, found == n, "it is %v", outcome)
				}
			}
		})
		require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return done }))
	})
	for _, outcome := range []app.Outcome{app.Committed, app.Aborted, app.Unknown} {
		require.Positive(t, told[outcome], "%v: %v", outcome, told)
	}
}

// loadOnce writes n keys in a pipelined transaction, and returns what its caller is told. One that leaves rolls the
// transaction back after some time, whatever is under way.
func loadOnce(
	task *sim.Task, w *sim.World, db *app.Client, round, n int, patience time.Duration, leaves bool,
) app.Outcome {
	limit := patience
	if leaves {
		limit = time.Minute
	}
	ctx, cancel := embed.Context(w, limit)
	defer cancel()
	tx, err := db.Begin(ctx, app.Pipelined(), app.BufferSize(small))
	if err != nil {
		return app.Aborted
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	for i := range n {
		if err := tx.Put(fmt.Appendf(nil, "%c%d/%d", 'a'+i%26, round, i), make([]byte, 30)); err != nil {
			return app.Aborted
		}
	}
	if leaves {
		task.Sleep(patience)
		return app.Aborted
	}
	_, err = tx.Commit(ctx)
	return app.OutcomeOf(err)
}

// countKeys returns how many keys of a round there are.
func countKeys(t *rapid.T, w *sim.World, db *app.Client, round int) (n int) {
	ctx, cancel := embed.Context(w, time.Minute)
	defer cancel()
	s, err := db.Snapshot(ctx)
	require.NoError(t, err)
	for kv, err := range s.Scan(ctx) {
		require.NoError(t, err)
		if kv.Key[1] == byte('0'+round) {
			n++
		}
	}
	return n
}
