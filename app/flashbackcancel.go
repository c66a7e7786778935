package app

import (
	"context"
	"slices"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// CancelFlashback abandons a flashback and reopens its range. Use it if the saved job is lost; otherwise finish the job
// with [Admin.ResumeFlashback]. start is the flashback's start timestamp: [Admin.GCState] lists its barrier as
// "flashback-" followed by that number.
//
// Keys keep their current values: the restored values where the flashback had finished, and the newer values elsewhere.
// A new [Admin.Flashback] can restore them afterwards. The range must contain all regions that the flashback has
// closed; otherwise the call fails with [ErrMisuse] and changes nothing. To check this, it reads every region of the
// keyspace. A wider range is harmless: regions closed by other flashbacks stay closed.
//
// Only ctx limits the call's duration. After an error the call can be repeated.
func (a *Admin) CancelFlashback(
	ctx context.Context, r KeyRange, start ports.Timestamp, opts ...RangeOption,
) (err error) {
	const op = "cancel flashback"
	f := flashback{admin: a, op: op, settings: a.client.rangeSettingsOf(opts), cancelling: true}
	f.job = FlashbackJob{Range: r, StartTS: start}
	defer a.client.observe(&ctx, &err, op, 0, f.settings.cost).end(&err)
	if err := a.checkTxnCall(ctx, op); err != nil {
		return err
	}
	if err := f.settings.check(op, r); err != nil {
		return err
	}
	if err := f.checkCovered(ctx, r); err != nil {
		return err
	}
	names, err := f.barriers(ctx)
	switch {
	case err != nil:
		return err
	case len(names) == 0:
		return f.cancelWithoutBarrier(ctx, r)
	case slices.ContainsFunc(names, f.inOtherKeyspace):
		return misuse(op, "start", "the flashback is in another keyspace, which the name of its barrier shows")
	}
	// A process that still works on the job will find its barrier missing, and stop.
	if err := f.replaceBarriers(ctx, names, ports.Forever); err != nil {
		return err
	}
	if err := f.reopen(ctx, r); err != nil {
		return withUnknownOutcome(err)
	}
	return f.finish(ctx)
}

// checkCovered returns an error if the job has closed any region outside r.
func (f *flashback) checkCovered(ctx context.Context, r KeyRange) error {
	if r.Empty() {
		return misuse(f.op, "range", "empty")
	}
	for _, outside := range []KeyRange{{End: r.Start}, {Start: r.End}} {
		if len(outside.Start)+len(outside.End) == 0 {
			continue
		}
		switch found, err := f.hasClosedRegion(ctx, outside); {
		case err != nil:
			return err
		case found:
			return misuse(f.op, "range", "the flashback has closed keys outside it; the range of all keys is safe")
		}
	}
	return nil
}

// cancelWithoutBarrier reopens the regions of a job whose barrier was deleted before the job finished.
func (f *flashback) cancelWithoutBarrier(ctx context.Context, r KeyRange) error {
	switch found, err := f.hasClosedRegion(ctx, r); {
	case err != nil:
		return err
	case !found:
		return misuse(f.op, "start", "no such flashback has a barrier, or has closed a region")
	}
	if err := f.reopen(ctx, r); err != nil {
		return withUnknownOutcome(err)
	}
	return nil
}

// resolveOwnLocks resolves the flashback's locks in a range whose regions are open. If the flashback has already
// committed the key, the lock is committed with the same commit_ts. Other locks are rolled back.
func (f *flashback) resolveOwnLocks(ctx context.Context, r KeyRange) error {
	for l, err := range f.admin.Locks(ctx, r, f.job.StartTS) {
		if err != nil {
			return err
		}
		if l.StartTS != f.job.StartTS {
			continue
		}
		versions, err := f.admin.Versions(ctx, l.Key)
		if err != nil {
			return err
		}
		spec := admin.RangeSpec{Verb: ports.VerbResolveLock, StartTS: f.job.StartTS}
		if i := slices.IndexFunc(versions, func(v Version) bool { return v.StartTS == l.StartTS }); i >= 0 {
			spec.CommitTS = versions[i].TS
		}
		// Each region has at most one such lock.
		report := RangeReport{Rest: []KeyRange{{Start: l.Key, End: key.Next(l.Key)}}}
		if err := runRangeStep(ctx, f.admin, f.op, spec, &f.settings, &report, nil); err != nil {
			return err
		}
	}
	return nil
}
