package jobqueue

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// Two callers each add a job without a retry, and then work. Exactly the stored jobs are done, each once.
func TestQueueStoresWhatItReports(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		queue, ids, errs := New(db), []string{"\x00", "\xff"}, make([]error, 2)
		did := map[string]string{}
		do := func(job Job) { did[job.ID] += string(job.Payload) }
		for i, worker := range []string{"\x00", "\xff"} {
			w.Go(fmt.Sprint("caller-", i), func(ctx context.Context) error {
				errs[i] = queue.Add(ctx, Job{ID: ids[i], Payload: []byte(ids[i])})
				return Work(ctx, queue, worker, do)
			})
		}
		w.Wait()
		require.Error(w, Work(w.Context(), queue, "", do), "a worker without a name")
		w.NoErr(Work(w.Context(), queue, "last", do))
		for i, id := range ids {
			require.Contains(w, map[tikvx.Outcome][]string{
				tikvx.Committed: {id}, tikvx.Aborted: {""}, tikvx.Unknown: {id, ""},
			}[tikvx.OutcomeOf(errs[i])], did[id], "%v", errs[i])
		}
		pending, claimed, done, err := queue.Count(w.Context())
		w.NoErr(err)
		require.Equal(w, []int{0, 0, len(did)}, []int{pending, claimed, done})
	})
}

// The package's comment gives these remedies for a dead worker, and for a job that crashes its worker.
func TestClaimedJobIsFreedOnlyUnderItsWorkersName(t *testing.T) {
	withJobs(t, 3, func(w *simtest.World, queue *Queue) {
		ctx := w.Context()
		claim := func(worker string) Job {
			job, _, err := queue.Claim(ctx, worker)
			w.NoErr(err)
			return job
		}
		work := func(worker string) (did []Job) {
			w.NoErr(Work(ctx, queue, worker, func(job Job) { did = append(did, job) }))
			return did
		}
		orphan, poison := claim("dead"), claim("crashing")
		require.Len(w, work("other"), 1)
		require.Equal(w, []Job{orphan}, work("dead"))

		require.Equal(w, poison, claim("crashing"))
		w.NoErr(queue.Finish(ctx, "crashing", poison))
		w.NoErr(queue.Add(ctx, poison))
		require.Empty(w, work("crashing"))
	})
}

func TestWorkEndsOnAClosedClient(t *testing.T) {
	result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, _ *tikvx.Client) {
		db := w.Client("closed")
		w.NoErr(db.Close(w.Context()))
		ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
		defer cancel()
		require.ErrorIs(w, Work(ctx, New(db), "ada", nil), tikvx.ErrClosed)
		w.NoErr(ctx.Err())
	})
	require.False(t, result.Failed(), "%v", result.Failures)
}

func TestInterruptedWorkReportsAnUnknownClaim(t *testing.T) {
	result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
		w.NoErr(New(db).Add(w.Context(), numberedJob(1)))
		w.Script("lose-reply verb=Commit primary times=100")
		ctx, cancel := context.WithTimeout(w.Context(), callTimeout)
		defer cancel()
		err := Work(ctx, New(db), "ada", nil)
		require.ErrorIs(w, err, context.DeadlineExceeded)
		require.Equal(w, tikvx.Unknown, tikvx.OutcomeOf(err))
		w.Do(func(world *sim.World) { world.Heal() })
	})
	require.False(t, result.Failed(), "%v", result.Failures)
}
