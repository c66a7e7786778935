package backup

import (
	"context"
	"errors"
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
	// recent lists the objects from the base on that the folder's files and the retention need. The work for a segment
	// visits only these, so it does not grow with the store.
	recent []entry
	// defects has the short and the archived objects. They are not uploaded again, since Put need not replace an object.
	defects map[entry]*FileError
	// sizes has proven lower bounds for the sizes of objects. verified has the sizes of the files that verifiedSize has
	// read.
	sizes, verified map[entry]int64
	// suspects has the objects that look short without evidence, each with the reason for a warning or with nil.
	suspects map[entry]error
	// hasOtherCipher is set once an object was too short for the run's cipher, but not for its verified file.
	hasOtherCipher bool
	// needsBase is the timestamp from which a base follows all defects and suspects. requested is when the run was
	// last asked for one.
	needsBase ports.Timestamp
	requested time.Time
	// gaps has the gaps that count, by the timestamps that end them.
	gaps map[ports.Timestamp]Span
	// loggedGaps is the value of gaps when they were last logged.
	loggedGaps map[ports.Timestamp]Span
}

// survey finds the defects and the recent objects in a new listing. local has the folder's files.
func (c *copier) survey(ctx context.Context, local catalog) {
	isGone := func(e entry, _ int64) bool { return c.objects[e] == nil }
	maps.DeleteFunc(c.sizes, isGone)
	maps.DeleteFunc(c.verified, isGone)
	maps.DeleteFunc(c.suspects, func(e entry, _ error) bool { return c.objects[e] == nil })
	files := local.inOrder()
	withNotes := slices.Concat(files, local.notes) // an upload only adds members to a note
	for _, e := range withNotes {
		if c.objects[e] != nil {
			c.judgeSize(ctx, e)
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
	c.recent = slices.DeleteFunc(slices.Collect(maps.Keys(c.objects)), func(e entry) bool { return e.precedes(oldest) })
}

// isSound reports whether the copy has an object without a defect for a file.
func (c *copier) isSound(e entry) bool { return c.objects[e] != nil && c.defects[e] == nil }

// addObject records the object that an upload has created or found.
func (c *copier) addObject(ctx context.Context, e entry, o Object) {
	if c.objects[e] == nil { // otherwise a listing during the upload has found it
		c.recent = append(c.recent, e)
	}
	c.objects[e] = []Object{o}
	delete(c.defects, e)
	delete(c.sizes, e)
	c.judgeSize(ctx, e)
	c.sizes[e] = max(c.sizes[e], o.Size)
	if defect := c.objects.defect(e, c.sizes[e]); defect != nil {
		c.defects[e] = defect
	} else if e.kind == baseKind {
		c.log.Info("a base is copied", "at", describe(e.through), "object", o.Name)
	}
	c.noteDefects([]entry{e})
}

// noteDefects logs the defective and the suspect objects among those of some files, and moves needsBase past them.
func (c *copier) noteDefects(files []entry) {
	var reasons []error
	for _, e := range files {
		reason, isSuspect := c.suspects[e]
		if defect := c.defects[e]; defect != nil {
			reason = defect
		} else if !isSuspect {
			continue
		}
		c.needsBase = max(c.needsBase, e.after+1, e.through)
		if reason != nil {
			reasons = append(reasons, reason)
		}
	}
	if len(reasons) > 0 {
		c.log.Warn(objectsDamaged, "objects", len(reasons), "first", reasons[0])
	}
}

// requestBase makes the run take a base unless one follows all defective and suspect objects. It does so at most
// hourly, or a store that damages every object would fill the disk with bases.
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
	sound := slices.DeleteFunc(slices.Clone(c.recent), func(e entry) bool { return !c.isSound(e) })
	files := durable.usable(newCatalog(sound))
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
