package app

import (
	"context"
	"slices"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// CancelFlashback opens a range that a flashback has closed, and gives the flashback up. It is for one whose job is
// lost; others are finished by [Admin.ResumeFlashback]. start is the number in the name of its barrier, which
// [Admin.GCState] lists as "flashback-" and the number.
//
// Keys keep their present values: the old ones where the flashback was finished, the newer ones elsewhere. Afterwards
// [Admin.Flashback] can bring the old ones back. The range must contain all regions that the flashback has closed, or
// the call is [ErrMisuse] and changes nothing; it reads each region of the keyspace to find out. A wider range does no
// harm: regions that other flashbacks have closed stay closed.
//
// The call has no time limit but that of ctx. When it fails, the same call can be made again.
func (a *Admin) CancelFlashback(
	ctx context.Context, r KeyRange, start ports.Timestamp, opts ...RangeOption,
) (err error) {
	const op = "cancel flashback"
	f := flashback{admin: a, op: op, settings: a.client.rangeSettingsOf(opts), cancels: true}
	f.job = FlashbackJob{Range: r, StartTS: start}
	defer a.client.observe(&ctx, &err, op, 0, f.settings.cost).end(&err)
	if err := a.readyForTxnKeys(ctx, op); err != nil {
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
	case slices.ContainsFunc(names, f.elsewhere):
		return misuse(op, "start", "the flashback is in another keyspace, which the name of its barrier shows")
	}
	// A process that still works on the job finds its barrier missing, and ends.
	if err := f.replace(ctx, names, ports.Forever); err != nil {
		return err
	}
	if err := f.reopen(ctx, r); err != nil {
		return withUnknownOutcome(err)
	}
	return f.finish(ctx)
}

// checkCovered refuses a range if the job has closed regions outside it.
func (f *flashback) checkCovered(ctx context.Context, r KeyRange) error {
	if r.Empty() {
		return misuse(f.op, "range", "empty")
	}
	for _, outside := range []KeyRange{{End: r.Start}, {Start: r.End}} {
		if len(outside.Start)+len(outside.End) == 0 {
			continue
		}
		switch found, err := f.closes(ctx, outside); {
		case err != nil:
			return err
		case found:
			return misuse(f.op, "range", "the flashback has closed keys outside it; that of all keys is safe")
		}
	}
	return nil
}

// cancelWithoutBarrier opens the regions of a job whose barrier was deleted before its end.
func (f *flashback) cancelWithoutBarrier(ctx context.Context, r KeyRange) error {
	switch found, err := f.closes(ctx, r); {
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

// settle removes the locks of the flashback in a range whose regions are open. A lock on a key that the flashback has
// committed is committed again, as it was; the others are rolled back.
func (f *flashback) settle(ctx context.Context, r KeyRange) error {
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
		// Each region has one such lock at most.
		at := RangeReport{Rest: []KeyRange{{Start: l.Key, End: key.Next(l.Key)}}}
		if err := rangeJob(ctx, f.admin, f.op, spec, &f.settings, &at, nil); err != nil {
			return err
		}
	}
	return nil
}
