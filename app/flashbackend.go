package app

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/ports"
)

// TiKV treats every PrepareFlashbackToVersion request as the start of a flashback, however late it arrives. If the
// region is already restored, the request closes it again, and locks a key that the flashback has committed. Rolling
// that lock back would make the store panic (src/storage/txn/actions/cleanup.rs), as would restoring the region again
// after new writes (flashback_to_version.rs). But TiKV rejects requests with a stale region epoch, so a split fences
// them off.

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
		if f.unfinished(r) {
			left = append(left, r)
			continue
		}
		// Split at the smallest key after the region's start.
		err := f.split(ctx, [][]byte{slices.Concat(codec.Stored(r).Start, []byte{0})})
		var e *Error
		if errors.As(err, &e) && e.Fault == ports.FaultFlashbackInProgress {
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

// unfinished reports whether r overlaps a range that remains in the current phase.
func (f *flashback) unfinished(r KeyRange) bool {
	return slices.ContainsFunc(f.job.Rest, r.Overlaps)
}

// openRegions ends the flashback state of closed regions without changing their data, and resolves the job's locks. It
// flashes back to a current timestamp, so that TiKV writes nothing.
func (f *flashback) openRegions(ctx context.Context, r KeyRange) error {
	c := f.admin.client
	open := admin.RangeSpec{Verb: ports.VerbFlashbackToVersion}
	for _, ts := range []*ports.Timestamp{&open.StartTS, &open.Version} { // a commit_ts can be just ahead of PD
		var err error
		if *ts, err = c.timestamp(ctx, f.op, c.deadline(ctx)); err != nil {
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
			if err := f.resolveOwnLocks(ctx, opened); err != nil {
				return err
			}
			report = step
			continue
		}
		if err := runRangeStep(ctx, f.admin, f.op, locks, &f.settings, &report, nil); err != nil {
			return err
		}
	}
	return nil
}

// checkJob rejects a job from another keyspace or cluster.
func (a *Admin) checkJob(op string, job *FlashbackJob) error {
	if own := a.ClusterID(); job.Cluster != 0 && own != 0 && job.Cluster != own {
		return misuse(op, "job", "it belongs to the cluster "+strconv.FormatUint(job.Cluster, 10))
	}
	return a.client.checkSameKeyspace(op, "job", job.Keyspace)
}

// EndFlashback reopens regions that are closed although their flashback has finished, so that reads and writes fail
// with a flashback-in-progress error. This happens if a store executes a delayed request that the client had abandoned;
// the client prevents that where it can. Pass the job that was saved last. Keys keep their values.
//
// Only ctx limits the call's duration. After an error the call can be repeated.
func (a *Admin) EndFlashback(ctx context.Context, job FlashbackJob, opts ...RangeOption) (err error) {
	const op = "end flashback"
	f := flashback{admin: a, op: op, job: job, settings: a.client.rangeSettingsOf(opts)}
	defer a.client.observe(&ctx, &err, op, 0, f.settings.cost).end(&err)
	if err := a.checkTxnCall(ctx, op); err != nil {
		return err
	}
	if err := a.checkJob(op, &job); err != nil {
		return err
	}
	if err := f.settings.check(op, job.Range); err != nil {
		return err
	}
	if job.Phase != FlashbackFinishing || len(job.Rest) > 0 || job.CommitTS <= job.StartTS || job.Range.Empty() {
		return misuse(op, "job", "it has not finished; see ResumeFlashback")
	}
	return f.reopen(ctx, job.Range)
}
