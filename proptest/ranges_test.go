package proptest

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	rangecalls "github.com/tikvx/tikvx/tests/support/ranges/calls"
)

// TestRangeCalls passes generated ranges to all calls that take one, while regions split, merge and change their
// leaders. Unlike the seeds, it includes dumps and backups.
func TestRangeCalls(test *testing.T) {
	divideChecks(test, 20)
	rapid.Check(test, func(t *rapid.T) {
		target, cfg, opts := rangecalls.Simulated(rapid.IntRange(0, 2).Draw(t, "raw") == 2, rapid.Bool().Draw(t, "keyspace"))
		target.Dir, target.WithTimeout = test.TempDir(), context.WithTimeout
		cfg.Faults, cfg.TiKV85 = rangecalls.RegionChanges, rapid.Bool().Draw(t, "8.5")
		list := rapid.SliceOfN(rapid.SampledFrom(target.Calls()), 1, 6).Draw(t, "calls")
		seed := rapid.Uint64().Draw(t, "seed")
		result := simtest.Try(test, cfg, seed, func(w *simtest.World, _ *app.Client) {
			w.Do(rangecalls.InstallPlugin)
			target.Open = func(_ context.Context, more ...app.ClientOption) (*app.Client, error) {
				return w.Client("ranges", slices.Concat(opts, more)...), nil
			}
			space, err := target.Prepare(w.Context())
			w.NoErr(err)
			choose := rand.New(rand.NewPCG(seed, 0)).IntN
			for _, c := range list {
				w.NoErr(target.Run(w.Context(), c, space.DrawAny(choose)))
			}
		})
		for _, f := range result.Failures {
			t.Fatal(f)
		}
	})
}
