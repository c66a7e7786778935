package app

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// TiKV treats every PrepareFlashbackToVersion request as the start of a flashback, however late it arrives. If the
// region is already restored, the request closes it again, and locks a key that the flashback has committed. Rolling
// that lock back would make the store panic (src/storage/txn/actions/cleanup.rs), as would restoring the region again
// after new writes (flashback_to_version.rs). But TiKV rejects requests with a stale region epoch, so splitting the
// region fences off a late request.

// markInterrupted adds to job.Late the regions that an earlier call may have been preparing when it stopped.
func (f *flashback) markInterrupted(ctx context.Context) error {
	if len(f.job.Rest) == 0 {
		return nil
	}
	page, err := f.admin.newRegionPager(f.op, f.job.Rest[0]).next(ctx)
	for _, r := range page[:min(len(page), progressRegions)] {
		f.job.Late = append(f.job.Late, r.Range)
	}
	return err
}

// fenceLateRegions splits the restored regions in job.Late, so that a delayed prepare request has a stale epoch. If
// such a request has already closed the region, it reopens the region.
func (f *flashback) fenceLateRegions(ctx context.Context) error {
	codec, left := f.admin.client.codecs[txnKeys], []KeyRange(nil)
	for i, r := range f.job.Late {
		if f.isPending(r) {
			left = append(left, r)
			continue
		}
		// Split at the smallest key after the region's start.
		err := f.split(ctx, [][]byte{slices.Concat(codec.Stored(r).Start, []byte{0})})
		if isClosedRegion(err) {
			err = f.reopen(ctx, r)
		}
		if err != nil {
			f.job.Late = append(left, f.job.Late[i:]...)
			return err
		}
	}
	f.job.Late = left
	return nil
}

// isClosedRegion reports whether a request has failed because a flashback has closed its region.
func isClosedRegion(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Fault == ports.FaultFlashbackInProgress
}

// isPending reports whether r overlaps a range that remains in the current phase.
func (f *flashback) isPending(r KeyRange) bool {
	return slices.ContainsFunc(f.job.Rest, r.Overlaps)
}

// openRegions ends the flashback state of closed regions without changing their data, and resolves the job's locks. To
// do so, it flashes back to a current timestamp, so that TiKV writes nothing.
func (f *flashback) openRegions(ctx context.Context, r KeyRange) error {
	c := f.admin.client
	open := admin.RangeSpec{Verb: ports.VerbFlashbackToVersion}
	for _, ts := range []*ports.Timestamp{&open.StartTS, &open.Version} { // a commit_ts can be just ahead of PD
		var err error
		*ts, err = c.timestamp(ctx, f.op, c.deadline(ctx))
		if err != nil {
			return err
		}
	}
	open.CommitTS = open.Version
	locks := admin.RangeSpec{Verb: ports.VerbResolveLock, StartTS: f.job.StartTS, CommitTS: f.job.CommitTS}
	for report := (RangeReport{Rest: []KeyRange{r}}); len(report.Rest) > 0; {
		step := RangeReport{Rest: report.Rest}
		if err := runRangeStep(ctx, f.admin, f.op, open, &f.settings, &step, nil); err != nil {
			return err
		}
		if locks.CommitTS == 0 {
			opened := report.Rest[0]
			if len(step.Rest) > 0 {
				opened.End = step.Rest[0].Start
			}
			if err := f.onceOpen(ctx, func() error { return f.resolveOwnLocks(ctx, opened) }); err != nil {
				return err
			}
			report = step
			continue
		}
		resolve := func() error { return runRangeStep(ctx, f.admin, f.op, locks, &f.settings, &report, nil) }
		if err := f.onceOpen(ctx, resolve); err != nil {
			return err
		}
	}
	return nil
}

// onceOpen runs a step on regions that have just been reopened, and repeats it for up to five seconds while one appears
// closed. A store replies when it has applied the reopening, and only then updates the state that it checks requests
// against (components/raftstore/src/store/fsm/peer.rs: on_set_flashback_state).
func (f *flashback) onceOpen(ctx context.Context, step func() error) error {
	const firstPause, lastPause = 10 * time.Millisecond, 3 * time.Second
	for pause := firstPause; ; pause *= 2 {
		err := step()
		if !isClosedRegion(err) || pause > lastPause || f.admin.client.sleep(ctx, "flashback", pause) != nil {
			return err
		}
	}
}

// Any FlashbackToVersion request reopens a region, even if another flashback closed it (src/server/service/kv.rs:
// future_flashback_to_version). That other job would then consider the region restored. A job must therefore reopen
// only its own regions. Only the error of a read reveals which flashback has closed a region.

// closedState says whether a region is open, or closed by this job or by another flashback.
type closedState uint8

const (
	closedByNone closedState = iota
	closedByOwn
	closedByOther
)

// probeRegions calls visit for each region that overlaps r, with the overlap and the region's closedState.
func (f *flashback) probeRegions(ctx context.Context, r KeyRange, visit func(KeyRange, closedState)) error {
	if f.admin.client.keyspace != nil && len(r.Start) == 0 {
		// Regions starts a keyspace at its smallest key, and omits a region that ends there. A flashback closes it, too.
		first := KeyRange{End: key.First()}
		by, err := f.closedBy(ctx, first)
		if err != nil {
			return err
		}
		visit(first, by)
	}
	for region, err := range f.admin.Regions(ctx, r) {
		if err != nil {
			return err
		}
		part := region.Range
		if bytes.Compare(part.Start, r.Start) < 0 {
			part.Start = r.Start
		}
		if len(r.End) > 0 && part.Contains(r.End) {
			part.End = r.End
		}
		by, err := f.closedBy(ctx, part)
		if err != nil {
			return err
		}
		visit(part, by)
	}
	return nil
}

// closedBy probes a region with a ScanLock at timestamp 1, which matches no lock. Stores accept that request in any
// keyspace, and a closed region rejects it. If the error does not name the flashback, the region counts as this job's.
func (f *flashback) closedBy(ctx context.Context, part KeyRange) (closedState, error) {
	for _, err := range f.admin.Locks(ctx, part, 1) {
		var e *Error
		switch {
		case err == nil:
		case !errors.As(err, &e) || e.Fault != ports.FaultFlashbackInProgress:
			return closedByNone, err
		case strings.HasPrefix(e.Text, flashbackPrefix) && !strings.HasPrefix(e.Text, barrierOf(&f.job)+" "):
			return closedByOther, nil
		default:
			return closedByOwn, nil
		}
	}
	return closedByNone, nil
}

// hasClosedRegion reports whether the job has closed a region that overlaps r.
func (f *flashback) hasClosedRegion(ctx context.Context, r KeyRange) (found bool, err error) {
	err = f.probeRegions(ctx, r, func(_ KeyRange, by closedState) { found = found || by == closedByOwn })
	return found, err
}

// reopen opens the regions in r that the job has closed, without changing their data, and resolves the job's locks.
func (f *flashback) reopen(ctx context.Context, r KeyRange) error {
	type span struct {
		KeyRange
		by closedState
	}
	var list []span
	err := f.probeRegions(ctx, r, func(part KeyRange, by closedState) {
		if last := len(list) - 1; last >= 0 && list[last].by == by {
			list[last].End = part.End
		} else {
			list = append(list, span{part, by})
		}
	})
	for i := 0; i < len(list) && err == nil; i++ {
		switch list[i].by {
		case closedByOwn:
			err = f.openRegions(ctx, list[i].KeyRange)
		case closedByNone: // an earlier call may have opened them and left locks
			err = f.resolveOwnLocks(ctx, list[i].KeyRange)
		case closedByOther:
		}
	}
	return err
}

// checkCovered returns an error if the job has closed any region outside r.
func (f *flashback) checkCovered(ctx context.Context, r KeyRange) error {
	if r.Empty() {
		return misuse(f.op, "range", "it has no keys; pass the flashback's range, or the range of all keys")
	}
	for _, outside := range []KeyRange{{End: r.Start}, {Start: r.End}} {
		if len(outside.Start)+len(outside.End) == 0 {
			continue
		}
		switch found, err := f.hasClosedRegion(ctx, outside); {
		case err != nil:
			return err
		case found:
			return misuse(f.op, "range",
				"the flashback also blocks keys outside this range; pass the flashback's whole range, or the range of all keys")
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
		return misuse(f.op, "start", "no such flashback was found in the GC barriers or the regions; "+
			"check its start timestamp")
	}
	if err := f.reopen(ctx, r); err != nil {
		return withUnknownOutcome(err)
	}
	return withUnknownOutcome(f.closeRecords(ctx))
}

// resolveOwnLocks resolves the flashback's locks in a range whose regions are open. If the flashback has already
// committed the key, the lock is committed with the same commit_ts. Other locks are rolled back.
func (f *flashback) resolveOwnLocks(ctx context.Context, r KeyRange) error {
	for l, err := range f.admin.WithParallel(f.settings.parallel).Locks(ctx, r, f.job.StartTS) {
		if err != nil {
			return err
		}
		if l.StartTS != f.job.StartTS {
			continue
		}
		versions, err := f.admin.versions(ctx, "versions", l.Key, false)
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
