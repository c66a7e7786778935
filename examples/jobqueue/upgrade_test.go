package jobqueue

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func addOldJobs(w *simtest.World, db *tikvx.Client, n int) (jobs []Job) {
	for i := range n {
		jobs = append(jobs, numberedJob(i))
	}
	w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) (err error) {
		for _, job := range jobs {
			err = errors.Join(err, tx.Put([]byte(jobPrefix+job.ID), job.Payload),
				tx.Put([]byte(oldPendingPrefix+job.ID), []byte(job.ID)))
		}
		return err
	}))
	return jobs
}

// oldQueue claims jobs as the earlier version did.
type oldQueue struct{ *Queue }

func (q oldQueue) Claim(ctx context.Context, worker string) (job Job, ok bool, err error) {
	err = q.db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		if job, ok, err = claimedJob(ctx, tx, worker); ok || err != nil {
			return err
		}
		for kv, err := range tx.Scan(ctx, tikvx.Prefix([]byte(oldPendingPrefix)), tikvx.Limit(1)) {
			if err != nil {
				return err
			}
			job, ok, err = readJob(ctx, tx, string(kv.Value))
			return errors.Join(err, tx.Delete(kv.Key), tx.Put([]byte(claimPrefix+worker), []byte(job.ID)))
		}
		return nil
	})
	return job, ok && err == nil, err
}

func TestOldJobsAreDoneOnceWhileTheyMove(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		queue, jobs := New(db), addOldJobs(w, db, 6)
		var did []Job
		do := func(job Job) { did = append(did, job) }
		w.Go("old", func(ctx context.Context) error { return Work(ctx, oldQueue{queue}, "old", do) })
		w.Go("upgrade", func(ctx context.Context) error {
			if err := retry(ctx, queue.MoveOldJobs); err != nil {
				return err
			}
			return Work(ctx, queue, "new", do)
		})
		w.Wait()
		require.ElementsMatch(w, jobs, did)
	})
}

func TestOldJobsMoveWhileNewOnesAreAdded(t *testing.T) {
	result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
		queue, added, moved := New(db), len(addOldJobs(w, db, 200)), false
		w.Go("producer", func(ctx context.Context) (err error) {
			for ; !moved && err == nil; added++ {
				err = queue.Add(ctx, numberedJob(added))
			}
			return err
		})
		w.NoErr(queue.MoveOldJobs(w.Context()))
		moved = true
		w.Wait()
		pending, _, _, err := queue.Count(w.Context())
		w.NoErr(err)
		require.Equal(w, added, pending)
	})
	require.False(t, result.Failed(), "%v", result.Failures)
}
