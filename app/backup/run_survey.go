package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// This file checks the destination: that the folder is still the run's own, and what its files restore.

// checkOwnership returns [ErrFolderLost] unless the folder's path leads to the run's lock and its backup.json.
func (r *runner) checkOwnership() error {
	if err := r.disk.checkLock(); err != nil {
		return err
	}
	switch id, err := readIdentity(r.disk); {
	case errors.Is(err, ErrNoBackup):
		return fmt.Errorf("%w: %s is gone", ErrFolderLost, identityName)
	case errors.Is(err, ErrDamaged):
		return fmt.Errorf("%w: %s", ErrFolderLost, err.Error())
	case err != nil:
		return err
	case id.job != r.job || !sameRange(id.keys, r.keys):
		return fmt.Errorf("%w: %s now belongs to another backup", ErrFolderLost, identityName)
	}
	return nil
}

// openOwn lists the folder, unless it is no longer the run's own.
func (r *runner) openOwn() (*folder, error) {
	f, err := r.openFolder()
	if lost := r.checkOwnership(); lost != nil {
		return nil, lost
	}
	return f, err
}

// openFolder lists the folder, for reads within [Options].Parallel.
func (r *runner) openFolder() (*folder, error) {
	f, err := openFolder(r.disk)
	if err == nil {
		f.workers.Limit = r.parallel()
		f.log = r.log
	}
	return f, err
}

// inventory is what a run knows about its folder beyond the names of the files.
type inventory struct {
	// turn is a mutex, as a channel with one slot. It protects the fields below, and keeps listings from overlapping
	// with deletions.
	turn chan struct{}
	// lastBase and lastSegment are the timestamps up to which bases and segments are durable. A later file may have its
	// name, and not be synced yet.
	lastBase, lastSegment ports.Timestamp
	// lastPublished is the last base that this run has published.
	lastPublished stagedBase
	// damaged lists the files that the run or its copier has found damaged, and markers the known mismatches.
	damaged, markers []entry
	// record is the record of defects. isChanged is set while its latest change has no revision.
	record    record
	isChanged bool
	// savedRevision is the record's revision in the folder. resumedRevision is the one that the run has read, or 0.
	savedRevision, resumedRevision ports.Timestamp
	// chainBase is the timestamp of the base from which the position is restored, or 0 if it cannot be restored.
	chainBase ports.Timestamp
	// nextListing is the earliest time at which a very large folder is listed again.
	nextListing time.Time
}

const (
	// A folder with more than largeFolder segments is listed so rarely that this takes 1/listingShare of the time.
	largeFolder  = 10_000
	listingShare = 20
)

func (v *inventory) lock() (unlock func()) {
	v.turn <- struct{}{}
	return func() { <-v.turn }
}

// usable returns c without the files that are damaged or not durable, and with all known markers.
func (v *inventory) usable(c catalog) catalog {
	c = c.without(v.damaged...)
	c.bases = slices.DeleteFunc(c.bases, func(e entry) bool { return e.through > v.lastBase })
	c.segments = slices.DeleteFunc(c.segments, func(e entry) bool { return e.through > v.lastSegment })
	c.markers = slices.Concat(c.markers, v.markers)
	return c
}

// survey lists the folder after a file was published, and reports what the listed files restore. count updates the
// counters of the progress. survey returns the new inventory.chainBase.
func (r *runner) survey(ctx context.Context, published entry, count func(*Progress)) (ports.Timestamp, error) {
	v := &r.inventory
	defer r.notifyCopier()
	defer v.lock()()
	began := time.Now()
	switch published.kind {
	case baseKind:
		v.lastBase = max(v.lastBase, published.through)
	case segmentKind:
		v.lastSegment = published.through
	case markerKind:
		v.markers = append(v.markers, published)
	case noteKind:
	}
	if published.kind == segmentKind && v.chainBase != 0 && began.Before(v.nextListing) {
		if err := r.checkOwnership(); err != nil {
			return 0, err
		}
		r.update(func(p *Progress) {
			count(p)
			p.Position = published.through
		})
		return v.chainBase, nil
	}
	f, err := r.openOwn()
	if err != nil {
		return 0, err
	}
	listed := f.catalog
	f.catalog = v.usable(f.catalog)
	position, before := max(v.lastBase, v.lastSegment), v.chainBase
	v.chainBase = 0
	files := f.chain(position)
	if len(files) > 0 && !f.isMismatched(files[0].through, position) {
		v.chainBase = files[0].through
	}
	isBroken := len(files) == 0 && before != 0
	if isBroken || v.chainBase != 0 && v.chainBase < before {
		r.log.Warn("a backup file is gone from the folder; taking a new full snapshot")
	}
	if isBroken && !listed.hasFileBy(before) { // no name is left to show the gap
		v.add(finding{Kind: foundGap, Place: inFolder, After: before - 1, Through: before, Found: position})
	}
	r.updateRecord(listed)
	f.record = v.record
	intervals, gaps := f.assess(r.settings.keep)
	if len(f.segments) > largeFolder {
		v.nextListing = time.Now().Add(listingShare * time.Since(began))
	}
	r.update(func(p *Progress) {
		count(p)
		if isBroken {
			p.Gaps++
		}
		p.Job, p.Barrier = r.job, r.settings.barrier
		p.describe(f.bases, intervals)
		p.FolderGaps = gaps
	})
	r.completeMetadata(ctx, f)
	return v.chainBase, nil
}

// resurvey is survey for an event that has published no base and no segment.
func (r *runner) resurvey(ctx context.Context, count func(*Progress)) error {
	return r.retry(ctx, func() error {
		_, err := r.survey(ctx, entry{kind: noteKind}, count)
		return err
	})
}

// describe sets the position, the last base and the mismatches from the folder.
func (p *Progress) describe(bases []entry, intervals []Interval) {
	p.Position, p.LastDump, p.FolderMismatches = 0, 0, 0
	if len(bases) > 0 {
		p.LastDump = bases[len(bases)-1].through
	}
	for _, i := range intervals {
		if i.Mismatch {
			p.FolderMismatches++
		} else {
			p.Position = i.Through
		}
	}
}
