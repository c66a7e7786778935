package app

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/ports"
)

// TiKV takes a request to prepare a region for the beginning of a flashback, however late it executes it. If the region
// is finished by then, the request closes it again, and leaves a lock on a key that the flashback has committed. The
// lock must not be rolled back: the store would end its process (src/storage/txn/actions/cleanup.rs), as it would if
// the region were finished once more after new writes (flashback_to_version.rs). But it refuses requests for an older
// version of the region, and a split makes a new one.

// suspect adds the regions that an earlier call may have been preparing when it ended.
func (f *flashback) suspect(ctx context.Context) error {
	if len(f.job.Rest) == 0 {
		return nil
	}
	page, err := f.admin.list(f.op, f.job.Rest[0]).next(ctx)
	for _, r := range page[:min(len(page), progressRegions)] {
		f.job.Late = append(f.job.Late, r.Range)
	}
	return err
}

// protect splits the finished regions that a store may prepare once more.
func (f *flashback) protect(ctx context.Context) error {
	codec, left := f.admin.client.codecs[txnKeys], []KeyRange(nil)
	for i, r := range f.job.Late {
		if f.unfinished(r) {
			left = append(left, r)
			continue
		}
		// This is the first key at which the region can be split.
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

// unfinished reports whether a region is still to be finished.
func (f *flashback) unfinished(r KeyRange) bool {
	return slices.ContainsFunc(f.job.Rest, r.Overlaps)
}

// open ends the flashback of finished regions that were prepared once more, and commits what that has locked. Nothing
// has changed since the version that TiKV is told to go back to, so that it writes nothing.
func (f *flashback) open(ctx context.Context, r KeyRange) error {
	c := f.admin.client
	open := admin.RangeSpec{Verb: ports.VerbFlashbackToVersion}
	for _, ts := range []*ports.Timestamp{&open.StartTS, &open.Version} { // a commit can be just above PD's timestamps
		var err error
		if *ts, err = c.timestamp(ctx, f.op, c.deadline(ctx)); err != nil {
			return err
		}
	}
	open.CommitTS = open.Version
	locks := admin.RangeSpec{Verb: ports.VerbResolveLock, StartTS: f.job.StartTS, CommitTS: f.job.CommitTS}
	for report := (RangeReport{Rest: []KeyRange{r}}); len(report.Rest) > 0; {
		some := RangeReport{Rest: report.Rest}
		if err := rangeJob(ctx, f.admin, f.op, open, &f.settings, &some, nil); err != nil {
			return err
		}
		if locks.CommitTS == 0 {
			opened := report.Rest[0]
			if len(some.Rest) > 0 {
				opened.End = some.Rest[0].Start
			}
			if err := f.settle(ctx, opened); err != nil {
				return err
			}
			report = some
			continue
		}
		if err := rangeJob(ctx, f.admin, f.op, locks, &f.settings, &report, nil); err != nil {
			return err
		}
	}
	return nil
}

// checkJob refuses the job of another keyspace or cluster.
func (a *Admin) checkJob(op string, job *FlashbackJob) error {
	if own := a.ClusterID(); job.Cluster != 0 && own != 0 && job.Cluster != own {
		return misuse(op, "job", "it is of the cluster "+strconv.FormatUint(job.Cluster, 10))
	}
	return a.client.checkSameKeyspace(op, "job", job.Keyspace)
}

// EndFlashback opens regions of a finished flashback that are closed all the same: reads and writes there fail because
// of a flashback in progress. A store does that when it executes a request late that the client has given up; the
// client protects regions from it as far as it can. The job is what save was given last. Keys keep their values.
//
// It has no time limit but that of ctx. When it fails, the same call can be made again.
func (a *Admin) EndFlashback(ctx context.Context, job FlashbackJob, opts ...RangeOption) (err error) {
	const op = "end flashback"
	f := flashback{admin: a, op: op, job: job, settings: a.client.rangeSettingsOf(opts)}
	defer a.client.observe(&ctx, &err, op, 0, f.settings.cost).end(&err)
	if err := a.readyForTxnKeys(ctx, op); err != nil {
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
