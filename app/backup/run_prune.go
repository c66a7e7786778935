package backup

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// prune deletes the files that are needed only for moments older than the retention, on both clocks. now is a
// timestamp that PD has reached. The newest intact base always stays. prune runs before a base, to make room for it,
// and also when a backup resumes and after a segment could not be written. It verifies a whole base, which can take
// hours, so the new base's timestamp is chosen afterwards.
func (r *runner) prune(ctx context.Context, now ports.Timestamp) {
	if err := r.deleteBefore(ctx, shift(now, -r.settings.keep)); err != nil && ctx.Err() == nil {
		r.log.Warn("old files of the backup cannot be deleted", "error", err)
	}
}

func (r *runner) deleteBefore(ctx context.Context, horizon ports.Timestamp) error {
	f, err := r.openOwn()
	if err != nil {
		return err
	}
	c := f.catalog
	c.bases = slices.DeleteFunc(slices.Clone(c.bases), func(b entry) bool {
		return b.through > horizon || !r.isOldLocally(f, b)
	})
	for {
		kept, ok := c.oldestNeeded(horizon)
		bases, rest := f.before(kept)
		if !ok || len(bases)+len(rest) == 0 {
			return nil
		}
		// An older base can stand in for a damaged one.
		if err := f.check(ctx, kept, true); errors.Is(err, ErrDamaged) {
			r.log.Warn("the backup has a damaged file", "error", err)
			r.recordDamage(f.found...)
			c = c.without(kept)
			continue
		} else if err != nil {
			return err
		}
		_ = r.amend(func(v *inventory) { v.addMismatches(f.catalog) }) // a full disk needs the deletion first
		return r.deleteInOrder(bases, rest)
	}
}

// isOldLocally reports whether the retention has passed on the local clock since a base was written. It compares two
// readings of that clock, because PD's clock and the times of files may be far from it.
func (r *runner) isOldLocally(f *folder, base entry) bool {
	written, isKnown := r.written[base]
	if n, err := f.readNote(base.through); err == nil {
		written, isKnown = n.written, true
	}
	return isKnown && r.clock().Sub(written) >= r.settings.keep
}

// deleteInOrder deletes the bases durably before the rest. It logs each base, and the rest together.
func (r *runner) deleteInOrder(bases, rest []entry) error {
	defer r.inventory.lock()()
	for i := range bases {
		if err := r.deleteFiles(bases[i : i+1]); err != nil {
			return err
		}
	}
	return r.deleteFiles(rest)
}

func (r *runner) deleteFiles(files []entry) (err error) {
	failed := slices.IndexFunc(files, func(e entry) bool {
		if err = r.disk.remove(e.name()); errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
		return err != nil
	})
	if failed >= 0 {
		files = files[:failed]
	}
	if len(files) == 0 {
		return err
	}
	r.log.Info("the backup has deleted expired files", "keep", r.settings.keep, "files", len(files),
		"first", files[0].name(), "last", files[len(files)-1].name())
	return errors.Join(err, r.disk.sync())
}
