package app

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// KeyRange is the key range [Start, End). An empty Start means the first key, and an empty End means no upper bound.
type KeyRange = ports.KeyRange

// PrefixRange returns the range of the keys that begin with prefix. An empty prefix gives a range without bounds,
// which scans accept. Deletions, flashbacks and loads reject it; see [AllKeys].
func PrefixRange(prefix []byte) KeyRange { return key.PrefixRange(prefix) }

// AllKeys returns the range of all keys, for the calls that delete a range. They reject a range without bounds with
// [ErrMisuse], since it usually comes from an unset variable. The range starts at the lowest valid key, a zero byte.
func AllKeys() KeyRange { return KeyRange{Start: key.First()} }

// checkDeletable checks the range of a deletion. all is how the call names all keys.
func checkDeletable(op string, r KeyRange, all string) error {
	switch {
	case len(r.Start) == 0 && len(r.End) == 0:
		return misuse(op, "range", "it has no bounds, as from an empty prefix; to delete all keys, pass "+all)
	case len(r.End) > 0 && bytes.Compare(r.Start, r.End) > 0:
		return misuse(op, "range", "end before start")
	}
	return nil
}

const allKeysText = "tikvx.AllKeys()"

// RangeReport is the progress of a job over a key range. To resume after an error, repeat the call on each range in
// Rest.
type RangeReport struct {
	// Regions is the number of finished regions; a region that split or merged meanwhile may count more than once. Items
	// is the number of keys on which the job is known to have taken effect.
	Regions, Items int
	// Rest holds the remaining ranges. It is nil if and only if the job is done.
	Rest []KeyRange
}

// RangeOption configures a job over a key range, such as [Client.DeleteRange]. [HighPriority] and [LowPriority] are
// RangeOptions, too.
type RangeOption interface{ applyRange(*rangeSettings) }

type rangeSettings struct {
	progress   func(RangeReport)
	attributes ports.Attributes
	// cost holds the options ReportCost and Hooks, or is nil.
	cost *callSettings
	// parallel is the number of regions processed concurrently; 0 selects the default.
	parallel int
	save     func(FlashbackJob) error
	// skipLockScan is set by [SkipLockScan].
	skipLockScan bool
	// ignoresFeeds is set by [IgnoreFeeds], and ignoresTables by [IgnoreTables].
	ignoresFeeds, ignoresTables bool
}

// OnProgress calls fn after each step of a job that took effect, on the goroutine that runs the job. fn may retain the
// report. To stop the job, cancel its context.
func OnProgress(fn func(RangeReport)) RangeOption { return progressOption(fn) }

type progressOption func(RangeReport)

func (o progressOption) applyRange(s *rangeSettings) { s.progress = o }

// Parallel sets the number of regions that a job processes concurrently. The default is 8, and the maximum is 64. It
// applies to the calls of [Admin]; [Client.DeleteRange] ignores it. For calls without range options, such as
// [Admin.GC], see [Admin.WithParallel].
func Parallel(n int) RangeOption { return parallelOption(n) }

type parallelOption int

func (o parallelOption) applyRange(s *rangeSettings) { s.parallel = int(o) }

// DeleteOnFullDisk is [AllowDiskFull] for the transactions of [Client.DeleteRange]. They need space for their
// tombstones, and free none before garbage is collected.
func DeleteOnFullDisk() RangeOption { return deleteOnFullDisk{} }

type deleteOnFullDisk struct{}

func (deleteOnFullDisk) applyRange(s *rangeSettings) { s.attributes.AllowedOnAlmostFull = true }

// At a round trip of 30 ms, a pass over a range covers 270 regions a second by default, and 2,100 at most. The maximum
// bounds the requests that one job can have in flight on a store.
const (
	defaultParallel = 8
	maxParallel     = 64
)

// check validates the range and the settings, and fills in the defaults.
func (s *rangeSettings) check(op string, r KeyRange) error {
	if s.parallel == 0 {
		s.parallel = defaultParallel
	}
	if len(r.End) > 0 && bytes.Compare(r.Start, r.End) > 0 {
		return misuse(op, "range", "end before start")
	}
	return checkParallel(op, s.parallel)
}

// checkParallel validates a job's parallelism, where 0 selects the default.
func checkParallel(op string, n int) error {
	if n < 0 || n > maxParallel {
		return misuse(op, "Parallel", "must be between 1 and 64")
	}
	return nil
}

// cloneRange returns a deep copy of r.
func cloneRange(r KeyRange) KeyRange {
	return KeyRange{Start: bytes.Clone(r.Start), End: bytes.Clone(r.End)}
}

func (o priorityOption) applyRange(s *rangeSettings) { s.attributes.Priority = ports.Priority(o) }

// rangeSettingsOf applies the options of a job.
func (c *Client) rangeSettingsOf(opts []RangeOption) rangeSettings {
	s := rangeSettings{attributes: c.settings.attributes}
	for _, o := range opts {
		if o != nil {
			o.applyRange(&s)
		}
	}
	return s
}

// rangeSettingsOf applies the options of a job to the Admin's defaults.
func (a *Admin) rangeSettingsOf(opts []RangeOption) rangeSettings {
	s := a.client.rangeSettingsOf(opts)
	s.parallel = cmp.Or(s.parallel, a.parallel)
	return s
}

// jobStepTimeout is how long one step of a range job retries while the cluster is unresponsive (client-go: 100 s).
const jobStepTimeout = 100 * time.Second

// jobDeadline returns the deadline of ctx, or ports.Never: the default timeout does not apply to range jobs.
func (c *Client) jobDeadline(ctx context.Context) ports.Instant {
	if _, hasDeadline := ctx.Deadline(); hasDeadline {
		return c.deadline(ctx)
	}
	return ports.Never
}

// progressRegions is the number of regions after which a job reports its progress. It is enough to occupy all workers.
const progressRegions = maxParallel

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
	var skipped []KeyRange
	if runErr != nil || o.Machine.Changed() || report.Regions > 0 {
		outcome = Unknown
	}
	if runErr == nil {
		report.Regions += o.Machine.Regions()
		rest = append(o.Machine.Rest(), report.Rest[1:]...)
		skipped = o.Machine.Skipped()
	}
	report.Rest = slices.Concat(rest, skipped)
	if results != nil && runErr == nil {
		results(&o.Machine)
	}
	failure := *o.Machine.Failure()
	o.Release()
	if runErr = closedIfCancelled(ctx, runErr, &failure); runErr != nil || failure.Failed() {
		return c.nameStepTimeout(ctx, opError(ctx, op, outcome, runErr, &failure), spec.Deadline, spec.Patience)
	}
	return a.checkSkipped(ctx, op, spec.Range, skipped, report)
}

// checkSkipped examines the single keys that the deletion of r has left out, which are at the end of report.Rest. It
// removes those that have no data. The others stay, and fail the job once they are all that r contains.
func (a *Admin) checkSkipped(
	ctx context.Context, op string, r KeyRange, skipped []KeyRange, report *RangeReport,
) error {
	for _, single := range skipped {
		var info ports.MvccInfo
		spec := admin.InspectSpec{Verb: ports.VerbMvccGetByKey, Range: single}
		if err := a.inspect(ctx, op, spec, func(m *admin.Inspect) { info = m.Info() }); err != nil {
			return withUnknownOutcome(err)
		}
		isSingle := func(x KeyRange) bool { return bytes.Equal(x.Start, single.Start) && bytes.Equal(x.End, single.End) }
		switch {
		case info.Lock == nil && len(info.Writes) == 0 && len(info.Values) == 0:
			report.Rest = slices.DeleteFunc(report.Rest, isSingle)
		case isSingle(r):
			return withUnknownOutcome(newError(op, ErrRejected, "", "TiKV cannot delete the last possible key before "+
				"a region boundary that is not an encoded key; merge the two regions, or use DestroyRange"))
		}
	}
	if len(report.Rest) == 0 {
		report.Rest = nil
	}
	return nil
}
