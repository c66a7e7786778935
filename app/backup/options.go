package backup

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/callerr"
	"github.com/tikvx/tikvx/app/internal/lifetime"
	"github.com/tikvx/tikvx/app/internal/rangeread"
	"github.com/tikvx/tikvx/ports"
)

// The defaults of [Options]. DefaultDumpEvery is the interval between bases, as for the flag --base-every.
const (
	DefaultEvery     = 30 * time.Second
	DefaultDumpEvery = 24 * time.Hour
	DefaultKeep      = 7 * 24 * time.Hour
	DefaultMaxLag    = 24 * time.Hour
)

// Options configure [Run]. The zero value backs up all transactional keys of the client's keyspace, or of the cluster.
// All options but Range may change from one run to the next.
type Options struct {
	// Range is the key range to back up.
	Range app.KeyRange
	// Every is the interval between segments. If the cluster is lost, the backup lacks at most about that much time.
	Every time.Duration
	// DumpEvery is the interval between dumps of the whole range. Flags, metrics and the manual call such a dump a base,
	// and this option --base-every.
	DumpEvery time.Duration
	// Keep is the age up to which moments stay restorable. Files are deleted only when it has passed both on PD's clock
	// and on the local one. 0 selects the value that the folder has recorded, and DefaultKeep for a new backup. If an
	// existing folder has none, 0 selects DefaultKeep or the age of its second-oldest base, whichever is larger.
	Keep time.Duration
	// MaxLag is the age of the position at which the GC barrier expires. A backup that does not advance for longer gets
	// a gap, rather than blocking GC until the source's disks are full. MaxLag must be at least twice Every, and longer
	// than a base's dump takes. 0 selects DefaultMaxLag, but does not shorten the barrier that an earlier run has left.
	MaxLag time.Duration
	// Buffer is the [app.WatchBuffer] of each watch, in bytes; the default is [app.DefaultWatchBuffer]. A backlog for
	// which TempDir has no room is read once for each full buffer. A commit that exceeds the buffer is found by comparing
	// two snapshots of the whole range.
	Buffer int
	// Existing makes Run fail with [ErrNoBackup] instead of beginning a new backup, as on a bare mount point.
	Existing bool
	// Copy, if not nil, also copies the folder to object storage.
	Copy *CopyOptions
	// TempDir is the directory for sorting changes when a base is checked, for a large backlog, and for the regions that a
	// base reads ahead. The default is [os.TempDir].
	TempDir string
	// Logger, if not nil, gets a record for each start, base, deletion and stop, and at level Debug for each segment. It
	// gets warnings for failures that are retried, gaps, mismatches, missing files, raw keys, a second writer, collectors
	// that ignore barriers, and each minute in which an overdue position has not advanced. Records contain no keys or
	// values. A handler that blocks loses records, as with [app.WithLogger].
	Logger *slog.Logger
	// OnProgress, if not nil, is called once the folder is open, after each published file, and after uploads. Calls do
	// not overlap, may come from any goroutine, and must return quickly.
	OnProgress func(Progress)
	// Parallel is the number of regions that a base reads concurrently, at most 64. The default is 8. It also limits the
	// goroutines that compress a base or a segment, and those that inflate or parse one for a check, so a low value
	// spares the host.
	Parallel int
}

// Progress is the state of a running backup.
type Progress struct {
	// Job is the backup's ID, and Barrier the name of its GC barrier.
	Job, Barrier string
	// Position is the newest timestamp that the folder's files restore. It is 0 until the first base is published. If
	// files are removed, it falls back until the next base.
	Position ports.Timestamp
	// LastDump is the timestamp of the newest dump, or 0. Flags, metrics and the manual call such a dump a base.
	LastDump ports.Timestamp
	// Segments, Dumps (bases) and Changes count what this call of Run has published, and Bytes is the size of those files.
	Segments, Dumps, Changes, Bytes int64
	// Gaps and Mismatches count the gaps and mismatches that this call of Run has found.
	Gaps, Mismatches int64
	// FolderGaps and FolderMismatches are the numbers of gaps and of intervals with a mismatch that the folder has now,
	// including those of earlier runs. A file that a run has found damaged counts as a gap.
	FolderGaps, FolderMismatches int64
	// CopyPosition is the copy's position, and CopyLastDump the timestamp of its newest base, by the store's hourly
	// listing and the uploads that it has acknowledged since. They are 0 before the first listing.
	CopyPosition, CopyLastDump ports.Timestamp
	// CopyGaps is the number of the copy's gaps that end within Keep of its position, or that any run has left
	// within that time.
	CopyGaps int64
}

// InspectOptions configure [Inspect].
type InspectOptions struct {
	// Verify reads every base and segment to its end, and checks it. Otherwise only names and first lines are checked,
	// and all of a folder's newest file if that is a segment.
	//
	// If [Run] could not compare a base with the files before it, because one was damaged or missing, Verify also makes
	// that comparison, sorting in [os.TempDir]. It compares overlapping segments too.
	Verify bool
}

// ExportOptions configure [Export]. The zero value exports the backup's whole range at its position.
type ExportOptions struct {
	// At is the moment to export; 0 selects the position.
	At ports.Timestamp
	// WholeMillisecond states that At stands for a time, which is less precise than a timestamp. If At itself cannot be
	// restored exactly, the export is then at the end of a file within the same millisecond, if there is one.
	WholeMillisecond bool
	// Range, unless it is the zero value, selects a part of the backup's range. A range that exceeds the backup's causes
	// [app.ErrMisuse].
	Range app.KeyRange
	// AcceptMismatch exports a moment that would fail with [ErrMismatch]. The result may lack changes.
	AcceptMismatch bool
	// AcceptEarlier exports a moment that would fail with [ErrInexact], as of the start of its segment.
	AcceptEarlier bool
	// WithoutHistory names files, as [ErrDiverged] does. The export ignores the histories that they belong to.
	WithoutHistory []string
	// Gzip compresses the output.
	Gzip bool
	// TempDir is the directory for sorting the changes, which are encrypted there. The default is [os.TempDir].
	TempDir string
	// Logger, if not nil, gets each panic from which the export has recovered.
	Logger *slog.Logger
	// Confirm, if not nil, is called once before any base or segment is read. Its error ends the export.
	Confirm func(ExportPlan) error
	// OnProgress, if not nil, is called after each piece that is downloaded or written. Calls do not overlap, may come
	// from any goroutine, and must return quickly.
	OnProgress func(ExportProgress)
	// OnEarlier, if not nil, is called at the end of an export whose moment was rounded down, or which fails with
	// [ErrInexact]. It gets the parts of the range, if any, whose export at At would be exact.
	OnEarlier func(exact []app.KeyRange)
	// OnDamaged, if not nil, is called at the end of a successful export, once for each damaged or unreadable file that
	// the export has found and avoided, such as a base in whose place it has used an older one.
	OnDamaged func(*FileError)
}

// withDefaults returns the options with their defaults, or the error for an invalid option. The default of Keep
// depends on the folder.
func (o Options) withDefaults() (Options, error) {
	const op = "backup"
	o.Every, o.DumpEvery = cmp.Or(o.Every, DefaultEvery), cmp.Or(o.DumpEvery, DefaultDumpEvery)
	o.MaxLag = cmp.Or(o.MaxLag, DefaultMaxLag)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	switch {
	case o.Range.Empty():
		return o, callerr.Misuse(op, "range", "empty; its end must be after its start")
	case o.Every < 0:
		return o, callerr.Misuse(op, "Every", "must not be negative")
	case o.DumpEvery < 0:
		return o, callerr.Misuse(op, "DumpEvery", "must not be negative")
	case lifetime.Problem(o.Keep) != "":
		return o, callerr.Misuse(op, "Keep", lifetime.Problem(o.Keep))
	case o.Copy != nil && lifetime.Problem(o.Copy.Keep) != "":
		return o, callerr.Misuse(op, "Copy.Keep", lifetime.Problem(o.Copy.Keep))
	case lifetime.Problem(o.MaxLag) != "":
		return o, callerr.Misuse(op, "MaxLag", lifetime.Problem(o.MaxLag))
	case o.Buffer != 0 && o.Buffer < 1<<20:
		return o, callerr.Misuse(op, "Buffer", "must be at least 1 MiB")
	case o.Parallel < 0 || o.Parallel > rangeread.MaxReaders:
		return o, callerr.Misuse(op, "Parallel", "must be between 1 and 64")
	case o.MaxLag/2 < o.Every:
		return o, callerr.Misuse(op, "MaxLag", "must be at least twice the interval between segments")
	}
	return o, nil
}
