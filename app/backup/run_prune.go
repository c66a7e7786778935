package backup

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// prune deletes the files that are needed only for moments more than Keep before now. The newest intact base always
// stays. It runs before a base, to make room for it, and also when a backup resumes and after a segment could not be
// written.
func (r *runner) prune(ctx context.Context, now ports.Timestamp) {
	if err := r.deleteBefore(ctx, shift(now, -r.opts.Keep)); err != nil && ctx.Err() == nil {
		r.log.Warn("old files of the backup cannot be deleted", "error", err)
	}
}

func (r *runner) deleteBefore(ctx context.Context, horizon ports.Timestamp) error {
	f, err := openFolder(r.disk)
	if err != nil {
		return err
	}
	for c := f.catalog; ; {
		kept, ok := c.oldestNeeded(horizon)
		bases, rest := f.before(kept)
		if !ok || len(bases)+len(rest) == 0 {
			return nil
		}
		// An older base can stand in for a damaged one.
		if err := f.check(ctx, kept, true); errors.Is(err, ErrDamaged) {
			r.log.Warn("the backup has a damaged file", "error", err)
			c = c.without(kept)
			continue
		} else if err != nil {
			return err
		}
		return r.deleteInOrder(bases, rest)
	}
}

// deleteInOrder deletes each group of files durably before the next.
func (r *runner) deleteInOrder(groups ...[]entry) error {
	for _, group := range slices.DeleteFunc(groups, func(g []entry) bool { return len(g) == 0 }) {
		for _, e := range group {
			if err := r.disk.remove(e.name()); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		if err := r.disk.sync(); err != nil {
			return err
		}
	}
	return nil
}
