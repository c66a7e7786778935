package dump

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// generatedRows is a file of JSON Lines that repeats one line with ascending keys.
type generatedRows []byte

// rowsOfSize returns a file with count pairs of the given size.
func rowsOfSize(count, size int) io.Reader {
	line := fmt.Appendf(nil, `{"key":"key/%012d","value":"%0*d"}`+"\n", 0, size-16, 0)
	return io.NewSectionReader(generatedRows(line), 0, int64(count)*int64(len(line)))
}

// ReadAt implements [io.ReaderAt].
func (line generatedRows) ReadAt(p []byte, offset int64) (int, error) {
	for n := 0; n < len(p); {
		at := offset + int64(n)
		copy(line[len(`{"key":"key/`):], fmt.Sprintf("%012d", at/int64(len(line))))
		n += copy(p[n:], line[at%int64(len(line)):])
	}
	return len(p), nil
}

// batchesPerSecond is what the leaders on one store of a loadSetup can write: 16 MB.
const batchesPerSecond = 1000

// loadSetup is a load into a simulated cluster of limited capacity. Each of its pairs fills a batch.
type loadSetup struct {
	stores, parallel, mebibytes, regionMiB int
	roundTrip                              time.Duration
}

// limitCapacity queues the prewrites at each store. The simulator's scatter leaves most leaders on three stores, so the
// regions get their stores here, in turn.
func (s loadSetup) limitCapacity(w *sim.World) {
	storeOf, idleAt := map[ports.RegionID]int{}, make([]time.Time, s.stores)
	w.DelayPD("", s.roundTrip)
	w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
		prewrite, ok := x.Request.(*ports.PrewriteRequest)
		if !ok {
			x.Delay(s.roundTrip)
			return
		}
		prewrite.Mutations[0].Value = []byte("v") // saves the simulator's memory
		if _, ok := storeOf[x.Header.Region.ID]; !ok {
			storeOf[x.Header.Region.ID] = len(storeOf) % s.stores
		}
		store := storeOf[x.Header.Region.ID]
		wait := max(time.Until(idleAt[store]), 0) + time.Second/batchesPerSecond
		idleAt[store] = time.Now().Add(wait)
		x.Delay(s.roundTrip + wait)
	})
}

// run returns the share of the cluster's capacity that the load has used. It also logs the median latency of another
// client, which writes a key every 10 ms.
func (s loadSetup) run(t *testing.T) float64 {
	db, wall, err := embed.Open(sim.Config{Splits: splitsAt("key/")}, app.FastCommits())
	require.NoError(t, err)
	defer db.Close(context.Background())
	other, err := embed.Client(wall, "other", app.FastCommits())
	require.NoError(t, err)
	defer other.Close(context.Background())
	wall.Do(s.limitCapacity)

	var began time.Time
	var latencies []time.Duration
	var isDone atomic.Bool
	var neighbour sync.WaitGroup
	write := func() {
		for tick := time.Tick(10 * time.Millisecond); !isDone.Load(); <-tick {
			start := time.Now()
			put := func(_ context.Context, tx *app.Txn) error { return tx.Put([]byte("a"), []byte("v")) }
			if err := other.Update(t.Context(), put); err != nil {
				t.Error(err)
			}
			latencies = append(latencies, time.Since(start))
		}
	}
	report, err := Load(t.Context(), db, rowsOfSize(s.mebibytes<<20/batchBytes, batchBytes), LoadOptions{
		Parallel: s.parallel, RegionSize: int64(s.regionMiB) << 20, TempDir: t.TempDir(),
		OnProgress: func(r LoadReport) {
			if r.Phase == Writing && began.IsZero() {
				began = time.Now()
				neighbour.Go(write)
			}
		},
	})
	seconds := time.Since(began).Seconds()
	isDone.Store(true)
	neighbour.Wait()
	require.NoError(t, err)
	share := float64(report.Written) / seconds / float64(batchesPerSecond*s.stores)
	slices.Sort(latencies)
	t.Logf("%+v: %.0f MB/s, %.0f%% of the capacity; the other client's median is %v", s, float64(report.Bytes)/1e6/seconds,
		100*share, latencies[len(latencies)/2].Round(time.Millisecond))
	return share
}

// Regions of 64 MiB are those of a load above 32 GiB. At full size, the test needs 10.25 GiB free in TMPDIR.
func TestLargeLoadUsesTheCluster(t *testing.T) {
	goals := map[loadSetup]float64{
		{stores: 2, parallel: 16, mebibytes: 128, regionMiB: 16, roundTrip: time.Millisecond}: 0.7,
	}
	if os.Getenv("TIKVX_FULL_SIZE") == "1" {
		goals = map[loadSetup]float64{
			{stores: 30, parallel: 256, mebibytes: 8192, regionMiB: 64, roundTrip: time.Millisecond}: 0.7,
			{stores: 30, parallel: 32, mebibytes: 1024, regionMiB: 64, roundTrip: time.Millisecond}:  0.08,
			{stores: 30, parallel: 256, mebibytes: 1024, roundTrip: 20 * time.Millisecond}:           0.1,
			{stores: 3, parallel: 32, mebibytes: 1024, roundTrip: time.Millisecond}:                  0.7,
			{stores: 3, parallel: 256, mebibytes: 1024, roundTrip: time.Millisecond}:                 0.7,
		}
	}
	for setup, goal := range goals {
		synctest.Test(t, func(t *testing.T) { require.GreaterOrEqual(t, setup.run(t), goal) })
	}
}

func TestLargeLoadIsFinishedQuickly(t *testing.T) {
	count, regionSize, parallel, goal := 40_000, int64(600<<10), 4, 0.5
	if os.Getenv("TIKVX_FULL_SIZE") == "1" {
		count, regionSize, parallel, goal = 100_000_000/116, 0, 0, 0.25
	}
	// load returns the time of a load into a range that has the first pairs of the input.
	load := func(loaded int) (elapsed time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			db, wall, err := embed.Open(sim.Config{}, app.FastCommits())
			require.NoError(t, err)
			defer db.Close(context.Background())
			opts := LoadOptions{RegionSize: regionSize, Parallel: parallel}
			if loaded > 0 {
				_, err = Load(t.Context(), db, rowsOfSize(loaded, 116), opts)
				require.NoError(t, err)
			}
			wall.Do(func(w *sim.World) {
				w.DelayPD("", 20*time.Millisecond)
				w.Intercept(ports.VerbNone, func(x *sim.Exchange) { x.Delay(20 * time.Millisecond) })
			})
			began := time.Now()
			report, err := Load(t.Context(), db, rowsOfSize(count, 116), opts)
			require.NoError(t, err)
			require.EqualValues(t, count-loaded, report.Written)
			elapsed = time.Since(began)
		})
		return elapsed
	}
	whole, rest := load(0), load(count/10*9)
	t.Logf("the whole load takes %v, and its last tenth %.0f%% of that", whole, 100*rest.Seconds()/whole.Seconds())
	require.LessOrEqual(t, rest.Seconds()/whole.Seconds(), goal)
}
