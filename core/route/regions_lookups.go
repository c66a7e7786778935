package route

import (
	"bytes"
	"slices"
	"sort"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// regionLookups holds the region cache's pending lookups. The cost of handling a PD response does not depend on their
// number: a region's lookups are found by key, and the next deadline by a heap.
type regionLookups struct {
	// byKey indexes the AskRegion lookups, and byEnd the AskRegionByEnd lookups.
	byKey, byEnd lookupIndex
	// heap is a min-heap of all pending lookups, ordered by deadline.
	heap []*lookup `fp:"-"`
	// queue holds the lookups that no load covers yet, oldest first. It may also hold lookups that were answered since.
	queue []*lookup
	timer deadlineTimer
	// visits counts the lookups examined while handling responses. Tests check that it grows only linearly with the number
	// of lookups.
	visits int `fp:"-"`
}

type lookup struct {
	ports.Ask
	// unbatched means that a batch has failed to serve the lookup, which now needs a load.
	unbatched bool
	// heapIndex is the lookup's index in the heap, or notInHeap once it is answered.
	heapIndex int `fp:"-"`
}

const notInHeap = -1

func (q *regionLookups) len() int { return len(q.heap) }

func (q *regionLookups) index(kind ports.AskKind) *lookupIndex {
	if kind == ports.AskRegionByEnd {
		return &q.byEnd
	}
	return &q.byKey
}

// add registers a copy of a lookup.
func (q *regionLookups) add(env *sm.Env, ask *ports.Ask, out *sm.Effects) *lookup {
	x := &lookup{Ask: copyAsk(ask)}
	q.index(x.Kind).insert(x)
	x.heapIndex = len(q.heap)
	q.heap = append(q.heap, x)
	q.up(x.heapIndex)
	q.timer.arm(env, ask.Deadline, out)
	return x
}

// onTimer fails the lookups whose deadline has passed. It returns false if ev is not from the deadline timer.
func (q *regionLookups) onTimer(env *sm.Env, ev *ports.Event, out *sm.Effects) bool {
	if !q.timer.fired(ev) {
		return false
	}
	for len(q.heap) > 0 && q.heap[0].Deadline <= ev.Now {
		x := q.heap[0]
		q.index(x.Kind).remove(x)
		q.complete(x, ports.Cause{Kind: ports.CauseTimeout}, out)
	}
	if len(q.heap) > 0 {
		q.timer.arm(env, q.heap[0].Deadline, out)
	}
	return true
}

// complete answers a lookup and removes it from the heap. The caller has already removed it from its index.
func (q *regionLookups) complete(x *lookup, cause ports.Cause, out *sm.Effects) {
	out.Tell(x.Waiter, cause)
	at, last := x.heapIndex, len(q.heap)-1
	q.swap(at, last)
	q.heap[last] = nil
	q.heap = q.heap[:last]
	x.heapIndex = notInHeap
	if at < last {
		q.down(at)
		q.up(at)
	}
}

func (q *regionLookups) swap(i, j int) {
	q.heap[i], q.heap[j] = q.heap[j], q.heap[i]
	q.heap[i].heapIndex, q.heap[j].heapIndex = i, j
}

func (q *regionLookups) up(i int) {
	for i > 0 && q.heap[i].Deadline < q.heap[(i-1)/2].Deadline {
		q.swap(i, (i-1)/2)
		i = (i - 1) / 2
	}
}

func (q *regionLookups) down(i int) {
	for {
		least := i
		for child := 2*i + 1; child <= 2*i+2 && child < len(q.heap); child++ {
			if q.heap[child].Deadline < q.heap[least].Deadline {
				least = child
			}
		}
		if least == i {
			return
		}
		q.swap(i, least)
		i = least
	}
}

// next dequeues the first unanswered lookup. It returns nil if there is none.
func (q *regionLookups) next() *lookup {
	for len(q.queue) > 0 {
		x := q.queue[0]
		q.dropFirst()
		if x.heapIndex != notInHeap {
			return x
		}
	}
	return nil
}

func (q *regionLookups) dropFirst() {
	q.queue[0] = nil
	q.queue = q.queue[1:]
	if len(q.queue) == 0 {
		q.queue = nil
	}
}

func (q *regionLookups) clone() regionLookups {
	c := regionLookups{timer: q.timer}
	if len(q.heap)+len(q.queue) == 0 {
		return c
	}
	copies := make(map[*lookup]*lookup, len(q.heap))
	clone := func(list []*lookup) []*lookup {
		list = slices.Clone(list)
		for i, x := range list {
			if copies[x] == nil {
				copies[x] = &lookup{Ask: copyAsk(&x.Ask), unbatched: x.unbatched, heapIndex: x.heapIndex}
			}
			list[i] = copies[x]
		}
		return list
	}
	c.heap, c.queue = clone(q.heap), clone(q.queue)
	for _, run := range q.byKey.runs {
		c.byKey.runs = append(c.byKey.runs, clone(run))
	}
	for _, run := range q.byEnd.runs {
		c.byEnd.runs = append(c.byEnd.runs, clone(run))
	}
	return c
}

func (q *regionLookups) fingerprint(h *sm.Hash) {
	h.Int(q.len())
	for _, x := range []*lookupIndex{&q.byKey, &q.byEnd} {
		h.Int(len(x.runs))
		for _, run := range x.runs {
			hashLookups(h, run)
		}
	}
	hashLookups(h, q.queue)
	q.timer.fingerprint(h)
}

// hashLookups adds a list of lookups to h. The list may contain nil.
func hashLookups(h *sm.Hash, list []*lookup) {
	h.Int(len(list))
	for _, x := range list {
		h.Bool(x != nil)
		if x != nil {
			h.Ask(&x.Ask)
			h.Bool(x.unbatched)
		}
	}
}

// lookupIndex is a list of lookups sorted by key and then by arrival, stored in runs of bounded length.
type lookupIndex struct{ runs [][]*lookup }

// runLength is the maximum number of lookups in a run.
const runLength = 256

// seek returns the position of the first lookup whose key satisfies from. All later keys must satisfy from too.
func (x *lookupIndex) seek(from func(key []byte) bool) position {
	run := sort.Search(len(x.runs), func(i int) bool { return from(x.runs[i][len(x.runs[i])-1].Key) })
	if run == len(x.runs) {
		return position{chunk: run}
	}
	return position{run, sort.Search(len(x.runs[run]), func(i int) bool { return from(x.runs[run][i].Key) })}
}

// at returns the lookup at p, or nil if p is past the end.
func (x *lookupIndex) at(p position) *lookup {
	if p.chunk == len(x.runs) {
		return nil
	}
	return x.runs[p.chunk][p.entry]
}

func (x *lookupIndex) insert(q *lookup) {
	at := x.seek(func(key []byte) bool { return compareKeys(q.Kind, key, q.Key) > 0 })
	switch {
	case len(x.runs) == 0:
		x.runs = append(x.runs, nil)
		at = position{}
	case at.chunk == len(x.runs):
		at = position{at.chunk - 1, len(x.runs[at.chunk-1])}
	}
	run := x.runs[at.chunk]
	if len(run) == runLength {
		half := runLength / 2
		x.runs = slices.Insert(x.runs, at.chunk+1, slices.Clone(run[half:]))
		clear(run[half:])
		x.runs[at.chunk] = run[:half]
		if at.entry > half {
			at = position{at.chunk + 1, at.entry - half}
		}
	}
	x.runs[at.chunk] = slices.Insert(x.runs[at.chunk], at.entry, q)
}

func (x *lookupIndex) remove(q *lookup) {
	at := x.seek(func(key []byte) bool { return compareKeys(q.Kind, key, q.Key) >= 0 })
	for ; at.chunk < len(x.runs); at = (position{chunk: at.chunk + 1}) {
		if i := slices.Index(x.runs[at.chunk][at.entry:], q); i >= 0 {
			i += at.entry
			x.replace(at.chunk, slices.Delete(x.runs[at.chunk], i, i+1))
			return
		}
	}
}

// removeMatching scans from the given position while inRange is true. It removes and returns the lookups for which
// matches is true.
func (x *lookupIndex) removeMatching(at position, inRange, matches func(*lookup) bool) (taken []*lookup) {
	for at.chunk < len(x.runs) {
		run := x.runs[at.chunk]
		kept := at.entry
		i := at.entry
		for ; i < len(run) && inRange(run[i]); i++ {
			if matches(run[i]) {
				taken = append(taken, run[i])
				continue
			}
			run[kept] = run[i]
			kept++
		}
		last := i < len(run)
		if before := len(x.runs); kept < i {
			x.replace(at.chunk, slices.Delete(run, kept, i))
			at.chunk -= before - len(x.runs)
		}
		if last {
			return taken
		}
		at = position{chunk: at.chunk + 1}
	}
	return taken
}

// replace stores a modified run, or deletes it if it is empty.
func (x *lookupIndex) replace(at int, run []*lookup) {
	if len(run) == 0 {
		x.runs = slices.Delete(x.runs, at, at+1)
		return
	}
	x.runs[at] = run
}

// compareKeys compares the keys of two lookups of the given kind. For AskRegionByEnd, the empty key sorts last.
func compareKeys(kind ports.AskKind, a, b []byte) int {
	if kind == ports.AskRegionByEnd && (len(a) == 0 || len(b) == 0) {
		return len(b) - len(a)
	}
	return bytes.Compare(a, b)
}
