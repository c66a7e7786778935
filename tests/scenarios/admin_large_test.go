package scenarios_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// regionJobs are the jobs over regions, with the time that each may take for a region if n is 64.
var regionJobs = map[string]struct {
	perRegion time.Duration
	run       func(ctx context.Context, db *app.Client, n int) error
}{
	"DeleteRange": {4400 * time.Microsecond, func(ctx context.Context, db *app.Client, n int) error {
		_, err := db.Admin().DeleteRange(ctx, zoneRange, app.Parallel(n))
		return err
	}},
	"Locks": {2 * time.Millisecond, func(ctx context.Context, db *app.Client, n int) error {
		for _, err := range db.Admin().WithParallel(n).Locks(ctx, zoneRange, ports.MaxTimestamp) {
			return err
		}
		return nil
	}},
	"ResolveLocks": {2 * time.Millisecond, func(ctx context.Context, db *app.Client, n int) error {
		_, err := db.Admin().WithParallel(n).ResolveLocks(ctx, zoneRange, ports.MaxTimestamp)
		return err
	}},
	"GC": {time.Millisecond, func(ctx context.Context, db *app.Client, n int) error {
		_, err := db.Admin().WithParallel(n).GC(ctx, time.Millisecond, app.DryRun())
		return err
	}},
	"EstimateGarbage": {3 * time.Millisecond, func(ctx context.Context, db *app.Client, n int) error {
		_, err := db.Admin().WithParallel(n).EstimateGarbage(ctx, zoneRange, time.Hour)
		return err
	}},
	"Checksum": {time.Millisecond, func(ctx context.Context, db *app.Client, n int) error {
		_, err := db.Raw().WithParallel(n).Checksum(ctx, zoneRange)
		return err
	}},
}

func TestLargeJobsOverRegions(t *testing.T) {
	for name, job := range regionJobs {
		t.Run(name, func(t *testing.T) {
			runInZones(t, zoneRegions(640), func(z *zones) {
				db := z.far()
				defer db.Close(context.Background())
				require.ErrorIs(z, job.run(z.Context(), db, 65), app.ErrMisuse)
				began := time.Now()
				require.NoError(z, job.run(z.Context(), db, 64))
				z.Logf("%d regions: %v", z.regions, time.Since(began))
				require.Less(z, time.Since(began), time.Second+time.Duration(z.regions)*job.perRegion)
				require.LessOrEqual(z, z.peak(), 64)
			})
		})
	}
}

func TestParallelSplit(t *testing.T) {
	runInZones(t, 60, func(z *zones) {
		db := z.far()
		defer db.Close(context.Background())
		var keys [][]byte
		for i := range z.regions {
			keys = append(keys, append(zoneKey(i), 'x'))
		}
		regions, err := db.Admin().WithParallel(20).SplitRegions(z.Context(), keys)
		require.NoError(z, err)
		require.Len(z, regions, len(keys))
		require.Equal(z, 20, z.peak())
	})
}

func TestParallelEstimateCountsEachKeyOnce(t *testing.T) {
	runInZones(t, 10, func(z *zones) {
		for i := range 3 * z.regions {
			require.NoError(z, update(z.Context(), z.near, string(zoneKey(i/3))+"=vv"))
		}
		time.Sleep(time.Second)
		g, err := z.near.Admin().WithParallel(4).EstimateGarbage(z.Context(), zoneRange, 0)
		require.NoError(z, err)
		require.Equal(z, app.Garbage{Keys: 10, Sampled: 10, Versions: 20, Bytes: 200}, g)
	})
}

// The replies arrive out of order, one region has several pages, and the client's region cache misses some splits.
func TestParallelLocksKeepTheirOrder(t *testing.T) {
	runInZones(t, 12, func(z *zones) {
		ctx, db := z.Context(), z.far()
		defer db.Close(context.Background())
		require.NoError(z, regionJobs["Locks"].run(ctx, db, 1))
		var want, got [][]byte
		for region, locks := range []int{3, 0, 1100, 3, 3, 0, 0, 3, 3, 3, 3, 3} {
			for i := range locks {
				want = append(want, fmt.Appendf(zoneKey(region), "/%04d", i))
			}
		}
		_, err := z.near.Admin().SplitRegions(ctx, [][]byte{want[1], want[10], want[len(want)-1]})
		require.NoError(z, err)
		tx, err := z.near.Begin(ctx, app.Pessimistic())
		require.NoError(z, err)
		defer tx.Rollback(ctx)
		_, err = tx.Lock(ctx, want)
		require.NoError(z, err)
		for l, err := range db.Admin().WithParallel(5).Locks(ctx, zoneRange, ports.MaxTimestamp) {
			require.NoError(z, err)
			got = append(got, l.Key)
		}
		require.Equal(z, want, got)
	})
}
