package app

import (
	"context"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/ports"
)

// progressRegions is the number of regions after which a job reports its progress.
const progressRegions = 64

// ResolveLocks resolves the abandoned locks in a range whose transactions began at or before maxTS. Locks of committed
// transactions are committed, and the others are rolled back. Locks of running transactions stay. Reads and writes
// resolve the locks that they encounter, so this call is for keys that are not accessed, for example before cluster
// maintenance. [Admin.GC] also resolves locks.
//
// The report's Items counts the resolved locks. Only ctx limits the call's duration. To resume after an error, repeat
// the call on each range in Rest.
func (a *Admin) ResolveLocks(
	ctx context.Context, r KeyRange, maxTS ports.Timestamp, opts ...RangeOption,
) (report RangeReport, err error) {
	const op = "resolve locks"
	c, settings := a.client, a.client.rangeSettingsOf(opts)
	defer c.observe(&ctx, &err, op, 0, settings.cost).end(&err)
	report = RangeReport{Rest: []KeyRange{cloneRange(r)}}
	if err := a.checkTxnCall(ctx, op); err != nil {
		return report, err
	}
	if err := settings.check(op, r); err != nil {
		return report, err
	}
	if !maxTS.Readable() {
		return report, misuse(op, "timestamp", "no transaction begins at it")
	}
	if err := c.checkNotFuture(ctx, op, maxTS, c.deadline(ctx)); err != nil {
		return report, err
	}
	for len(report.Rest) > 0 {
		if err := a.resolveStep(ctx, op, maxTS, &settings, &report); err != nil {
			return report, err
		}
		if settings.progress != nil {
			settings.progress(report)
		}
	}
	return report, nil
}

// resolveStep resolves the locks in up to progressRegions regions of report.Rest[0], and updates the report.
func (a *Admin) resolveStep(
	ctx context.Context, op string, maxTS ports.Timestamp, s *rangeSettings, report *RangeReport,
) error {
	regions, locks, rest, err := resolveRange(ctx, a.client, op, poolsOf(a.client).lockRanges, lock.RangeSpec{
		Range: report.Rest[0], MaxTS: maxTS, Workers: s.parallel, Regions: progressRegions, Attributes: s.attributes,
	})
	report.Regions += regions
	report.Items += locks
	report.Rest = append(rest, report.Rest[1:]...)
	if len(report.Rest) == 0 {
		report.Rest = nil
	}
	return err
}

// resolveRange resolves the locks in a range, or only counts them if spec.Count is set, and returns the remaining
// ranges. It runs until ctx is done or the client is closed. The pool's codec determines whether the range is in the
// client's keyspace or spans the cluster.
func resolveRange(
	ctx context.Context, c *Client, op string, pool *drive.Pool[lock.RangeResolver], spec lock.RangeSpec,
) (regions, locks int, rest []KeyRange, err error) {
	spec.Patience, spec.Deadline = jobStepTimeout, c.jobDeadline(ctx)
	o := pool.Op()
	o.Machine.Init(spec)
	o.Endable()
	runErr := o.Run(ctx)
	regions, locks, _ = o.Machine.Count()
	rest = []KeyRange{spec.Range}
	if runErr == nil {
		rest = o.Machine.Rest()
	}
	failure := *o.Machine.Failure()
	o.Release()
	if runErr = closedIfCancelled(ctx, runErr, &failure); runErr != nil || failure.Failed() {
		outcome := Unknown
		if spec.Count {
			outcome = NotApplied
		}
		err = opError(ctx, op, outcome, runErr, &failure)
	}
	return regions, locks, rest, err
}
