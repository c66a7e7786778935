package watch

import (
	"iter"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// entry is a change in the buffer, or a prewrite. A prewrite has no CommitTS. Only prewrites use the fields besides
// Change.
type entry struct {
	Change
	// committed and rolledBack record a commit or a rollback that arrives during the span's scan. It is applied when the
	// scan ends, because live rows and scanned rows arrive in any order. committed is the commit_ts, or 0. A commit that
	// the watch does not keep is recorded as a rollback.
	committed  ports.Timestamp
	rolledBack bool
	// written is set if a prewrite row has arrived. ambiguous is set if two prewrite rows with different values or kinds
	// arrived during the scan. The watch cannot tell which of them is newer.
	written, ambiguous bool
}

// entries is a set in the order of compareChanges. It is kept in order all the time, because a sort of a full buffer
// would hold up the loop that the watch shares with other calls. Its memory grows and shrinks with its contents: an
// entry and its pointer take about changeOverhead bytes.
type entries struct {
	// chunks are not empty, and have at most maxChunk entries each.
	chunks [][]*entry
	// bytes is the sum of the entries' sizes.
	bytes int
}

const maxChunk = 128

// position is the place of an entry. It is valid until the set changes.
type position struct{ chunk, index int }

func (s *entries) empty() bool { return len(s.chunks) == 0 }

func (s *entries) at(p position) *entry { return s.chunks[p.chunk][p.index] }

// first returns the lowest entry of a set that is not empty.
func (s *entries) first() *entry { return s.chunks[0][0] }

// last returns the position of the highest entry of a set that is not empty.
func (s *entries) last() position {
	chunk := len(s.chunks) - 1
	return position{chunk, len(s.chunks[chunk]) - 1}
}

// all yields the entries in order. The set must not change meanwhile.
func (s *entries) all() iter.Seq[*entry] {
	return func(yield func(*entry) bool) {
		for _, chunk := range s.chunks {
			for _, e := range chunk {
				if !yield(e) {
					return
				}
			}
		}
	}
}

// find returns the position of the entry with c's timestamps and key, or the position at which it belongs.
func (s *entries) find(c *Change) (p position, found bool) {
	if s.empty() {
		return p, false
	}
	if last := s.last(); compareChanges(&s.at(last).Change, c) < 0 { // a sorted backlog arrives in order
		return position{last.chunk, last.index + 1}, false
	}
	for end := len(s.chunks) - 1; p.chunk < end; {
		mid := (p.chunk + end) / 2
		if chunk := s.chunks[mid]; compareChanges(&chunk[len(chunk)-1].Change, c) < 0 {
			p.chunk = mid + 1
		} else {
			end = mid
		}
	}
	p.index, found = slices.BinarySearchFunc(s.chunks[p.chunk], c, func(e *entry, c *Change) int {
		return compareChanges(&e.Change, c)
	})
	return p, found
}

// insert puts an entry at the position that find has returned for it.
func (s *entries) insert(p position, e *entry) {
	if s.empty() {
		s.chunks = [][]*entry{nil}
	}
	s.bytes += e.size()
	chunk := slices.Insert(s.chunks[p.chunk], p.index, e)
	s.chunks[p.chunk] = chunk
	if len(chunk) > maxChunk {
		s.chunks[p.chunk] = slices.Clone(chunk[:maxChunk/2])
		s.chunks = slices.Insert(s.chunks, p.chunk+1, slices.Clone(chunk[maxChunk/2:]))
	}
}

// add inserts an entry, unless the set has it.
func (s *entries) add(e *entry) {
	if p, found := s.find(&e.Change); !found {
		s.insert(p, e)
	}
}

// remove removes and returns an entry.
func (s *entries) remove(p position) *entry {
	e := s.at(p)
	s.bytes -= e.size()
	if first := s.chunks[0]; p == (position{}) && len(first) > 1 { // a batch need not move the other entries
		first[0] = nil
		s.chunks[0] = first[1:]
		return e
	}
	s.chunks[p.chunk] = without(s.chunks[p.chunk], p.index)
	if s.chunks[p.chunk] == nil {
		s.chunks = without(s.chunks, p.chunk)
	}
	return e
}

// without deletes element i of list. If at most a quarter of the capacity then remains in use, it copies the list to
// free the rest. An empty result is nil.
func without[T any](list []T, i int) []T {
	list = slices.Delete(list, i, i+1)
	if len(list) <= cap(list)/4 {
		return append([]T(nil), list...)
	}
	return list
}
