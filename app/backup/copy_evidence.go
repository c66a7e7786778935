package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
)

// This file decides whether an object is truncated. Only evidence makes that a defect: the object is shorter than its
// verified file, or than it was before. An object that merely looks short is suspect. The run then takes a base, which
// does no harm if the object is whole, and records nothing.

// gzipUnknownOS is the operating system in the header of a gzip stream that package gzip has written.
const gzipUnknownOS = 255

// judgeSize updates sizes and suspects for an object.
func (c *copier) judgeSize(ctx context.Context, e entry) {
	size, known := c.objects[e][0].Size, c.sizes[e]
	if size == unknownSize || e.kind == markerKind || known != 0 && size >= known {
		return
	}
	fileSize := c.fileSize(e)
	least := c.objects.leastSize(e, fileSize, c.Recipients)
	switch {
	case size >= max(least, known):
		c.sizes[e] = least
		delete(c.suspects, e)
		return
	case size >= max(fileSize, known) && c.hasOtherCipher: // another cipher would make the run verify the whole folder
		c.suspectByCipher(e)
		return
	}
	switch verified := c.verifiedSize(ctx, e); {
	case c.objects.fits(e, verified): // the record is wrong, or the object was encrypted again for fewer recipients
		c.sizes[e] = size
		c.suspects[e] = nil
	case size < max(verified, known):
		c.sizes[e] = max(verified, known)
	case verified == 0:
		c.suspects[e] = nil
	default:
		c.suspectByCipher(e)
	}
}

// suspectByCipher notes an object that is shorter than the output of the run's cipher. An earlier run may have used
// another cipher.
func (c *copier) suspectByCipher(e entry) {
	c.sizes[e] = c.objects[e][0].Size
	c.suspects[e] = fmt.Errorf("%s is truncated, unless another cipher has encrypted it; only a verification can tell",
		e.name())
	c.hasOtherCipher = true
}

// fileSize returns the size of a file in the folder, or 0 if that is not known. A note counts only with the members
// that an upload keeps. A damaged one has no size, since another one is uploaded in its place.
func (c *copier) fileSize(e entry) int64 {
	info, err := fs.Stat(c.r.disk, e.name())
	if err != nil {
		return 0
	}
	if e.kind != noteKind {
		return info.Size()
	}
	n, err := c.r.reader(c.r.disk).readNote(e.through)
	if err != nil {
		return 0
	}
	return min(info.Size(), int64(len(c.r.encode(n.members()...))))
}

// verifiedSize returns the size with which a file was published. It is 0 if the file is absent or damaged, or if
// another program has compressed it again. It records the damage that it finds.
func (c *copier) verifiedSize(ctx context.Context, e entry) int64 {
	if e.kind == noteKind {
		return c.fileSize(e)
	}
	if size := c.r.publishedSize(e); size != 0 {
		return size
	}
	if size := c.verified[e]; size != 0 {
		return size
	}
	size, f := c.fileSize(e), c.r.reader(c.r.disk)
	err := f.check(ctx, e, false)
	if h := f.unzip.Header; err == nil && (h.OS != gzipUnknownOS || h.Name != "" || !h.ModTime.IsZero()) {
		return 0
	}
	if err == nil {
		err = f.check(ctx, e, true)
	}
	_, isRecorded := c.r.currentRecord().damageOf(e, inFolder)
	var defect *FileError
	if errors.As(err, &defect) && !defect.isReadError && !errors.Is(err, fs.ErrNotExist) && !isRecorded {
		c.log.Warn("the backup has a damaged file", "error", err)
		c.r.recordDamage(defect)
	}
	if err != nil || c.fileSize(e) != size {
		return 0
	}
	c.verified[e] = size
	return size
}

// publishedSize returns the size of a base if it is the last one that this run has published, and otherwise 0. It saves
// reading each new base once more before its note and the later segments are uploaded.
func (r *runner) publishedSize(e entry) int64 {
	defer r.inventory.lock()()
	if e != baseAt(r.inventory.lastPublished.at) {
		return 0
	}
	return r.inventory.lastPublished.size
}
