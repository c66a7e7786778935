package backup

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/tikvx/tikvx/internal/errscope"
	"github.com/tikvx/tikvx/ports"
)

// This file decides, for readers, whether a copy is healthy: whether it restores the moments from its horizon on. A
// lifecycle rule may delete or archive the older objects in any order.

// minFileSize is less than the size of any base, segment or note: 18 bytes of gzip framing, and a SHA-256 checksum.
const minFileSize = 50

var (
	errShort    = errscope.New("its object is too short")
	errArchived = errscope.New("its object is in an archive storage class")
)

// defect returns what the listing shows to be wrong with the object that readers use for a file. size is a lower bound
// for the object's size, or 0.
func (s objectSet) defect(e entry, size int64) *FileError {
	switch {
	case e.kind == markerKind || s[e] == nil: // only a marker's name is read
		return nil
	case s[e][0].Size != unknownSize && s[e][0].Size < max(size, minFileSize):
		return &FileError{Name: e.name(), Err: errShort, entry: e}
	case s[e][0].Archived:
		return &FileError{Name: e.name(), Err: errArchived, entry: e, isReadError: true}
	}
	return nil
}

// listedDefect is [objectSet.defect] with the size that a base's note records. It returns nil in a folder.
func (f *folder) listedDefect(e entry) *FileError {
	if f.copy == nil {
		return nil
	}
	if x, isShort := f.record.damageOf(e, inCopy); isShort {
		if defect := f.copy.objects.defect(e, x.Size+1); defect != nil {
			return defect
		}
	}
	var n note
	if e.kind == baseKind {
		n, _ = f.readNote(e.through) // without a note the size is 0
	}
	objects := f.copy.objects
	least := objects.leastSize(e, n.size, n.recipients)
	// The run that has uploaded the base may have had another cipher than the run that has uploaded the note.
	if o := objects[e]; o != nil && n.size <= o[0].Size && o[0].Size < least {
		switch isOther, err := f.copy.hasOtherCipher(o[0]); {
		case err != nil:
			return &FileError{Name: e.name(), Err: err, entry: e, isReadError: true}
		case isOther:
			least = n.size
		}
	}
	return objects.defect(e, least)
}

// checkListing removes the short and the archived bases and segments from the catalog. With verify it leaves the short
// ones, since their content decides.
func (f *folder) checkListing(verify bool) (damaged []*FileError) {
	var entries []entry
	for _, e := range f.inOrder() {
		defect := f.listedDefect(e)
		if defect == nil || verify && !f.copy.objects[e][0].Archived {
			continue
		}
		damaged, entries = append(damaged, defect), append(entries, e)
		if slices.Contains(f.noted, e) {
			f.witnesses = append(f.witnesses, e)
		}
	}
	f.catalog = f.without(entries...)
	return damaged
}

// availableChain is [catalog.chain], but avoids archived objects if other files reach the moment. It does not avoid an
// unchecked base, which must be read to show that those files are complete.
func (f *folder) availableChain(at ports.Timestamp) []entry {
	isAvailable := func(e entry) bool {
		return f.copy == nil || !f.copy.objects[e][0].Archived || slices.Contains(f.unchecked, e)
	}
	if files := f.without(slices.DeleteFunc(f.inOrder(), isAvailable)...).chain(at); len(files) > 0 {
		return files
	}
	return f.chain(at)
}

// horizon returns [Status].Horizon.
func (f *folder) horizon(intervals []Interval) ports.Timestamp {
	if f.place() != inCopy || len(intervals) == 0 {
		return 0
	}
	for _, e := range slices.Backward(f.notes) {
		switch n, err := f.readNote(e.through); {
		case err != nil:
		case n.at < lastOf(f.bases).through: // a lost note may have recorded a longer retention
			return shift(n.at, -n.keep)
		default:
			return shift(intervals[len(intervals)-1].Through, -n.keep)
		}
	}
	return 0
}

// gapsSince removes the gaps that end at or before the horizon.
func gapsSince(horizon ports.Timestamp, gaps []Span) []Span {
	return slices.DeleteFunc(gaps, func(gap Span) bool { return gap.Before <= horizon })
}

// separateExpired moves from Damaged to Expired the unavailable files that no moment from the horizon on needs.
func (f *folder) separateExpired(s *Status) {
	var oldest entry
	for _, base := range f.bases {
		if base.through <= s.Horizon {
			oldest = base
		}
	}
	all := s.Damaged
	s.Damaged = nil
	for _, damage := range all {
		e, ok := parseName(damage.Name)
		isUnavailable := errors.Is(damage, fs.ErrNotExist) || errors.Is(damage, ErrStore) || f.listedDefect(e) != nil
		if ok && isUnavailable && e.precedes(oldest) {
			s.Expired = append(s.Expired, damage)
		} else {
			s.Damaged = append(s.Damaged, damage)
		}
	}
}

// requireNotes returns the store's error if a note from a timestamp on could not be read. Such a note may be the only
// record of a mismatch. Earlier notes say nothing about the changes after that timestamp.
func (f *folder) requireNotes(from ports.Timestamp) error {
	if f.copy == nil {
		return nil
	}
	for _, e := range f.notes {
		if err := f.copy.unreadable[e.name()]; err != nil && e.through >= from {
			return &fs.PathError{Op: "read", Path: e.name(), Err: err}
		}
	}
	return nil
}

// basesToCheck returns those of the bases whose first lines a reader of the changes after a timestamp checks. In a copy
// that excludes the earlier ones, which may have lost their notes and be archived.
func (f *folder) basesToCheck(bases []entry, after ports.Timestamp) []entry {
	return slices.DeleteFunc(slices.Clone(bases), func(b entry) bool { return f.copy != nil && b.through <= after })
}
