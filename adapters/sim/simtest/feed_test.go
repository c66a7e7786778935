package simtest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// An application's watcher, with a slow loop, sees every write under all faults.
func TestWatcherFollowsAWriter(t *testing.T) {
	const last = "9"
	RunBoth(t, sim.Config{Faults: sim.AllFaults}, func(w *World, db *app.Client) {
		start, err := db.Timestamp(w.Context())
		w.NoErr(err)
		key := []byte("key")
		var seen []sim.Version
		w.Go("watcher", func(ctx context.Context) error {
			for batch, err := range db.Watch(ctx, app.PrefixRange(key), start) {
				if err != nil {
					return err
				}
				for _, c := range batch.Changes {
					seen = append([]sim.Version{{StartTS: c.StartTS, CommitTS: c.CommitTS, Value: c.Value}}, seen...)
					if string(c.Value) == last {
						return nil
					}
				}
				time.Sleep(300 * time.Millisecond)
			}
			return nil
		})
		w.Go("writer", func(ctx context.Context) error {
			for i := range 10 {
				put := func(_ context.Context, tx *app.Txn) error { return tx.Put(key, fmt.Append(nil, i)) }
				if err := db.Update(ctx, put); err != nil {
					return err
				}
				time.Sleep(200 * time.Millisecond)
			}
			return nil
		})
		w.Wait()
		w.Do(func(world *sim.World) { require.Equal(w, world.Versions(key), seen) })
	})
}
