package lock

import (
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// keyWalk sends requests for sorted keys, one region at a time. The request in flight covers the first batchLen keys of
// remaining.
type keyWalk struct {
	remaining [][]byte `fp:"shared"`
	batchLen  int
	call      route.Call
}

// next routes to the region of the first remaining key. It returns false if no keys remain.
func (w *keyWalk) next(env *sm.Env, now ports.Instant, spec route.Spec, out *sm.Effects) bool {
	if len(w.remaining) == 0 {
		return false
	}
	spec.Key = w.remaining[0]
	w.start(env, now, spec, out)
	return true
}

// start routes to the region of spec.Key.
func (w *keyWalk) start(env *sm.Env, now ports.Instant, spec route.Spec, out *sm.Effects) {
	spec.By = route.ByKey
	env.Enter(hopCall)
	w.call.Start(env, now, spec, out)
	env.Leave()
}

// takeBatch returns the remaining keys that lie in the call's region, up to limit (0 means no limit). The region is
// known to contain the first key.
func (w *keyWalk) takeBatch(env *sm.Env, limit int) [][]byte {
	region := w.call.Region().Range
	n := 1
	for n < len(w.remaining) && n != limit && region.Contains(env.RegionKey(w.remaining[n])) {
		n++
	}
	w.batchLen = n
	return w.remaining[:n]
}

// send sends a request for the keys that takeBatch returned.
func (w *keyWalk) send(env *sm.Env, now ports.Instant, req ports.Request, out *sm.Effects) {
	env.Enter(hopCall)
	w.call.Send(env, now, req, out)
	env.Leave()
}

// finishBatch drops the completed batch from the remaining keys.
func (w *keyWalk) finishBatch() { w.remaining, w.batchLen = w.remaining[w.batchLen:], 0 }

// step passes an event to the call.
func (w *keyWalk) step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Enter(hopCall)
	w.call.Step(env, ev, out)
	env.Leave()
}

func (w *keyWalk) cloneInto(dst *keyWalk) {
	call := dst.call
	w.call.CloneInto(&call)
	*dst = *w
	dst.call = call
}

func (w *keyWalk) fingerprint(h *sm.Hash) {
	h.Keys(w.remaining)
	h.Int(w.batchLen)
	w.call.Fingerprint(h)
}
