package route

import (
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Groups splits sorted user keys by region. When a region is not cached, the lookup also covers later keys, so that
// one query to PD serves many keys.
//
//	idle ──Start──▶ asking ──found─▶ (group) ──▶ done
//	                   ▲                │
//	                   └──key unknown───┘      error, cancel: done with a failure
//
// A child machine. Not safe for concurrent use.
type Groups struct {
	state   groupsState
	waitGen uint32
	keys    [][]byte `fp:"shared"`
	// stale is a region version that failed. Its keys must be grouped by a newer version.
	stale    ports.RegionVersion
	deadline ports.Instant
	list     []Group
	failure  sm.FailureRef
	// paged means that the last lookup asked for adjacent regions. listed is the number of groups at that lookup.
	paged  bool
	listed int
}

type groupsState uint8

const (
	groupsIdle groupsState = iota
	groupsAsking
	groupsDone
)

var groupsStates = [...]string{groupsIdle: "idle", groupsAsking: "asking", groupsDone: "done"}

// Start begins splitting keys, which are borrowed until the next Start. If stale is set, it is a region version that
// failed, and its keys are grouped by a newer version. The machine may be Done when Start returns.
func (g *Groups) Start(env *sm.Env, now ports.Instant, keys [][]byte, stale ports.RegionVersion,
	deadline ports.Instant, out *sm.Effects) {
	g.Forget()
	g.keys, g.stale, g.deadline = keys, stale, deadline
	g.advance(env, now, out)
}

// Forget drops the keys and keeps the buffers for the next Start.
func (g *Groups) Forget() {
	g.state, g.waitGen, g.deadline, g.failure = groupsIdle, 0, 0, sm.FailureRef{}
	g.keys, g.stale, g.list = nil, ports.RegionVersion{}, g.list[:0]
	g.paged, g.listed = false, 0
}

// Step handles one event.
func (g *Groups) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("route.Groups", groupsStates[g.state], ev.Kind)
	switch g.state {
	case groupsAsking:
		g.onAsking(env, ev, out)
	case groupsIdle, groupsDone:
	}
}

func (g *Groups) onAsking(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch {
	case ev.Kind == ports.EventCancel:
		g.finish(sm.Failure{Code: sm.FailCancelled, Cause: env.Trouble, Wait: sm.Wait{PD: sm.WaitRegion}})
		return
	case ev.Kind != ports.EventTell || ev.Tok.Gen != g.waitGen:
		return
	}
	switch ev.Cause.Kind {
	case ports.CauseNone:
		g.advance(env, ev.Now, out)
	case ports.CauseClosed, ports.CauseRejected, ports.CauseUnimplemented, ports.CauseOtherCluster:
		g.finish(sm.Failure{Code: sm.FailRejected, Cause: ev.Cause})
	case ports.CauseMalformed:
		g.finish(sm.Failure{Code: sm.FailProtocol, Cause: ev.Cause})
	case ports.CauseTimeout, ports.CauseConnection, ports.CauseNotFound, ports.CauseHung:
		if g.stale == (ports.RegionVersion{}) || ev.Now >= g.deadline {
			g.finish(sm.Failure{Code: sm.FailDeadline, Cause: pdCause(env, ev.Cause), Wait: sm.Wait{PD: sm.WaitRegion}})
			return
		}
		// PD may never get a newer version, so fall back to the stale one.
		g.stale = ports.RegionVersion{}
		g.advance(env, ev.Now, out)
	}
}

// advance groups keys until it reaches a key whose region is not cached.
func (g *Groups) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	from := 0
	if n := len(g.list); n > 0 {
		from = g.list[n-1].To
	}
	for from < len(g.keys) {
		r := env.Locate(g.keys[from], now)
		if r == nil || g.isStale(r) {
			g.lookUp(env, now, from, r, out)
			return
		}
		to := from + g.countInRegion(env, g.keys[from:], r.Range.End)
		g.list = append(g.list, Group{Region: r.RegionVersion, From: from, To: to})
		from = to
	}
	g.state, g.waitGen = groupsDone, 0
}

// isStale reports whether r is the stale region at the failed version or an older one. Other regions are never
// considered stale, because some keys may lie outside the stale region.
func (g *Groups) isStale(r *sm.Region) bool {
	return r.ID == g.stale.ID && !r.Epoch.Newer(g.stale.Epoch)
}

// countInRegion returns how many keys lie below a region's end. The first key must be in the region. It uses
// exponential search followed by binary search.
func (g *Groups) countInRegion(env *sm.Env, keys [][]byte, end []byte) int {
	in, step := 1, 1
	for in+step <= len(keys) && beforeEnd(env.RegionKey(keys[in+step-1]), end) {
		in, step = in+step, step*2
	}
	out := min(in+step-1, len(keys))
	for in < out {
		mid := int(uint(in+out) >> 1)
		if beforeEnd(env.RegionKey(keys[mid]), end) {
			in = mid + 1
		} else {
			out = mid
		}
	}
	return in
}

// lookUp asks the region cache for the region of keys[from], and for the regions up to the last key. If r is not nil,
// it is the stale entry, and the lookup demands a newer one.
func (g *Groups) lookUp(env *sm.Env, now ports.Instant, from int, r *sm.Region, out *sm.Effects) {
	if now >= g.deadline {
		g.finish(sm.Failure{Code: sm.FailDeadline})
		return
	}
	ask := &ports.Ask{
		Kind: ports.AskRegion, Key: slices.Clone(env.RegionKey(g.keys[from])), Deadline: g.deadline,
	}
	if r != nil {
		ask.Newer, ask.Deadline = g.stale, min(g.deadline, now.Add(newerRegionWait))
	}
	if last := len(g.keys) - 1; last > from {
		ask.Until = slices.Clone(env.RegionKey(key.Next(g.keys[last])))
	}
	g.paged, g.listed = r != nil || g.prefersPage(env, from), len(g.list)
	if !g.paged {
		ask.Keys = g.nextUncached(env, now, from)
	}
	g.state = groupsAsking
	tok := env.Token()
	g.waitGen, ask.Waiter.Tok = tok.Gen, tok
	out.Ask(tok, ask)
}

// prefersPage reports whether to look up the regions adjacent to keys[from], rather than the regions of single keys.
// Pages suit dense keys, and single keys suit scattered ones. The density is unknown, so the method changes whenever a
// lookup has yielded less than half of the regions that it could.
func (g *Groups) prefersPage(env *sm.Env, from int) bool {
	switch limit := env.Knobs.RegionsPerLoad; {
	case len(g.keys)-from <= limit:
		return false
	case g.state == groupsAsking && len(g.list)-g.listed >= limit/2:
		return g.paged
	}
	return !g.paged
}

// nextUncached returns keys after keys[from] whose regions are not cached, in PD's key space. If not all keys fit into
// one query, it assumes that the next regions have as many keys as the last one, and takes one key for each.
func (g *Groups) nextUncached(env *sm.Env, now ports.Instant, from int) (keys [][]byte) {
	limit, stride := max(env.Knobs.RegionsPerLoad, 1), 1
	if n := len(g.list); n > 0 {
		stride = min(g.list[n-1].To-g.list[n-1].From, (len(g.keys)-from+limit-1)/limit)
	}
	for i := from + stride; i < len(g.keys) && len(keys) < limit-1; i += stride {
		if env.Locate(g.keys[i], now) == nil {
			keys = append(keys, slices.Clone(env.RegionKey(g.keys[i])))
		}
	}
	return keys
}

func (g *Groups) finish(f sm.Failure) {
	g.state, g.waitGen, g.failure = groupsDone, 0, sm.Refer(f)
}

// Done reports whether the keys are split or splitting has failed; see Failure.
func (g *Groups) Done() bool { return g.state == groupsDone }

// Failure returns why the keys could not be split, or the zero value on success.
func (g *Groups) Failure() sm.FailureRef { return g.failure }

// List returns the groups in key order, valid until the next Start.
func (g *Groups) List() []Group { return g.list }

// CloneInto implements [sm.Cloneable].
func (g *Groups) CloneInto(dst *Groups) {
	list := append(dst.list[:0], g.list...)
	*dst = *g
	dst.list = list
}

// Fingerprint implements [sm.Machine].
func (g *Groups) Fingerprint(h *sm.Hash) {
	h.Uint(uint64(g.state))
	h.Gen(g.waitGen)
	h.Keys(g.keys)
	h.Version(g.stale)
	h.Instant(g.deadline)
	h.Bool(g.paged)
	h.Int(g.listed)
	h.Int(len(g.list))
	for _, group := range g.list {
		h.Version(group.Region)
		h.Int(group.From)
		h.Int(group.To)
	}
	g.failure.Fingerprint(h)
}

// String implements [sm.Machine].
func (g *Groups) String() string {
	return fmt.Sprintf("route.Groups %s: %d keys, %d groups", groupsStates[g.state], len(g.keys), len(g.list))
}

// Group is a run of sorted keys that lie in one region: keys[From:To].
type Group struct {
	Region   ports.RegionVersion
	From, To int
}
