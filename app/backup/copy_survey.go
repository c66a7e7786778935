package backup

import (
	"errors"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// This file keeps what the copier knows of the copy's health, and reports it.

const (
	objectsDamaged = "the bucket has truncated or archived objects; the copy resumes at a later full snapshot"
	copyHasGap     = "the copy has a gap: this period cannot be restored from the bucket"
)

// copyHealth is what the copier has concluded from its last listing and its uploads.
type copyHealth struct {
	// recent lists the sound objects from the base on that the folder's files and the retention need. The work for a
	// segment visits only these, so it does not grow with the store.
	recent []entry
	// defects has the short and the archived objects. They are not uploaded again, since Put need not replace an object.
	defects map[entry]*FileError
	// sizes has lower bounds for the sizes of the objects whose files the run has seen.
	sizes map[entry]int64
	// needsBase is the timestamp from which a base follows all defects. requested is when the run was last asked for one.
	needsBase ports.Timestamp
	requested time.Time
	// gaps has the gaps that count, by the timestamps that end them.
	gaps map[ports.Timestamp]Span
	// loggedGaps is the value of gaps when they were last logged.
	loggedGaps map[ports.Timestamp]Span
}

// survey finds the defects and the recent objects in a new listing. local has the folder's files.
func (c *copier) survey(local catalog) {
	maps.DeleteFunc(c.sizes, func(e entry, _ int64) bool { return c.objects[e] == nil })
	files := local.inOrder()
	withNotes := slices.Concat(files, local.notes) // an upload only adds members to a note
	for _, e := range withNotes {
		if c.objects[e] != nil && c.sizes[e] == 0 {
			c.sizes[e] = c.objects.leastSize(e, c.fileSize(e), c.Recipients)
		}
	}
	c.defects, c.needsBase = map[entry]*FileError{}, 0
	var sound []entry
	for e := range c.objects {
		if defect := c.objects.defect(e, c.sizes[e]); defect != nil {
			c.defects[e] = defect
		} else {
			sound = append(sound, e)
		}
	}
	c.noteDefects(withNotes)
	usable := c.durable().usable(newCatalog(sound))
	horizon := shift(usable.newest().through, -c.settings.keep)
	if len(files) > 0 {
		horizon = min(horizon, files[0].after)
	}
	oldest, _ := usable.oldestNeeded(horizon) // nothing precedes the zero entry
	c.recent = slices.DeleteFunc(sound, func(e entry) bool { return e.precedes(oldest) })
}

// isSound reports whether the copy has an object without a defect for a file.
func (c *copier) isSound(e entry) bool { return c.objects[e] != nil && c.defects[e] == nil }

// fileSize returns the size of a file in the folder, or 0 if that is not known. A damaged note has no size, since
// another one is uploaded in its place.
func (c *copier) fileSize(e entry) int64 {
	info, err := fs.Stat(c.r.disk, e.name())
	if err == nil && e.kind == noteKind {
		_, err = c.r.reader(c.r.disk).readNote(e.through)
	}
	if err != nil {
		return 0
	}
	return info.Size()
}

// addObject records the object that an upload has created or found.
func (c *copier) addObject(e entry, o Object) {
	if c.objects[e] != nil { // a listing during the upload has found it
		c.recent = slices.DeleteFunc(c.recent, func(listed entry) bool { return listed == e })
		delete(c.defects, e)
	}
	c.objects[e] = []Object{o}
	c.sizes[e] = max(o.Size, c.objects.leastSize(e, c.fileSize(e), c.Recipients))
	if defect := c.objects.defect(e, c.sizes[e]); defect != nil {
		c.defects[e] = defect
		c.noteDefects([]entry{e})
		return
	}
	c.recent = append(c.recent, e)
	if e.kind == baseKind {
		c.log.Info("a base is copied", "at", describe(e.through), "object", o.Name)
	}
}

// noteDefects logs the defects among the objects of the folder's files, and moves needsBase past them.
func (c *copier) noteDefects(files []entry) {
	files = slices.DeleteFunc(files, func(e entry) bool { return c.defects[e] == nil })
	for _, e := range files {
		c.needsBase = max(c.needsBase, e.after+1, e.through)
	}
	if len(files) > 0 {
		c.log.Warn(objectsDamaged, "objects", len(files), "first", c.defects[files[0]])
	}
}

// requestBase makes the run take a base unless one follows all defects. It does so at most hourly, or a store that
// damages every object would fill the disk with bases.
func (c *copier) requestBase(local catalog) {
	lastBase := catalog{bases: local.bases}.newest().through
	isNeeded := c.needsBase > max(lastBase, ports.Timestamp(c.r.copySince.Load()))
	if isNeeded && time.Since(c.requested) >= listEvery {
		c.r.copySince.Store(uint64(c.needsBase))
		c.requested = time.Now()
	}
}

// shortObjects returns the files whose objects are too short. Unlike archived ones, they can never be restored.
func (c *copier) shortObjects() (files []entry) {
	for e, defect := range c.defects {
		if errors.Is(defect, errShort) {
			files = append(files, e)
		}
	}
	return files
}

// warnOfLosses logs the folder's files that the store had before its last listing, and has no longer. They are uploaded
// again at once, so nothing else would show that a store loses objects.
func (c *copier) warnOfLosses(before objectSet, local catalog) {
	lost := slices.DeleteFunc(local.inOrder(), func(e entry) bool { return before[e] == nil || c.objects[e] != nil })
	if len(lost) > 0 {
		c.log.Warn("objects have vanished from the copy, and are uploaded again", "objects", len(lost),
			"first", lost[0].name())
	}
}

// report sets the fields of the progress that come from the copy. It ignores objects that are newer than the folder's
// files: one that is named after a future moment would hide every outage until then.
func (c *copier) report() {
	durable, began := c.durable(), time.Now()
	var copied Progress
	files := durable.usable(newCatalog(c.recent))
	intervals := files.intervals()
	if len(files.notes) > 0 { // readers need one in place of backup.json
		copied.describe(files.bases, intervals)
	}
	horizon := shift(copied.Position, -c.settings.keep)
	c.gaps = c.recordedGaps(intervals, horizon)
	for _, gap := range gapsSince(horizon, files.gaps(intervals, c.settings.keep)) {
		c.gaps[gap.Before] = gap
	}
	c.r.update(func(p *Progress) {
		p.CopyPosition, p.CopyLastDump, p.CopyGaps = copied.Position, copied.LastDump, int64(len(c.gaps))
	})
	c.nextReport = time.Now().Add(max(time.Second, listingShare*time.Since(began)))
}

// warnOfGaps logs each gap of the last report once.
func (c *copier) warnOfGaps() {
	for _, end := range slices.Sorted(maps.Keys(c.gaps)) {
		if _, isLogged := c.loggedGaps[end]; !isLogged {
			c.log.Warn(copyHasGap, "after", describe(c.gaps[end].After), "before", describe(end))
		}
	}
	c.loggedGaps = c.gaps
}
