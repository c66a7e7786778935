package app

import (
	"context"
	"slices"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/ports"
)

// A store panics if it closes a region in which two transactions hold shared locks on one key. A flashback therefore
// looks for shared locks before it begins, and [admin.RangeJob] looks again before each attempt to close a region. One
// holder is enough to stop the job, because it shows that transactions still lock the range.

// checkSharedLocks resolves the abandoned shared locks of the job's range, and returns ErrBlocked if any others remain.
func (f *flashback) checkSharedLocks(ctx context.Context) error {
	found, err := f.resolveSharedLocks(ctx, f.job.Range)
	if isClosedRegion(err) {
		return nil // another flashback has the range; the job reports that when it resolves the locks
	}
	if err != nil || !found {
		return err
	}
	return f.forEachSharedLock(ctx, f.job.Range, func(*Lock) error { return f.sharedLocksError() })
}

func (f *flashback) sharedLocksError() error {
	return newError(f.op, ErrBlocked, "", "running transactions hold shared locks in the range, which can crash the "+
		"stores: stop everything that locks its keys")
}

// onSharedLocks handles shared locks that were found in a region that was about to be closed. It returns nil if the
// region is worth another attempt. A new job has just resolved the abandoned locks, so only a resumed job tries that,
// once for each region.
func (f *flashback) onSharedLocks(ctx context.Context, region KeyRange) error {
	if !f.resumed || slices.ContainsFunc(f.sharedResolved, region.Overlaps) {
		return f.sharedLocksError()
	}
	f.sharedResolved = append(f.sharedResolved, region)
	_, err := f.resolveSharedLocks(ctx, region)
	return err
}

// resolveSharedLocks resolves the shared locks of finished and expired transactions in r. It reports whether r had any
// shared lock.
func (f *flashback) resolveSharedLocks(ctx context.Context, r KeyRange) (found bool, err error) {
	c := f.admin.client
	err = f.forEachSharedLock(ctx, r, func(l *Lock) error {
		found = true
		resolve := func() error {
			_, _, _, err := resolveRange(ctx, c, f.op, poolsOf(c).lockRanges, lock.RangeSpec{
				Range: SingleKey(l.Key), MaxTS: ports.MaxTimestamp, Workers: 1, Attributes: f.settings.attributes,
			})
			return err
		}
		if err := resolve(); f.job.Phase != FlashbackPreparing || !isClosedRegion(err) {
			return err
		}
		if err := f.rollbackHolders(ctx, l); err != nil {
			return err
		}
		return resolve() // the first attempt has not reached the holders whose primary keys lie outside the range
	})
	return found, err
}

// rollbackHolders rolls back the holders of a shared lock whose primary keys lie in the job's range, with one request
// each. Their status cannot be checked once the primary's region is closed, and closing it has rolled them back.
func (f *flashback) rollbackHolders(ctx context.Context, l *Lock) error {
	for i := range l.Shared {
		if !f.job.Range.Contains(l.Shared[i].Primary) {
			continue
		}
		spec := admin.RangeSpec{Verb: ports.VerbResolveLock, StartTS: l.Shared[i].StartTS}
		report := RangeReport{Rest: []KeyRange{SingleKey(l.Key)}}
		if err := runRangeStep(ctx, f.admin, f.op, spec, &f.settings, &report, nil); err != nil {
			return err
		}
	}
	return nil
}

// forEachSharedLock calls visit for each key of r that has shared locks, until the first error.
func (f *flashback) forEachSharedLock(ctx context.Context, r KeyRange, visit func(*Lock) error) (err error) {
	scanner := f.admin.WithParallel(f.settings.parallel)
	scanner.scanLocks(ctx, f.op, r, ports.MaxTimestamp, func(l Lock, failure error) bool {
		err = failure
		if err == nil && len(l.Shared) > 0 {
			err = visit(&l)
		}
		return err == nil
	})
	return err
}
