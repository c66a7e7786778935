package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// This file keeps a run's record of defects: it adds what the run finds, and removes what is pruned or repaired.

// maxDamaged limits the damaged files of each place in the record, so that it fits into maxHeadLine.
const maxDamaged = 2000

// add puts a finding into the record, in place of an earlier one about the same defect. A full record takes
// no further damage, so that a flood of read errors displaces nothing. The caller holds the lock.
func (v *inventory) add(x finding) {
	if slices.Contains(v.record.findings, x) {
		return
	}
	v.drop(func(old finding) bool {
		isSamePeriod := old.After == x.After && (old.Through == x.Through || x.Kind == foundGap)
		return isSamePeriod && old.is(x.Kind, x.Place)
	})
	if x.Kind == foundDamage && len(v.record.all(foundDamage, x.Place)) >= maxDamaged {
		return
	}
	v.record.findings = append(v.record.findings, x) // drop has copied them
	v.isChanged = true
}

// drop removes findings from the record. The caller holds the lock.
func (v *inventory) drop(hasEnded func(finding) bool) {
	kept := slices.DeleteFunc(slices.Clone(v.record.findings), hasEnded)
	v.isChanged = v.isChanged || len(kept) < len(v.record.findings)
	v.record.findings = kept
}

func (r *runner) currentRecord() record {
	defer r.inventory.lock()()
	return r.inventory.record
}

// amend changes the record, and saves it. If that fails, the change stays in memory, and each survey tries again.
func (r *runner) amend(change func(*inventory)) error {
	defer r.inventory.lock()()
	change(&r.inventory)
	return r.saveRecord()
}

// revise gives the record its next revision. The caller holds the lock.
func (v *inventory) revise() {
	revision := max(v.record.revision+1, v.lastBase, v.lastSegment)
	for _, x := range v.record.findings {
		revision = max(revision, x.Through)
	}
	v.record.revision = revision
	v.record.first = cmp.Or(v.record.first, revision)
	v.isChanged = false
}

// saveRecord publishes a changed record as a new revision, and removes the previous one. The copier gets the revision
// even if the disk is full. The caller holds the lock.
func (r *runner) saveRecord() error {
	v := &r.inventory
	if v.isChanged {
		v.revise()
		r.notifyCopier()
	}
	if v.savedRevision == v.record.revision {
		return nil
	}
	if err := r.publishJSON(recordName(v.record.revision), v.record.members()); err != nil {
		return err
	}
	if v.savedRevision != 0 {
		_ = r.disk.remove(recordName(v.savedRevision)) // otherwise the next run removes it
	}
	v.savedRevision = v.record.revision
	return nil
}

// resumeRecord continues the record of the backup in f. A lost one is replaced by a finding that says so.
func (r *runner) resumeRecord(f *folder) error {
	f.loadRecord()
	if f.recordErr != nil && !errors.Is(f.recordErr, ErrDamaged) {
		return f.recordErr
	}
	r.inventory.record = f.record
	r.inventory.savedRevision = f.record.revision
	if f.recordErr == nil {
		r.inventory.resumedRevision = f.record.revision
	}
	r.inventory.isChanged = r.inventory.resumedRevision == 0 && len(f.record.findings) > 0
	for _, revision := range f.revisions {
		if revision < f.record.revision && r.disk.sync() == nil { // the newest revision must be durable first
			_ = r.disk.remove(recordName(revision)) // readers ignore it
		}
	}
	return nil
}

// recordDamage adds the damaged bases and segments among defects to the record.
func (r *runner) recordDamage(defects ...*FileError) {
	_ = r.amend(func(v *inventory) { // the next survey reports a failure
		for _, defect := range defects {
			e := defect.entry
			if e.through == 0 || errors.Is(defect, fs.ErrNotExist) {
				continue
			}
			x := finding{Kind: foundDamage, Place: inFolder, After: e.after, Through: e.through}
			x.Reason = fmt.Sprintf("%.200v", defect.Err)
			if !defect.isReadError {
				x.Size, x.Modified = fileVersion(r.disk, e)
			}
			v.add(x)
		}
	})
}

// addMismatches records the periods of a folder's markers, which retention may delete before the copy has them.
func (v *inventory) addMismatches(c catalog) {
	for _, marker := range slices.Concat(c.markers, v.markers) {
		x := finding{Kind: foundMismatch, Place: inBoth, Through: marker.through - 1}
		for _, base := range c.bases {
			if base.through < marker.through {
				x.After = base.through
			}
		}
		isKnown := func(old finding) bool { return old.Kind == x.Kind && old.Through == x.Through }
		if x.After != 0 && !slices.ContainsFunc(v.record.findings, isKnown) {
			v.add(x)
		}
	}
}

// hasFileBy reports whether a base or a segment begins at or before a timestamp.
func (c catalog) hasFileBy(ts ports.Timestamp) bool {
	return len(c.bases) > 0 && c.bases[0].after <= ts || len(c.segments) > 0 && c.segments[0].after <= ts
}

// updateRecord brings the record up to date with a listing of the folder. The caller holds the lock.
func (r *runner) updateRecord(listed catalog) {
	v := &r.inventory
	if v.savedRevision == v.record.revision {
		_, err := readRecord(r.disk, r.job, v.savedRevision, inFolder)
		v.isChanged = v.isChanged || errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrDamaged)
	}
	v.addMismatches(listed)
	v.drop(func(x finding) bool {
		switch {
		case x.is(foundDamage, inFolder):
			return !slices.Contains(listed.bases, x.file()) && !slices.Contains(listed.segments, x.file())
		case x.is(foundGap, inFolder):
			return x.Found <= shift(max(v.lastBase, v.lastSegment), -r.settings.keep)
		case listed.hasFileBy(x.Through):
			return false
		}
		_, hasCopy := readDestination(r.disk)
		return x.Place == inFolder || r.opts.Copy == nil && !hasCopy // otherwise the copier ends it
	})
	if err := r.saveRecord(); err != nil {
		r.log.Warn("the backup cannot write its record of defects", "error", err)
	}
}

// assess removes the files that the record lists as damaged from the catalog. It returns the intervals, and the value
// of [Progress].FolderGaps.
func (f *folder) assess(keep time.Duration) (_ []Interval, gaps int64) {
	var damaged []entry
	for _, x := range f.record.all(foundDamage, inFolder) {
		damaged = append(damaged, x.file())
	}
	f.catalog = f.without(damaged...)
	intervals := f.intervals()
	spans := f.gaps(intervals, keep)
	outsideGaps := slices.DeleteFunc(damaged, func(e entry) bool {
		return slices.ContainsFunc(spans, func(gap Span) bool { return gap.After <= e.after && e.through <= gap.Before })
	})
	return intervals, int64(len(spans) + len(outsideGaps))
}

// damagedFiles returns the bases and segments that count as damaged. The record lacks those that were absent for a
// while, and those beyond maxDamaged.
func (r *runner) damagedFiles() []entry {
	defer r.inventory.lock()()
	files := slices.Clone(r.inventory.damaged)
	for _, x := range r.inventory.record.all(foundDamage, inFolder) {
		files = append(files, x.file())
	}
	return slices.Compact(newCatalog(files).without(entry{}).inOrder())
}

// reverify reads the damaged files again until ctx ends, and removes those that verify from the record. It does so each
// minute, but takes at most 1/listingShare of the time.
func (r *runner) reverify(ctx context.Context) {
	for wait := time.Duration(0); sleep(ctx, wait) == nil; {
		began := time.Now()
		intact := map[entry]bool{}
		for _, e := range r.damagedFiles() {
			if r.reader(r.disk).check(ctx, e, true) == nil {
				r.log.Info("a damaged file is intact again", "file", e.name())
				intact[e] = true
			}
		}
		_ = r.amend(func(v *inventory) { // the next survey reports a failure
			v.drop(func(x finding) bool { return x.is(foundDamage, inFolder) && intact[x.file()] })
			v.damaged = slices.DeleteFunc(v.damaged, func(e entry) bool { return intact[e] })
		})
		wait = max(time.Minute, listingShare*time.Since(began))
	}
}
