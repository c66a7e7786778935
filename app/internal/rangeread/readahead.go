package rangeread

import (
	"bytes"
	"errors"
	"sync"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/internal/diskspace"
)

const (
	// QueueMemory is the size at which a region's queue takes no more pages into memory.
	QueueMemory = 1 << 20
	// spillPerReader, times the number of readers, limits the size of all temporary files. It is TiKV's default region
	// size (coprocessor.region-split-size).
	spillPerReader = 256 << 20
	// A consumer that has waited for less than 1/idleShare of the time is the bottleneck.
	idleShare = 10
	// The files take at most 1/freeShare of the disk's free space beyond keptFree.
	freeShare = 4
	keptFree  = 256 << 20
	// The files are discarded if less than minFree is free. It exceeds what a job usually writes between two pages.
	minFree = keptFree / 2
)

// ErrLowSpace is the cause in a warning that the disk limits the temporary files.
var ErrLowSpace = errors.New("the folder for temporary files has too little free space")

// readAhead holds the pages that readers have read, and that the consumer has not taken yet.
//
// A scan finds the start of a page only by reading the page before it, and the consumer takes one region after the
// other. Concurrent readers therefore gain time only if they can be whole regions ahead, which is too much for memory.
// So pages beyond QueueMemory spill to a temporary file for each region. A reader waits instead if the consumer is the
// bottleneck, if the files have reached their limit, or once a file could not be written.
//
// The job's output may be on the same disk, and may need all of it. So the files take only a share of the free space.
// If the disk fills up nevertheless, they are discarded, and the consumer reads their pages from the stores again.
type readAhead struct {
	dir   string
	began time.Time
	// freeSpace is [diskspace.Free], except in tests.
	freeSpace func(dir string) (free int64, isKnown bool)

	// mu guards the remaining fields and the queues. It is not held while a file is read or written.
	mu      sync.Mutex
	changed sync.Cond
	// used is the size of the files, limit is its maximum, and spilled has the queues that may have a file.
	used, limit int64
	spilled     map[*pageQueue]struct{}
	// writing counts the writes in progress.
	writing int
	// shortage is why the disk has last kept a reader from spilling, or nil.
	shortage error
	// idle is the total time of the consumer's finished waits, and waiting is set during a wait.
	idle    time.Duration
	waiting bool
	// spillEnded is set once the disk has failed or filled up.
	spillEnded, stopped bool
}

// pageQueue holds the pages of one region. It has one reader.
type pageQueue struct {
	pages []queuedPage
	// memory is the size of the pages in memory, and reserved is the file's part of [readAhead.used].
	memory   int
	reserved int64
	finished bool
	file     spillFile
}

// queuedPage is either pairs that take size bytes of memory, or a block of the queue's file.
type queuedPage struct {
	pairs []dumpfile.Pair
	size  int
	block spillBlock
	// keys is the range of the block.
	keys app.KeyRange
}

func newReadAhead(dir string, limit int64) *readAhead {
	a := &readAhead{
		dir: dir, began: time.Now(), freeSpace: diskspace.Free, limit: limit, spilled: map[*pageQueue]struct{}{},
	}
	a.changed.L = &a.mu
	return a
}

// push waits for room, and appends a page that takes size bytes of memory. It returns false after stop.
func (a *readAhead) push(q *pageQueue, pairs []dumpfile.Pair, size int) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	defer a.changed.Broadcast()
	for !a.stopped {
		switch {
		case q.memory < QueueMemory:
			q.pages = append(q.pages, queuedPage{pairs: pairs, size: size})
			q.memory += size
			return true
		case a.spillEnded, a.used+int64(size) > a.limit, !a.waiting && a.idle <= time.Since(a.began)/idleShare:
			a.changed.Wait()
		case a.exceedsShare(size):
			a.shortage = ErrLowSpace
			a.changed.Wait()
		case a.spill(q, pairs):
			return true
		}
	}
	return false
}

// exceedsShare reports whether another page would take the files beyond their share of the free space.
func (a *readAhead) exceedsShare(size int) bool {
	free, isKnown := a.freeSpace(a.dir)
	return isKnown && a.used+int64(size) > (free+a.used-keptFree)/freeShare
}

// spill appends a page to the queue's file, and reports whether that succeeded. It releases mu while it writes.
func (a *readAhead) spill(q *pageQueue, pairs []dumpfile.Pair) bool {
	size := int64(SpilledSize(pairs))
	a.used += size
	q.reserved += size
	a.spilled[q] = struct{}{}
	a.writing++
	a.mu.Unlock()
	block, err := q.file.write(a.dir, pairs)
	a.mu.Lock()
	a.writing--
	a.changed.Broadcast()
	if err != nil {
		a.spillEnded = true
		a.shortage = err
		return false
	}
	keys := app.KeyRange{Start: bytes.Clone(pairs[0].Key), End: key.Next(pairs[len(pairs)-1].Key)}
	q.pages = append(q.pages, queuedPage{block: block, keys: keys})
	return true
}

// relieveDisk discards all files if the disk has failed or is nearly full. It returns why the disk has limited reading
// ahead, or nil. Only the consumer calls it.
func (a *readAhead) relieveDisk() (shortage error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.used == 0 {
		return a.shortage
	}
	if free, isKnown := a.freeSpace(a.dir); isKnown && free < minFree {
		a.spillEnded = true
		a.shortage = ErrLowSpace
	}
	if a.spillEnded {
		for a.writing > 0 {
			a.changed.Wait()
		}
		for q := range a.spilled {
			q.file.close()
			q.reserved = 0
		}
		a.used = 0
	}
	return a.shortage
}

// finish marks the end of a queue.
func (a *readAhead) finish(q *pageQueue) {
	a.mu.Lock()
	defer a.mu.Unlock()
	q.finished = true
	a.changed.Broadcast()
}

// pop waits for the next page of a queue. It returns no pairs at the queue's end, and may do so after stop. For a
// page that was discarded it returns the range to read again.
func (a *readAhead) pop(q *pageQueue) (pairs []dumpfile.Pair, discarded *app.KeyRange, err error) {
	page := a.take(q)
	switch {
	case page.block.pairs == 0:
		return page.pairs, nil, nil
	case q.file.closed:
		return nil, &page.keys, nil
	}
	pairs, err = q.file.read(page.block)
	return pairs, nil, err
}

func (a *readAhead) take(q *pageQueue) (page queuedPage) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.changed.Broadcast() // when the readers get mu, the consumer either waits or has made room
	for len(q.pages) == 0 && !q.finished && !a.stopped {
		began := time.Now()
		a.waiting = true
		a.changed.Wait()
		a.waiting = false
		a.idle += time.Since(began)
	}
	if len(q.pages) > 0 {
		page = q.pages[0]
		q.pages[0] = queuedPage{}
		q.pages = q.pages[1:]
		q.memory -= page.size
		a.changed.Broadcast()
	}
	return page
}

// release removes the file of a queue whose reader has ended.
func (a *readAhead) release(q *pageQueue) {
	q.file.close()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.used -= q.reserved
	delete(a.spilled, q)
}

// stop ends all waits.
func (a *readAhead) stop() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.stopped = true
	a.changed.Broadcast()
}

// close removes the remaining files. All readers have ended.
func (a *readAhead) close() {
	for q := range a.spilled {
		a.release(q)
	}
}
