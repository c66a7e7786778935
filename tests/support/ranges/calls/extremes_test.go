package calls

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// TestExtremes runs every call on the ranges that the cluster tests use, or with -short on every eighth of them.
func TestExtremes(t *testing.T) {
	for variant := range 4 {
		target, cfg, opts := Simulated(variant/2 == 1, variant%2 == 1)
		cfg.TiKV85, target.Dir, target.WithTimeout = true, t.TempDir(), context.WithTimeout
		for i, c := range target.Calls() {
			t.Run(fmt.Sprintf("raw=%v,keyspace=%v/%s", target.Raw, target.Keyspace, c), func(t *testing.T) {
				t.Parallel()
				target := *target
				result := simtest.Try(t, cfg, 0, func(w *simtest.World, _ *app.Client) {
					w.Do(InstallPlugin)
					target.Open = func(_ context.Context, more ...app.ClientOption) (*app.Client, error) {
						return w.Client("ranges", slices.Concat(opts, more)...), nil
					}
					space, err := target.Prepare(w.Context())
					w.NoErr(err)
					for j, r := range space.Extremes() {
						if !testing.Short() || (i+j)%8 == 0 {
							w.NoErr(target.Run(w.Context(), c, r))
						}
					}
				})
				for _, f := range result.Failures {
					t.Error(f)
				}
			})
		}
	}
}
