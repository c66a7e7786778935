package lock

import (
	"slices"

	"github.com/tikvx/tikvx/core/sm"
)

// CloneInto implements [sm.Cloneable].
func (m *RangeResolver) CloneInto(dst *RangeResolver) {
	parts, workers := dst.parts, slices.Grow(dst.workers[:0], len(m.workers))[:len(m.workers)]
	m.parts.CloneInto(&parts)
	for i := range m.workers {
		m.workers[i].cloneInto(&workers[i])
	}
	*dst = *m
	dst.parts, dst.workers = parts, workers
}

func (w *rangeWorker) cloneInto(dst *rangeWorker) {
	call, resolver := dst.call, dst.resolver
	w.call.CloneInto(&call)
	w.resolver.CloneInto(&resolver)
	*dst = *w
	dst.call, dst.resolver = call, resolver
}

// Fingerprint implements [sm.Machine].
func (m *RangeResolver) Fingerprint(h *sm.Hash) {
	m.spec.fingerprint(h)
	h.Uint(uint64(m.state))
	m.parts.Fingerprint(h)
	h.Int(len(m.workers))
	for i := range m.workers {
		m.workers[i].fingerprint(h)
	}
	h.Int(m.regions)
	h.Int(m.locks)
	h.Int(m.liveLocks)
	m.failure.Fingerprint(h)
}

func (s *RangeSpec) fingerprint(h *sm.Hash) {
	h.Range(s.Range)
	h.TS(s.MaxTS)
	h.Bool(s.All)
	h.Bool(s.Count)
	h.Int(s.Regions)
	h.Int(s.Workers)
	h.Int(int(s.Patience))
	h.Instant(s.Deadline)
	h.Attributes(&s.Attributes)
}

func (w *rangeWorker) fingerprint(h *sm.Hash) {
	h.Uint(uint64(w.stage))
	w.call.Fingerprint(h)
	w.resolver.Fingerprint(h)
	w.progress.Fingerprint(h)
	h.Int(w.pageLocks)
	h.Bytes(w.nextKey)
	h.Int(w.rejections)
	h.Uint(uint64(w.pageDoublings))
}

// String implements [sm.Machine].
func (m *RangeResolver) String() string {
	text := "lock.RangeResolver " + rangeStates[m.state]
	for i := range m.workers {
		switch w := &m.workers[i]; w.stage {
		case rangeWorkerIdle:
		case rangeScanning:
			return text + ": " + w.call.String()
		case rangeResolving:
			return text + ": " + w.resolver.String()
		}
	}
	return text
}
