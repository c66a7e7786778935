package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx/app/internal/callerr"
	"github.com/tikvx/tikvx/internal/tempfile"
	"github.com/tikvx/tikvx/ports"
)

// ReadOptions configure [OpenCopies].
type ReadOptions struct {
	// Decrypt reverses [CopyOptions].Encrypt. If it lacks the object's key, its error must match [ErrKey]; any other error
	// means that the object is damaged. Calls may overlap. Without it, only notes and plain objects can be read.
	Decrypt func(io.Reader) (io.Reader, error)
	// TempDir is the directory for downloads, which are encrypted there. The default is [os.TempDir].
	TempDir string
}

// Copy is the copy of one job in a [Store], as of one listing. Pass it to [Inspect], [Export], [ExportToFile],
// [OpenExport] or [Changes] in place of a folder, and close it afterwards. It is not safe for concurrent use.
//
// These functions download only the files that they need, 16 at a time, and fail with [ErrStore] or [ErrKey] if they
// cannot. Without [InspectOptions].Verify, Inspect uses only the listing and the notes, and so needs no key and finds
// no inexact spans. A note that cannot be read fails only the readers whose base is not newer than that note. If no
// other note confirms the newest one, readers compare it with the first line of the newest base, if that is readable.
type Copy struct {
	ctx     context.Context
	store   Store
	opts    ReadOptions
	folder  string
	objects objectSet
	// records has the revisions of the record of defects. revision is the newest one, or 0; metadata has its content too.
	records  map[ports.Timestamp]Object
	revision ports.Timestamp
	// metadata has the content of the notes by their names, and that of backup.json if another tool has uploaded it.
	metadata map[string][]byte
	// unreadable has the store's errors for those of these files that could not be read.
	unreadable map[string]error
	// expected lists the files that are about to be read, in order. downloads has those that are on the local disk.
	expected  []entry
	downloads map[entry]*tempfile.File
	// lastBase is the base that was opened last. Its download is kept, since an export reads it twice.
	lastBase entry
	// meter is nil except during an export.
	meter *exportMeter
}

// OpenCopies lists a store, reads the notes, and returns the copy of each job, ordered by their newest timestamps. The
// store may also be the folder of one job. ctx also applies to all later reads of the copies.
//
// If there are several, let a person choose: the last one may be that of an empty cluster, which has replaced a lost
// one.
func OpenCopies(ctx context.Context, store Store, opts ReadOptions) ([]*Copy, error) {
	const op = "open copies"
	if ctx == nil || store == nil {
		return nil, callerr.Misuse(op, "argument", "the context and the store must not be nil")
	}
	list, err := listObjects(ctx, store, "")
	if err != nil {
		return nil, wrap(op, storeError(ctx, err))
	}
	folders := groupObjects(list)
	var copies []*Copy
	for _, folder := range slices.Sorted(maps.Keys(folders)) {
		c := &Copy{ctx: ctx, store: store, opts: opts, folder: folder, objects: folders[folder]}
		c.records, c.revision = recordsIn(list, folder)
		hasIdentity := slices.ContainsFunc(list, func(o Object) bool { return o.Name == path.Join(folder, identityName) })
		if err := c.readMetadata(hasIdentity); err != nil {
			return nil, wrap(op, err)
		}
		copies = append(copies, c)
	}
	slices.SortStableFunc(copies, func(a, b *Copy) int { return cmp.Compare(a.newest(), b.newest()) })
	if err := checkAccess(copies); err != nil {
		return nil, wrap(op, err)
	}
	return copies, nil
}

func (c *Copy) newest() (ts ports.Timestamp) {
	for e := range c.objects {
		ts = max(ts, e.through)
	}
	return ts
}

func (c *Copy) readMetadata(hasIdentity bool) error {
	var names []string
	if hasIdentity {
		names = append(names, identityName)
	}
	for _, e := range c.objects.catalog().notes {
		names = append(names, e.name())
	}
	if c.revision != 0 {
		names = append(names, recordName(c.revision))
	}
	texts, errs := make([][]byte, len(names)), make([]error, len(names))
	err := inParallel(c.ctx, len(names), func(ctx context.Context, i int) error {
		texts[i], errs[i] = c.readText(ctx, names[i])
		return ctx.Err()
	})
	if err != nil {
		return storeError(c.ctx, err)
	}
	c.metadata, c.unreadable = map[string][]byte{}, map[string]error{}
	for i, name := range names {
		if errs[i] == nil {
			c.metadata[name] = texts[i]
		} else if !errors.Is(errs[i], fs.ErrNotExist) { // otherwise it has expired since the listing
			c.unreadable[name] = storeError(c.ctx, errs[i])
		}
	}
	return nil
}

func (c *Copy) readText(ctx context.Context, name string) ([]byte, error) {
	body, err := c.store.Open(ctx, path.Join(c.folder, name))
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return io.ReadAll(io.LimitReader(body, maxHeadLine))
}

// checkAccess returns the store's error for a note if the store has failed for all of them.
func checkAccess(copies []*Copy) (err error) {
	for _, c := range copies {
		if len(c.metadata) > 0 {
			return nil
		}
		for _, name := range slices.Sorted(maps.Keys(c.unreadable)) {
			err = c.unreadable[name]
		}
	}
	return err
}

// Folder returns the name of the copy's folder in the store: the job's ID, or another ID if the job has moved to a new
// subfolder (see [CopyOptions]). It is "" if the store is that folder.
func (c *Copy) Folder() string { return c.folder }

// ReadDir implements [fs.ReadDirFS]. The names lack the suffix ".age", and the sizes are those of the objects.
func (c *Copy) ReadDir(name string) ([]fs.DirEntry, error) {
	if name != "." {
		return nil, &fs.PathError{Op: "readdir", Path: name, Err: fs.ErrNotExist}
	}
	list := make([]fs.DirEntry, 0, len(c.objects))
	for e, objects := range c.objects {
		list = append(list, fs.FileInfoToDirEntry(&objectFile{name: e.name(), object: objects[0]}))
	}
	for revision, o := range c.records {
		list = append(list, fs.FileInfoToDirEntry(&objectFile{name: recordName(revision), object: o}))
	}
	slices.SortFunc(list, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return list, nil
}

// Open implements [fs.FS] for the files of the backup. It returns their decrypted content, which can be read until the
// next call of Open.
func (c *Copy) Open(name string) (fs.File, error) {
	if text, ok := c.metadata[name]; ok {
		return &objectFile{bytes.NewReader(text), name, Object{Size: int64(len(text))}}, nil
	}
	if err := c.unreadable[name]; err != nil {
		return nil, err
	}
	if o, isRecord := c.records[parseRecordName(name)]; isRecord {
		text, err := c.readText(c.ctx, name)
		if err != nil {
			return nil, storeError(c.ctx, err)
		}
		return &objectFile{bytes.NewReader(text), name, o}, nil
	}
	e, ok := parseName(name)
	if !ok || e.kind == noteKind || c.objects[e] == nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
	content, err := c.read(e)
	if err != nil {
		return nil, err
	}
	return &objectFile{content, name, c.objects[e][0]}, nil
}

// objectFile is a file of a [Copy], and its description.
type objectFile struct {
	io.Reader
	name   string
	object Object
}

// Stat implements [fs.File].
func (f *objectFile) Stat() (fs.FileInfo, error) { return f, nil }

// Close implements [fs.File].
func (*objectFile) Close() error { return nil }

// Name implements [fs.FileInfo].
func (f *objectFile) Name() string { return f.name }

// Size implements [fs.FileInfo].
func (f *objectFile) Size() int64 { return max(f.object.Size, 0) }

// Mode implements [fs.FileInfo].
func (*objectFile) Mode() fs.FileMode { return 0o400 }

// ModTime implements [fs.FileInfo].
func (f *objectFile) ModTime() time.Time { return f.object.Modified }

// IsDir implements [fs.FileInfo].
func (*objectFile) IsDir() bool { return false }

// Sys implements [fs.FileInfo].
func (*objectFile) Sys() any { return nil }

// openReadable is openFolder for readers. Unlike Run, they accept the newest valid note in place of backup.json. In a
// [Copy], notes also stand in for the first lines of their bases.
func openReadable(dir fs.FS) (*folder, error) {
	f, err := openFolder(dir)
	if errors.Is(err, ErrNoBackup) || isCopyFailure(err) {
		list, _ := fs.ReadDir(dir, ".") // after an error, err stays
		for _, item := range slices.Backward(list) {
			if e, ok := parseName(item.Name()); ok && e.kind == noteKind && err != nil {
				f, err = openFolder(notedFolder{dir, item.Name()})
				if defect, ok := errors.AsType[*FileError](err); ok {
					defect.Name = item.Name()
				}
			}
		}
	}
	if err != nil {
		return nil, err
	}
	f.copy, _ = dir.(*Copy)
	if err := f.checkIdentity(); err != nil {
		return nil, err
	}
	f.findKeyspaceName()
	f.contested = f.overlapping()
	if f.copy != nil {
		f.useNotes()
	}
	f.loadRecord()
	return f, nil
}

// notedFolder is a folder in which a note stands in for backup.json.
type notedFolder struct {
	fs.FS
	note string
}

// Open implements [fs.FS].
func (d notedFolder) Open(name string) (fs.File, error) {
	if name == identityName {
		name = d.note
	}
	return d.FS.Open(name)
}

// ReadDir implements [fs.ReadDirFS].
func (d notedFolder) ReadDir(name string) ([]fs.DirEntry, error) { return fs.ReadDir(d.FS, name) }

// useNotes takes from the notes what the first lines of the bases would say.
func (f *folder) useNotes() {
	for _, e := range f.notes {
		base := baseAt(e.through)
		n, err := f.readNote(e.through)
		if err == nil || isCopyFailure(err) { // requireNotes reports the failure to the readers that need the note
			f.noted = append(f.noted, base)
		}
		if marker := markerAt(e.through); n.mismatch && !slices.Contains(f.markers, marker) {
			f.markers = append(f.markers, marker)
		}
		if n.unchecked && slices.Contains(f.bases, base) {
			f.unchecked = append(f.unchecked, base)
		}
	}
}

// expect announces that files are about to be read in this order, so that a [Copy] can download several at a time.
func (f *folder) expect(files []entry) {
	if f.copy != nil {
		f.copy.expected = files
	}
}
