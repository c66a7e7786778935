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

// DeleteRange deletes all versions of the keys of a range, and their locks, region by region. It is faster than
// [Client.DeleteRange] and frees the space soon, but it is no transaction: snapshots lose the keys, too, whatever is
// written into the range meanwhile may be deleted or stay, and transactions that write there can fail in odd ways. It
// is for ranges that nothing uses. Raw keys are deleted by [Raw.DeleteRange].
//
// It has no time limit but that of ctx. When it fails, the same call on each range of Rest goes on. Pessimistic locks
// are released last, so that a call that fails can leave some outside of Rest; they expire as usual.
func (a *Admin) DeleteRange(ctx context.Context, r KeyRange, opts ...RangeOption) (report RangeReport, err error) {
	const op = "delete range with all versions"
	settings := a.client.rangeSettingsOf(opts)
	defer a.client.observe(&ctx, &err, op, 0, settings.cost).end(&err)
	report = RangeReport{Rest: []KeyRange{cloneRange(r)}}
	if err := a.readyForTxnKeys(ctx, op); err != nil {
		return report, err
	}
	if err := settings.check(op, r); err != nil {
		return report, err
	}
	defer a.client.recordChange()()
	spec := admin.RangeSpec{Verb: ports.VerbDeleteRange, Last: a.client.behindAll()}
	for len(report.Rest) > 0 {
		if err := rangeJob(ctx, a, op, spec, &settings, &report, nil); err != nil {
			return report, err
		}
		if len(report.Rest) == 0 {
			if err := a.releaseRange(ctx, op, r, settings.attributes); err != nil {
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

// behindAll returns a key that is greater than all that transactions can write.
func (c *Client) behindAll() []byte {
	return bytes.Repeat([]byte{0xFF}, cmp.Or(c.settings.maxTxnKeyLen, key.DefaultLongest)+1)
}

// rangeJob does something in the next regions of the first range that is left. Before the machine is released, a
// function that is not nil can read its results.
func rangeJob(
	ctx context.Context, a *Admin, op string, spec admin.RangeSpec, s *rangeSettings, report *RangeReport,
	results func(*admin.RangeJob),
) error {
	c := a.client
	spec.Range, spec.Regions, spec.Workers, spec.Attributes = report.Rest[0], progressRegions, s.parallel, s.attributes
	spec.Patience, spec.Deadline = jobPatience, c.jobDeadline(ctx)
	o := poolsOf(c).rangeJobs.Op()
	o.Machine.Init(spec)
	o.Endable()
	run := o.Run(ctx)
	outcome, rest := NotApplied, report.Rest
	if run != nil || o.Machine.Changed() || report.Regions > 0 {
		outcome = Unknown
	}
	if run == nil {
		report.Regions += o.Machine.Regions()
		rest = append(o.Machine.Rest(), report.Rest[1:]...)
	}
	if report.Rest = rest; len(rest) == 0 {
		report.Rest = nil
	}
	if results != nil && run == nil {
		results(&o.Machine)
	}
	failure := *o.Machine.Failure()
	o.Release()
	if run = closedInstead(ctx, run, &failure); run != nil || failure.Failed() {
		return opError(ctx, op, outcome, run, &failure)
	}
	return nil
}

// DestroyOption shapes [Admin.DestroyRange].
type DestroyOption interface{ applyDestroy(*destroySettings) }

type destroySettings struct{ since ports.Timestamp }

// UnusedSince says that nothing has read or written the range since a timestamp. The default is the present one.
func UnusedSince(ts ports.Timestamp) DestroyOption { return unusedSince(ts) }

type unusedSince ports.Timestamp

func (o unusedSince) applyDestroy(s *destroySettings) { s.since = ports.Timestamp(o) }

// destroyTime is how long a store may take to destroy a range (client-go: 5 minutes).
const destroyTime = 5 * time.Minute

// DestroyRange removes a range from the disks of all stores at once, without Raft. It is only for keys that are never
// used again: whatever is there goes, also what was written a moment ago, and a store that is down meanwhile, and comes
// back, still has it. [Admin.DeleteRange] has none of these problems, but takes longer.
//
// Snapshots and transactions that are older than the moment from which on nothing has used the range may still read it.
// So the call is [ErrBlocked] until the garbage collector has passed that moment: order it once, which tells the
// timestamp, and again later with [UnusedSince].
//
// It is never repeated by the client. On an error some stores may have done it; the same call can be made again.
func (a *Admin) DestroyRange(ctx context.Context, r KeyRange, opts ...DestroyOption) (err error) {
	const op = "destroy range"
	c := a.client
	defer c.observe(&ctx, &err, op, 0, nil).end(&err)
	if err := a.readyForTxnKeys(ctx, op); err != nil {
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
	// A store ends its process when a bound is missing (src/server/service/kv.rs: unsafe_destroy_range).
	if len(r.Start) == 0 {
		r.Start = key.First()
	}
	if len(r.End) == 0 {
		r.End = c.behindAll()
	}
	defer c.recordChange()()
	spec := admin.StoresSpec{Verb: ports.VerbUnsafeDestroyRange, Range: r}
	return a.onStores(ctx, op, spec, destroyTime, func(*admin.Stores) {})
}

// checkUnused refuses to destroy what snapshots and transactions from before a timestamp can still read.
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
	return newError(op, ErrBlocked, "", "snapshots can still read the range; order it again with UnusedSince("+
		strconv.FormatUint(uint64(since), 10)+") when garbage is collected until then")
}
