package embed_test

import (
	"context"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// TestSample: a sample has the first pair of each region and every n-th after it, in both directions and whatever the
// size of pages. No request asks for more than a page and the pair that the next page begins with.
func TestSample(t *testing.T) {
	name := func(i int) []byte { return fmt.Appendf(nil, "k%03d", i) }
	rapid.Check(t, func(t *rapid.T) {
		count := rapid.IntRange(1, 80).Draw(t, "keys")
		bounds := rapid.SliceOfNDistinct(rapid.IntRange(1, 80), 0, 3, rapid.ID).Draw(t, "regions")
		step := rapid.OneOf(rapid.IntRange(1, 9), rapid.Just(math.MaxInt)).Draw(t, "step")
		page, limit := rapid.IntRange(1, 5).Draw(t, "page"), rapid.IntRange(1, 90).Draw(t, "limit")
		reverse := rapid.Bool().Draw(t, "reverse")
		opts := []app.ScanOption{app.Sample(step), app.PageSize(page), app.Limit(limit)}
		if reverse {
			opts = append(opts, app.Reverse())
		}
		slices.Sort(bounds)
		var cfg sim.Config
		for _, i := range bounds {
			cfg.Splits = append(cfg.Splits, name(i))
		}
		var want []string
		for n, counted, region := 0, 0, -1; n < count && len(want) < limit; n, counted = n+1, counted+1 {
			i := n
			if reverse {
				i = count - 1 - n
			}
			if at, _ := slices.BinarySearch(bounds, i+1); at != region {
				counted, region = 0, at
			}
			if counted%step == 0 {
				want = append(want, string(name(i)))
			}
		}
		alone(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
			require.NoError(t, db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
				for i := range count {
					require.NoError(t, tx.Put(name(i), name(i)))
				}
				return nil
			}))
			task.Sleep(time.Second) // until no lock is left
			maxLimit := 0
			w.Intercept(ports.VerbScan, func(x *sim.Exchange) {
				maxLimit = max(maxLimit, int(x.Request.(*ports.ScanRequest).Limit))
			})
			snap, err := db.Snapshot(ctx)
			require.NoError(t, err)
			var got []string
			for kv, err := range snap.Scan(ctx, opts...) {
				require.NoError(t, err)
				require.Equal(t, kv.Key, kv.Value)
				got = append(got, string(kv.Key))
			}
			require.Equal(t, want, got)
			require.LessOrEqual(t, maxLimit, page+min(step-1, 1))
		})
	})
}
