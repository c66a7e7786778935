package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"

	"github.com/tikvx/tikvx/app"
)

// This file uploads one file. The upload of a base changes no field of the copier, so the background task can make it.

// upload copies a file to the store. A defect of the file is a [*FileError].
func (c *copier) upload(ctx context.Context, e entry) (Object, error) {
	o := Object{Name: c.subfolder.name + "/" + e.name()}
	var err error
	switch e.kind {
	case markerKind:
		err = c.put(ctx, &o, bytes.NewReader(nil), 0)
	case noteKind:
		err = c.uploadNote(ctx, e, &o)
	case baseKind, segmentKind:
		if c.Encrypt != nil {
			o.Name += encryptedSuffix
		}
		err = c.uploadVerified(ctx, e, &o)
	}
	return o, err
}

// put creates the object o, and sets its size. After an error it looks whether the object exists, since the store's
// reply may have been lost, or a run on a copy of the folder may have uploaded it. o is then as the store lists it.
func (c *copier) put(ctx context.Context, o *Object, content io.Reader, size int64) error {
	sent := countingWriter{w: io.Discard}
	if o.isEncrypted() {
		content = io.TeeReader(content, &sent)
	}
	err := c.Store.Put(ctx, o.Name, content, size)
	if err == nil {
		o.Size = max(size, sent.size)
		return nil
	}
	list, listErr := listObjects(ctx, c.Store, o.Name)
	if i := slices.IndexFunc(list, func(listed Object) bool { return listed.Name == o.Name }); listErr == nil && i >= 0 {
		*o = list[i]
		return nil
	}
	return storeError(ctx, err)
}

// reader returns a reader of the run's files in dir, without a listing.
func (r *runner) reader(dir fs.FS) *folder {
	f := &folder{dir: dir, identity: r.identity, inexact: map[entry]app.KeyRange{}, log: r.log}
	f.workers.Limit = r.parallel()
	return f
}

// uploadNote uploads a base's note, with the base's verified size and the recipients. If the folder lacks a valid note,
// it makes one from the base.
func (c *copier) uploadNote(ctx context.Context, e entry, o *Object) error {
	f := c.r.reader(c.r.disk)
	n, err := f.readNote(e.through)
	if err != nil {
		if err := f.check(ctx, baseAt(e.through), false); err != nil {
			return err
		}
		n.settings, n.written, n.mismatch, n.unchecked = c.settings, c.r.clock(), len(f.markers) > 0, len(f.unchecked) > 0
	}
	n.size = c.verifiedSize(ctx, baseAt(e.through))
	recipients, _ := json.Marshal(append([]string{}, c.Recipients...)) // strings have an encoding
	text := f.encode(fmt.Appendf(n.members(), `,"recipients":%s`, recipients)...)
	return c.put(ctx, o, bytes.NewReader(text), int64(len(text)))
}

// uploadVerified checks the job and the checksum of a base or a segment, and uploads it. It opens the file only once,
// so it uploads what it has checked, even if the folder is replaced meanwhile.
func (c *copier) uploadVerified(ctx context.Context, e entry, o *Object) error {
	unreadable := func(err error) error { return &FileError{Name: e.name(), Err: err, entry: e, isReadError: true} }
	file, err := c.r.disk.Open(e.name())
	if err != nil {
		return unreadable(err)
	}
	defer file.Close()
	if err := c.r.reader(borrowedFile{file}).check(ctx, e, true); err != nil {
		return err
	}
	info, err := file.Stat()
	if err != nil {
		return unreadable(err)
	}
	at, ok := file.(io.ReaderAt)
	if !ok {
		return unreadable(errors.ErrUnsupported)
	}
	content := io.NewSectionReader(at, 0, info.Size())
	if c.Encrypt == nil {
		return c.put(ctx, o, content, info.Size())
	}
	encrypted, w := io.Pipe()
	var encrypting sync.WaitGroup
	defer encrypting.Wait()
	defer encrypted.Close()
	encrypting.Go(func() { w.CloseWithError(c.encrypt(w, content)) })
	return c.put(ctx, o, encrypted, info.Size())
}

func (c *copier) encrypt(w io.Writer, content io.Reader) error {
	plain, err := c.Encrypt(w)
	if err != nil {
		return err
	}
	if _, err := io.Copy(plain, content); err != nil {
		return err
	}
	return plain.Close()
}

// borrowedFile is a file system that returns one open file for any name, and leaves closing it to its owner.
type borrowedFile struct{ fs.File }

// Open implements [fs.FS].
func (f borrowedFile) Open(string) (fs.File, error) { return f, nil }

// Close implements [fs.File].
func (borrowedFile) Close() error { return nil }
