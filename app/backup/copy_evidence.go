package backup

import (
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/tikvx/tikvx/app/internal/dumpfile"
)

// This file decides whether an object is truncated. Only evidence makes that a defect: the object is shorter than its
// verified file, or than it was before. An object that merely looks short is suspect. The run then takes a base, which
// does no harm if the object is whole, and records nothing.

const (
	// fastGzipHeader begins what [compress] writes: no optional field, no time, the fastest level, an unknown system.
	fastGzipHeader = "\x1f\x8b\x08\x00\x00\x00\x00\x00\x04\xff"

	objectUnverified = "an object is shorter than its file, which is damaged, unreadable or compressed anew; " +
		"only a verification of the copy can tell whether the object is whole"
)

// judgeSize updates sizes and suspects for an object.
func (c *copier) judgeSize(ctx context.Context, e entry) {
	size, known := c.objects[e][0].Size, c.sizes[e]
	_, wasSuspect := c.suspects[e]
	mayBeRepaired := c.defects[e] != nil || wasSuspect && size > known
	if size == unknownSize || e.kind == markerKind || known != 0 && size >= known && !mayBeRepaired {
		return
	}
	fileSize := c.fileSize(e)
	least := c.objects.leastSize(e, fileSize, c.Recipients)
	switch {
	case size >= max(least, known):
		c.sizes[e] = max(least, known)
		delete(c.suspects, e)
		return
	case size >= max(fileSize, known) && c.hasOtherCipher: // another cipher would make the run verify the whole folder
		c.suspectByCipher(e)
		return
	}
	switch verified := c.verifiedSize(ctx, e); {
	case c.objects.fits(e, verified):
		c.sizes[e] = size
		c.suspects[e] = nil
		if _, isRecorded := c.r.currentRecord().damageOf(e, inCopy); !isRecorded { // otherwise the record was wrong
			c.suspects[e] = fmt.Errorf("%s has shrunk, and is truncated unless it was encrypted again for fewer "+
				"recipients; only a verification can tell", e.name())
		}
	case size < max(verified, known):
		c.sizes[e] = max(verified, known)
	case verified == 0:
		if !wasSuspect {
			c.log.Info(objectUnverified, "file", e.name())
		}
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
	size := c.fileSize(e)
	if size == c.verified[e] || size != 0 && size == c.r.publishedSize(e) {
		return size
	}
	err := c.r.reader(c.r.disk).check(ctx, e, true)
	_, isRecorded := c.r.currentRecord().damageOf(e, inFolder)
	var defect *FileError
	if errors.As(err, &defect) && !defect.isReadError && !errors.Is(err, fs.ErrNotExist) && !isRecorded {
		c.log.Warn("the backup has a damaged file", "error", err)
		c.r.recordDamage(defect)
	}
	if err != nil || !hasOwnFraming(ctx, c.r.disk, e) || c.fileSize(e) != size {
		return 0
	}
	c.verified[e] = size
	return size
}

// hasOwnFraming reports whether a file consists of the gzip streams that a run writes. A base may begin with the
// stream of its first line. The other text is one stream, or is cut into streams of [dumpfile.MemberSize].
// The checksum covers only the text, so an intact file can have any size.
func hasOwnFraming(ctx context.Context, dir fs.FS, e entry) bool {
	file, err := dir.Open(e.name())
	if err != nil {
		return false
	}
	defer file.Close()
	source := bufio.NewReader(file)
	if e.kind == baseKind && !isAtRows(source) && !skipHead(source) {
		return false
	}
	var rows gzip.Reader
	for isAtRows(source) && rows.Reset(source) == nil {
		size, ok := skipStream(ctx, &rows)
		if !ok || size == 0 {
			return false
		}
		if _, err := source.Peek(1); err != nil || size != dumpfile.MemberSize {
			return errors.Is(err, io.EOF)
		}
	}
	return false
}

// isAtRows reports whether the next gzip stream has the header with which a run compresses rows.
func isAtRows(source *bufio.Reader) bool {
	header, _ := source.Peek(len(fastGzipHeader)) // after an error it is too short
	return string(header) == fastGzipHeader
}

// skipStream reads one gzip stream, and returns the size of its text if it is intact.
func skipStream(ctx context.Context, stream *gzip.Reader) (size int64, ok bool) {
	stream.Multistream(false)
	for ctx.Err() == nil {
		n, err := io.CopyN(io.Discard, stream, dumpfile.BlockSize)
		size += n
		if err != nil {
			return size, errors.Is(err, io.EOF)
		}
	}
	return size, false
}

// skipHead reads a gzip stream, and reports whether it has one line and a header like that of [encodeHead].
func skipHead(source *bufio.Reader) bool {
	head, err := gzip.NewReader(source)
	if err != nil || head.Name != "" || head.Extra != nil || len(head.Comment) > headPadding {
		return false
	}
	head.Multistream(false)
	text := bufio.NewReader(head)
	if _, err := readHeadLine(text); err != nil {
		return false
	}
	_, err = text.Peek(1)
	return errors.Is(err, io.EOF)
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
