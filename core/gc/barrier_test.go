package gc_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// barrierPD is a model of PD with GC barriers and a txn safe point. It executes requests at any time, even after the
// requests have timed out on the client.
type barrierPD struct {
	*smtest.Runner
	t            *rapid.T
	m            *gc.Barrier
	lastID       uint64
	txnSafePoint ports.Timestamp
	barriers     map[string]pdBarrier
	timers       []sm.Effect
	// inFlight is the request that the machine waits for. late are timed-out requests that PD may still execute.
	inFlight *pdRequest
	late     []pdRequest
	// unresponsive makes every request time out.
	unresponsive bool
	// holders is the state that the machine has reported for each holder. leaving are the holders that await HolderLeft.
	holders map[uint64]*holderModel
	leaving map[uint64]bool
	// clockSkew is how much earlier than its TTL a barrier expires, because the PD servers' clocks differ.
	clockSkew time.Duration
	// unanswered is set once a request has had no response, after which two barriers may exist for a while.
	unanswered bool
}

type pdBarrier struct {
	ts      ports.Timestamp
	expires ports.Instant
}

type pdRequest struct {
	sm.Effect
	req ports.AdminRequest
}

type holderModel struct {
	ts   ports.Timestamp
	held bool
}

func newBarrierPD(t *rapid.T) *barrierPD {
	m := &gc.Barrier{}
	p := &barrierPD{
		Runner: smtest.NewRunner(m), t: t, m: m, txnSafePoint: 100,
		barriers: map[string]pdBarrier{}, holders: map[uint64]*holderModel{}, leaving: map[uint64]bool{},
	}
	p.Now = ports.Instant(time.Hour)
	p.Env.Rand = sm.NewRand(rapid.Uint64().Draw(t, "seed"))
	p.clockSkew = time.Duration(rapid.IntRange(0, 20).Draw(t, "fast")) * time.Second
	p.feed(ports.Event{Kind: ports.EventStart})
	return p
}

func (p *barrierPD) feed(ev ports.Event) {
	p.Feed(ev)
	for _, e := range p.Effects {
		switch e.Kind {
		case sm.EffectArm:
			p.timers = append(p.timers, e)
		case sm.EffectAdminister:
			require.Nil(p.t, p.inFlight, "one request at a time")
			require.True(p.t, strings.HasPrefix(e.Admin.Name, gc.BarrierPrefix))
			p.inFlight = &pdRequest{e, *e.Admin}
		}
	}
	for _, v := range p.m.Verdicts() {
		switch v.State {
		case gc.HolderHeld:
			p.holders[v.ID].held = true
		case gc.HolderTooOld:
			require.Less(p.t, p.holders[v.ID].ts, p.txnSafePoint)
			delete(p.holders, v.ID)
		case gc.HolderRefused, gc.HolderLost:
			delete(p.holders, v.ID)
		case gc.HolderLeft:
			delete(p.leaving, v.ID)
		}
	}
	p.check()
}

// check asserts that GC has not passed a protected holder, and that the client has only one barrier.
func (p *barrierPD) check() {
	for _, h := range p.holders {
		require.False(p.t, h.held && h.ts < p.txnSafePoint, "held at %d, collected to %d", h.ts, p.txnSafePoint)
	}
	live := 0
	for _, b := range p.barriers {
		if p.Now <= b.expires {
			live++
		}
	}
	if !p.unanswered {
		require.LessOrEqual(p.t, live, 1, "one barrier a client")
	}
}

func (p *barrierPD) execute(r *ports.AdminRequest) *ports.AdminReply {
	switch {
	case r.Kind == ports.AdminDeleteBarrier:
		delete(p.barriers, r.Name)
	case r.TS < p.txnSafePoint:
		return &ports.AdminReply{Refusal: ports.AdminRefusedBehindTxn}
	default:
		p.barriers[r.Name] = pdBarrier{r.TS, p.Now.Add(r.TTL - p.clockSkew)}
	}
	return &ports.AdminReply{}
}

// answer executes the request in flight, and delivers the response unless lost is set.
func (p *barrierPD) answer(lost bool) {
	if p.inFlight == nil {
		return
	}
	r := p.inFlight
	reply := p.execute(&r.req)
	if lost {
		p.unanswered = true
		return
	}
	// PD's storage has failed, so the request may be applied again later
	if rapid.IntRange(0, 9).Draw(p.t, "failed") == 0 {
		reply, p.unanswered = &ports.AdminReply{Refusal: ports.AdminRefusedOther}, true
		p.late = append(p.late, *r)
	}
	p.inFlight = nil
	p.feed(ports.Event{Kind: ports.EventPlaced, Tok: r.Tok, Admin: reply})
}

// advanceTime advances the clock by d and fires the timers and deadlines on the way. GC runs as soon as a barrier has
// expired.
func (p *barrierPD) advanceTime(d time.Duration) {
	end := p.Now.Add(d)
	for {
		if slices.ContainsFunc(slices.Collect(maps.Values(p.barriers)), func(b pdBarrier) bool { return p.Now > b.expires }) {
			p.collect(p.txnSafePoint + 1)
		}
		for !p.unresponsive && p.inFlight != nil {
			p.answer(false)
		}
		next := -1
		for i, e := range p.timers {
			if e.At <= end && (next < 0 || e.At < p.timers[next].At) {
				next = i
			}
		}
		switch {
		case p.inFlight != nil && p.inFlight.At <= end && (next < 0 || p.inFlight.At <= p.timers[next].At):
			r := *p.inFlight
			p.inFlight, p.unanswered = nil, true
			p.late = append(p.late, r)
			p.Now = max(p.Now, r.At)
			cause := ports.Cause{Kind: ports.CauseTimeout}
			p.feed(ports.Event{Kind: ports.EventRefused, Tok: r.Tok, Cause: cause})
		case next >= 0:
			e := p.timers[next]
			p.timers = slices.Delete(p.timers, next, next+1)
			p.Now = max(p.Now, e.At)
			p.feed(ports.Event{Kind: ports.EventTimer, Tok: e.Tok})
		default:
			p.Now = end
			return
		}
	}
}

// collect deletes expired barriers, and advances the txn safe point toward target as far as the remaining barriers
// allow.
func (p *barrierPD) collect(target ports.Timestamp) {
	for name, b := range p.barriers {
		if p.Now > b.expires {
			delete(p.barriers, name)
		} else {
			target = min(target, b.ts)
		}
	}
	p.txnSafePoint = max(p.txnSafePoint, target)
	p.check()
}

func (p *barrierPD) addHolder() {
	p.lastID++
	ts := p.txnSafePoint + ports.Timestamp(rapid.IntRange(-1, 9).Draw(p.t, "ts"))
	p.holders[p.lastID] = &holderModel{ts: ts}
	p.sendFact(&gc.Need{ID: p.lastID, TS: ts})
}

func (p *barrierPD) releaseHolder(awaited bool) {
	ids := slices.Sorted(maps.Keys(p.holders))
	if len(ids) == 0 {
		return
	}
	id := ids[rapid.IntRange(0, len(ids)-1).Draw(p.t, "holder")]
	ts := p.holders[id].ts
	delete(p.holders, id)
	if awaited {
		p.leaving[id] = true
	}
	p.sendFact(&gc.Leave{ID: id, TS: ts, Awaited: awaited})
}

func (p *barrierPD) sendFact(value any) {
	p.feed(ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{Kind: ports.FactValue, Value: value}})
}

func (p *barrierPD) step() {
	switch rapid.IntRange(0, 9).Draw(p.t, "step") {
	case 0, 1:
		p.addHolder()
	case 2:
		p.releaseHolder(false)
	case 3:
		p.releaseHolder(true)
	case 4, 5:
		p.answer(false)
	case 6:
		p.answer(true)
	case 7:
		p.unresponsive = rapid.IntRange(0, 4).Draw(p.t, "silent") > 0
		longest := rapid.SampledFrom([]int{5_000, 200_000}).Draw(p.t, "longest")
		p.advanceTime(time.Duration(rapid.IntRange(1, longest).Draw(p.t, "ms")) * time.Millisecond)
	case 8:
		p.collect(p.txnSafePoint + ports.Timestamp(rapid.IntRange(1, 12).Draw(p.t, "garbage")))
	case 9:
		if len(p.late) > 0 {
			p.execute(&p.late[0].req)
			p.late = p.late[1:]
		}
	}
}

// Whatever PD does, and however late, GC never passes a protected holder. After the last holder is released, no barrier
// remains, awaited releases are reported, and PD gets no more requests.
func TestBarrierProtectsItsHolders(t *testing.T) {
	held := 0
	rapid.Check(t, func(t *rapid.T) {
		p := newBarrierPD(t)
		for range 400 {
			p.step()
			for _, h := range p.holders {
				if h.held {
					held++
				}
			}
		}
		smtest.Contract(t, p.m)
		p.unresponsive = false
		p.advanceTime(time.Minute)
		for _, h := range p.holders {
			require.True(t, h.held, "a holder waits although PD answers")
		}
		for len(p.holders) > 0 {
			p.releaseHolder(true)
		}
		p.advanceTime(20 * time.Second)
		require.Empty(t, p.leaving)
		if !p.unanswered {
			require.Empty(t, p.barriers)
		}
		p.advanceTime(10 * time.Minute)
		p.collect(p.txnSafePoint)
		require.Empty(t, p.barriers)
		asked := p.Pending()
		p.advanceTime(time.Hour)
		require.Equal(t, asked, p.Pending(), "a machine without holders does nothing")
		p.feed(ports.Event{Kind: ports.EventCancel})
		require.True(t, p.m.Done())
	})
	if !testing.Short() { // a short run has too few cases
		require.Greater(t, held, 100)
	}
}

// A closing client deletes its barrier, and waits only briefly for an unresponsive PD.
func TestCloseDeletesBarrier(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := newBarrierPD(t)
		for range rapid.IntRange(0, 20).Draw(t, "steps") {
			p.step()
		}
		p.unresponsive = rapid.Bool().Draw(t, "silent at the end")
		p.feed(ports.Event{Kind: ports.EventCancel})
		require.Empty(t, p.holders)
		if !p.unresponsive {
			p.answer(false)
			p.answer(false)
			p.answer(false)
		}
		p.advanceTime(5 * time.Second)
		require.True(t, p.m.Done(), p.m.String())
		if !p.unresponsive && !p.unanswered {
			require.Empty(t, p.barriers)
		}
	})
}
