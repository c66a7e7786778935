package check

import (
	"cmp"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// isSerialByTimestamps reports whether the order of the timestamps is a serial order. Each writer runs at its
// commit_ts, and any other transaction at its Start or at its End. histories is parallel to keys, which are sorted.
func isSerialByTimestamps(txns []ObservedTxn, keys []string, histories []keyHistory) bool {
	r := serialReplay{keys: keys, histories: histories, current: make([]int, len(keys)), live: newIndexSet(len(keys))}
	turns := turnsOf(txns, histories)
	placed := make(map[*ObservedTxn]bool, len(txns))
	for _, turn := range turns {
		for _, t := range turn.readers {
			placed[t] = placed[t] || r.givesResults(t)
		}
		for _, w := range turn.writes {
			if r.current[w.key]+1 != w.state {
				return false
			}
			r.current[w.key] = w.state
			r.live.set(w.key, !histories[w.key].states[w.state].Deleted)
		}
	}
	for i := range txns {
		if !placed[&txns[i]] {
			return false
		}
	}
	return true
}

// turn is a place in the order of the timestamps, at which the readers may read, and then the writes take effect.
type turn struct {
	// start is the writer's start_ts, which orders writers with the same commit_ts. A turn without a writer follows them.
	at, start ports.Timestamp
	readers   []*ObservedTxn
	writes    []stateIndex
}

// stateIndex identifies a state of a key by the indexes of both.
type stateIndex struct{ key, state int }

// turnsOf returns one turn for each writer and two for each other transaction, in order.
func turnsOf(txns []ObservedTxn, histories []keyHistory) (turns []*turn) {
	writers := map[ports.Timestamp]*turn{}
	for k := range histories {
		for i, v := range histories[k].states[1:] {
			w := writers[v.Start]
			if w == nil {
				w = &turn{at: v.Commit, start: v.Start}
				writers[v.Start], turns = w, append(turns, w)
			}
			w.writes = append(w.writes, stateIndex{k, i + 1})
		}
	}
	for i := range txns {
		t := &txns[i]
		if w := writers[t.Start]; w != nil {
			w.readers = append(w.readers, t)
			continue
		}
		for _, at := range []ports.Timestamp{t.Start, t.End} {
			turns = append(turns, &turn{at: at, start: ports.MaxTimestamp, readers: []*ObservedTxn{t}})
		}
	}
	slices.SortFunc(turns, func(a, b *turn) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.start, b.start)) })
	return turns
}

// serialReplay is the data between two transactions of a serial order.
type serialReplay struct {
	keys      []string
	histories []keyHistory
	// current has the index of each key's state. live has the indexes of the keys that exist, so that a scan need not
	// visit the deleted ones.
	current []int
	live    indexSet
}

// givesResults reports whether all reads of a transaction have their observed results on the current data.
func (r *serialReplay) givesResults(t *ObservedTxn) bool {
	return !slices.ContainsFunc(t.Reads, r.contradictsRead) && !slices.ContainsFunc(t.Scans, r.contradictsScan)
}

func (r *serialReplay) contradictsRead(read Read) bool {
	k, written := slices.BinarySearch(r.keys, read.Key)
	return written && !r.histories[k].gives(r.current[k], &read)
}

func (r *serialReplay) contradictsScan(s ObservedScan) bool {
	isHidden := func(key string) bool { return s.Hidden != nil && s.Hidden(key) }
	found := make(map[string]bool, len(s.Pairs))
	for _, pair := range s.Pairs {
		if !isHidden(pair.Key) && r.contradictsRead(pair) {
			return true
		}
		found[pair.Key] = true
	}
	first, _ := slices.BinarySearch(r.keys, string(s.Range.Start))
	for k := r.live.next(first); k >= 0 && s.Range.Contains([]byte(r.keys[k])); k = r.live.next(k + 1) {
		if !found[r.keys[k]] && !isHidden(r.keys[k]) {
			return true
		}
	}
	return false
}

// indexSet is an ordered set of indexes, as a complete binary tree. Node n has the children 2n and 2n+1, and is true if
// one of them is. The second half of the nodes are the leaves, one for each index.
type indexSet []bool

// newIndexSet returns an empty set for the indexes up to and including n.
func newIndexSet(n int) indexSet {
	leaves := 1
	for leaves <= n {
		leaves *= 2
	}
	return make(indexSet, 2*leaves)
}

func (s indexSet) set(i int, member bool) {
	n := len(s)/2 + i
	s[n] = member
	for n /= 2; n > 0; n /= 2 {
		s[n] = s[2*n] || s[2*n+1]
	}
}

// next returns the smallest member that is at least i, or -1.
func (s indexSet) next(i int) int {
	n := len(s)/2 + i
	for !s[n] {
		for n%2 == 1 {
			n /= 2
		}
		if n == 0 {
			return -1
		}
		n++
	}
	for n < len(s)/2 {
		n *= 2
		if !s[n] {
			n++
		}
	}
	return n - len(s)/2
}
