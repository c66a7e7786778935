package backup

import (
	"io/fs"
	"sync"
	"sync/atomic"
	"time"
)

// meterInterval is the least time between two lines of a stepMeter in the log.
const meterInterval = time.Minute

// stepMeter follows a step that reads the whole source or a whole base, through all attempts of that step. It is safe
// for concurrent use.
type stepMeter struct {
	runner  *runner
	message string
	// delaysPosition is set if the position cannot advance during the step. The step's progress then counts as that of
	// the backup. A step in the background must not hide that the position has stalled.
	delaysPosition bool

	mu sync.Mutex
	// furthest is the most work that any attempt has done.
	furthest int64
	// logged is the time of the last line, or else of the first report.
	logged time.Time
}

func (r *runner) newDumpMeter(delaysPosition bool) *stepMeter {
	return &stepMeter{runner: r, message: "reading a full snapshot", delaysPosition: delaysPosition}
}

func (r *runner) newCheckMeter(delaysPosition bool) *stepMeter {
	m := r.newDumpMeter(delaysPosition)
	m.message = "reading the backup's files for a comparison"
	return m
}

// report records the work of the current attempt, which attrs describe in the log. Only work beyond that of earlier
// attempts advances the backup, since a step that always fails at the same point is stuck.
func (m *stepMeter) report(work int64, attrs ...any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.runner
	if m.delaysPosition && work > m.furthest {
		m.furthest = work
		r.mu.Lock()
		r.advanced, r.failure = time.Now(), nil
		r.mu.Unlock()
	}
	if m.logged.IsZero() {
		m.logged = time.Now()
	}
	if time.Since(m.logged) >= meterInterval {
		m.logged = time.Now()
		r.log.Info(m.message, attrs...)
	}
}

// meteredFS reports the bytes that one attempt reads from a folder's files.
type meteredFS struct {
	fs.FS
	meter *stepMeter
	read  atomic.Int64
}

// Open implements [fs.FS].
func (d *meteredFS) Open(name string) (fs.File, error) {
	file, err := d.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return meteredFile{file, d}, nil
}

// ReadDir implements [fs.ReadDirFS].
func (d *meteredFS) ReadDir(name string) ([]fs.DirEntry, error) { return fs.ReadDir(d.FS, name) }

type meteredFile struct {
	fs.File
	dir *meteredFS
}

// Read implements [io.Reader].
func (f meteredFile) Read(p []byte) (int, error) {
	n, err := f.File.Read(p)
	read := f.dir.read.Add(int64(n))
	f.dir.meter.report(read, "bytes", read)
	return n, err
}
