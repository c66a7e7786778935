package read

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

// ScanPage reads the next pairs of a range at a timestamp: those of one region, or
// fewer. A page may be empty although there are more: what a region has answered is
// never lost, however many of them are empty and however little time a call has.
//
//	idle ──Start──▶ reading ──locks──▶ resolving
//	                  │  ▲               │  │
//	                  │  └───resolved────┘  │ unresolvable, cancel
//	             page ▼                     │
//	               checking the safe point  │
//	                  ▼                     │
//	               finished ◀───────────────┘
//
// A page with locked keys keeps what comes before the first of them and resolves
// them all; then the rest is read again, past all locks that are known by now.
type ScanPage struct {
	reader
	// rest is what is not read yet, clip the part of it that the present request
	// asks for.
	rest, clip ports.KeyRange `fp:"shared"`
	// moved: rest became less since the call was started.
	moved             bool
	limit             int
	reverse, keysOnly bool
	// step is that of a sample, 0 for all pairs.
	step    uint32
	request ports.ScanRequest `fp:"-"`
	// single asks for a key that no range can name; see below.
	single ports.BatchGetRequest `fp:"-"`
	pairs  []ports.KV
	more   bool
}

// Init prepares a page of at most limit pairs (at least 1) of [Start, End),
// descending when reverse is set. The range is borrowed until the answer, and what
// Next returns may share its memory. A page asks for at most Knobs.LongPage pairs.
func (m *ScanPage) Init(rng ports.KeyRange, ts ports.Timestamp, limit int, reverse, keysOnly bool, opt Options,
	deadline ports.Instant) {
	*m = ScanPage{
		reader: reader{ts: ts, options: opt, deadline: deadline},
		rest:   rng, limit: limit, reverse: reverse, keysOnly: keysOnly,
	}
}

// Reuse gives the machine a list that [ScanPage.Pairs] has returned for an earlier page, to be cleared and filled
// again. Called after Init.
func (m *ScanPage) Reuse(list []ports.KV) {
	clear(list)
	m.pairs = list[:0]
}

// Sample lets each request return its first pair, and one of step pairs after it. Called after Init.
func (m *ScanPage) Sample(step uint32) { m.step = step }

// Pairs returns the pairs in the order of the scan. The caller owns them. They share
// pieces of memory: one that is kept keeps others.
func (m *ScanPage) Pairs() []ports.KV {
	if m.failure.Failed() {
		return nil
	}
	return m.pairs
}

// Next returns what is left of the range after this page, false when nothing is.
func (m *ScanPage) Next() (ports.KeyRange, bool) { return m.rest, m.more }

// Failure returns why it failed; the zero failure if it did not.
func (m *ScanPage) Failure() *sm.Failure { return &m.failure }

// Done implements [sm.Machine].
func (m *ScanPage) Done() bool { return m.state == readerFinished }

// Step implements [sm.Machine].
func (m *ScanPage) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("read.ScanPage", readerStates[m.state], ev.Kind)
	m.run(m, env, ev, out)
}

func (m *ScanPage) start(env *sm.Env, now ports.Instant, out *sm.Effects) {
	switch {
	case !m.ts.Readable() || m.ts == ports.MaxTimestamp:
		m.answer(sm.Failure{Code: sm.FailMisuse, Text: "no timestamp that a scan can read at"}, out)
	case m.limit < 1:
		m.answer(sm.Failure{Code: sm.FailMisuse, Text: "scan limit below 1"}, out)
	default:
		if len(m.rest.Start) == 0 {
			m.rest.Start = key.First()
		}
		if m.rest.Empty() {
			m.answer(sm.Failure{}, out)
			return
		}
		m.limit = min(m.limit, env.Knobs.LongPage(), math.MaxInt32)
		m.enter(env, now, out)
	}
}

// enter routes to the region in which the rest of the range begins.
func (m *ScanPage) enter(env *sm.Env, now ports.Instant, out *sm.Effects) {
	m.moved = false
	if m.reverse {
		m.route(env, now, ports.VerbScan, route.ByEnd, m.rest.End, out)
		return
	}
	m.route(env, now, ports.VerbScan, route.ByKey, m.rest.Start, out)
}

// onReady sends a request for the part of the rest that lies in the call's region.
func (m *ScanPage) onReady(env *sm.Env, now ports.Instant, out *sm.Effects) {
	region := m.call.Region().Range
	m.cut(env, region)
	m.single.Keys = nil
	switch {
	case !m.clip.Empty():
		m.request = ports.ScanRequest{
			Range: m.clip, Limit: uint32(m.limit - len(m.pairs)), TS: m.ts, KeyOnly: m.keysOnly, Reverse: m.reverse,
			SampleStep: m.step,
		}
		if beyond(env, m.clip.End, region.End) {
			if env.Codec.Keyspace != nil {
				m.below(env, now, region.End, out)
				return
			}
			// TiKV refuses what reaches beyond the region, and upwards ends with the region
			// what has no end. In reverse that is a request for one key; see cut.
			m.request.Range.End, m.request.Reverse = nil, false
		}
		m.options.label(m.call.Header(), &m.locks)
		m.send(env, now, &m.request, out)
	case m.moved:
		// The region was split while locks were resolved, and the rest lies
		// beyond the part that the call went back to.
		m.enter(env, now, out)
	case m.reverse && bytes.Compare(env.RegionKey(m.rest.Start), region.Start) < 0:
		// The region was cut inside a key and holds nothing below the end of the
		// rest. The one below it has no user key that leads to it.
		m.route(env, now, ports.VerbScan, route.ByBound, region.Start, out)
	case m.reverse:
		m.answer(sm.Failure{}, out) // no key is as long as those that are left
	default:
		m.answer(malformed("a region holds nothing of the range that led to it"), out)
	}
}

// below sends a request for the keys below a region's end that is no whole key. In a keyspace every range has an end.
// If no end separates the greatest key from the region's, that key is read by its name, after those before it.
func (m *ScanPage) below(env *sm.Env, now ports.Instant, bound []byte, out *sm.Effects) {
	end := env.Codec.UserEnd(nil, bound)
	if beyond(env, end, bound) {
		end = end[:len(end)-1]
		if bytes.Compare(m.clip.Start, end) >= 0 {
			m.single = ports.BatchGetRequest{Keys: [][]byte{end}, TS: m.ts}
			m.send(env, now, &m.single, out)
			return
		}
		m.clip.End = end
	}
	m.request.Range.End = end
	m.send(env, now, &m.request, out)
}

// cut clips the rest of the range to the region to which the call is about to go,
// whose bounds may have changed since the last attempt.
func (m *ScanPage) cut(env *sm.Env, region ports.KeyRange) {
	m.clip = m.rest
	if start := env.Codec.UserBound(nil, region.Start); bytes.Compare(start, m.clip.Start) > 0 {
		m.clip.Start = start
	}
	var end []byte
	if m.reverse {
		end = env.Codec.UserEnd(nil, region.End)
	} else {
		end = env.Codec.UserBound(nil, region.End)
	}
	if len(end) > 0 && (len(m.clip.End) == 0 || bytes.Compare(end, m.clip.End) < 0) {
		m.clip.End = end
	}
	if m.reverse && beyond(env, m.clip.End, region.End) {
		// No end between the region's greatest key and its bound can be named: that key is
		// read alone.
		if last := m.clip.End[:len(m.clip.End)-1]; bytes.Compare(last, m.clip.Start) > 0 {
			m.clip.Start = last
		}
	}
}

// beyond reports whether the end of a range of user keys lies behind a region's end.
func beyond(env *sm.Env, user, end []byte) bool {
	return len(user) > 0 && len(end) > 0 && bytes.Compare(env.RegionKey(user), end) > 0
}

func (m *ScanPage) onAnswer(env *sm.Env, now ports.Instant, reply ports.Reply, out *sm.Effects) {
	switch reply := reply.(type) {
	case *ports.ScanReply:
		m.onReply(env, now, reply, out)
		return
	case *ports.BatchGetReply:
		if m.single.Keys == nil {
			break
		}
		m.onReply(env, now, &ports.ScanReply{ReplyHeader: reply.ReplyHeader, Pairs: reply.Pairs, Err: reply.Err}, out)
		return
	}
	m.answer(malformed("a scan was answered with another verb"), out)
}

func (m *ScanPage) onReply(env *sm.Env, now ports.Instant, reply *ports.ScanReply, out *sm.Effects) {
	if reply.Err != nil {
		// Nothing of such a reply can be used: the store gave up on the way.
		if reply.Err.Kind != ports.KeyLocked {
			m.answer(refused(reply.Err), out)
			return
		}
		m.resolve(env, now, []ports.Lock{reply.Err.Lock}, false, out)
		return
	}
	if err := otherError(reply.Pairs); err != nil {
		// It need not name a key.
		m.answer(refused(err), out)
		return
	}
	if !m.check(reply.Pairs) {
		m.answer(malformed("a scan was answered with keys that are out of range, order or number"), out)
		return
	}
	met := locksOf(reply.Pairs)
	if len(met) == 0 {
		m.keep(reply.Pairs, reply.Owned)
		m.advance(env, now, len(reply.Pairs) == int(m.request.Limit), out)
		return
	}
	first, before := m.untilLock(reply.Pairs)
	m.keep(before, reply.Owned)
	m.stopAt(first)
	m.resolve(env, now, met, false, out)
}

// check looks at the pairs of a reply before any of them is used: they must lie in
// the requested part, in the order of the scan, and be no more than were asked for.
// Locked keys may be anywhere among them. None is empty: TiKV keeps no such key, and
// as a bound it would mean another thing.
func (m *ScanPage) check(pairs []ports.Pair) bool {
	if len(pairs) > int(m.request.Limit) {
		return false
	}
	var last []byte
	for i := range pairs {
		at := rows.KeyOf(&pairs[i])
		switch {
		case len(at) == 0:
			return false
		case pairs[i].Err != nil || last == nil:
			if !m.clip.Contains(at) {
				return false
			}
		case !m.before(last, at):
			return false
		}
		if pairs[i].Err == nil {
			last = at
		}
	}
	// What lies between the first and the last pair is in the range, too.
	return last == nil || m.clip.Contains(last)
}

// before reports whether a key comes before another in the order of the scan.
func (m *ScanPage) before(a, b []byte) bool {
	if m.reverse {
		a, b = b, a
	}
	return bytes.Compare(a, b) < 0
}

// untilLock returns the first locked key in the order of the scan, and the pairs that
// come before it.
func (m *ScanPage) untilLock(pairs []ports.Pair) (first []byte, before []ports.Pair) {
	for i := range pairs {
		if at := rows.KeyOf(&pairs[i]); pairs[i].Err != nil && (first == nil || m.before(at, first)) {
			first = at
		}
	}
	for i := range pairs {
		if pairs[i].Err == nil && m.before(pairs[i].Key, first) {
			before = append(before, pairs[i])
		}
	}
	return first, before
}

// keep takes pairs out of a reply.
func (m *ScanPage) keep(from []ports.Pair, owned bool) {
	m.pairs = rows.Append(m.pairs, from, owned, m.keysOnly)
}

// advance takes what was read off the rest, and ends the page. A full reply ends at
// its last key, any other at the region's bound.
func (m *ScanPage) advance(env *sm.Env, now ports.Instant, full bool, out *sm.Effects) {
	switch {
	case full:
		last := m.pairs[len(m.pairs)-1].Key
		if m.reverse {
			m.rest.End = last
		} else {
			m.rest.Start = key.Next(last)
		}
		m.more = !m.rest.Empty()
	case m.reverse:
		m.rest.End = m.clip.Start
		m.more = len(m.clip.Start) > 0 && !m.rest.Empty()
	default:
		m.rest.Start = m.clip.End
		m.more = len(m.clip.End) > 0 && !m.rest.Empty()
	}
	if m.more && len(m.pairs) == 0 {
		// The safe point never goes back: the check of a later page is good for this one.
		m.answer(sm.Failure{}, out)
		return
	}
	m.succeed(env, now, out)
}

// stopAt leaves as the rest what begins with a key that is locked.
func (m *ScanPage) stopAt(locked []byte) {
	m.moved = true
	if m.reverse {
		m.rest.End = key.Next(locked)
		return
	}
	m.rest.Start = slices.Clone(locked)
}

// CloneInto implements [sm.Cloneable].
func (m *ScanPage) CloneInto(dst *ScanPage) {
	r := dst.reader
	m.reader.cloneInto(&r)
	*dst = *m
	dst.reader = r
	dst.pairs = clonePairs(m.pairs)
}

// Fingerprint implements [sm.Machine].
func (m *ScanPage) Fingerprint(h *sm.Hash) {
	m.reader.fingerprint(h)
	h.Range(m.rest)
	h.Range(m.clip)
	h.Bool(m.moved)
	h.Int(m.limit)
	h.Bool(m.reverse)
	h.Bool(m.keysOnly)
	h.Uint(uint64(m.step))
	hashPairs(h, m.pairs)
	h.Bool(m.more)
}

// String implements [sm.Machine].
func (m *ScanPage) String() string { return m.describe("read.ScanPage") }
