package record

import (
	"bytes"
	"slices"
	"sync"

	"github.com/tikvx/tikvx/ports"
)

// knownKeys holds the sampled keys that a client has used recently, in key order. An audit cannot tell from a hash
// whether a key lies in a scan's range, and recording more would disclose the keys. The client therefore finds the
// known keys that a scan page lacks, and records them as absent. It is safe for concurrent use.
type knownKeys struct {
	mu     sync.Mutex
	sorted []*knownKey
	byHash map[uint64]*knownKey
	// size is the total cost of the keys, an estimate of their memory use in bytes. clock is a logical clock that advances
	// by a key's cost at each use.
	size, clock uint64
	// committing maps the start_ts of each commit in flight to its keys.
	committing map[ports.Timestamp][]*knownKey
}

type knownKey struct {
	key  []byte
	hash uint64
	// lastUse is the value of knownKeys.clock at the key's last use.
	lastUse uint64
	// newest is the highest timestamp at which the key is known to have been used. commits counts the commits in flight
	// that write the key. If a scan page is older than newest, or if a commit is in flight, the page may lack the key
	// although later pages must have it.
	newest  ports.Timestamp
	commits int
}

const (
	// maxKnownSize limits the total cost of the known keys. When it is exceeded, only the most recently used keys are
	// kept, up to half the limit.
	maxKnownSize = 2 << 20
	// keyOverhead is added to a key's length to estimate its memory use in bytes.
	keyOverhead = 128
)

func (k *knownKey) cost() uint64 { return uint64(len(k.key)) + keyOverhead }

// use records that the client reads or writes a key. now is the client's newest timestamp.
func (s *knownKeys) use(key []byte, hash uint64, now ports.Timestamp) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.byHash[hash]
	if k == nil {
		k = &knownKey{key: bytes.Clone(key), hash: hash}
		if s.byHash == nil {
			s.byHash = map[uint64]*knownKey{}
		}
		s.byHash[hash], s.sorted = k, slices.Insert(s.sorted, s.search(key), k)
		s.size += k.cost()
	}
	s.clock += k.cost()
	k.lastUse, k.newest = s.clock, max(k.newest, now)
	if s.size > maxKnownSize {
		s.removeIf(0, len(s.sorted), func(k *knownKey) bool { return s.clock-k.lastUse >= maxKnownSize/2 })
		clear(s.committing) // otherwise a commit whose outcome is never recorded would leak
		for _, k := range s.sorted {
			k.commits = 0
		}
	}
}

// search returns the index of the first known key that is not less than key.
func (s *knownKeys) search(key []byte) int {
	i, _ := slices.BinarySearchFunc(s.sorted, key, func(k *knownKey, key []byte) int { return bytes.Compare(k.key, key) })
	return i
}

// removeIf calls drop for each key of sorted[from:to], and removes the keys for which it returns true.
func (s *knownKeys) removeIf(from, to int, drop func(*knownKey) bool) {
	kept := from
	for _, k := range s.sorted[from:to] {
		if drop(k) {
			delete(s.byHash, k.hash)
			s.size -= k.cost()
			continue
		}
		s.sorted[kept] = k
		kept++
	}
	s.sorted = slices.Delete(s.sorted, kept, to)
}

// trackCommit updates the commits in flight for a line that starts or ends a commit.
func (s *knownKeys) trackCommit(l *Line, pairs []Pair) {
	s.mu.Lock()
	defer s.mu.Unlock()
	start := l.TS(0)
	if l.Kind != Written {
		for _, k := range s.committing[start] {
			k.commits, k.newest = k.commits-1, max(k.newest, l.TS(1))
		}
		delete(s.committing, start)
		return
	}
	if s.committing == nil {
		s.committing = map[ports.Timestamp][]*knownKey{}
	}
	for _, p := range pairs {
		if k := s.byHash[p.Key]; k != nil {
			k.commits++
			s.committing[start] = append(s.committing[start], k)
		}
	}
}

// missing appends, as absent, the known keys in the covered range that a scan page at ts lacks. It removes such a key
// from the known keys if the page reflects the key's latest state, so that later scans do not record a deleted key
// again.
func (s *knownKeys) missing(pairs []Pair, covered ports.KeyRange, ts ports.Timestamp) []Pair {
	found := make(map[uint64]bool, len(pairs))
	for _, p := range pairs {
		found[p.Key] = true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	from, to := s.search(covered.Start), len(s.sorted)
	if len(covered.End) > 0 {
		to = max(from, s.search(covered.End))
	}
	s.removeIf(from, to, func(k *knownKey) bool {
		if found[k.hash] {
			return false
		}
		pairs = append(pairs, Pair{Key: k.hash, Value: Absent})
		return k.commits == 0 && k.newest <= ts
	})
	return pairs
}
