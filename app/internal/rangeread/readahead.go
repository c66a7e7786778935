package rangeread

import (
	"sync"
	"time"

	"github.com/tikvx/tikvx/app/internal/dumpfile"
)

const (
	// QueueMemory is the size at which a region's queue takes no more pages into memory.
	QueueMemory = 1 << 20
	// spillPerReader, times the number of readers, limits the size of all temporary files. It is TiKV's default region
	// size (coprocessor.region-split-size).
	spillPerReader = 256 << 20
	// A consumer that has waited for less than 1/idleShare of the time is the bottleneck.
	idleShare = 10
)

// readAhead holds the pages that readers have read, and that the consumer has not taken yet.
//
// A scan finds the start of a page only by reading the page before it, and the consumer takes one region after the
// other. Concurrent readers therefore gain time only if they can be whole regions ahead, which is too much for memory.
// So pages beyond QueueMemory spill to a temporary file for each region. A reader waits instead if the consumer is the
// bottleneck, if the files have reached their limit, or once a file could not be written.
type readAhead struct {
	dir   string
	began time.Time

	// mu guards the remaining fields and the queues. It is not held during I/O.
	mu      sync.Mutex
	changed sync.Cond
	// room is the number of bytes that the files may still take, and spilled has the queues that may have a file.
	room    int64
	spilled map[*pageQueue]struct{}
	// idle is the total time of the consumer's finished waits, and waiting is set during a wait.
	idle                 time.Duration
	waiting              bool
	spillFailed, stopped bool
}

// pageQueue holds the pages of one region. It has one reader.
type pageQueue struct {
	pages []queuedPage
	// memory is the size of the pages in memory, and reserved is what the file has taken of [readAhead.room].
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
}

func newReadAhead(dir string, room int64) *readAhead {
	a := &readAhead{dir: dir, began: time.Now(), room: room, spilled: map[*pageQueue]struct{}{}}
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
		case a.spillFailed, a.room < int64(size), !a.waiting && a.idle <= time.Since(a.began)/idleShare:
			a.changed.Wait()
		case a.spill(q, pairs):
			return true
		}
	}
	return false
}

// spill appends a page to the queue's file, and reports whether that succeeded. It releases mu while it writes.
func (a *readAhead) spill(q *pageQueue, pairs []dumpfile.Pair) bool {
	size := int64(spilledSize(pairs))
	a.room -= size
	q.reserved += size
	a.spilled[q] = struct{}{}
	a.mu.Unlock()
	block, err := q.file.write(a.dir, pairs)
	a.mu.Lock()
	if err != nil {
		a.spillFailed = true
		return false
	}
	q.pages = append(q.pages, queuedPage{block: block})
	return true
}

// finish marks the end of a queue.
func (a *readAhead) finish(q *pageQueue) {
	a.mu.Lock()
	defer a.mu.Unlock()
	q.finished = true
	a.changed.Broadcast()
}

// pop waits for the next page of a queue. It returns no pairs at the queue's end, and may do so after stop.
func (a *readAhead) pop(q *pageQueue) ([]dumpfile.Pair, error) {
	page := a.take(q)
	if page.block.pairs > 0 {
		return q.file.read(page.block)
	}
	return page.pairs, nil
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
	a.room += q.reserved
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
