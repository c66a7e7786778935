package app

import (
	"context"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/ports"
)

// lockPageSize is the number of locks per ScanLock request: 34,000 a second at a round trip of 30 ms.
const lockPageSize = 1024

// scanLocks yields the locks of a range in key order, and at most one error as its last element. It reads the first
// pages of a.parallel regions at a time, or of one by default.
func (a *Admin) scanLocks(
	ctx context.Context, op string, r KeyRange, maxTS ports.Timestamp, yield func(Lock, error) bool,
) {
	todo := []lockPage{{rest: r, more: !r.Empty(), limit: lockPageSize, regions: max(a.parallel, 1)}}
	for len(todo) > 0 {
		page := todo[0]
		todo = todo[1:]
		if page.err != nil {
			yield(Lock{}, page.err)
			return
		}
		for i := range page.locks {
			if !yield(page.locks[i], nil) {
				return
			}
		}
		if page.more {
			todo = append(a.readLockPages(ctx, op, maxTS, &page), todo...)
		}
	}
}

// lockPage is a result of a scan for locks, with the keys between it and the next result that remain to be read.
type lockPage struct {
	locks []Lock
	err   error
	// rest is valid if more is set. It is read in pages of limit locks, in the given number of regions at a time.
	rest           KeyRange
	more           bool
	limit, regions int
}

// readLockPages reads the pages that follow one. Their locks and their rests together cover after.rest.
func (a *Admin) readLockPages(ctx context.Context, op string, maxTS ports.Timestamp, after *lockPage) []lockPage {
	if err := a.checkTxnCall(ctx, op); err != nil {
		return []lockPage{{err: err}}
	}
	o := poolsOf(a.client).lockPages.Op()
	defer o.Release()
	o.Machine.Init(admin.InspectSpec{
		Verb: ports.VerbScanLock, Range: after.rest, MaxTS: maxTS, Limit: after.limit, Deadline: a.client.deadline(ctx),
	}, after.regions)
	o.Endable()
	if err := o.Run(ctx); err != nil {
		return []lockPage{{err: driverError(ctx, op, NotApplied, err)}}
	}
	read := o.Machine.Pages()
	pages := make([]lockPage, 0, len(read)+1)
	for i := range read {
		if f := read[i].Failure(); f.Failed() {
			return append(pages, lockPage{err: a.client.callError(ctx, op, NotApplied, closedIfCancelled(ctx, nil, f), f)})
		}
		pages = append(pages, lockPageOf(&read[i], after.limit))
	}
	if rest, more := o.Machine.Rest(); more {
		pages = append(pages, lockPage{rest: rest, more: true, limit: lockPageSize, regions: after.regions})
	}
	return pages
}

// lockPageOf returns the result of a request for limit locks.
func lockPageOf(m *admin.Inspect, limit int) lockPage {
	p := lockPage{locks: m.Locks(), limit: lockPageSize, regions: 1}
	p.rest, p.more = m.Rest()
	if len(p.locks) == 1 && len(p.locks[0].Shared) >= limit {
		// A page cannot start within a shared lock's holders, so read the key again with a larger page.
		p.rest.Start = p.locks[0].Key
		p.locks, p.limit = nil, 2*limit
	}
	p.more = p.more && !p.rest.Empty()
	return p
}
