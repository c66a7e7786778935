//go:build overlay

package overlay

import (
	"context"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

type shelf struct {
	mu    sync.Mutex
	stock int
}

func moveStock(from, to *shelf) {
	from.mu.Lock()
	defer from.mu.Unlock()
	to.mu.Lock()
	defer to.mu.Unlock()
	from.stock--
	to.stock++
}

func TestGoroutinesYieldBetweenTwoLocks(t *testing.T) {
	test := func(w *simtest.World) {
		w.Go("clerk", func(context.Context) error {
			var left, right shelf
			var moves sync.WaitGroup
			moves.Go(func() { moveStock(&left, &right) })
			moves.Go(func() { moveStock(&right, &left) })
			moves.Wait()
			return nil
		})
		w.Wait()
	}
	cfg := sim.Config{Faults: sim.AllFaults | sim.AppFaults}
	failed := trySeeds(t, cfg, 20, test)
	require.NotEmpty(t, failed)
	require.Contains(t, failed[0].Transcript.String(), "locks yield")
	replayed := simtest.Replay(t, cfg, failed[0].Transcript, testOf(test))
	require.True(t, replayed.Failed())
	require.Equal(t, failed[0].Hash, replayed.Hash)

	requirePasses(t, onlyKills, 20, test)
}
