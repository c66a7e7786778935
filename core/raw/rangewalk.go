package raw

import (
	"bytes"

	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// rangeWalk sends one request at a time to the regions of a range, in either direction. It routes each request and
// clips it to the region. Scans, range deletion and plug-in calls share it.
type rangeWalk struct {
	remaining ports.KeyRange `fp:"shared"`
	reverse   bool
	deadline  ports.Instant
	// atMostOnce disables retries of a request that may have been applied.
	atMostOnce bool
	call       route.Call
	// clipped is the part of remaining that lies in the current request's region.
	clipped ports.KeyRange `fp:"shared"`
}

// start routes to the region in which the remaining range begins.
func (w *rangeWalk) start(env *sm.Env, now ports.Instant, verb ports.Verb, a ports.Attributes, out *sm.Effects) {
	if w.reverse {
		w.route(env, now, verb, a, route.ByEnd, w.remaining.End, out)
		return
	}
	w.route(env, now, verb, a, route.ByKey, w.remaining.Start, out)
}

func (w *rangeWalk) route(
	env *sm.Env, now ports.Instant, verb ports.Verb, a ports.Attributes, by route.By, to []byte, out *sm.Effects,
) {
	spec := route.Spec{Verb: verb, By: by, Key: to, Deadline: w.deadline, Once: w.atMostOnce, Attributes: a}
	env.Enter(hopCall)
	w.call.Start(env, now, spec, out)
	env.Leave()
}

// step passes an event to the call if it is a cancel or is addressed to the call, and reports whether it did.
func (w *rangeWalk) step(env *sm.Env, ev *ports.Event, out *sm.Effects) bool {
	if ev.Kind != ports.EventCancel && env.Hop(ev) != hopCall {
		return false
	}
	env.Enter(hopCall)
	w.call.Step(env, ev, out)
	env.Leave()
	return true
}

// abortRetry cancels the call if it is about to retry an at-most-once request that may have been applied. It then
// returns the failure and true.
func (w *rangeWalk) abortRetry(env *sm.Env, now ports.Instant, out *sm.Effects) (sm.Failure, bool) {
	if !w.atMostOnce || !w.call.MayBeApplied() || w.call.State() == route.Finished {
		return sm.Failure{}, false
	}
	env.Enter(hopCall)
	f := abortRetry(env, now, &w.call, out)
	env.Leave()
	return f, true
}

// clipToRegion sets clipped to the part of the remaining range in the call's region.
func (w *rangeWalk) clipToRegion(env *sm.Env) {
	region := w.call.Region().Range
	w.clipped = w.remaining
	if start := env.Codec.UserBound(nil, region.Start); bytes.Compare(start, w.clipped.Start) > 0 {
		w.clipped.Start = start
	}
	end := env.Codec.UserBound(nil, region.End)
	if len(end) > 0 && (len(w.clipped.End) == 0 || bytes.Compare(end, w.clipped.End) < 0) {
		w.clipped.End = end
	}
}

// requestRange returns the clipped range for a request. If the region's end is not a complete encoded key, clipped.End
// lies past the region's end and must be lowered, because TiKV rejects a range that extends past the region.
func (w *rangeWalk) requestRange(env *sm.Env) ports.KeyRange {
	r, last := env.Codec.Fit(w.clipped, w.call.Region().Range.End)
	if last != nil {
		return w.clipped // a lower end would leave out a key
	}
	return r
}

// advance removes the clipped part from the remaining range, and reports whether anything remains.
func (w *rangeWalk) advance() bool {
	if w.reverse {
		w.remaining.End = w.clipped.Start
		return bytes.Compare(w.remaining.Start, w.remaining.End) < 0
	}
	w.remaining.Start = w.clipped.End
	return len(w.clipped.End) > 0 && !w.remaining.Empty()
}

func (w *rangeWalk) cloneInto(dst *rangeWalk) {
	call := dst.call
	w.call.CloneInto(&call)
	*dst = *w
	dst.call = call
}

func (w *rangeWalk) fingerprint(h *sm.Hash) {
	h.Range(w.remaining)
	h.Bool(w.reverse)
	h.Instant(w.deadline)
	h.Bool(w.atMostOnce)
	h.Range(w.clipped)
	w.call.Fingerprint(h)
}
