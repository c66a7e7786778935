package watch

import (
	"bytes"
	"cmp"
	"slices"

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

// changeOverhead is the size that a change counts besides its key and values.
const changeOverhead = 128

func (c *Change) size() int { return changeOverhead + len(c.Key) + len(c.Value) + len(c.Previous) }

// changeOf copies a row with the given user key, in one allocation.
func changeOf(key []byte, row *ports.FeedRow) Change {
	memory := make([]byte, 0, len(key)+len(row.Value)+len(row.Previous))
	keep := func(b []byte) []byte {
		at := len(memory)
		memory = append(memory, b...)
		return memory[at:len(memory):len(memory)]
	}
	c := Change{Key: keep(key), Deleted: row.Deleted, StartTS: row.StartTS, CommitTS: row.CommitTS}
	if !row.Deleted {
		c.Value = keep(row.Value)
	}
	if len(row.Previous) > 0 {
		c.Previous = keep(row.Previous)
	}
	return c
}

func compareChanges(a, b Change) int {
	switch {
	case a.CommitTS != b.CommitTS:
		return cmp.Compare(a.CommitTS, b.CommitTS)
	case a.StartTS != b.StartTS:
		return cmp.Compare(a.StartTS, b.StartTS)
	}
	return bytes.Compare(a.Key, b.Key)
}

// buffer holds the changes that were not yielded yet, in any order and possibly more than once.
type buffer struct {
	list  []Change
	bytes int
	// oldest is the lowest commit_ts of a list that is not empty.
	oldest ports.Timestamp
}

func (b *buffer) add(c Change) {
	if len(b.list) == 0 || c.CommitTS < b.oldest {
		b.oldest = c.CommitTS
	}
	b.list = append(b.list, c)
	b.bytes += c.size()
}

func (b *buffer) hasUpTo(ts ports.Timestamp) bool { return len(b.list) > 0 && b.oldest <= ts }

// sort orders the changes and removes the repeated ones.
func (b *buffer) sort() {
	slices.SortFunc(b.list, compareChanges)
	b.list = slices.CompactFunc(b.list, func(x, y Change) bool { return compareChanges(x, y) == 0 })
	b.bytes = 0
	for i := range b.list {
		b.bytes += b.list[i].size()
	}
}

// take removes the changes up to a timestamp, and returns them in order with their size.
func (b *buffer) take(through ports.Timestamp) ([]Change, int) {
	if !b.hasUpTo(through) {
		return nil, 0
	}
	all, taken := b.list, buffer{list: b.list[:0]}
	*b = buffer{}
	for i := range all {
		if all[i].CommitTS <= through {
			taken.list = append(taken.list, all[i])
		} else {
			b.add(all[i])
		}
	}
	clear(all[len(taken.list):])
	if len(taken.list) < len(all)/2 {
		taken.list = slices.Clone(taken.list) // the caller may keep the batch
	}
	taken.sort()
	return slices.Clip(taken.list), taken.bytes
}

// newest returns the highest commit_ts of a sorted buffer that is not empty.
func (b *buffer) newest() ports.Timestamp { return b.list[len(b.list)-1].CommitTS }

// dropAbove removes the changes above a timestamp from a sorted buffer.
func (b *buffer) dropAbove(ts ports.Timestamp) {
	for len(b.list) > 0 && b.newest() > ts {
		last := len(b.list) - 1
		b.bytes -= b.list[last].size()
		b.list[last], b.list = Change{}, b.list[:last]
	}
}

// Buffered returns the bytes that count against [Spec].Buffer.
func (w *Watch) Buffered() int { return w.buffer.bytes + w.prewriteBytes + w.lentBytes }

// lowerCeiling gives up the changes from a commit_ts on, until the range is registered again.
func (w *Watch) lowerCeiling(commitTS ports.Timestamp) {
	if commitTS <= w.ceiling {
		w.ceiling, w.oversize = commitTS-1, 0
	}
}

// shed brings the watch back within its buffer. It frees an eighth more, so that the next sort is some way off. The
// changes of the oldest commit_ts go last, which lets each round of scans make progress.
func (w *Watch) shed() {
	b, limit := &w.buffer, w.spec.Buffer
	b.sort()
	if w.prewriteBytes > limit/2 {
		w.dropPrewrites()
	}
	b.dropAbove(w.ceiling)
	for w.Buffered() > limit-limit/8 && len(b.list) > 0 && b.newest() > b.oldest {
		w.lowerCeiling(b.newest())
		b.dropAbove(w.ceiling)
	}
	if w.Buffered() > limit {
		w.dropPrewrites()
		b.dropAbove(w.ceiling)
	}
	if w.Buffered() > limit && len(b.list) > 0 {
		if w.lowerCeiling(b.oldest); b.bytes > limit {
			w.oversize = b.bytes
		}
		*b = buffer{}
	}
	if w.ceiling != noLimit {
		w.notify(Notice{Kind: NoticeFull})
	}
}
