package copr

import (
	"container/heap"

	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// unreadPart is a part that the caller has not taken. It is immutable once it is in the heap.
type unreadPart struct {
	Part
	// position is the bound at which the part's scan began. number counts the parts in the order of their arrival, from 1.
	position []byte
	number   uint64
}

// partOverhead is the approximate memory of a part without its data and ranges, in bytes. It limits the number of
// unread parts that have no data. rangeOverhead is the memory of a range without its keys.
const (
	partOverhead  = 320
	rangeOverhead = 48
)

// size returns the approximate memory of a part in bytes.
func (p *Part) size() int {
	size := partOverhead + len(p.Data) + len(p.Ranges)*rangeOverhead + sizeOfRanges(p.Ranges)
	if p.Entry != nil {
		size += p.Entry.Size()
	}
	return size
}

// unreadParts holds the parts that the caller has not taken.
type unreadParts struct {
	// heap is ordered by position if the query is ordered, and then by arrival.
	heap                []*unreadPart `fp:"shared"`
	ordered, descending bool
	// bytes is the size of the parts, including those that streams hold back.
	bytes int
	// arrived is the number of the newest part. The parts up to passed have passed the check of the GC safe point, and
	// the check in progress covers the parts up to checking.
	arrived, checking, passed uint64
	check                     gc.Check
}

// addPart queues the part for a span.
func (m *Query) addPart(p *unreadPart, covered *span) {
	p.Ranges = covered.copyRanges()
	m.unread.bytes += p.size()
	m.unread.push(p, m.position(covered))
}

// push queues a part whose size has been counted.
func (u *unreadParts) push(p *unreadPart, position []byte) {
	u.arrived++
	p.position, p.number = position, u.arrived
	heap.Push(u, p)
}

// pop removes the first part.
func (u *unreadParts) pop() *Part {
	p := heap.Pop(u).(*unreadPart)
	u.bytes -= p.size()
	return &p.Part
}

// checked reports whether there is a first part that has passed the check of the safe point.
func (u *unreadParts) checked() bool { return len(u.heap) > 0 && u.heap[0].number <= u.passed }

// hasNextPart reports whether the part that the caller needs next has arrived.
func (m *Query) hasNextPart() bool {
	return len(m.unread.heap) > 0 && (!m.spec.Ordered || m.isFirst(m.unread.heap[0].position))
}

// checkSafePoint checks for the new parts that GC has not passed the read timestamp. GC may have removed versions
// before any of the requests, so the check for an earlier part proves nothing about a later part.
func (m *Query) checkSafePoint(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for u := &m.unread; u.check.Done() && u.passed < u.arrived; {
		deadline := m.deadlineFrom(now)
		if f := u.check.Failure(); f.Failed() {
			if !m.mayRestart(now, &f) {
				m.fail(env, now, f, out)
				return
			}
			deadline = m.waitDeadline
		} else if u.passed = u.checking; u.passed == u.arrived {
			return
		}
		u.checking = u.arrived
		env.Enter(hopSafePoint)
		u.check.Start(env, now, m.spec.TS, deadline, out)
		env.Leave()
	}
}

// Len implements [heap.Interface].
func (u *unreadParts) Len() int { return len(u.heap) }

// Less implements [heap.Interface].
func (u *unreadParts) Less(i, j int) bool {
	a, b := u.heap[i], u.heap[j]
	if u.ordered && string(a.position) != string(b.position) {
		return precedes(a.position, b.position, u.descending)
	}
	return a.number < b.number
}

// Swap implements [heap.Interface].
func (u *unreadParts) Swap(i, j int) { u.heap[i], u.heap[j] = u.heap[j], u.heap[i] }

// Push implements [heap.Interface].
func (u *unreadParts) Push(p any) { u.heap = append(u.heap, p.(*unreadPart)) }

// Pop implements [heap.Interface].
func (u *unreadParts) Pop() any {
	last := len(u.heap) - 1
	p := u.heap[last]
	u.heap[last], u.heap = nil, u.heap[:last]
	return p
}

func (u *unreadParts) fingerprint(h *sm.Hash) {
	hashParts(h, u.heap)
	h.Bool(u.ordered)
	h.Bool(u.descending)
	h.Int(u.bytes)
	h.Uint(u.arrived)
	h.Uint(u.checking)
	h.Uint(u.passed)
	u.check.Fingerprint(h)
}

func hashParts(h *sm.Hash, parts []*unreadPart) {
	h.Int(len(parts))
	for _, p := range parts {
		h.Bool(p != nil)
		if p != nil {
			p.fingerprint(h)
			h.Bytes(p.position)
			h.Uint(p.number)
		}
	}
}
