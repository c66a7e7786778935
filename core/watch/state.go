package watch

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tikvx/tikvx/core/sm"
)

// CloneInto implements [sm.Cloneable]. The clone shares the bytes of keys and values, which the machine never changes.
func (w *Watch) CloneInto(dst *Watch) {
	*dst = *w
	l := &dst.spans
	l.all, l.free, l.queue, l.byID = slices.Clone(l.all), slices.Clone(l.free), slices.Clone(l.queue), maps.Clone(l.byID)
	for i := range l.all {
		l.all[i].prewrites = l.all[i].prewrites.clone()
	}
	dst.locators = make([]locator, len(w.locators))
	for i := range w.locators {
		dst.locators[i].busy, dst.locators[i].span = w.locators[i].busy, w.locators[i].span
		w.locators[i].call.CloneInto(&dst.locators[i].call)
	}
	dst.locks = lockWork{queue: slices.Clone(w.locks.queue), running: w.locks.running, maxTS: w.locks.maxTS}
	w.locks.resolver.CloneInto(&dst.locks.resolver)
	dst.feeds, dst.buffer.entries = slices.Clone(w.feeds), w.buffer.clone()
	dst.batch.Changes, dst.report.notices = slices.Clone(w.batch.Changes), slices.Clone(w.report.notices)
}

func (s *entries) clone() entries {
	c := entries{chunks: slices.Clone(s.chunks), bytes: s.bytes}
	for i, chunk := range s.chunks {
		c.chunks[i] = make([]*entry, len(chunk))
		for n, e := range chunk {
			copied := *e
			c.chunks[i][n] = &copied
		}
	}
	return c
}

// Fingerprint implements [sm.Machine].
func (w *Watch) Fingerprint(h *sm.Hash) {
	h.Range(w.spec.Range)
	h.TS(w.spec.After)
	h.Int(w.spec.Buffer)
	h.Bool(w.spec.First)
	h.Attributes(&w.spec.Attributes)
	h.Uint(uint64(w.state))
	h.Bytes(w.prefix)
	h.Gen(w.timer)
	w.fetch.Fingerprint(h)
	h.TS(w.clock.TS)
	h.Instant(w.clock.At)
	w.spans.fingerprint(h)
	h.Int(len(w.locators))
	for i := range w.locators {
		h.Bool(w.locators[i].busy)
		h.Int(w.locators[i].span)
		w.locators[i].call.Fingerprint(h)
	}
	h.Int(len(w.feeds))
	for i := range w.feeds {
		w.feeds[i].fingerprint(h)
	}
	h.Uint(w.request)
	h.Uint(uint64(w.timeouts))
	w.locks.fingerprint(h)
	w.check.Fingerprint(h)
	h.TS(w.checking)
	h.TS(w.unchecked)
	w.buffer.fingerprint(h)
	h.Int(w.prewriteBytes)
	h.Int(w.lentBytes)
	h.TS(w.ceiling)
	h.Int(w.oversize)
	h.TS(w.yielded)
	h.Instant(w.yieldedAt)
	h.Bool(w.wanted)
	h.TS(w.found)
	w.failure.Fingerprint(h)
}

func (l *spanList) fingerprint(h *sm.Hash) {
	h.Int(len(l.all))
	for i := range l.all {
		l.all[i].fingerprint(h)
	}
	for _, indexes := range [...][]int{l.free, l.queue} {
		h.Int(len(indexes))
		for _, i := range indexes {
			h.Int(i)
		}
	}
}

func (s *span) fingerprint(h *sm.Hash) {
	h.Range(s.keys)
	h.Int(s.next)
	h.Uint(uint64(s.state)<<48 | uint64(s.failures)<<40 | uint64(s.rest)<<32 | uint64(s.silent)<<16 | uint64(s.held))
	h.TS(s.resolved)
	h.Uint(s.id.Request)
	h.Uint(uint64(s.id.Region))
	h.Uint(uint64(s.store))
	h.TS(s.lockFree)
	h.Bool(s.nearRaw)
	h.Bool(s.lossy)
	s.prewrites.fingerprint(h)
}

func (s *entries) fingerprint(h *sm.Hash) {
	h.Int(s.bytes)
	h.Int(len(s.chunks))
	for _, chunk := range s.chunks {
		h.Int(len(chunk))
		for _, e := range chunk {
			if e != nil {
				e.fingerprint(h)
			}
		}
	}
}

func (e *entry) fingerprint(h *sm.Hash) {
	h.Bytes(e.Key)
	h.Bytes(e.Value)
	h.Bytes(e.Previous)
	h.Bool(e.Deleted)
	h.TS(e.StartTS)
	h.TS(e.CommitTS)
	h.TS(e.committed)
	h.Bool(e.rolledBack)
	h.Bool(e.written)
	h.Bool(e.ambiguous)
}

func (f *feed) fingerprint(h *sm.Hash) {
	h.Endpoint(f.to)
	h.Gen(f.probe)
	h.Gen(uint32(f.stream))
	h.Uint(uint64(f.silent))
	h.Int(f.registrations)
}

func (l *lockWork) fingerprint(h *sm.Hash) {
	h.Int(len(l.queue))
	for i := range l.queue {
		h.Range(l.queue[i].keys)
		h.Int(l.queue[i].first)
		h.TS(l.queue[i].resolved)
		h.TS(l.queue[i].holder)
	}
	h.Bool(l.running)
	h.TS(l.maxTS)
	l.resolver.Fingerprint(h)
}

// String implements [sm.Machine].
func (w *Watch) String() string {
	return fmt.Sprintf("watch.Watch %s, %d of %d spans registered on %d stores", watchStates[w.state],
		len(w.spans.byID), len(w.spans.all)-len(w.spans.free), len(w.feeds))
}
