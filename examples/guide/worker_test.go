package guide

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestEndlessWorkerPublishesDespiteKills(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		var published string
		publish := func(_ string, message []byte) error {
			published = string(message)
			return nil
		}
		worker := func(ctx context.Context, db *tikvx.Client) {
			for ctx.Err() == nil {
				round, cancel := context.WithTimeout(ctx, 2*time.Second)
				_ = Relay(round, db, publish) // the next round retries
				cancel()
				time.Sleep(5 * time.Second)
			}
		}
		w.NoErr(PlaceOrder(w.Context(), db, "ada", 1, []byte("pen")))

		runWorker := func(ctx context.Context, db *tikvx.Client) error {
			ctx, cancel := context.WithCancel(ctx)
			time.AfterFunc(30*time.Second, cancel) // virtual time
			defer cancel()
			worker(ctx, db) // loops until ctx ends
			if ctx.Err() == nil {
				return errors.New("the worker stopped early")
			}
			return nil
		}
		w.Process("worker", runWorker)
		w.Wait()
		w.NoErr(runWorker(w.Context(), db)) // finishes the work without faults

		require.Equal(w, "pen", published)
		require.Len(w, readContents(w, db), 1, "only the order is left")
	})
}
