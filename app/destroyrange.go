package app

import (
	"bytes"
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// DeleteRange destroys all MVCC versions and locks in a range, outside any transaction, unlike [Txn.DeleteRange] and
// [Client.DeleteRange], which delete keys transactionally. It works region by region, is faster, and frees the space
// soon. But existing snapshots lose the keys, too, concurrent writes to the range may or may not survive, and
// transactions that write there can fail in unexpected ways. Use it only for ranges that are no longer in use. For raw
// keys use [Raw.DeleteRange].
//
// Only ctx limits the call's duration. To resume after an error, repeat the call on each range in the report's Rest.
// Pessimistic locks are released last, so a failed call can leave some outside Rest; they expire as usual.
func (a *Admin) DeleteRange(ctx context.Context, r KeyRange, opts ...RangeOption) (report RangeReport, err error) {
	const op = "delete range with all versions"
	settings := a.client.rangeSettingsOf(opts)
	defer a.client.observe(&ctx, &err, op, 0, settings.cost).end(&err)
	report = RangeReport{Rest: []KeyRange{cloneRange(r)}}
	if err := a.checkTxnCall(ctx, op); err != nil {
		return report, err
	}
	if err := settings.check(op, r); err != nil {
		return report, err
	}
	defer a.client.recordChange()()
	spec := admin.RangeSpec{Verb: ports.VerbDeleteRange, Last: a.client.keyAfterAll()}
	for len(report.Rest) > 0 {
		if err := runRangeStep(ctx, a, op, spec, &settings, &report, nil); err != nil {
			return report, err
		}
		if len(report.Rest) == 0 {
			if err := a.rollbackRangeLocks(ctx, op, r, settings.attributes); err != nil {
				report.Rest = []KeyRange{cloneRange(r)}
				return report, withUnknownOutcome(err)
			}
		}
		if settings.progress != nil {
			settings.progress(report)
		}
	}
	return report, nil
}

// keyAfterAll returns a key greater than every key that a transaction can write.
func (c *Client) keyAfterAll() []byte {
	return bytes.Repeat([]byte{0xFF}, cmp.Or(c.settings.maxTxnKeyLen, key.DefaultLongest)+1)
}

// runRangeStep runs a command in up to progressRegions regions of report.Rest[0], and updates the report. If results is
// not nil, it is called before the state machine is released.
func runRangeStep(
	ctx context.Context, a *Admin, op string, spec admin.RangeSpec, s *rangeSettings, report *RangeReport,
	results func(*admin.RangeJob),
) error {
	c := a.client
	spec.Range, spec.Regions, spec.Workers, spec.Attributes = report.Rest[0], progressRegions, s.parallel, s.attributes
	spec.Patience, spec.Deadline = jobStepTimeout, c.jobDeadline(ctx)
	o := poolsOf(c).rangeJobs.Op()
	o.Machine.Init(spec)
	o.Endable()
	runErr := o.Run(ctx)
	outcome, rest := NotApplied, report.Rest
	if runErr != nil || o.Machine.Changed() || report.Regions > 0 {
		outcome = Unknown
	}
	if runErr == nil {
		report.Regions += o.Machine.Regions()
		rest = append(o.Machine.Rest(), report.Rest[1:]...)
	}
	if report.Rest = rest; len(rest) == 0 {
		report.Rest = nil
	}
	if results != nil && runErr == nil {
		results(&o.Machine)
	}
	failure := *o.Machine.Failure()
	o.Release()
	if runErr = closedIfCancelled(ctx, runErr, &failure); runErr != nil || failure.Failed() {
		return opError(ctx, op, outcome, runErr, &failure)
	}
	return nil
}

// DestroyOption configures [Admin.DestroyRange].
type DestroyOption interface{ applyDestroy(*destroySettings) }

type destroySettings struct{ since ports.Timestamp }

// UnusedSince declares that the range has not been read or written since ts. The default is the current timestamp.
func UnusedSince(ts ports.Timestamp) DestroyOption { return unusedSince(ts) }

type unusedSince ports.Timestamp

func (o unusedSince) applyDestroy(s *destroySettings) { s.since = ports.Timestamp(o) }

// destroyTimeout is how long a store may take to destroy a range (client-go: 5 minutes).
const destroyTimeout = 5 * time.Minute

// DestroyRange removes a range directly from the disks of all stores, bypassing Raft (UnsafeDestroyRange). Use it only
// for keys that will never be used again. It removes even the most recent writes, and a store that is down during the
// call still has the data when it comes back. [Admin.DeleteRange] has none of these problems, but takes longer.
//
// Snapshots and transactions that began while the range was in use may still read it, so the call fails with
// [ErrBlocked] until GC has passed the end of that use. It therefore takes two calls: the error of the first gives a
// timestamp, which you pass to the second with [UnusedSince] after GC has passed it.
//
// The client never retries the request. After an error some stores may have destroyed the range; the call can be
// repeated.
func (a *Admin) DestroyRange(ctx context.Context, r KeyRange, opts ...DestroyOption) (err error) {
	const op = "destroy range"
	c := a.client
	defer c.observe(&ctx, &err, op, 0, nil).end(&err)
	if err := a.checkTxnCall(ctx, op); err != nil {
		return err
	}
	settings := rangeSettings{}
	if err := settings.check(op, r); err != nil || r.Empty() {
		return err
	}
	var s destroySettings
	for _, o := range opts {
		if o != nil {
			o.applyDestroy(&s)
		}
	}
	if err := a.checkUnused(ctx, op, s.since); err != nil {
		return err
	}
	// A store panics if a bound is empty (src/server/service/kv.rs: unsafe_destroy_range).
	if len(r.Start) == 0 {
		r.Start = key.First()
	}
	if len(r.End) == 0 {
		r.End = c.keyAfterAll()
	}
	defer c.recordChange()()
	spec := admin.StoresSpec{Verb: ports.VerbUnsafeDestroyRange, Range: r}
	return a.sendToAllStores(ctx, op, spec, destroyTimeout, func(*admin.Stores) {})
}

// checkUnused returns ErrBlocked until the GC safe point has reached since, because older snapshots and transactions
// can still read the range. A zero since means the current timestamp.
func (a *Admin) checkUnused(ctx context.Context, op string, since ports.Timestamp) error {
	now, err := a.client.timestamp(ctx, op, a.client.deadline(ctx))
	switch {
	case err != nil:
		return err
	case since > now:
		return misuse(op, "timestamp", "PD has not reached it yet")
	case since == 0:
		since = now
	case precedesTiKV(since, now):
		return misuse(op, "timestamp", precedesTiKVText)
	}
	state, err := a.gcState(ctx, op)
	if err != nil || state.SafePoint >= since {
		return err
	}
	return newError(op, ErrBlocked, "", "snapshots can still read the range; call again with UnusedSince("+
		strconv.FormatUint(uint64(since), 10)+") after GC has passed that timestamp")
}
