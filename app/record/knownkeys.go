package record

import (
	"bytes"
	"slices"
	"sync"

	"github.com/tikvx/tikvx/ports"
)

// knownKeys are the sampled keys that a client has used lately, in key order. An audit cannot tell from a hash whether
// a key lies in the range of a scan, and a record that could tell would disclose the keys. So the client itself finds
// the known keys that a page lacks, and records them as absent. Safe for concurrent use.
type knownKeys struct {
	mu     sync.Mutex
	sorted []*knownKey
	byHash map[uint64]*knownKey
	// size is the cost of all keys, and clock the sum of the costs of all uses.
	size, clock uint64
	// committing has the keys of the commits in flight, by start timestamp.
	committing map[ports.Timestamp][]*knownKey
}

type knownKey struct {
	key  []byte
	hash uint64
	// used is the clock at the last use.
	used uint64
	// newest is the greatest timestamp at which the key is known to have been used, and commits the number of commits
	// in flight that write it. A page that is older than either may lack a key that later pages must have.
	newest  ports.Timestamp
	commits int
}

const (
	// maxKnown bounds the cost of the known keys. When it is reached, those of the latest uses stay, at most half of it.
	maxKnown = 2 << 20
	// keyOverhead is the cost of a key beyond its length.
	keyOverhead = 128
)

func (k *knownKey) cost() uint64 { return uint64(len(k.key)) + keyOverhead }

// use notes that the client reads or writes a key, after the oracle has given a timestamp.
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
	k.used, k.newest = s.clock, max(k.newest, now)
	if s.size > maxKnown {
		s.forget(0, len(s.sorted), func(k *knownKey) bool { return s.clock-k.used >= maxKnown/2 })
		clear(s.committing) // or a transaction whose outcome is never recorded would stay for ever
		for _, k := range s.sorted {
			k.commits = 0
		}
	}
}

// search returns the index of the first key that is not less than a given one.
func (s *knownKeys) search(key []byte) int {
	i, _ := slices.BinarySearchFunc(s.sorted, key, func(k *knownKey, key []byte) int { return bytes.Compare(k.key, key) })
	return i
}

// forget calls drop for each key of sorted[from:to], and removes those for which it returns true.
func (s *knownKeys) forget(from, to int, drop func(*knownKey) bool) {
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

// follow notes the beginning or the end of a commit.
func (s *knownKeys) follow(l *Line, pairs []Pair) {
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

// missing appends the known keys of a range that a page at a timestamp lacks. It forgets those of which the page has
// the latest state, so that a deleted key is not recorded by every later scan.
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
	s.forget(from, to, func(k *knownKey) bool {
		if found[k.hash] {
			return false
		}
		pairs = append(pairs, Pair{Key: k.hash, Value: Absent})
		return k.commits == 0 && k.newest <= ts
	})
	return pairs
}
