package scenarios_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// Each read at a timestamp pushes the min_commit_ts of a two-phase commit's primary. The commit therefore starves if
// reads are more frequent than its request needs to reach the store. Update then retries with BlockReaders.
func TestCommitOfAMuchReadKey(t *testing.T) {
	const travel = 20 * time.Millisecond
	key := []byte("k")
	get := func(ctx context.Context, db *app.Client) error {
		_, err := db.Get(ctx, key)
		return err
	}
	view := func(ctx context.Context, db *app.Client) error {
		return db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
			_, err := s.Get(ctx, key)
			return err
		})
	}
	for name, c := range map[string]struct {
		opt     app.ClientOption
		read    func(context.Context, *app.Client) error
		every   time.Duration
		starves bool
	}{
		"two phases":     {nil, view, travel / 2, true},
		"rarer reads":    {nil, view, travel * 2, false},
		"reads with Get": {nil, get, travel / 2, false},
		"fast commit":    {app.FastCommits(), view, travel / 2, false},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, reader *app.Client) {
				put := func(_ context.Context, tx *app.Txn) error { return tx.Put(key, key) }
				writer := w.Client("distant", c.opt)
				w.NoErr(writer.Update(w.Context(), put))
				for _, verb := range []ports.Verb{ports.VerbPrewrite, ports.VerbCommit} {
					w.Intercept(verb, func(x *sim.Exchange) { x.Delay(travel) })
				}
				writing, stop := context.WithTimeout(w.Context(), 2*time.Second)
				defer stop()
				w.Go("reader", func(ctx context.Context) (err error) {
					for err == nil && writing.Err() == nil {
						err = c.read(ctx, reader)
						time.Sleep(c.every)
					}
					return err
				})
				runs := 0
				w.NoErr(writer.Update(writing, func(ctx context.Context, tx *app.Txn) error {
					runs++
					return put(ctx, tx)
				}))
				require.Equal(w, c.starves, runs > 1)
				stop()
				w.Wait()
			})
		})
	}
}
