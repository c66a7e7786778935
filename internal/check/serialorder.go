package check

import (
	"cmp"
	"maps"
	"slices"
	"sort"

	"github.com/tikvx/tikvx/ports"
)

// ObservedTxn is a committed transaction with the results of its reads. Reads that returned the transaction's own
// writes are left out.
type ObservedTxn struct {
	// End is the commit_ts. For a transaction without one, it is an upper bound of its read timestamps.
	Start, End ports.Timestamp
	// Reads are the reads of single keys. Their timestamps are ignored, as are those in Scans.
	Reads []Read
	Scans []ObservedScan
}

// ObservedScan is a read of all keys of a range.
type ObservedScan struct {
	Range ports.KeyRange
	// Pairs are the keys that the scan has found, in any order.
	Pairs []Read
	// Hidden, if set, reports whether the transaction had written a key, so that the scan did not read its stored
	// versions.
	Hidden func(key string) bool
}

// Precedence is a reason why the transaction with the start_ts First must come before the one with the start_ts Then.
type Precedence struct {
	First, Then ports.Timestamp
	// Key is the key that both have accessed.
	Key string
	// Reader is the start_ts of the transaction whose read causes the precedence. It equals First if Then has changed what
	// First had read. It equals Then if Then has read what First had written. It is 0 if Then has overwritten First's
	// write.
	Reader ports.Timestamp
	// Read is the result of Reader's read. Scan is the range of its scan, or nil if it has read a single key.
	Read Read
	Scan *ports.KeyRange
}

// SerialOrder looks for a serial order of the transactions: one in which each read returns the result that was
// observed, and the writes of each key follow their commit timestamps. It returns nil if there is one, and otherwise a
// short cycle. versions maps each key to all its committed versions. A writer that is missing from txns counts as a
// transaction without reads.
//
// Reads are compared by result. So writing the same value conflicts with no read, and changing a value does not
// conflict with a read of the key's existence. If a key was changed and changed back while a transaction ran, the read
// may come before or after these changes. If only versions that were replaced before the transaction began match a
// read, the read is attributed to the newest of them. A read that matches no state of the key is ignored.
//
// A history that is serial in the order of its timestamps takes about linear time and space. In any other history, each
// scan costs as much as a read of every key that its range has ever had.
func SerialOrder(txns []ObservedTxn, versions map[string][]Version) []Precedence {
	keys := slices.Sorted(maps.Keys(versions))
	histories := make([]keyHistory, len(keys))
	for i, k := range keys {
		histories[i] = newKeyHistory(k, versions[k])
	}
	if isSerialByTimestamps(txns, keys, histories) {
		return nil
	}
	g := orderGraph{nodes: map[ports.Timestamp]int{}, reasons: map[[2]int]reason{}}
	for i := range histories {
		g.addWrites(&histories[i])
	}
	for i := range txns {
		t := &txns[i]
		for _, r := range t.Reads {
			if at, found := slices.BinarySearch(keys, r.Key); found {
				g.addRead(t, &histories[at], r, nil)
			}
		}
		for j := range t.Scans {
			first, _ := slices.BinarySearch(keys, string(t.Scans[j].Range.Start))
			g.addScan(t, &t.Scans[j], histories[first:])
		}
	}
	cycle, _ := g.search()
	return shorten(cycle)
}

// keyHistory is the sequence of a key's states. State 0 is the absence before the first version.
type keyHistory struct {
	key    string
	states []Version
	// sameValue[i] is the longest run around state i in which the key has the same value. sameExistence[i] is the same for
	// the key's existence.
	sameValue, sameExistence []run
}

// run is a sequence of adjacent states, from first to last.
type run struct{ first, last int }

func newKeyHistory(key string, versions []Version) keyHistory {
	h := keyHistory{key: key, states: append([]Version{{Deleted: true}}, oldestFirst(versions)...)}
	h.sameValue = h.runs(func(a, b *Version) bool { return a.Deleted == b.Deleted && string(a.Value) == string(b.Value) })
	h.sameExistence = h.runs(func(a, b *Version) bool { return a.Deleted == b.Deleted })
	return h
}

func (h *keyHistory) runs(same func(a, b *Version) bool) []run {
	runs := make([]run, 0, len(h.states))
	for first := 0; first < len(h.states); first = len(runs) {
		last := first
		for last+1 < len(h.states) && same(&h.states[first], &h.states[last+1]) {
			last++
		}
		for range last + 1 - first {
			runs = append(runs, run{first, last})
		}
	}
	return runs
}

// at returns the index of the state that a read at ts sees.
func (h *keyHistory) at(ts ports.Timestamp) int {
	return sort.Search(len(h.states), func(i int) bool { return h.states[i].Commit > ts }) - 1
}

// gives reports whether a read of the i-th state has the result r.
func (h *keyHistory) gives(i int, r *Read) bool {
	v := &h.states[i]
	return v.Deleted != r.Found && (v.Deleted || r.Unseen || string(v.Value) == r.Value)
}

// sources returns the runs of states in which transaction t may have made the read r, oldest first. These are the
// matching runs during t, or else the last matching run before t began.
func (h *keyHistory) sources(t *ObservedTxn, r *Read) (sources []run) {
	runs := h.sameValue
	if r.Unseen {
		runs = h.sameExistence
	}
	oldest, newest := h.at(t.Start), h.at(t.End)
	if h.states[newest].Start == t.Start {
		newest--
	}
	for i := newest; i >= 0 && (i >= oldest || len(sources) == 0); i = runs[i].first - 1 {
		if h.gives(i, r) {
			sources = append(sources, runs[i])
		}
	}
	slices.Reverse(sources)
	return sources
}

func (g *orderGraph) addWrites(h *keyHistory) {
	for i := 1; i < len(h.states); i++ {
		g.addNode(h.states[i].Start, h.states[i].Commit)
		if i > 1 {
			g.require(Precedence{First: h.states[i-1].Start, Then: h.states[i].Start, Key: h.key})
		}
	}
}

// addScan adds a scan as one read for each key of its range that has ever had a version. histories is sorted by key,
// and begins at the start of the range.
func (g *orderGraph) addScan(t *ObservedTxn, s *ObservedScan, histories []keyHistory) {
	found := make(map[string]Read, len(s.Pairs))
	for _, r := range s.Pairs {
		found[r.Key] = r
	}
	for i := 0; i < len(histories) && s.Range.Contains([]byte(histories[i].key)); i++ {
		if h := &histories[i]; s.Hidden == nil || !s.Hidden(h.key) {
			g.addRead(t, h, cmp.Or(found[h.key], Read{Key: h.key}), &s.Range)
		}
	}
}

// addRead adds the edges and choices that place a transaction within one of the runs that give its read's result.
func (g *orderGraph) addRead(t *ObservedTxn, h *keyHistory, r Read, scan *ports.KeyRange) {
	g.addNode(t.Start, t.Start)
	precedence := func(first, then ports.Timestamp) Precedence {
		return Precedence{First: first, Then: then, Key: h.key, Reader: t.Start, Read: r, Scan: scan}
	}
	notBefore := func(s run) Precedence { return precedence(h.states[s.first].Start, t.Start) }
	notAfter := func(s run) Precedence { return precedence(t.Start, h.states[s.last+1].Start) }
	sources := h.sources(t, &r)
	for i, s := range sources {
		switch {
		case i > 0:
			g.choices = append(g.choices, [2]Precedence{notAfter(sources[i-1]), notBefore(s)})
		case s.first > 0:
			g.require(notBefore(s))
		}
		if i == len(sources)-1 && s.last+1 < len(h.states) {
			g.require(notAfter(s))
		}
	}
}

// shorten prepares a cycle for display. It rotates the cycle to begin at the oldest transaction that has read a key
// which the next transaction changed. It also merges successive writes of one key into one step.
func shorten(cycle []Precedence) (short []Precedence) {
	first := 0
	for i, p := range cycle {
		if best := &cycle[first]; p.Reader == p.First && (best.Reader != best.First || p.First < best.First) {
			first = i
		}
	}
	for _, p := range slices.Concat(cycle[first:], cycle[:first]) {
		if n := len(short); n > 0 && p.Reader == 0 && short[n-1].Reader == 0 && short[n-1].Key == p.Key {
			short[n-1].Then = p.Then
		} else {
			short = append(short, p)
		}
	}
	return short
}
