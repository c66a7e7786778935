package check

import (
	"cmp"
	"container/heap"
	"maps"
	"slices"
	"sort"

	"github.com/tikvx/tikvx/ports"
)

// ObservedTxn is a committed transaction with the results that it has read, apart from its own writes.
type ObservedTxn struct {
	// End is the commit_ts. A transaction without one has read at no timestamp above End.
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
	// Hidden, if set, reports whether an own write has hidden the stored versions of a key from the scan.
	Hidden func(key string) bool
}

// Precedence is a reason why the transaction with the start_ts First must come before the one with the start_ts Then.
type Precedence struct {
	First, Then ports.Timestamp
	// Key is the key that both have accessed.
	Key string
	// Reader is First if Then has changed what First had read. It is Then if Then has read what First had written, and 0
	// if Then has overwritten it.
	Reader ports.Timestamp
	// Read is the result of Reader's read. Scan is the range of its scan, or nil if it has read a single key.
	Read Read
	Scan *ports.KeyRange
}

// SerialOrder looks for an order of transactions in which each read returns what it has returned, and the writes of
// each key follow their commit timestamps. It returns nil if there is one, and otherwise a short cycle. versions has
// all committed versions by key; their writers that txns lacks count as transactions without reads.
//
// Reads are compared by result, so a write of the same value conflicts with no read, and a new value with no read of
// the key's existence. If a key was changed and changed back while a transaction ran, the read may come before or after
// these changes. A result that the key had only before the transaction began is read from the last such version, and
// one that it never had is ignored.
func SerialOrder(txns []ObservedTxn, versions map[string][]Version) []Precedence {
	g := orderGraph{nodes: map[ports.Timestamp]int{}, reasons: map[[2]int]reason{}}
	keys := slices.Sorted(maps.Keys(versions))
	histories := make([]keyHistory, len(keys))
	for i, k := range keys {
		histories[i] = newKeyHistory(k, versions[k])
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
	// sameValue and sameExistence have, for each state, the run around it in which a read has one result.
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

// at returns the state at a timestamp.
func (h *keyHistory) at(ts ports.Timestamp) int {
	return sort.Search(len(h.states), func(i int) bool { return h.states[i].Commit > ts }) - 1
}

// sources returns the runs from which a transaction may have got a result, oldest first.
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
		if v := &h.states[i]; v.Deleted != r.Found && (v.Deleted || r.Unseen || string(v.Value) == r.Value) {
			sources = append(sources, runs[i])
		}
	}
	slices.Reverse(sources)
	return sources
}

// orderGraph has a node for each transaction, and an edge for each [Precedence].
type orderGraph struct {
	// dependencies has only edges of the kind writeRead, since its search skips adjacent anti-dependencies.
	dependencies
	nodes map[ports.Timestamp]int
	// times has each node's preferred place in the order: the commit_ts of a writer, and the start_ts of a reader.
	times   []ports.Timestamp
	reasons map[[2]int]reason
	// choices are the pairs of edges of which the order needs one: a read lies before a change, or after its reversal.
	choices [][2]Precedence
	// depth is the number of choices that the search has made.
	depth int
}

// reason explains an edge. depth is the number of the choice that has added it, or 0 if every order needs it.
type reason struct {
	Precedence
	depth int
}

// addNode adds a transaction, unless the graph has it.
func (g *orderGraph) addNode(start, time ports.Timestamp) {
	if _, known := g.nodes[start]; !known {
		g.nodes[start] = g.addNodes(1)
		g.times = append(g.times, time)
	}
}

func (g *orderGraph) ends(p *Precedence) [2]int { return [2]int{g.nodes[p.First], g.nodes[p.Then]} }

// require adds an edge, unless the graph has it or it leads from a transaction to itself.
func (g *orderGraph) require(p Precedence) {
	e := g.ends(&p)
	if _, known := g.reasons[e]; !known && p.First != p.Then {
		g.reasons[e] = reason{p, g.depth}
		g.edges[e[0]] = append(g.edges[e[0]], edge{e[0], e[1], writeRead})
	}
}

// retract removes the edge that was added last.
func (g *orderGraph) retract(p *Precedence) {
	e := g.ends(p)
	delete(g.reasons, e)
	g.edges[e[0]] = g.edges[e[0]][:len(g.edges[e[0]])-1]
}

func (g *orderGraph) addWrites(h *keyHistory) {
	for i := 1; i < len(h.states); i++ {
		g.addNode(h.states[i].Start, h.states[i].Commit)
		if i > 1 {
			g.require(Precedence{First: h.states[i-1].Start, Then: h.states[i].Start, Key: h.key})
		}
	}
}

// addScan adds a read of each key that the range has had at any time. histories begins at the start of the range.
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

// addRead places a transaction into one of the runs in which its read is true.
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

// search returns nil if some order satisfies all edges and choices. Otherwise it returns a cycle, and the depths of the
// choices to which the failure is due. It makes only the choices that the preferred order violates, and does not revise
// one that has no part in the failure.
func (g *orderGraph) search() (cycle []Precedence, causes map[int]bool) {
	causes = map[int]bool{}
	place, acyclic := g.order()
	if !acyclic {
		for _, e := range g.cycle(writeRead) {
			r := g.reasons[[2]int{e.from, e.to}]
			cycle = append(cycle, r.Precedence)
			causes[r.depth] = true
		}
		return cycle, causes
	}
	holds := func(p *Precedence) bool { return place[g.nodes[p.First]] < place[g.nodes[p.Then]] }
	open := slices.IndexFunc(g.choices, func(c [2]Precedence) bool { return !holds(&c[0]) && !holds(&c[1]) })
	if open < 0 {
		return nil, nil
	}
	g.depth++
	defer func() { g.depth-- }()
	for _, p := range g.choices[open] {
		g.require(p)
		found, due := g.search()
		g.retract(&p)
		if !due[g.depth] {
			return found, due
		}
		if cycle == nil {
			cycle = found
		}
		maps.Copy(causes, due)
	}
	delete(causes, g.depth)
	return cycle, causes
}

// order sorts the nodes topologically, as close to their preferred times as the edges allow, and returns their places.
func (g *orderGraph) order() (place []int, acyclic bool) {
	predecessors := make([]int, len(g.edges))
	for _, edges := range g.edges {
		for _, e := range edges {
			predecessors[e.to]++
		}
	}
	ready := &nodeQueue{times: g.times}
	for node, n := range predecessors {
		if n == 0 {
			heap.Push(ready, node)
		}
	}
	place = make([]int, len(g.edges))
	placed := 0
	for ; ready.Len() > 0; placed++ {
		node, _ := heap.Pop(ready).(int)
		place[node] = placed
		for _, e := range g.edges[node] {
			predecessors[e.to]--
			if predecessors[e.to] == 0 {
				heap.Push(ready, e.to)
			}
		}
	}
	return place, placed == len(g.edges)
}

// nodeQueue is a heap of nodes, the earliest first.
type nodeQueue struct {
	sort.IntSlice
	times []ports.Timestamp
}

func (q *nodeQueue) Less(i, j int) bool { return q.times[q.IntSlice[i]] < q.times[q.IntSlice[j]] }

func (q *nodeQueue) Push(x any) {
	node, _ := x.(int)
	q.IntSlice = append(q.IntSlice, node)
}

func (q *nodeQueue) Pop() any {
	last := q.IntSlice[q.Len()-1]
	q.IntSlice = q.IntSlice[:q.Len()-1]
	return last
}

// shorten begins a cycle at the oldest transaction whose read was changed, and joins successive writes of one key.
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
