package scenarios_test

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// Each range is deleted from what the earlier ones have left.
func TestAdminDeleteRangeDeletesExactlyItsRange(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "b", "c", "d")
	c.put("a0=v", "b0=v", "b9=v", "c0=v", "c4=v", "c5=v", "d0=v", "d1=v", "d2=v", "d5=v", "z=v")
	for _, tt := range []struct {
		from, to string
		regions  int
		left     string
	}{
		{"b", "c0", 2, "a0 c0 c4 c5 d0 d1 d2 d5 z"},
		{"d0", "d0", 0, "a0 c0 c4 c5 d0 d1 d2 d5 z"},
		{"d0\x00", "d1\x00", 1, "a0 c0 c4 c5 d0 d2 d5 z"},
		{"c5", "d5", 2, "a0 c0 c4 d5 z"},
		{"a", "z", 4, "z"},
		{"\x00", "", 4, ""},
	} {
		c.must(func(ctx context.Context) error {
			report, err := c.db.Admin().DeleteRange(ctx, keyRange(tt.from, tt.to))
			require.Equal(t, tt.regions, report.Regions, "%+v", tt)
			return err
		})
		require.Equal(t, tt.left, c.scan(app.KeysOnly()))
	}
}

// The job runs without a failure, and then once with a failure in each part.
func TestForEachRegionCutsItsRangeAtRegionBoundaries(t *testing.T) {
	t.Parallel()
	// Each case lists the bounds of the parts.
	cases := [][]string{
		{"", "a", "b", "c", "d", ""}, {"", "a", "b"}, {"b", "c", "d", ""}, {"a", "b", "c", "d"},
		{"a\x00", "b", "c", "d", "d\x00"}, {"a\xff\xff", "b", "c", "c\xff\xff"}, {"a1", "a2"}, {"a"}, {"a3"},
	}
	run(t, sim.Config{Splits: keyList("a", "b", "c", "d")}, func(w *simtest.World, db *app.Client) {
		for _, bounds := range cases {
			var want []string
			for i := range bounds[1:] {
				want = append(want, bounds[i]+" to "+bounds[i+1])
			}
			for i, failing := range append([]string{"none"}, want...) {
				var mu sync.Mutex
				var done []string
				text := func(r app.KeyRange) string { return string(r.Start) + " to " + string(r.End) }
				report, err := db.Admin().ForEachRegion(w.Context(), keyRange(bounds[0], bounds[len(bounds)-1]),
					func(_ context.Context, r app.KeyRange) error {
						if text(r) == failing {
							return errGivenUp
						}
						mu.Lock()
						defer mu.Unlock()
						done = append(done, text(r))
						return nil
					}, app.Parallel(1+(i+len(bounds))%4))
				require.Len(w, done, report.Regions)
				if i == 0 {
					w.NoErr(err)
					require.ElementsMatch(w, want, done)
					continue
				}
				require.ErrorIs(w, err, errGivenUp)
				require.True(w, slices.ContainsFunc(report.Rest, func(r app.KeyRange) bool {
					return r.Contains(b(bounds[i-1]))
				}), failing)
			}
		}
	})
}
