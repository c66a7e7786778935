package app

import (
	"cmp"
	"context"
	"slices"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/ports"
)

// FlashbackPhase says how far a flashback has come.
type FlashbackPhase uint8

// The phases of a flashback. From the second one on the range can neither be read nor written until the end.
const (
	// FlashbackBegun: nothing has changed yet.
	FlashbackBegun FlashbackPhase = iota
	// FlashbackPreparing: regions are being locked.
	FlashbackPreparing
	// FlashbackFinishing: all regions are locked, and are being written and unlocked.
	FlashbackFinishing
)

// FlashbackJob is what is needed to go on with a flashback, also in another process. It can be stored as JSON.
type FlashbackJob struct {
	Range KeyRange
	// To is the timestamp whose data comes back. StartTS and CommitTS are those of the transaction that writes it.
	To, StartTS, CommitTS ports.Timestamp
	Phase                 FlashbackPhase
	// Rest is what is left of the phase.
	Rest []KeyRange
	// Late are regions that may have to be protected from requests of the job that stores execute late.
	Late []KeyRange `json:",omitempty"`
	// Unsure are regions that were open when they were to be finished, and whose data is still to be verified.
	Unsure []KeyRange `json:",omitempty"`
	// Keyspace is the name of the keyspace that the range is in, empty if there is none.
	Keyspace string `json:",omitempty"`
	// Cluster is the number of the cluster, see [Admin.ClusterID], 0 if it is not known.
	Cluster uint64 `json:",omitempty"`
}

// Flashback gives the keys of a range back the values that they had at a timestamp, however many there are: as after a
// program has overwritten them by mistake. What was written since can still be read at older timestamps.
//
// Stop the writers of the range first. TiKV rolls back all locks when it closes a region, also those of a transaction
// that was committed a moment before, which can then lose its writes outside the range, too.
//
// While it works, nothing can be read or written in the range, except at timestamps before its beginning, and
// transactions that have locks there are rolled back. If the call ends early, this stays so until
// [Admin.ResumeFlashback] has finished the job. It needs what save was given last: save is called before any data
// changes, and whenever the job has come further, and has to store it. An error of save ends the call.
//
// A timestamp that the garbage collector has passed is [ErrTooOld]; a barrier keeps it away until the end. The call has
// no time limit but that of ctx.
func (a *Admin) Flashback(
	ctx context.Context, r KeyRange, to ports.Timestamp, save func(FlashbackJob) error, opts ...RangeOption,
) (report RangeReport, err error) {
	const op = "flashback"
	f := flashback{admin: a, op: op, save: save, settings: a.client.rangeSettingsOf(opts)}
	defer a.client.observe(&ctx, &err, op, 0, f.settings.cost).end(&err)
	report = RangeReport{Rest: []KeyRange{cloneRange(r)}}
	if err := a.readyForTxnKeys(ctx, op); err != nil {
		return report, err
	}
	if err := f.settings.check(op, r); err != nil {
		return report, err
	}
	switch {
	case save == nil:
		return report, misuse(op, "save", "nil")
	case !to.Readable() || to == ports.MaxTimestamp:
		return report, misuse(op, "timestamp", "no snapshot has it")
	case r.Empty():
		return RangeReport{}, nil
	}
	start, err := a.client.timestamp(ctx, op, a.client.deadline(ctx))
	if err != nil {
		return report, err
	}
	switch {
	case to >= start:
		return report, misuse(op, "timestamp", "PD has not reached it yet")
	case precedesTiKV(to, start):
		return report, misuse(op, "timestamp", precedesTiKVText)
	}
	f.job = FlashbackJob{
		Range: cloneRange(r), To: to, StartTS: start, Rest: report.Rest, Keyspace: a.client.space(), Cluster: a.ClusterID(),
	}
	// A stored job always has a barrier: one without it has ended.
	f.barrier = barrierOf(&f.job)
	if err := f.hold(ctx, f.barrier, flashbackStart); err != nil {
		return report, err
	}
	if err := save(f.job); err != nil {
		return report, err
	}
	err = f.run(ctx)
	return f.report, err
}

// SaveFlashback gives [Admin.ResumeFlashback] the function that stores how far it comes, as that of [Admin.Flashback].
func SaveFlashback(save func(FlashbackJob) error) RangeOption { return saveOption(save) }

type saveOption func(FlashbackJob) error

func (o saveOption) applyRange(s *rangeSettings) { s.save = o }

// ResumeFlashback goes on with a flashback. The job is what save was given last. Regions that are done are not touched
// again. A job that was not in its last phase needs [SaveFlashback].
//
// One process at a time works on a job: the call takes it over from one that still does, whose call ends with
// [ErrRejected] when it notices. So does the call itself if the job has ended already: what was written since stays.
// A job that had locked no region can be resumed for an hour. A job of another cluster is [ErrMisuse].
func (a *Admin) ResumeFlashback(
	ctx context.Context, job FlashbackJob, opts ...RangeOption,
) (report RangeReport, err error) {
	const op = "resume flashback"
	f := flashback{admin: a, op: op, job: job, settings: a.client.rangeSettingsOf(opts), resumed: true}
	if f.save = f.settings.save; f.save == nil {
		f.save = func(FlashbackJob) error { return nil }
	}
	defer a.client.observe(&ctx, &err, op, 0, f.settings.cost).end(&err)
	report = RangeReport{Rest: job.Rest}
	if err := a.readyForTxnKeys(ctx, op); err != nil {
		return report, err
	}
	if err := cmp.Or(a.checkJob(op, &job), f.settings.check(op, job.Range)); err != nil {
		return report, err
	}
	outside := func(r KeyRange) bool { return r.Empty() || !job.Range.Overlaps(r) }
	if job.To == 0 || job.StartTS <= job.To || job.Phase > FlashbackFinishing || job.Range.Empty() ||
		job.Phase == FlashbackFinishing && job.CommitTS <= job.StartTS || slices.ContainsFunc(job.Rest, outside) {
		return report, misuse(op, "job", "it is none that save was given")
	}
	if job.Phase != FlashbackFinishing && f.settings.save == nil {
		return report, misuse(op, "SaveFlashback", "missing, and the job is not in its last phase")
	}
	if done, err := f.takeOver(ctx); done || err != nil {
		return report, err
	}
	err = f.run(ctx)
	return f.report, err
}

// flashback is a run of a job.
//
//	begun ──locks resolved, split at both ends──▶ preparing ──all regions locked──▶ finishing ──all written──▶ done
//
// Locks of transactions that began before the flashback are resolved first, because the preparation rolls all locks
// back: some may belong to transactions that are committed, of which snapshots would see a part. Regions that are in a
// flashback are neither split nor merged, and take no requests but those of flashbacks.
type flashback struct {
	admin    *Admin
	op       string
	job      FlashbackJob
	save     func(FlashbackJob) error
	settings rangeSettings
	report   RangeReport
	// resumed: another call has begun the job. cancels: this call gives it up.
	resumed, cancels bool
	// barrier is the name of the barrier that this call has; see flashbackbarrier.go.
	barrier string
}

func (f *flashback) run(ctx context.Context) error {
	defer f.admin.client.recordChange()()
	f.report.Rest = f.job.Rest
	if f.job.Phase == FlashbackBegun {
		if err := f.begin(ctx); err != nil {
			return err
		}
	}
	if f.job.Phase == FlashbackPreparing {
		if err := f.prepare(ctx); err != nil {
			return withUnknownOutcome(err)
		}
	}
	if err := f.protect(ctx); err != nil { // the job can have ended here before
		return withUnknownOutcome(err)
	}
	if err := f.each(ctx, admin.RangeSpec{Verb: ports.VerbFlashbackToVersion, CommitTS: f.job.CommitTS}); err != nil {
		return withUnknownOutcome(err)
	}
	if len(f.job.Unsure) > 0 {
		if err := f.verify(ctx); err != nil {
			return withUnknownOutcome(err)
		}
	}
	if err := f.finish(ctx); err != nil {
		return withUnknownOutcome(err)
	}
	return nil
}

// begin does what has to be done before the first region is locked.
func (f *flashback) begin(ctx context.Context) error {
	_, _, _, err := resolveRange(ctx, f.admin.client, f.op, poolsOf(f.admin.client).lockRanges, lock.RangeSpec{
		Range: f.job.Range, MaxTS: f.job.StartTS, All: true,
		Workers: f.settings.parallel, Attributes: f.settings.attributes,
	})
	if err == nil {
		err = f.split(ctx, f.bounds())
	}
	if err == nil {
		err = f.replace(ctx, []string{f.barrier}, ports.Forever)
	}
	if err != nil {
		return err
	}
	return f.enter(FlashbackPreparing)
}

// bounds returns the keys at which regions have to begin, as the stores have them: those of a whole keyspace are its
// own.
func (f *flashback) bounds() [][]byte {
	r := f.admin.client.codecs[txnKeys].Stored(f.job.Range)
	return slices.DeleteFunc([][]byte{r.Start, r.End}, func(k []byte) bool { return len(k) == 0 })
}

// split makes keys, as the stores have them, the first ones of regions.
func (f *flashback) split(ctx context.Context, keys [][]byte) error {
	_, err := splitBy(ctx, f.admin, f.op, poolsOf(f.admin.client).clusterSplits, admin.SplitSpec{Keys: keys})
	return err
}

// enter begins a phase.
func (f *flashback) enter(phase FlashbackPhase) error {
	f.job.Phase, f.job.Rest = phase, []KeyRange{f.job.Range}
	f.report = RangeReport{Rest: f.job.Rest}
	return f.save(f.job)
}

// prepare locks all regions.
func (f *flashback) prepare(ctx context.Context) error {
	if f.resumed {
		if err := f.suspect(ctx); err != nil {
			return err
		}
	}
	if err := f.each(ctx, admin.RangeSpec{Verb: ports.VerbPrepareFlashbackToVersion}); err != nil {
		return err
	}
	// A store may have committed a transaction just above the greatest timestamp that it had seen, which can be the
	// next one of PD. Its writes would be taken for those of the flashback.
	for range 2 {
		commit, err := f.admin.client.timestamp(ctx, f.op, f.admin.client.deadline(ctx))
		if err != nil {
			return err
		}
		f.job.CommitTS = commit
	}
	return f.enter(FlashbackFinishing)
}

// maxMerged is how often a region may be found merged over an end of the range before the job fails.
const maxMerged = 16

// each does something in all regions that are left. One that was merged with a region outside the range is split again.
func (f *flashback) each(ctx context.Context, spec admin.RangeSpec) error {
	spec.StartTS, spec.Version, spec.Whole, spec.Bounds = f.job.StartTS, f.job.To, true, f.job.Range
	for merged := 0; len(f.report.Rest) > 0; {
		if err := f.owned(ctx); err != nil { // the process may have stood still
			return err
		}
		first := f.report.Rest[0]
		var outside *KeyRange
		err := rangeJob(ctx, f.admin, f.op, spec, &f.settings, &f.report, func(m *admin.RangeJob) {
			if region, crossed := m.Outside(); crossed {
				outside = &region
			}
			f.job.Late = append(f.job.Late, m.Late()...)
			f.job.Unsure = append(f.job.Unsure, m.Unprepared()...)
		})
		if lost, err := f.withdraw(ctx, first); lost {
			return err
		}
		f.job.Rest = f.report.Rest
		if outside != nil && merged < maxMerged {
			merged++
			err = f.separate(ctx, *outside)
		}
		if err == nil && f.job.Phase == FlashbackFinishing {
			err = f.protect(ctx)
		}
		if failed := f.save(f.job); err == nil {
			err = failed
		}
		if err != nil {
			return err
		}
		if f.settings.progress != nil && outside == nil {
			f.settings.progress(f.report)
		}
	}
	return nil
}

// separate splits a region, whose bounds are those of PD, at the ends of the range that lie in it.
func (f *flashback) separate(ctx context.Context, region KeyRange) error {
	keys := slices.DeleteFunc(f.bounds(), func(k []byte) bool {
		bound := key.AppendMemcomparable(nil, k)
		return !region.Contains(bound) || string(bound) == string(region.Start)
	})
	if len(keys) == 0 {
		return refused(f.op, ErrRejected, "", "a region has keys outside the range, and cannot be split")
	}
	return f.split(ctx, keys)
}
