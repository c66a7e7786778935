package backup

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/callerr"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/ports"
)

// ChangesOptions configure [Changes]. The zero value selects all changes in the backup.
type ChangesOptions struct {
	// Range is as in [ExportOptions].
	Range app.KeyRange
	// Since and Until select the changes after Since, up to and including Until. 0 is no bound.
	Since, Until ports.Timestamp
	// WithoutHistory is as in [ExportOptions].
	WithoutHistory []string
}

// Change is a put or a delete that a backup has recorded.
type Change struct {
	// Value is nil for a delete.
	Key, Value []byte
	Deleted    bool
	// CommitTS is the commit timestamp, unless Compared is set.
	CommitTS ports.Timestamp
	// Compared is set if the change is the difference between the snapshots at After and at CommitTS, the two ends of its
	// segment. The key was then written at least once between them.
	Compared bool
	After    ports.Timestamp
}

// ChangesReport says for which of the selected time [Changes] had the changes.
type ChangesReport struct {
	// Since and Until are the bounds of the options, narrowed to the folder's files.
	Since, Until ports.Timestamp
	// Gaps lists the spans between them that no segment covers. The changes at a gap's Before are unknown too.
	Gaps []Span
	// Mismatches lists the intervals that overlap the bounds, and that are known to lack changes.
	Mismatches []Interval
}

// Changes passes the recorded changes to visit, in commit order. It needs no cluster and no lock. A change's slices are
// valid until visit returns. An error of visit ends the call.
//
// A compared change is passed if its segment overlaps the selected time. Each segment is verified before its first
// change, and a damaged one ends the call with [ErrDamaged]. If the folder has nothing of the selected time, Changes
// fails with [ErrGap]. If overlapping segments disagree, it fails with [ErrDiverged] before the first change.
func Changes(ctx context.Context, dir fs.FS, opts ChangesOptions, visit func(Change) error) (ChangesReport, error) {
	const op = "changes"
	if ctx == nil || dir == nil || visit == nil {
		return ChangesReport{}, callerr.Misuse(op, "argument", "the context, the folder and the function must not be nil")
	}
	if opts.Until != 0 && opts.Until < opts.Since {
		return ChangesReport{}, callerr.Misuse(op, "Until", "must not be before Since")
	}
	f, err := openSettled(dir)
	if err == nil {
		err = f.dropHistories(op, opts.WithoutHistory)
	}
	if err == nil {
		opts.Range, err = f.selectRange(op, opts.Range)
	}
	if err != nil {
		return ChangesReport{}, wrap(op, err)
	}
	report, err := f.changes(ctx, opts, visit)
	return report, wrap(op, err)
}

func (f *folder) changes(ctx context.Context, opts ChangesOptions, visit func(Change) error) (ChangesReport, error) {
	files := f.inOrder()
	if len(files) == 0 {
		return ChangesReport{}, errNoBase
	}
	first, last := files[0].after, f.newest().through
	report := ChangesReport{Since: max(opts.Since, first), Until: min(cmp.Or(opts.Until, last), last)}
	if report.Since > report.Until {
		return ChangesReport{}, fmt.Errorf("%w: it has changes only from %s to %s", ErrGap, describe(first), describe(last))
	}
	// The notes and the first lines report the mismatches whose markers are missing.
	if err := f.requireNotes(report.Since + 1); err != nil {
		return report, err
	}
	if _, err := f.checkAll(ctx, f.basesToCheck(f.bases, report.Since), false); err != nil {
		return report, err
	}
	histories := historyCheck{folder: f, selected: opts.Range}
	for _, o := range f.overlaps() {
		o.From, o.Through = max(o.From, report.Since+1), min(o.Through, report.Until)
		if o.From > o.Through {
			continue
		}
		if err := histories.checkSpan(ctx, o); err != nil {
			return report, err
		}
	}
	report.Mismatches = slices.DeleteFunc(f.intervals(), func(i Interval) bool {
		return !i.Mismatch || i.Through < report.Since || i.From > report.Until
	})
	f.expect(slices.DeleteFunc(slices.Clone(f.segments), func(s entry) bool {
		return s.through <= report.Since || s.after >= report.Until
	}))
	done := report.Since
	for _, s := range f.segments {
		if s.through <= done || s.after >= report.Until || done >= report.Until {
			continue
		}
		if s.after > done {
			report.Gaps = append(report.Gaps, Span{done, s.after})
		}
		opts.Since, opts.Until = done, report.Until
		if err := f.visitSegment(ctx, s, opts, visit); err != nil {
			return report, err
		}
		done = s.through
	}
	if done < report.Until {
		report.Gaps = append(report.Gaps, Span{done, report.Until})
	}
	return report, nil
}

// visitSegment passes the selected changes of a segment to visit. It verifies the segment in a first pass, and reads it
// again only if it has such changes.
func (f *folder) visitSegment(ctx context.Context, s entry, opts ChangesOptions, visit func(Change) error) error {
	pass := func(visit func(Change) error) error {
		return f.read(ctx, s, func(r *fileReader) error {
			return dumpfile.Drain(r, func(p dumpfile.Pair) error {
				c := Change{Key: p.Key, Value: p.Value, Deleted: p.Expires == dumpfile.Gone, CommitTS: r.segment.timestamp}
				if x := r.segment.compared; x != nil && x.keys.Contains(c.Key) && c.CommitTS == s.through && s.after+1 < s.through {
					c.Compared, c.After = true, s.after
				}
				if !opts.Range.Contains(c.Key) || c.CommitTS <= opts.Since || c.CommitTS > opts.Until && !c.Compared {
					return nil
				}
				return visit(c)
			})
		})
	}
	hasChanges := false
	err := pass(func(Change) error {
		hasChanges = true
		return nil
	})
	if err != nil || !hasChanges {
		return err
	}
	return pass(visit)
}
