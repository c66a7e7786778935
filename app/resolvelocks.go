package app

import (
	"context"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/ports"
)

// progressRegions is the number of regions after which a job reports its progress.
const progressRegions = 64

// ResolveLocks removes the locks that dead clients have left in a range, of transactions that began at maxTS or before:
// committed ones take effect, others are rolled back. Locks of transactions that are alive stay. Reads and writes do
// the same with the locks that they meet, so that this is for those that nothing meets, as before a maintenance of
// the cluster. [Admin.GC] includes it.
//
// Items of the report counts the locks that were removed. The job has no time limit but that of ctx. When it fails, the
// same call on each range of Rest goes on.
func (a *Admin) ResolveLocks(
	ctx context.Context, r KeyRange, maxTS ports.Timestamp, opts ...RangeOption,
) (report RangeReport, err error) {
	const op = "resolve locks"
	c, settings := a.client, a.client.rangeSettingsOf(opts)
	defer c.observe(&ctx, &err, op, 0, settings.cost).end(&err)
	report = RangeReport{Rest: []KeyRange{cloneRange(r)}}
	if err := a.readyForTxnKeys(ctx, op); err != nil {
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
		if err := a.resolveSome(ctx, op, maxTS, &settings, &report); err != nil {
			return report, err
		}
		if settings.progress != nil {
			settings.progress(report)
		}
	}
	return report, nil
}

// resolveSome resolves the locks in the next regions of the first range that is left.
func (a *Admin) resolveSome(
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

// resolveRange resolves, or only counts, the locks of a range, and returns what is left of it. It has no time limit but
// that of ctx, and ends when the client is closed. The pool says whose keys they are: those of the client, or of all.
func resolveRange(
	ctx context.Context, c *Client, op string, pool *drive.Pool[lock.RangeResolver], spec lock.RangeSpec,
) (regions, locks int, rest []KeyRange, err error) {
	spec.Patience, spec.Deadline = jobPatience, c.jobDeadline(ctx)
	o := pool.Op()
	o.Machine.Init(spec)
	o.Endable()
	run := o.Run(ctx)
	regions, locks, _ = o.Machine.Count()
	rest = []KeyRange{spec.Range}
	if run == nil {
		rest = o.Machine.Rest()
	}
	failure := *o.Machine.Failure()
	o.Release()
	if run = closedInstead(ctx, run, &failure); run != nil || failure.Failed() {
		outcome := Unknown
		if spec.Count {
			outcome = NotApplied
		}
		err = opError(ctx, op, outcome, run, &failure)
	}
	return regions, locks, rest, err
}
