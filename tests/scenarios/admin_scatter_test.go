package scenarios_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func TestScatterGroupIsSharedByCalls(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		groups := map[string]int{}
		w.InterceptPD(func(x *sim.PDExchange) {
			if x.Admin != nil && x.Admin.Kind == ports.AdminScatter {
				groups[x.Admin.Group]++
			}
		})
		split := func(key string, opts ...app.SplitOption) error {
			return errorOf(db.Admin().SplitRegions(ctx, keyList(key), opts...))
		}
		require.ErrorIs(t, split("a", app.ScatterGroup("orders")), app.ErrMisuse)
		require.ErrorIs(t, split("a", app.Scatter(), app.ScatterGroup("")), app.ErrMisuse)
		require.Len(t, w.Regions(), 1)
		require.NoError(t, split("a", app.ScatterGroup("orders"), app.Scatter()))
		require.NoError(t, split("b", app.ScatterWithoutWaiting(), app.ScatterGroup("orders")))
		require.Equal(t, map[string]int{"orders": 2}, groups)
	})
}

// alwaysScatters is a chooser under which PD transfers the leader of each scattered region.
type alwaysScatters struct{ sim.Boring }

func (alwaysScatters) Choose(site sim.Site, _ int) int {
	if site == sim.SiteScatter {
		return 1
	}
	return 0
}

func TestScatteringIsTrueUntilTheRegionHasMoved(t *testing.T) {
	t.Parallel()
	cfg := sim.Config{Chooser: alwaysScatters{}}
	runTask(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		regions, err := db.Admin().SplitRegions(ctx, keyList("k"), app.ScatterWithoutWaiting())
		require.NoError(t, err)
		scattering := func(id ports.RegionID) bool {
			moving, err := db.Admin().Scattering(ctx, id)
			require.NoError(t, err)
			return moving
		}
		require.True(t, scattering(regions[0].ID))
		task.Sleep(10 * time.Second)
		require.False(t, scattering(regions[0].ID))
		moved, _ := w.Region(regions[0].ID)
		require.NotEqual(t, regions[0].Leader, moved.Leader)
		require.False(t, scattering(999))
		require.ErrorIs(t, errorOf(db.Admin().Scattering(ctx, 0)), app.ErrMisuse)
	})
}

// PD knows no region with the ID of one that has merged into its neighbour. The neighbour is scattered instead.
func TestScatterFollowsARegionThatMerges(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		var asked []ports.RegionID
		w.InterceptPD(func(x *sim.PDExchange) {
			if x.Admin == nil || x.Admin.Kind != ports.AdminScatter {
				return
			}
			if asked = append(asked, x.Admin.Regions...); len(asked) == 1 {
				w.Merge(asked[0], w.Regions()[0].ID)
				x.Delay(time.Second)
			}
		})
		began := w.Now()
		require.NoError(t, errorOf(db.Admin().SplitRegions(ctx, keyList("m"), app.Scatter())))
		require.Len(t, w.Regions(), 1)
		require.Equal(t, w.Regions()[0].ID, asked[len(asked)-1])
		require.Less(t, w.Now().Sub(began), 5*time.Second)
	})
}
