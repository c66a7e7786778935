package app

import (
	"bytes"
	"context"

	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// rollbackRangeLocks rolls back the pessimistic locks in a range. Leaders keep these locks in memory, where TiKV's
// DeleteRange does not remove them (tikv: components/raftstore/src/store/fsm/apply.rs, handle_delete_range).
func (a *Admin) rollbackRangeLocks(
	ctx context.Context, op string, r KeyRange, attributes ports.Attributes,
) (err error) {
	// batch collects consecutive locks of one transaction.
	batch := txn.ReleaseParams{Attributes: attributes}
	add := func(key []byte, l *Lock) {
		if err != nil || !l.Pessimistic() {
			return
		}
		if l.StartTS != batch.StartTS || len(batch.Keys) == lockPageSize {
			err = a.rollbackLocks(ctx, op, batch)
			batch = txn.ReleaseParams{StartTS: l.StartTS, Attributes: attributes}
		}
		batch.Keys, batch.ForUpdateTS = append(batch.Keys, bytes.Clone(key)), max(batch.ForUpdateTS, l.ForUpdateTS)
	}
	a.scanLocks(ctx, op, r, ports.MaxTimestamp, func(l Lock, failure error) bool {
		if err = failure; len(l.Shared) == 0 {
			add(l.Key, &l)
		}
		for i := range l.Shared {
			add(l.Key, &l.Shared[i])
		}
		return err == nil
	})
	if err != nil {
		return err
	}
	return a.rollbackLocks(ctx, op, batch)
}

// rollbackLocks rolls back a batch of one transaction's pessimistic locks.
func (a *Admin) rollbackLocks(ctx context.Context, op string, p txn.ReleaseParams) error {
	if len(p.Keys) == 0 {
		return nil
	}
	p.Deadline = a.client.deadline(ctx)
	o := poolsOf(a.client).lockReleases.Op()
	o.Machine.Init(p)
	o.Machine.cleanup = nil
	runErr := o.Run(ctx)
	defer o.Release()
	switch {
	case runErr != nil:
		return driverError(ctx, op, Unknown, runErr)
	case o.Machine.Trouble() != nil:
		return opError(ctx, op, Unknown, nil, o.Machine.Trouble())
	case !o.Machine.Done():
		e := newError(op, ErrUnavailable, "", "pessimistic locks were not released in time")
		if ctx.Err() != nil {
			e.setContextError(ctx)
		}
		return e
	}
	return nil
}
