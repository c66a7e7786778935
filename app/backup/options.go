package backup

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/rangeread"
	"github.com/tikvx/tikvx/ports"
)

// The defaults of [Options].
const (
	DefaultEvery     = 30 * time.Second
	DefaultDumpEvery = 24 * time.Hour
	DefaultKeep      = 7 * 24 * time.Hour
	DefaultMaxLag    = 24 * time.Hour
)

// Options configure [Run]. The zero value backs up all transactional keys of the client's keyspace, or of the cluster.
// All options but Range may change from one run to the next. Ages are measured on PD's clock.
type Options struct {
	// Range is the key range to back up.
	Range app.KeyRange
	// Every is the interval between segments. If the cluster is lost, the backup lacks at most about that much time.
	Every time.Duration
	// DumpEvery is the interval between bases. A base is a dump of the whole range.
	DumpEvery time.Duration
	// Keep is the age up to which moments stay restorable.
	Keep time.Duration
	// MaxLag is the age of the position at which the GC barrier expires. A backup that does not advance for longer gets
	// a gap, rather than blocking GC until the source's disks are full. MaxLag must be at least twice Every, and longer
	// than a base takes.
	MaxLag time.Duration
	// TempDir is the directory for sorting changes when a base is checked. The default is [os.TempDir].
	TempDir string
	// Logger, if not nil, gets a record for each start, base and stop, and at level Debug for each segment. It gets
	// warnings for failures that are retried, gaps, mismatches, collectors that ignore barriers, and each minute in which
	// an overdue position has not advanced. Records contain no keys or values.
	Logger *slog.Logger
	// OnProgress, if not nil, is called once the folder is open, and after each published file. Calls do not overlap, may
	// come from any goroutine, and must return quickly.
	OnProgress func(Progress)
}

// Progress is the state of a running backup.
type Progress struct {
	// Job is the backup's ID, and Barrier the name of its GC barrier.
	Job, Barrier string
	// Position is the newest restorable timestamp. It is 0 until the first base is published.
	Position ports.Timestamp
	// LastDump is the timestamp of the newest base, or 0.
	LastDump ports.Timestamp
	// Segments, Dumps and Changes count what this call of Run has published, and Bytes is the size of those files.
	Segments, Dumps, Changes, Bytes int64
	// Gaps and Mismatches count the gaps and mismatches that this call of Run has found.
	Gaps, Mismatches int64
}

// InspectOptions configure [Inspect].
type InspectOptions struct {
	// Verify reads every base and segment to its end, and checks it. Otherwise only names and first lines are checked.
	// If [Run] could not compare a base with the files before it, because one was damaged or missing, Verify also makes
	// that comparison, sorting in [os.TempDir].
	Verify bool
}

// ExportOptions configure [Export]. The zero value exports the backup's whole range at its position.
type ExportOptions struct {
	// At is the moment to export; 0 selects the position.
	At ports.Timestamp
	// Range, unless it is the zero value, selects a part of the backup's range. A range that exceeds the backup's causes
	// [app.ErrMisuse].
	Range app.KeyRange
	// AcceptMismatch exports a moment that would fail with [ErrMismatch]. The result may lack changes.
	AcceptMismatch bool
	// Gzip compresses the output.
	Gzip bool
	// TempDir is the directory for sorting more than 32 MiB of changes. The default is [os.TempDir].
	TempDir string
}

// withDefaults returns the options with their defaults, or the error for an invalid option.
func (o Options) withDefaults() (Options, error) {
	const op = "backup"
	o.Every, o.DumpEvery = cmp.Or(o.Every, DefaultEvery), cmp.Or(o.DumpEvery, DefaultDumpEvery)
	o.Keep, o.MaxLag = cmp.Or(o.Keep, DefaultKeep), cmp.Or(o.MaxLag, DefaultMaxLag)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	switch {
	case o.Range.Empty():
		return o, rangeread.Misuse(op, "range", "empty")
	case o.Every < 0:
		return o, rangeread.Misuse(op, "Every", "negative")
	case o.DumpEvery < 0:
		return o, rangeread.Misuse(op, "DumpEvery", "negative")
	case o.Keep < 0:
		return o, rangeread.Misuse(op, "Keep", "negative")
	case o.MaxLag/2 < o.Every:
		return o, rangeread.Misuse(op, "MaxLag", "less than twice the interval between segments")
	}
	return o, nil
}
