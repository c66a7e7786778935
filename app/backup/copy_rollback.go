package backup

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"slices"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/ports"
)

// This file decides whether a folder that was rolled back has lost writes. The period counts as wrong until the folder
// has caught up, and its changes prove equal to those in the old subfolder. A job usually can neither decrypt nor read
// its objects, so it encodes each of their segments again, and compares the result with what it can see of the object.

// rollback is a finding that this run has yet to compare with the objects of its old subfolder.
type rollback struct {
	finding
	objects objectSet
}

// recordRollback records the period from the last file that the folder shares with the subfolder. The cluster may have
// returned at any time before the run started, so the period lasts until then.
func (c *copier) recordRollback(local catalog, objects objectSet, newest entry, now ports.Timestamp) error {
	x := finding{
		Kind: foundRollback, Place: inBoth, After: c.subfolder.since, Store: c.Name, Subfolder: c.subfolder.name,
		Through: max(newest.through, shift(now, -time.Since(c.started)-time.Millisecond)), Copied: newest.through,
	}
	for _, e := range local.inOrder() {
		if objects[e] != nil && e.through <= min(c.resumed, newest.after) {
			x.After = max(x.After, e.through)
		}
	}
	return c.r.amend(func(v *inventory) {
		isSame := func(old finding) bool { return old.Subfolder == x.Subfolder && old.Copied == x.Copied }
		if !slices.ContainsFunc(v.record.findings, isSame) {
			v.add(x)
		}
	})
}

// queueRollbacks takes the objects of the recorded rollbacks from the first listing.
func (c *copier) queueRollbacks(folders map[string]objectSet) {
	c.rollbacks = nil
	for _, x := range c.r.currentRecord().all(foundRollback, inFolder) {
		c.rollbacks = append(c.rollbacks, rollback{x, folders[x.Subfolder]})
	}
}

func (c *copier) isComparisonDue() bool {
	return len(c.rollbacks) > 0 && c.durable().lastSegment >= c.rollbacks[0].Copied &&
		!time.Now().Before(c.retryComparison)
}

// startComparison compares the next rollback in the background, and ends its finding if no write was lost.
func (c *copier) startComparison(ctx context.Context) {
	next := c.rollbacks[0]
	c.start(func() func() {
		isEqual, err := c.hasSameChanges(ctx, next)
		var defect *FileError
		isDamaged := errors.As(err, &defect) && !defect.isReadError
		if err != nil && !errors.Is(err, app.ErrTooOld) && !isDamaged {
			c.log.Info("the folder cannot be compared with the old subfolder yet", "old", next.Subfolder, "error", err)
			return func() { c.retryComparison = time.Now().Add(time.Minute) }
		}
		c.log.Info("the folder's changes were compared with the old subfolder", "old", next.Subfolder, "equal", isEqual)
		if isEqual {
			_ = c.r.amend(func(v *inventory) { // the next survey reports a failure
				v.drop(func(x finding) bool { return x == next.finding })
			})
		}
		return func() { c.rollbacks = c.rollbacks[1:] }
	})
}

// hasSameChanges reports whether the old subfolder has segments for all its time since the rollback, and the folder has
// the changes of each.
func (c *copier) hasSameChanges(ctx context.Context, x rollback) (bool, error) {
	f, err := c.r.openOwn()
	if err != nil {
		return false, err
	}
	reached := x.After
	for _, s := range x.objects.catalog().segments {
		if s.through <= x.After {
			continue
		}
		if s.after > reached {
			return false, nil
		}
		if isEqual, err := c.hasSameSegment(ctx, f, s, x.objects[s][0]); !isEqual {
			return false, err
		}
		reached = max(reached, s.through)
	}
	return reached >= x.Copied, nil
}

// hasSameSegment reports whether the folder has the changes of the segment s in the object o, which may or may not be
// exact. An inexact first line is about as much longer as a small row, so its size could pass for that of an exact
// segment with a lost write. It therefore counts only if the job would write such a line too.
func (c *copier) hasSameSegment(ctx context.Context, f *folder, s entry, o Object) (bool, error) {
	_, compared := c.r.divide()
	feeds, err := f.feedsAt(ctx, s.through)
	if err != nil {
		return false, err
	}
	isEqual, _, err := c.matches(ctx, o, func(w io.Writer) error {
		return c.r.encodeAgain(ctx, f, s, compared, beginSegment(w, c.r.job, s, nil, feeds...))
	})
	if isEqual || err != nil || compared == nil {
		return isEqual, err
	}
	isEqual, isRead, err := c.matches(ctx, o, func(w io.Writer) error {
		return c.r.encodeAgain(ctx, f, s, compared, beginSegment(w, c.r.job, s, compared, feeds...))
	})
	if !isEqual || isRead {
		return isEqual, err
	}
	isUnchanged, err := c.r.provesUnchanged(ctx, compared.keys, s)
	return !isUnchanged && err == nil, err
}

// encodeAgain writes the rows that a segment with the bounds of s would have. It takes the watched changes from the
// folder, and the compared keys from the source, since the folder has them only as of other times.
func (r *runner) encodeAgain(
	ctx context.Context, f *folder, s entry, compared *comparison, rows *dumpfile.ChangeWriter,
) error {
	add := func(c Change) error {
		if compared != nil && compared.keys.Contains(c.Key) {
			return nil
		}
		return rows.Add(&app.Change{Key: c.Key, Value: c.Value, Deleted: c.Deleted, CommitTS: c.CommitTS})
	}
	for _, own := range f.segments {
		if !own.overlaps(s) {
			continue
		}
		if err := f.visitSegment(ctx, own, ChangesOptions{Since: s.after, Until: s.through}, add); err != nil {
			return err
		}
	}
	if compared != nil {
		if err := r.compareSnapshots(ctx, compared.keys, s, rows); err != nil {
			return err
		}
	}
	return rows.End()
}

// matches reports whether an object has the text that write produces. If the object is encrypted, or the job may not
// read it, the size decides, and isRead is false. That size differs if another version of Go has compressed the object.
func (c *copier) matches(ctx context.Context, o Object, write func(io.Writer) error) (isEqual, isRead bool, err error) {
	if o.isEncrypted() {
		isEqual, err = c.matchesSize(o, write)
		return isEqual, false, err
	}
	own, stored := sha256.New(), sha256.New()
	if err := write(own); err != nil {
		return false, false, err
	}
	body, err := c.Store.Open(ctx, o.Name)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) {
		isEqual, err = c.matchesSize(o, write)
		return isEqual, false, err
	} else if err != nil {
		return false, false, err
	}
	defer body.Close()
	source := &errorRecorder{Reader: body}
	text, err := gzip.NewReader(source)
	if err == nil {
		_, err = io.Copy(stored, text)
	}
	return err == nil && bytes.Equal(own.Sum(nil), stored.Sum(nil)), true, source.err // a damaged object differs
}

// matchesSize reports whether an object has the size that its text has in either form of a segment.
func (c *copier) matchesSize(o Object, write func(io.Writer) error) (bool, error) {
	if o.isEncrypted() && c.Encrypt == nil {
		return false, nil
	}
	for _, zip := range []func(io.Writer, func(io.Writer) error) error{c.r.newCompressor().compress, compress} {
		object := countingWriter{w: io.Discard}
		file, finish := io.Writer(&object), func() error { return nil }
		if o.isEncrypted() {
			plain, err := c.Encrypt(&object)
			if err != nil {
				return false, err
			}
			file, finish = plain, plain.Close
		}
		if err := errors.Join(zip(file, write), finish()); err != nil || object.size == o.Size {
			return err == nil, err
		}
	}
	return false, nil
}
