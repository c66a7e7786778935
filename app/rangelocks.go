package app

import (
	"bytes"
	"context"

	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// releaseRange rolls back the pessimistic locks in a range. A leader keeps them in its memory, where TiKV's DeleteRange
// does not reach (tikv: components/raftstore/src/store/fsm/apply.rs, handle_delete_range).
func (a *Admin) releaseRange(ctx context.Context, op string, r KeyRange, attributes ports.Attributes) (err error) {
	// batch has consecutive locks of one transaction.
	batch := txn.ReleaseParams{Attributes: attributes}
	add := func(key []byte, l *Lock) {
		if err != nil || !l.Pessimistic() {
			return
		}
		if l.StartTS != batch.StartTS || len(batch.Keys) == lockPage {
			err = a.release(ctx, op, batch)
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
	return a.release(ctx, op, batch)
}

// release rolls back pessimistic locks of one transaction.
func (a *Admin) release(ctx context.Context, op string, p txn.ReleaseParams) error {
	if len(p.Keys) == 0 {
		return nil
	}
	p.Deadline = a.client.deadline(ctx)
	o := poolsOf(a.client).lockReleases.Op()
	o.Machine.Init(p)
	o.Machine.cleanup = nil
	run := o.Run(ctx)
	defer o.Release()
	switch {
	case run != nil:
		return driverError(ctx, op, Unknown, run)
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
