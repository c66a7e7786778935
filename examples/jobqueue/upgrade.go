package jobqueue

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx"
)

// oldPendingPrefix is where earlier versions of this package have kept one key for each pending job.
const oldPendingPrefix = "pending/"

// MoveOldJobs moves the pending jobs of an earlier version of this package into the lanes. Call it once no process of
// that version adds jobs any more. Workers of both versions may be running, and it can be repeated after any error.
func (q *Queue) MoveOldJobs(ctx context.Context) error {
	snapshot, err := q.db.Snapshot(ctx)
	if err != nil {
		return err
	}
	for kv, err := range snapshot.Scan(ctx, tikvx.Prefix([]byte(oldPendingPrefix))) {
		if err != nil {
			return err
		}
		// A transaction for many jobs would write many lanes, and lose against nearly every concurrent Add.
		err = q.db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			if _, err := tx.Get(ctx, kv.Key); err != nil {
				return err
			}
			return errors.Join(tx.Delete(kv.Key), enqueue(ctx, tx, string(kv.Value)))
		})
		if err != nil && !errors.Is(err, tikvx.ErrNotFound) { // else an old worker has claimed the job
			return err
		}
	}
	return nil
}
