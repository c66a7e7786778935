package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// This file applies the record of defects for the status, the progress, exports and the list of changes.

// place returns inCopy also for a downloaded copy, in which a note stands in for backup.json.
func (f *folder) place() place {
	if _, isDownloaded := f.dir.(notedFolder); isDownloaded || f.copy != nil {
		return inCopy
	}
	return inFolder
}

// loadRecord reads the record, and makes up for one that the folder has lost.
func (f *folder) loadRecord() {
	f.loadNewestRecord()
	if f.place() == inCopy {
		f.inheritFindings()
		return
	}
	if f.record.revision != 0 {
		return
	}
	moved, err := readSubfolder(f.dir, f.job)
	if err != nil || !moved.hasRecord {
		return
	}
	f.relistRecords() // the first listing may have missed a new revision
	f.loadNewestRecord()
	if f.record.revision == 0 {
		f.record.findings = []finding{{Kind: foundUnknown, Place: inFolder, Through: moved.since}}
	}
}

// loadNewestRecord reads the newest revision. A running job may replace it after the listing, which is then repeated.
func (f *folder) loadNewestRecord() {
	for {
		f.record, f.recordErr = readRecord(f.dir, f.job, f.newestRevision(), f.place())
		if !errors.Is(f.recordErr, fs.ErrNotExist) {
			return
		}
		f.relistRecords()
		if f.newestRevision() == f.record.revision {
			return
		}
	}
}

func (f *folder) newestRevision() ports.Timestamp { return slices.Max(append(f.revisions, 0)) }

// relistRecords adds the revisions that have appeared since the listing.
func (f *folder) relistRecords() {
	list, _ := fs.ReadDir(f.dir, ".") // after an error, the known revisions stay
	for _, item := range list {
		if revision := parseRecordName(item.Name()); revision > f.newestRevision() {
			f.revisions = append(f.revisions, revision)
		}
	}
}

// inheritFindings adds what a copy still knows from the last revision of each record that the folder has lost. The job
// cannot do that, since it may have no right to read objects. It omits gaps, which the names show.
func (f *folder) inheritFindings() {
	first := f.record.first
	for _, revision := range slices.Backward(f.revisions) {
		if revision >= first {
			continue
		}
		earlier, err := readRecord(f.dir, f.job, revision, inCopy)
		if errors.Is(err, fs.ErrNotExist) { // it has expired since the listing
			continue
		}
		for _, kind := range []findingKind{foundDamage, foundMismatch, foundUnknown} {
			f.record.findings = append(f.record.findings, earlier.all(kind, inCopy)...)
		}
		first = earlier.first
	}
}

// suspects returns the findings whose periods have files, which may restore wrong data.
func (f *folder) suspects() []finding {
	return slices.DeleteFunc(slices.Clone(f.record.findings), func(x finding) bool {
		return !x.concerns(f.place()) || x.Kind == foundDamage || x.Kind == foundGap
	})
}

// checkRecord returns [ErrMismatch] if the record says that the pairs at a moment may be wrong.
func (f *folder) checkRecord(at ports.Timestamp) error {
	for _, x := range f.suspects() {
		switch {
		case !x.file().has(at):
		case x.Kind == foundRollback:
			return fmt.Errorf("%w: the folder was rolled back, and may lack the writes after %s; "+
				"restore them from the subfolder %s of the bucket %q, which ends at %s",
				ErrMismatch, describe(x.After), x.Subfolder, x.Store, describe(x.Copied))
		case x.Kind == foundMismatch:
			return errContradicted
		case f.recordErr != nil:
			return fmt.Errorf("%w, or may have: its record of defects cannot be read: %s", ErrMismatch, f.recordErr.Error())
		default:
			return fmt.Errorf("%w, or may have: its record of defects up to %s was lost", ErrMismatch, describe(x.Through))
		}
	}
	return nil
}

// intervals is [catalog.intervals], with Mismatch also set for the periods that checkRecord rejects.
func (f *folder) intervals() []Interval {
	intervals := f.catalog.intervals()
	for _, x := range f.suspects() {
		intervals = markMismatch(intervals, x.After, x.Through)
	}
	return intervals
}

// markMismatch sets Mismatch for the moments in (after, through].
func markMismatch(intervals []Interval, after, through ports.Timestamp) (marked []Interval) {
	add := func(i Interval) {
		switch last := len(marked) - 1; {
		case i.From > i.Through:
		case last >= 0 && marked[last].Through+1 == i.From && marked[last].Mismatch == i.Mismatch:
			marked[last].Through = i.Through
		default:
			marked = append(marked, i)
		}
	}
	for _, i := range intervals {
		add(Interval{i.From, min(i.Through, after), i.Mismatch})
		add(Interval{max(i.From, after+1), min(i.Through, through), true})
		add(Interval{max(i.From, through+1), i.Through, i.Mismatch})
	}
	return marked
}

// gaps is [catalog.gaps], with a recorded gap before the first interval, of which the names show nothing.
func (f *folder) gaps(intervals []Interval, keep time.Duration) []Span {
	gaps := f.catalog.gaps(intervals, keep)
	if len(intervals) == 0 || len(gaps) > len(gapsOf(intervals)) {
		return gaps
	}
	for _, x := range f.record.all(foundGap, f.place()) {
		if x.Through < intervals[0].From {
			return slices.Insert(gaps, 0, Span{x.After, intervals[0].From})
		}
	}
	return gaps
}

// fileVersion returns a file's size and its time of modification, or zeros if they are not known.
func fileVersion(dir fs.FS, e entry) (size, modified int64) {
	info, err := fs.Stat(dir, e.name())
	if err != nil || info.ModTime().IsZero() {
		return 0, 0
	}
	return info.Size(), info.ModTime().UnixNano()
}

// checkRecorded is the quick check of a file that the record lists as damaged. It reads the whole file only if that may
// have been repaired.
func (f *folder) checkRecorded(ctx context.Context, x finding) error {
	size, modified := fileVersion(f.dir, x.file())
	if modified == 0 || modified != x.Modified || size != x.Size {
		return f.check(ctx, x.file(), true)
	}
	return f.read(ctx, x.file(), func(r *fileReader) error { return r.defect(errors.New(x.Reason)) })
}

// inspectRecord adds a record that cannot be read to a status that has its Horizon.
func (f *folder) inspectRecord(s *Status) {
	if f.recordErr == nil {
		return
	}
	var defect *FileError
	if !errors.As(f.recordErr, &defect) {
		defect = &FileError{Name: recordName(f.record.revision), Err: f.recordErr, isReadError: true}
	}
	if f.record.revision < s.Horizon {
		s.Expired = append(s.Expired, defect)
	} else {
		s.Damaged = append(s.Damaged, defect)
	}
}
