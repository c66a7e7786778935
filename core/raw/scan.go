package raw

import (
	"bytes"
	"math"
	"slices"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/rows"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// ScanPage reads the next page of a raw range. A page covers at most one region, and may be empty although more pairs
// follow. This preserves a scan's progress, however many regions are empty and however short the deadline is.
//
//	idle ──Start──▶ routed ──the region's pairs, failure──▶ finished
type ScanPage struct {
	walk     rangeWalk
	options  Options
	limit    int
	keysOnly bool
	state    pointState
	request  ports.RawScanRequest `fp:"-"`

	pairs   []ports.KV
	more    bool
	failure sm.Failure
}

// Init prepares a page of at most limit pairs (at least 1) of [Start, End),
// descending when reverse is set.
func (s *ScanPage) Init(rng ports.KeyRange, limit int, reverse, keysOnly bool, opt Options, deadline ports.Instant) {
	*s = ScanPage{}
	s.walk.remaining, s.walk.reverse, s.walk.deadline = rng, reverse, deadline
	s.options, s.limit, s.keysOnly = opt, limit, keysOnly
}

// Reuse makes the machine clear and refill a slice that [ScanPage.Pairs] returned for an earlier page. Call it after
// Init.
func (s *ScanPage) Reuse(list []ports.KV) {
	clear(list)
	s.pairs = list[:0]
}

// Pairs returns the pairs in scan order, or none after a failure. The caller owns them. They share allocations, so
// retaining one pair keeps other pairs in memory.
func (s *ScanPage) Pairs() []ports.KV { return s.pairs }

// Next returns the part of the range after this page. It returns false if nothing remains or the read failed.
func (s *ScanPage) Next() (ports.KeyRange, bool) { return s.walk.remaining, s.more }

// Failure returns the reason why the read failed, or the zero Failure.
func (s *ScanPage) Failure() *sm.Failure { return &s.failure }

// Done implements [sm.Machine].
func (s *ScanPage) Done() bool { return s.state == pointFinished }

// Step implements [sm.Machine].
func (s *ScanPage) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if s.stepPage(env, ev, out) {
		out.Answer()
	}
}

// stepPage is Step without the EffectAnswer, for use by [FirstPages]. It reports whether the event finished the page.
func (s *ScanPage) stepPage(env *sm.Env, ev *ports.Event, out *sm.Effects) bool {
	before := s.state
	env.Visit("raw.ScanPage", pointStates[s.state], ev.Kind)
	switch s.state {
	case pointIdle:
		if ev.Kind == ports.EventStart {
			s.state = pointRouted
			s.walk.start(env, ev.Now, ports.VerbRawScan, s.options.Attributes, out)
			s.advance(env, ev.Now, out)
		}
	case pointRouted:
		s.onRouted(env, ev, out)
	case pointFinished:
	}
	return s.state == pointFinished && before != pointFinished
}

func (s *ScanPage) onRouted(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if s.walk.step(env, ev, out) {
		s.advance(env, ev.Now, out)
	}
}

func (s *ScanPage) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	call := &s.walk.call
	switch call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		s.walk.clipToRegion(env)
		if s.walk.reverse && s.walk.clipped.Empty() {
			// The region's start is not a complete encoded key, and the region has no key in the remaining range. No user key
			// locates the previous region, so route by the boundary.
			s.walk.route(env, now, ports.VerbRawScan, s.options.Attributes, route.ByBound, call.Region().Range.Start, out)
			s.advance(env, now, out)
			return
		}
		s.request = ports.RawScanRequest{
			Range: s.walk.requestRange(env), Limit: uint32(min(uint64(s.limit), math.MaxUint32)), KeyOnly: s.keysOnly,
			Reverse: s.walk.reverse, CF: s.options.CF,
		}
		env.Enter(hopCall)
		call.Send(env, now, &s.request, out)
		env.Leave()
	case route.Finished:
		s.onResult()
	}
}

func (s *ScanPage) onResult() {
	switch r := s.walk.call.Result(); r.Kind {
	case route.Replied:
		if reply, ok := r.Reply.(*ports.RawScanReply); ok {
			s.onReply(reply)
			return
		}
		s.finish(protocolFailure())
	case route.Regroup, route.Failed:
		s.finish(r.Failure)
	}
}

func (s *ScanPage) onReply(reply *ports.RawScanReply) {
	f := s.appendPairs(reply.Pairs, reply.Owned)
	switch {
	case f.Failed():
	case len(s.pairs) == s.limit:
		s.resumeAfterLastPair()
	default:
		s.more = s.walk.advance()
	}
	s.finish(f)
}

// appendPairs validates a reply and adds its pairs. It rejects keys that are out of range or out of order, because the
// next page would start at the wrong position.
func (s *ScanPage) appendPairs(from []ports.Pair, owned bool) sm.Failure {
	for i := range from {
		switch {
		case from[i].Err != nil:
			return keyErrorFailure(from[i].Err)
		case i == s.limit || !s.walk.clipped.Contains(from[i].Key) || i > 0 && !s.before(from[i-1].Key, from[i].Key):
			return protocolFailure()
		}
	}
	s.pairs = rows.Append(s.pairs, from, owned, s.keysOnly)
	return sm.Failure{}
}

// before reports whether a precedes b in scan order.
func (s *ScanPage) before(a, b []byte) bool {
	if s.walk.reverse {
		a, b = b, a
	}
	return bytes.Compare(a, b) < 0
}

// resumeAfterLastPair makes the remaining range begin after the last pair of a full page.
func (s *ScanPage) resumeAfterLastPair() {
	last := s.pairs[len(s.pairs)-1].Key
	if s.walk.reverse {
		s.walk.remaining.End = slices.Clone(last)
		// Nothing lies below the empty key, and an empty End would mean "no upper bound".
		s.more = len(last) > 0 && !s.walk.remaining.Empty()
		return
	}
	s.walk.remaining.Start = key.Next(last)
	s.more = !s.walk.remaining.Empty()
}

func (s *ScanPage) finish(f sm.Failure) {
	if s.failure = f; f.Failed() {
		s.pairs = nil
	}
	s.state = pointFinished
}

// CloneInto implements [sm.Cloneable].
func (s *ScanPage) CloneInto(dst *ScanPage) {
	w := dst.walk
	s.walk.cloneInto(&w)
	*dst = *s
	dst.walk = w
	dst.pairs = clonePairs(s.pairs)
}

// Fingerprint implements [sm.Machine].
func (s *ScanPage) Fingerprint(h *sm.Hash) {
	s.walk.fingerprint(h)
	s.options.fingerprint(h)
	h.Int(s.limit)
	h.Bool(s.keysOnly)
	h.Int(int(s.state))
	hashPairs(h, s.pairs)
	h.Bool(s.more)
	s.failure.Fingerprint(h)
}

// String implements [sm.Machine].
func (s *ScanPage) String() string {
	return "raw.ScanPage " + pointStates[s.state] + ": " + s.walk.call.String()
}
