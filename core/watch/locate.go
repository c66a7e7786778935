package watch

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// locator finds the region and the leader of a span's first key. It sends a small ordinary request, so that
// [route.Call] handles elections, stale caches and dead stores, and the span is registered where that request was
// served.
type locator struct {
	busy bool
	span int
	call route.Call
}

const (
	// maxLocators is the number of spans that are located concurrently.
	maxLocators = 16
	// rawProbeKeys is the number of keys of a region among which the watch looks for a raw one.
	rawProbeKeys = 16
)

// startLocators gives the queued spans to free locators.
func (w *Watch) startLocators(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for w.state == watchFollowing && len(w.spans.queue) > 0 {
		n := slices.IndexFunc(w.locators, func(l locator) bool { return !l.busy })
		if n < 0 && len(w.locators) == maxLocators {
			return
		}
		i, ok := w.spans.dequeue()
		if !ok {
			return
		}
		if n < 0 {
			n, w.locators = len(w.locators), append(w.locators, locator{})
		}
		l, s := &w.locators[n], &w.spans.all[i]
		l.busy, l.span, s.state = true, i, spanLocating
		spec := route.Spec{
			Verb: ports.VerbRawScan, By: route.ByKey, Key: s.keys.Start, Deadline: now.Add(stepTimeout),
			NoProxy: true, Background: true, Admitted: true, Attributes: w.spec.Attributes,
		}
		if env.Codec.Keyspace != nil {
			spec.Verb = ports.VerbScanLock
		}
		env.Enter(uint8(hopLocators + n))
		l.call.Start(env, now, spec, out)
		env.Leave()
		w.onCallState(env, now, n, out)
	}
}

func (w *Watch) stepLocator(env *sm.Env, ev *ports.Event, n int, out *sm.Effects) {
	if l := &w.locators[n]; l.busy {
		env.Enter(uint8(hopLocators + n))
		l.call.Step(env, ev, out)
		env.Leave()
		w.onCallState(env, ev.Now, n, out)
	}
}

// cancelLocator frees locator n. The caller decides what becomes of its span.
func (w *Watch) cancelLocator(env *sm.Env, now ports.Instant, n int, out *sm.Effects) {
	if l := &w.locators[n]; l.busy {
		env.Enter(uint8(hopLocators + n))
		l.call.Step(env, &ports.Event{Kind: ports.EventCancel, Now: now}, out)
		env.Leave()
		*l = locator{}
	}
}

// onCallState sends locator n's request, or handles its result.
func (w *Watch) onCallState(env *sm.Env, now ports.Instant, n int, out *sm.Effects) {
	l := &w.locators[n]
	if l.call.State() == route.Ready {
		// The rest of the span can be located meanwhile.
		w.spans.cut(l.span, env.Codec.UserBound(nil, l.call.Region().Range.End))
		env.Enter(uint8(hopLocators + n))
		l.call.Send(env, now, w.probeRequest(env, l), out)
		env.Leave()
	}
	if l.call.State() != route.Finished {
		return
	}
	i, result, region, to := l.span, l.call.Result(), l.call.Region(), l.call.Endpoint()
	*l = locator{}
	switch f := &result.Failure; {
	case result.Kind == route.Replied && hasRawKey(result.Reply):
		w.fail(sm.Failure{
			Code: sm.FailMisuse, Text: "a region of the range holds raw keys, and a raw write would stop a watched store",
		})
	case result.Kind == route.Replied:
		w.joinSpans(env, now, i, region, out)
		w.register(env, i, region, to, out)
	case f.Code == sm.FailDeadline, f.Code == sm.FailThrottled, f.Fault == ports.FaultFlashbackInProgress:
		w.notify(Notice{Kind: NoticeUnavailable, Failure: f})
		w.retry(i, f.Code != sm.FailDeadline)
	default:
		w.fail(*f)
	}
}

// probeRequest returns a locator's request. Outside keyspaces it looks for raw keys in the whole region, because a raw
// put of a short key into a watched region makes TiKV panic (delegate.rs: sink_txn_put). In a keyspace it finds
// nothing.
func (w *Watch) probeRequest(env *sm.Env, l *locator) ports.Request {
	if env.Codec.Keyspace == nil {
		return &ports.RawScanRequest{Range: l.call.Region().Range, Limit: rawProbeKeys, KeyOnly: true}
	}
	start := w.spans.all[l.span].keys.Start
	return &ports.ScanLockRequest{Range: ports.KeyRange{Start: start, End: key.Next(start)}, Limit: 1}
}

// hasRawKey reports whether a locator's reply has a raw key. A raw scan also returns the long values of transactions,
// each under an encoded key with a timestamp.
func hasRawKey(reply ports.Reply) bool {
	const timestampLen = 8
	scan, ok := reply.(*ports.RawScanReply)
	return ok && slices.ContainsFunc(scan.Pairs, func(p ports.Pair) bool {
		_, err := key.AppendDecoded(nil, p.Key[:max(len(p.Key)-timestampLen, 0)])
		return p.Err == nil && err != nil
	})
}

// joinSpans makes span i cover all that follows it in its region, so that merged regions have one registration.
func (w *Watch) joinSpans(env *sm.Env, now ports.Instant, i int, region *sm.Region, out *sm.Effects) {
	end := env.Codec.UserBound(nil, region.Range.End)
	w.spans.cut(i, end)
	for j := w.spans.all[i].next; j != 0; j = w.spans.all[i].next {
		if len(end) > 0 && bytes.Compare(w.spans.all[j].keys.Start, end) >= 0 {
			return
		}
		if w.spans.all[j].registered() {
			w.deregister(j, out)
		}
		if n := slices.IndexFunc(w.locators, func(l locator) bool { return l.busy && l.span == j }); n >= 0 {
			w.cancelLocator(env, now, n, out)
		}
		w.spans.cut(j, end)
		w.spans.join(i)
	}
}

// register registers span i at its region's leader.
func (w *Watch) register(env *sm.Env, i int, region *sm.Region, to ports.Endpoint, out *sm.Effects) {
	f := w.openFeed(env, to, out)
	if _, used := w.spans.byID[ports.FeedID{Request: w.request, Region: region.ID}]; used {
		w.request++
	}
	s := &w.spans.all[i]
	s.state, s.registration = spanScanning, registration{
		id: ports.FeedID{Request: w.request, Region: region.ID}, store: to.Store,
		nearRaw: env.Codec.Keyspace == nil && region.Range.Overlaps(rawPrefixRange()),
	}
	w.spans.byID[s.id] = i
	f.registrations++
	w.report.Registrations++
	out.Register(f.stream, &ports.FeedRegistration{
		FeedID: s.id, Epoch: region.Epoch, Checkpoint: s.resolved, Range: feedRange(env.Codec, s.keys),
	})
}

// feedRange returns the bounds of a registration for a range that is not empty. Its end is always above its start: TiKV
// ignores both bounds if one is empty (service.rs: handle_register), and panics if they are reversed (delegate.rs:
// on_min_ts).
func feedRange(codec key.Codec, r ports.KeyRange) ports.KeyRange {
	if len(r.End) == 0 && codec.Keyspace == nil {
		if r.End = codec.AboveAll(); r.Empty() {
			r.End = key.Next(r.Start)
		}
	}
	return ports.KeyRange{Start: codec.RegionKey(nil, r.Start), End: codec.RegionBound(nil, r.End)}
}
