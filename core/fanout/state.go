package fanout

import (
	"slices"

	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
)

// CloneInto implements [sm.Cloneable]. It does not clone [Worker.Data].
func (e *Engine[D]) CloneInto(dst *Engine[D]) {
	groups, workers := dst.groups, slices.Grow(dst.workers[:0], len(e.workers))[:len(e.workers)]
	e.groups.CloneInto(&groups)
	for i := range e.workers {
		workers[i].Batch = e.workers[i].Batch
		e.workers[i].Call.CloneInto(&workers[i].Call)
	}
	stale, queue := append(dst.stale[:0], e.stale...), append(dst.queue[:0], e.queue...)
	*dst = *e
	dst.groups, dst.stale, dst.queue, dst.workers = groups, stale, queue, workers
}

// Fingerprint implements [sm.Machine]. It does not include [Worker.Data].
func (e *Engine[D]) Fingerprint(h *sm.Hash) {
	e.groups.Fingerprint(h)
	e.grouping.fingerprint(h)
	h.Bool(e.needsGrouping)
	h.Bool(e.isGrouping)
	hashBatches(h, e.stale)
	hashBatches(h, e.queue)
	h.Int(len(e.workers))
	for i := range e.workers {
		e.workers[i].Batch.fingerprint(h)
		e.workers[i].Call.Fingerprint(h)
	}
	e.busy.Fingerprint(h)
	e.pace.Fingerprint(h)
	h.Uint(uint64(e.hopWorkers))
	e.failure.Fingerprint(h)
}

// String lists the unfinished calls, each prefixed with "; ".
func (e *Engine[D]) String() string {
	s := ""
	for i := e.busy.Next(0); i >= 0; i = e.busy.Next(i + 1) {
		if w := &e.workers[i]; w.Call.State() != route.Finished {
			s += "; " + w.Call.String()
		}
	}
	return s
}
