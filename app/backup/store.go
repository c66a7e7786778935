package backup

import (
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/tikvx/tikvx/internal/errscope"
)

// Store is object storage for the copies of backups, such as a prefix of an S3 bucket. Each job has the objects whose
// names begin with the name of its subfolder and a slash; see [Copy.Folder].
//
// The methods must be safe for concurrent use, and must fail rather than wait without end. An error that matches
// [io/fs.ErrPermission] is a refusal, which waiting does not cure. Errors are logged, so they must contain no secrets.
type Store interface {
	// Put creates an object, which must appear whole or not at all, also if reading content fails. size is the
	// approximate length of content. If the object exists, Put may fail or replace it.
	Put(ctx context.Context, name string, content io.Reader, size int64) error
	// Open reads an object. Only for an absent object does the error match [io/fs.ErrNotExist].
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	// List returns all objects whose names begin with prefix, in any order.
	List(ctx context.Context, prefix string) ([]Object, error)
	// Delete removes an object. An absent one is no error.
	Delete(ctx context.Context, name string) error
}

// Object describes an object of a [Store].
type Object struct {
	// Name is the object's whole name in the store.
	Name string
	// Size is its length in bytes. An object that is shorter than its file counts as damaged. A store that does
	// not know sizes leaves all of them 0; a short object is then found only when it is read.
	Size int64
	// Modified is when it was written, on the store's clock. An object without that time is never deleted.
	Modified time.Time
	// Archived is set if its storage class keeps Open from reading it, as for an object of S3's classes GLACIER and
	// DEEP_ARCHIVE that has not been restored.
	Archived bool
}

// CopyOptions make [Run] copy its folder to a store. The copy is at every instant a valid, shorter backup, which
// [OpenCopies] reads.
//
// The store never delays the folder or its retention. Its failures are retried, and logged each minute. They end Run
// only until the folder has recorded a first upload to this store: then a failed listing, a refused upload,
// [ErrEncrypted] and a backup's files at the store's top level do.
//
// An object that the hourly listing shows as too short or archived is not replaced. Run warns, and takes a base if none
// follows that object. It records the object as damaged only if it is shorter than its verified file, or has shrunk.
//
// If the copy has segments beyond the folder's position, as after the host has returned to a disk snapshot, Run warns
// and leaves them alone. It takes a base, and copies from there on to a new subfolder, which it records in the folder.
// Exports of the lost time from the folder fail with [ErrMismatch], unless Run finds its changes equal to the copy's.
type CopyOptions struct {
	// Store gets the copy.
	Store Store
	// Name identifies the store in the log and in the folder, as a URL does.
	Name string
	// Keep is the age up to which the copy's moments stay restorable; 0 deletes nothing. An object is deleted only when
	// Keep has passed both on PD's clock and on the store's, and its file is gone from the folder. Two bases always stay.
	Keep time.Duration
	// Encrypt, if not nil, returns a writer that encrypts a base or a segment into w. Such objects get the suffix ".age".
	// The output must be at least as long as the input. Two calls may overlap.
	Encrypt func(w io.Writer) (io.WriteCloser, error)
	// Recipients name the public keys of Encrypt in the notes of bases, which are not encrypted. If they are native
	// keys of age, Run warns of an object that is shorter than the output of age, and [Inspect] reports such a base.
	Recipients []string
}

// The errors of copies, for use with errors.Is.
var (
	// ErrStore means that a call of the [Store], or a download to a temporary file, has failed.
	ErrStore = errscope.New("the copy is not accessible")
	// ErrEncrypted means that [CopyOptions].Encrypt is nil, although the job's copy is encrypted. A job without a copy
	// gets it if that of any other job in the store is encrypted.
	ErrEncrypted = errscope.New("the bucket contains an encrypted backup, so uploads must be encrypted")
	// ErrKey means that an object is encrypted, and [ReadOptions].Decrypt is nil or lacks its key. The error names
	// the object.
	ErrKey = errscope.New("the key of the encrypted copy is missing")
)

// isCopyFailure reports whether err says nothing about a file of a copy, so that a reader must not skip the file.
func isCopyFailure(err error) bool { return errors.Is(err, ErrStore) || errors.Is(err, ErrKey) }

const encryptedSuffix = ".age"

// objectSet has the objects of one job, by the files that they hold. A file has two objects if one writer has
// encrypted it, and another has not.
type objectSet map[entry][]Object

// groupObjects returns the files of backups in a listing, by their folders. The top level is the folder "".
func groupObjects(list []Object) map[string]objectSet {
	folders := map[string]objectSet{}
	for _, o := range list {
		folder, name, isNested := strings.Cut(o.Name, "/")
		if !isNested {
			folder, name = "", o.Name
		}
		e, ok := parseName(strings.TrimSuffix(name, encryptedSuffix))
		if !ok || isNested && !isID(folder) {
			continue
		}
		if folders[folder] == nil {
			folders[folder] = objectSet{}
		}
		folders[folder][e] = append(folders[folder][e], o)
	}
	return folders
}

func (o Object) isEncrypted() bool { return strings.HasSuffix(o.Name, encryptedSuffix) }

func (s objectSet) catalog() catalog {
	entries := make([]entry, 0, len(s))
	for e := range s {
		entries = append(entries, e)
	}
	return newCatalog(entries)
}

// count returns the numbers of encrypted and of plain bases and segments.
func (s objectSet) count() (encrypted, plain int) {
	for e, objects := range s {
		for _, o := range objects {
			if o.isEncrypted() {
				encrypted++
			} else if e.kind == baseKind || e.kind == segmentKind {
				plain++
			}
		}
	}
	return encrypted, plain
}
