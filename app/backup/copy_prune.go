package backup

import (
	"context"
	"maps"
	"slices"
	"time"
)

// expired returns the files of a copy that retention may delete, in the order of deletion: bases first, and notes last.
// local has the folder's files, whose newest timestamp stands for PD's clock. The store's clock is the time of the
// newest object. short lists the files that cannot serve as the bases that stay.
func (s objectSet) expired(local catalog, keep time.Duration, short ...entry) []entry {
	var now time.Time
	for _, objects := range s {
		for _, o := range objects {
			if o.Modified.After(now) {
				now = o.Modified
			}
		}
	}
	isYoung := func(e entry) bool {
		return slices.ContainsFunc(s[e], func(o Object) bool { return o.Modified.IsZero() || now.Sub(o.Modified) < keep })
	}
	isLocal := map[entry]bool{}
	for _, e := range slices.Concat(local.bases, local.segments, local.markers, local.notes) {
		isLocal[e] = true
	}
	all := s.catalog()
	sound := all.without(short...)
	if len(sound.bases) < 2 {
		return nil
	}
	// The newest base is no candidate for the oldest one that is kept, so two stay.
	for c := sound.without(lastOf(sound.bases)); ; {
		kept, ok := c.oldestNeeded(shift(local.newest().through, -keep))
		if !ok {
			return nil
		}
		bases, rest := all.before(kept)
		files := slices.Concat(bases, rest)
		if !isYoung(kept) && !slices.ContainsFunc(files, func(e entry) bool { return isLocal[e] || isYoung(e) }) {
			return files
		}
		c = c.without(kept)
	}
}

// startPrune deletes the expired objects in the background. It stops at the first failure, until the next listing.
func (c *copier) startPrune(ctx context.Context, local catalog) {
	c.isPruneDue = false
	files := c.objects.expired(local, c.Keep, slices.AppendSeq(c.shortObjects(), maps.Keys(c.suspects))...)
	objects := make([][]Object, len(files))
	for i, e := range files {
		objects[i] = c.objects[e]
	}
	if last := len(files) - 1; last >= 0 {
		objects[last] = slices.Concat(c.supersededRecords(files[last].through), objects[last])
	}
	c.start(func() func() {
		var err error
		failed := slices.IndexFunc(objects, func(list []Object) bool {
			return slices.ContainsFunc(list, func(o Object) bool {
				err = c.Store.Delete(ctx, o.Name)
				return err != nil
			})
		})
		if failed >= 0 {
			files = files[:failed]
		}
		if len(files) > 0 {
			c.log.Info("the copy has deleted expired objects", "keep", c.Keep, "objects", len(files),
				"first", files[0].name(), "last", files[len(files)-1].name())
		}
		if err != nil && ctx.Err() == nil {
			c.log.Warn("expired objects of the copy cannot be deleted", "error", err)
		}
		return func() {
			for _, e := range files {
				delete(c.objects, e)
			}
			c.recent = slices.DeleteFunc(c.recent, func(e entry) bool { return c.objects[e] == nil })
		}
	})
}
