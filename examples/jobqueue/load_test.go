package jobqueue

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

// withJobs runs a test once, without faults, on a queue that has n pending jobs.
func withJobs(t *testing.T, n int, test func(*simtest.World, *Queue)) {
	result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
		queue := New(db)
		for i := range n {
			w.NoErr(queue.Add(w.Context(), numberedJob(i)))
		}
		test(w, queue)
	})
	require.False(t, result.Failed(), "%v", result.Failures)
}

func TestLargeHistoryDoesNotSlowAClaim(t *testing.T) {
	n := 5 * lanes
	if os.Getenv("TIKVX_FULL_SIZE") != "" {
		n = 10_000
	}
	withJobs(t, n, func(w *simtest.World, queue *Queue) {
		// A scan's cost is the deleted keys that it steps over and the pairs that it returns.
		returned, most := 0, 0
		w.Do(func(world *sim.World) {
			world.Intercept(ports.VerbScan, func(x *sim.Exchange) {
				x.OnReply(func(r ports.Reply) { returned += len(r.(*ports.ScanReply).Pairs) })
			})
		})
		scanned := func() (keys int) {
			w.Do(func(world *sim.World) { keys = world.SkippedKeys() + returned })
			return keys
		}
		for claims := range n + 1 {
			before := scanned()
			job, ok, err := queue.Claim(w.Context(), "ada")
			w.NoErr(err)
			most = max(most, scanned()-before)
			require.Equal(w, claims < n, ok)
			if ok {
				w.NoErr(queue.Finish(w.Context(), "ada", job))
			}
		}
		t.Logf("with %d jobs, a claim steps over up to %d keys", n, most)
		require.Positive(w, most)
		require.LessOrEqual(w, most, lanes)
	})
}

func TestMoreWorkersDoMoreJobs(t *testing.T) {
	perSecond := func(workers int) (rate float64) {
		const pending, measured = 1500, 800
		withJobs(t, pending, func(w *simtest.World, queue *Queue) {
			began, did := time.Now(), 0
			ctx, stop := context.WithCancel(w.Context())
			defer stop()
			for i := range workers {
				w.Go(fmt.Sprint(i), func(context.Context) error {
					_ = Work(ctx, queue, fmt.Sprint("worker-", i), func(Job) { // it is cancelled
						time.Sleep(10 * time.Millisecond)
						if did++; did == measured {
							rate = measured / time.Since(began).Seconds()
							stop()
						}
					})
					return nil
				})
			}
			w.Wait()
		})
		return rate
	}
	few, many := perSecond(10), perSecond(40)
	t.Logf("10 workers do %.0f jobs a second, and 40 do %.0f", few, many)
	require.Positive(t, few)
	require.GreaterOrEqual(t, many, 3*few)
}

// workWithSlowScans runs a worker for a minute, while each scan takes the given time.
func workWithSlowScans(w *simtest.World, queue *Queue, scanTime string) (did int, err error) {
	w.Script("delay verb=Scan times=1000 by=" + scanTime)
	ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
	defer cancel()
	err = Work(ctx, queue, "ada", func(Job) { did++ })
	return did, err
}

func TestSlowScansOnlySlowTheWorker(t *testing.T) {
	withJobs(t, 1, func(w *simtest.World, queue *Queue) {
		did, err := workWithSlowScans(w, queue, "1500ms")
		w.NoErr(err)
		require.Equal(w, 1, did)
	})
}

func TestErrorNamesTheCallThatFailed(t *testing.T) {
	withJobs(t, 1, func(w *simtest.World, queue *Queue) {
		_, err := workWithSlowScans(w, queue, "2m")
		require.ErrorContains(w, err, "scan")
	})
}
