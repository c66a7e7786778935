package watch

import (
	"bytes"
	"cmp"

	"github.com/tikvx/tikvx/ports"
)

// Change is a committed put or delete of one key.
type Change struct {
	// Value is nil for a delete. Previous is the value that the change replaces. It is empty both for an absent key and
	// for an empty value.
	Key, Value, Previous []byte `fp:"shared"`
	Deleted              bool
	// StartTS identifies the transaction, and CommitTS is its commit timestamp.
	StartTS, CommitTS ports.Timestamp
}

// changeOverhead is the size that is charged for each change in addition to its key and values.
const changeOverhead = 128

// SizeOf returns the bytes that a change counts against [Spec].Buffer.
func SizeOf(c *Change) int { return c.size() }

func (c *Change) size() int { return changeOverhead + len(c.Key) + len(c.Value) + len(c.Previous) }

// changeOf copies what the watch needs of a row with the given user key, in one allocation.
func (w *Watch) changeOf(key []byte, row *ports.FeedRow) Change {
	value, previous := row.Value, row.Previous
	if w.spec.Mode == FirstCommit {
		value, previous = nil, nil
	}
	if w.spec.WithoutPrevious {
		previous = nil
	}
	memory := make([]byte, 0, len(key)+len(value)+len(previous))
	keep := func(b []byte) []byte {
		at := len(memory)
		memory = append(memory, b...)
		return memory[at:len(memory):len(memory)]
	}
	c := Change{Key: keep(key), Deleted: row.Deleted, StartTS: row.StartTS, CommitTS: row.CommitTS}
	if !row.Deleted {
		c.Value = keep(value)
	}
	if len(previous) > 0 {
		c.Previous = keep(previous)
	}
	return c
}

func compareChanges(a, b *Change) int {
	switch {
	case a.CommitTS != b.CommitTS:
		return cmp.Compare(a.CommitTS, b.CommitTS)
	case a.StartTS != b.StartTS:
		return cmp.Compare(a.StartTS, b.StartTS)
	}
	return bytes.Compare(a.Key, b.Key)
}

// buffer holds the changes that have not been yielded yet, without duplicates.
type buffer struct {
	entries
	// prewriteBytes is the size of the prewrites of all spans.
	prewriteBytes int
	// ceiling is the highest commit_ts whose changes are kept, or noLimit. If the changes with the commit_ts ceiling+1
	// alone exceed the buffer, oversize is the size that they had reached when they were dropped; otherwise it is 0.
	ceiling  ports.Timestamp
	oversize int
}

// batchChanges limits the number of changes in a batch, to keep a step short. A batch exceeds the limit only to include
// all changes of its last commit_ts. The next batch needs no round trip.
const batchChanges = 1 << 13

func (b *buffer) hasUpTo(ts ports.Timestamp) bool { return !b.empty() && b.first().CommitTS <= ts }

// newest returns the highest commit_ts of a buffer that is not empty.
func (b *buffer) newest() ports.Timestamp { return b.at(b.last()).CommitTS }

// take removes the changes of the next batch, which ends at through or earlier. It also returns their size.
func (b *buffer) take(through ports.Timestamp) (Batch, int) {
	n, before := 0, b.bytes
	for e := range b.all() {
		if e.CommitTS > through {
			break
		}
		n++
		if n == batchChanges {
			through = e.CommitTS
		}
	}
	batch := Batch{Through: through, Changes: b.removeOldest(n)}
	return batch, before - b.bytes
}

// takeBytes removes the oldest changes until their size has reached limit, and returns them with that size.
func (b *buffer) takeBytes(limit int) (changes []Change, size int) {
	n := 0
	for e := range b.all() {
		if size >= limit {
			break
		}
		n++
		size += e.size()
	}
	return b.removeOldest(n), size
}

// removeOldest removes n changes, and returns them. It returns nil for none.
func (b *buffer) removeOldest(n int) (changes []Change) {
	if n > 0 {
		changes = make([]Change, n)
	}
	for i := range n {
		changes[i] = b.remove(position{}).Change
	}
	return changes
}

// dropAboveCeiling removes the changes above the ceiling. A later scan reads them again.
func (b *buffer) dropAboveCeiling() {
	for !b.empty() && b.newest() > b.ceiling {
		b.remove(b.last())
	}
}

// lowerCeiling stops keeping the changes at and above commitTS, until the range is registered again.
func (b *buffer) lowerCeiling(commitTS ports.Timestamp) {
	if commitTS <= b.ceiling {
		b.ceiling = commitTS - 1
		b.oversize = 0
	}
}

// Buffered returns the bytes that count against [Spec].Buffer.
func (w *Watch) Buffered() int { return w.buffer.bytes + w.buffer.prewriteBytes + w.caller.bytes }

// shed drops changes and prewrites until the watch fits into its buffer. It drops the changes of the oldest commit_ts
// last, so that each round of scans makes progress.
func (w *Watch) shed() {
	b, limit := &w.buffer, w.spec.Buffer
	if b.prewriteBytes > limit/2 {
		w.dropPrewrites()
	}
	b.dropAboveCeiling()
	for w.Buffered() > limit && !b.empty() && b.newest() > b.first().CommitTS {
		b.lowerCeiling(b.newest())
		b.dropAboveCeiling()
	}
	if w.Buffered() > limit {
		w.dropPrewrites()
		b.dropAboveCeiling()
	}
	if w.Buffered() > limit && !b.empty() {
		b.lowerCeiling(b.newest())
		if b.bytes > limit {
			b.oversize = b.bytes
		}
		b.entries = entries{}
	}
	if b.ceiling != noLimit {
		w.pace.filled = true
		w.noteFullBuffer()
		w.notify(Notice{Kind: NoticeFull})
	}
}
