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
	const batch = 100
	var after []byte
	for {
		var last []byte
		err := q.db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			last = nil
			for kv, err := range tx.Scan(ctx, tikvx.Prefix([]byte(oldPendingPrefix)), tikvx.After(after), tikvx.Limit(batch)) {
				if err != nil {
					return err
				}
				if err := errors.Join(tx.Delete(kv.Key), enqueue(ctx, tx, string(kv.Value))); err != nil {
					return err
				}
				last = append(last[:0], kv.Key...)
			}
			return nil
		})
		if err != nil || last == nil {
			return err
		}
		after = last
	}
}
