package guide

import (
	"context"
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestMirrorCatchesUpAfterFaults(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		copies := make(chan map[string]string, 1000)
		go mirror(w.Context(), w.Client("mirror"), emails.Range(), func(pairs map[string]string, _ tikvx.Timestamp) {
			copies <- maps.Clone(pairs)
		})
		w.Go("writer", func(ctx context.Context) error {
			for _, email := range []string{"older@example.com", "old@example.com"} {
				_ = SetEmail(ctx, db, "1", email) // any outcome will do
				time.Sleep(time.Second)
			}
			return nil
		})
		w.Wait()
		w.NoErr(SetEmail(w.Context(), db, "1", "new@example.com"))
		want := map[string]string{string(emails.Key("new@example.com")): "1"}
		for began := time.Now(); !maps.Equal(<-copies, want); {
			require.Less(w, time.Since(began), time.Minute)
		}
	})
}

func TestWatchFromNowSkipsEarlierCommits(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		put(w, db, orders.Key("ada", 1), "earlier")
		values := make(chan string, 2)
		go watchFromNow(w.Context(), db, orders.Range(), func(c tikvx.Change) { values <- string(c.Value) })
		time.Sleep(time.Second) // virtual time, in which the watch starts
		put(w, db, orders.Key("ada", 2), "later")
		require.Equal(w, "later", <-values)
	})
}
