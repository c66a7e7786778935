package simtest

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

func TestKilledProcessReachesNothing(t *testing.T) {
	passUnder(t, sim.FaultKill, func(w *World, shared *app.Client) {
		running, starts := 0, 0
		w.Process("ada", func(ctx context.Context, db *app.Client) error {
			running++
			starts++
			require.Equal(w, 1, running)
			defer func() { running-- }()
			finished, second := false, w.Client("second")
			haunt := func(db *app.Client) {
				for !finished {
					w.Errorf("%v", write(context.Background(), db, "ghost"))
				}
			}
			for _, db := range []*app.Client{db, second, shared} {
				defer haunt(db)
				go func() { <-ctx.Done(); haunt(db) }()
				w.Go("part", func(context.Context) error { <-ctx.Done(); haunt(db); return nil })
			}
			for i := range 3 {
				w.NoErr(write(ctx, db, fmt.Sprint(i)))
			}
			finished = true
			return nil
		})
		w.Wait()
		_, err := shared.Get(w.Context(), []byte("ghost"))
		require.ErrorIs(w, err, app.ErrNotFound)
		w.Do(func(s *sim.World) { require.EqualValues(w, 1+s.Counts()[sim.FaultKill], starts) })
	})
}

func TestKillDoesNotFinishAWaitGroup(t *testing.T) {
	passUnder(t, sim.FaultKill, func(w *World, _ *app.Client) {
		early := false
		w.Process("ada", func(_ context.Context, db *app.Client) error {
			var wg sync.WaitGroup
			written := false
			wg.Go(func() {
				for !written {
					written = write(context.Background(), db, "k") == nil
				}
			})
			wg.Wait()
			early = early || !written
			return nil
		})
		w.Wait()
		require.False(w, early)
	})
}

func TestKillInsideACommitLeavesLocks(t *testing.T) {
	passUnder(t, sim.FaultKill, func(w *World, _ *app.Client) {
		w.Process("ada", func(ctx context.Context, db *app.Client) error {
			w.Do(func(s *sim.World) { w.Sometimes("a lock is left", len(s.Locks()) > 0) })
			time.Sleep(Calm) // each start gets its whole time
			return write(ctx, db, "k")
		})
		w.WaitFor(Turmoil, Calm+Turmoil)
	})
}
