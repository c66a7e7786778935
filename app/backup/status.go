package backup

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/rangeread"
	"github.com/tikvx/tikvx/ports"
)

// Status describes a backup's folder.
type Status struct {
	// Job is the backup's random ID, and Barrier the name of its GC barrier.
	Job, Barrier string
	// Cluster is the source's cluster ID. Keyspace is its keyspace's ID, or [ports.NullKeyspace].
	Cluster  uint64
	Keyspace ports.KeyspaceID
	// Range is the key range that is backed up.
	Range app.KeyRange
	// Intervals are the restorable moments, in ascending order. Two intervals touch only if they differ in Mismatch.
	Intervals []Interval
	// Position is the end of the last interval, or 0 if there is none.
	Position ports.Timestamp
	// LastDump is the timestamp of the newest base that is not damaged, or 0.
	LastDump ports.Timestamp
	// Dumps and Segments are the numbers of bases and segments, and Bytes is their size.
	Dumps, Segments int
	Bytes           int64
	// Damaged lists the damaged files. Intervals omits the moments that need them. Consecutive missing files before a
	// later segment are listed once, under the name of a segment that would span the hole.
	Damaged []*FileError
}

// Interval is a span of restorable moments.
type Interval struct {
	// From and Through are the first and the last timestamp.
	From, Through ports.Timestamp
	// Mismatch is set if [Export] fails with [ErrMismatch] for these moments.
	Mismatch bool
}

// Inspect describes a backup. It needs no cluster and no lock. Damaged files are part of the status, not an error,
// unless backup.json is one of them.
func Inspect(ctx context.Context, dir fs.FS, opts InspectOptions) (Status, error) {
	if ctx == nil || dir == nil {
		return Status{}, rangeread.Misuse("inspect", "argument", "nil")
	}
	for attempt := 1; ; attempt++ {
		f, err := openFolder(dir)
		if err != nil {
			return Status{}, wrap("inspect", err)
		}
		s, err := f.inspect(ctx, opts.Verify)
		// Retry once if a file is absent: the listing can miss a file that is published meanwhile, and retention can
		// delete a file after it was listed.
		isAbsent := func(e *FileError) bool { return errors.Is(e, fs.ErrNotExist) }
		if err != nil || attempt == 2 || !slices.ContainsFunc(s.Damaged, isAbsent) {
			return s, wrap("inspect", err)
		}
	}
}

// inspect describes the folder, and removes damaged files from its catalog.
func (f *folder) inspect(ctx context.Context, verify bool) (Status, error) {
	s := Status{
		Job: f.job, Barrier: f.barrierName(), Cluster: f.cluster, Keyspace: f.keyspace, Range: f.keys,
		Dumps: len(f.bases), Segments: len(f.segments),
	}
	files, missing := f.inOrder(), f.missing()
	for _, e := range files {
		if info, err := fs.Stat(f.dir, e.name()); err == nil { // checkAll reports the error
			s.Bytes += info.Size()
		}
	}
	var err error
	if s.Damaged, err = f.checkAll(ctx, files, verify); err != nil {
		return Status{}, err
	}
	if verify {
		for _, base := range f.unchecked {
			if err := f.recheck(ctx, base, ""); err != nil {
				return Status{}, err
			}
		}
	}
	for _, e := range missing {
		s.Damaged = append(s.Damaged, &FileError{Name: e.name(), Err: fs.ErrNotExist})
	}
	for _, name := range f.misnamed {
		s.Damaged = append(s.Damaged, &FileError{Name: name, Err: errors.New("no file of a backup has such a name")})
	}
	if n := len(f.bases); n > 0 {
		s.LastDump = f.bases[n-1].through
	}
	s.Intervals = f.intervals()
	if n := len(s.Intervals); n > 0 {
		s.Position = s.Intervals[n-1].Through
	}
	return s, nil
}
