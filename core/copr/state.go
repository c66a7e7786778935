package copr

import (
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// keepWorkers and keepItems are the largest numbers of workers, and of items in any other list, that Forget keeps.
const (
	keepWorkers = 16
	keepItems   = 64
)

// Forget drops the references to the input and the results, and keeps small buffers for the next Init. The machine must
// be done or not started.
func (m *Query) Forget() {
	workers := m.workers
	if len(workers) > keepWorkers {
		workers = slices.Clone(workers[:keepWorkers])
	}
	for _, w := range workers {
		w.call.Forget()
		*w = worker{call: w.call, request: ports.CoprocessorRequest{Ranges: recycle(w.request.Ranges)}}
	}
	*m = Query{workers: workers, pending: recycle(m.pending), unread: unreadParts{heap: recycle(m.unread.heap)}}
}

// recycle returns an empty list with the cleared memory of a short list.
func recycle[T any](list []T) []T {
	if cap(list) > keepItems {
		return nil
	}
	clear(list[:cap(list)])
	return list[:0]
}

// CloneInto implements [sm.Cloneable].
func (m *Query) CloneInto(dst *Query) {
	resolver := dst.resolver
	m.resolver.CloneInto(&resolver)
	*dst = *m
	dst.resolver, dst.pending, dst.unread.heap = resolver, slices.Clone(m.pending), slices.Clone(m.unread.heap)
	dst.workers = make([]*worker, len(m.workers))
	for i, w := range m.workers {
		clone := *w
		clone.call = route.Call{}
		w.call.CloneInto(&clone.call)
		clone.request.Ranges = slices.Clone(w.request.Ranges)
		clone.batched, clone.held = slices.Clone(w.batched), slices.Clone(w.held)
		dst.workers[i] = &clone
	}
}

// Fingerprint implements [sm.Machine].
func (m *Query) Fingerprint(h *sm.Hash) {
	m.spec.fingerprint(h)
	h.Uint(uint64(m.state))
	h.Bool(m.stopped)
	h.Instant(m.waitDeadline)
	hashTasks(h, m.pending)
	h.Int(len(m.workers))
	for _, w := range m.workers {
		if h.Bool(w != nil); w != nil {
			w.fingerprint(h)
		}
	}
	m.busy.Fingerprint(h)
	m.ready.Fingerprint(h)
	m.paused.Fingerprint(h)
	m.lookups.fingerprint(h)
	m.locked.Fingerprint(h)
	m.resolving.Fingerprint(h)
	m.resolver.Fingerprint(h)
	m.unread.fingerprint(h)
	if h.Bool(m.part != nil); m.part != nil {
		m.part.fingerprint(h)
	}
	m.expired.Fingerprint(h)
	m.failure.Fingerprint(h)
}

func (w *worker) fingerprint(h *sm.Hash) {
	w.task.fingerprint(h)
	w.call.Fingerprint(h)
	hashTasks(h, w.batched)
	h.Gen(uint32(w.stream))
	h.Gen(w.receiveGen)
	hashParts(h, w.held)
	h.Bool(w.advanced)
}

func hashTasks(h *sm.Hash, tasks []task) {
	h.Int(len(tasks))
	for i := range tasks {
		tasks[i].fingerprint(h)
	}
}

// String implements [sm.Machine].
func (m *Query) String() string {
	s := fmt.Sprintf("copr.Query %s: %d tasks queued, %d parts unread", queryStates[m.state], len(m.pending),
		len(m.unread.heap))
	for i := m.busy.Next(0); i >= 0; i = m.busy.Next(i + 1) {
		switch w := m.workers[i]; {
		case w.stream != 0:
			s += "; a stream"
		case !w.call.Done():
			s += "; " + w.call.String()
		}
	}
	if !m.resolver.Resolved() {
		s += "; " + m.resolver.String()
	}
	if !m.unread.check.Done() {
		s += "; " + m.unread.check.String()
	}
	return s
}
