package backup

import (
	"cmp"
	"context"
	"io/fs"
	"maps"
	"math"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/pairsort"
)

const (
	// maxLanes limits the segments that are read concurrently. With more lanes, the final merge would set the pace.
	maxLanes = 8
	// linesPerSegment separates the numbers of two segments' changes, which any lanes may sort. It needs a 64-bit int.
	linesPerSegment = math.MaxInt >> 28
)

// lane reads one segment at a time into a moment of its own. Its reader is its own too, so defects stay unrecorded.
type lane struct {
	reader folder
	moment *moment
}

// newLane returns a lane for the changes of m. It inflates one gzip member at a time, since the lanes already use the
// cores that they may, and members that are read ahead take memory.
func (f *folder) newLane(m *moment) *lane {
	l := &lane{moment: newMoment(m.base, m.at, m.keys, m.changes[0].Dir)}
	l.moment.last = m.last
	l.reader.identity = f.identity
	l.reader.inexact = map[entry]app.KeyRange{}
	l.reader.workers.Limit = 1
	return l
}

// read sorts the changes of a segment, and closes its file.
func (l *lane) read(ctx context.Context, segment entry, file fs.File) error {
	defer file.Close()
	l.reader.dir = borrowedFile{file}
	return l.reader.read(ctx, segment, l.moment.addChanges)
}

// collectInLanes concurrently sorts the changes of the segments that end by m.at, and returns the other segments. If a
// lane fails, it returns all segments, so that a serial read meets the first defect and records it.
func (f *folder) collectInLanes(ctx context.Context, m *moment, segments []entry) (rest []entry, _ error) {
	count := slices.IndexFunc(segments, func(s entry) bool { return s.through > m.at })
	if count < 0 {
		count = len(segments)
	}
	if count < 2 || strconv.IntSize < 64 {
		return segments, nil
	}
	idle := make(chan *lane, min(count, maxLanes, cmp.Or(f.workers.Limit, maxLanes), runtime.GOMAXPROCS(0)))
	var sorters pairsort.Lanes
	for range cap(idle) {
		l := f.newLane(m)
		l.moment.changes[0].RunSize /= min(cap(idle), 2)
		sorters = append(sorters, l.moment.changes[0])
		idle <- l
	}
	f.expect(segments)
	if isRead, err := f.readInLanes(ctx, segments[:count], idle); !isRead {
		sorters.Close()
		return segments, err
	}
	for range cap(idle) {
		maps.Copy(f.inexact, (<-idle).reader.inexact)
	}
	sorters[0].RunSize = m.changes[0].RunSize // it sorts the other segments alone
	m.changes, m.added = sorters, count*linesPerSegment
	return segments[count:], nil
}

// readInLanes passes each segment to an idle lane, and reports whether all were read. It returns only the failure of a
// [Copy], whose store has already retried.
//
// The caller's goroutine opens the files in order, and looks for errors only while all lanes are idle. The calls of the
// file system and the store therefore depend neither on the number of lanes nor on their speed.
func (f *folder) readInLanes(ctx context.Context, segments []entry, idle chan *lane) (isRead bool, _ error) {
	var reading sync.WaitGroup
	defer reading.Wait()
	var hasFailed atomic.Bool
	for i, s := range segments {
		if i%parallelDownloads == 0 || f.copy != nil && f.copy.downloads[s] == nil { // a download closes the earlier ones
			reading.Wait()
			if hasFailed.Load() || ctx.Err() != nil {
				return false, nil
			}
		}
		file, err := f.dir.Open(s.name())
		if err != nil {
			reading.Wait()
			if isCopyFailure(err) && !hasFailed.Load() {
				return false, err
			}
			return false, nil
		}
		l := <-idle
		l.moment.added = i * linesPerSegment
		reading.Go(func() {
			isIntact := false
			defer func() {
				// The serial read repeats a file's panic on the caller's goroutine, but need not repeat another one.
				if cause := recover(); cause != nil && f.log != nil {
					f.log.Error("a concurrent read of a segment has panicked; the segments are read one at a time",
						"file", s.name(), "panic", cause, "stack", string(debug.Stack()))
				}
				if !isIntact {
					hasFailed.Store(true)
				}
				idle <- l
			}()
			isIntact = l.read(ctx, s, file) == nil
		})
	}
	reading.Wait()
	return !hasFailed.Load(), nil
}
