package gc_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

func ask(op uint64) ports.Event {
	return ports.Event{Kind: ports.EventAsk, Ask: &ports.Ask{Kind: ports.AskSafePoint, Waiter: ports.Waiter{Op: op}}}
}

func newCache() (*gc.SafePoint, *smtest.Runner) {
	cache := &gc.SafePoint{}
	r := smtest.NewRunner(cache)
	r.Commands = map[string]func([]string) (ports.Event, error){
		"ask": func(args []string) (ports.Event, error) { return ask(uint64(len(args[0]))), nil },
	}
	return cache, r
}

// In every state, an event that the table does not list changes nothing and has no effects.
func TestSafePointIgnoresUnexpectedEvents(t *testing.T) {
	states := map[string]string{
		"idle": "", "asking": "start", "storing": "start\nsafepoint #1 42", "reading": "start\nsafepoint #1 42 collected",
		"resting": "start\nsafepoint #1 42 collected\nrefused #2 timeout",
		"pausing": "start\nrefused #1 timeout",
	}
	moves := map[string]map[ports.EventKind]string{
		"idle":    {ports.EventStart: "asking"},
		"asking":  {ports.EventPlaced: "storing", ports.EventRefused: "pausing"},
		"storing": {ports.EventTimer: "asking", ports.EventAsk: "asking"},
		"resting": {ports.EventAsk: "asking"},
		"pausing": {ports.EventTimer: "asking"},
		"reading": {ports.EventRefused: "resting"},
	}
	for state, script := range states {
		for kind := range ports.EventKind(ports.EventKinds) {
			for _, mine := range []bool{true, false} {
				_, r := newCache()
				r.Play(script)
				require.Equal(t, "gc.SafePoint "+state, r.Machine.String())
				ev := ask(1)
				ev.Kind = kind
				if sent, ok := r.Sent(r.Pending()); ok {
					ev.Tok = sent.Tok
				}
				if !mine {
					ev.Tok.Gen = 99
				}
				want, moved := moves[state][kind]
				if !moved || !mine && kind != ports.EventStart && kind != ports.EventAsk {
					want = state
				}
				r.Feed(ev)
				require.Equal(t, "gc.SafePoint "+want, r.Machine.String(), "%s on %d, mine %v", state, kind, mine)
				if want == state {
					require.Empty(t, r.Effects)
				}
				require.False(t, r.Machine.Done())
				smtest.Contract(t, r.Machine.(*gc.SafePoint))
			}
		}
	}
}

// Lookups that arrive during a request to PD share the next request.
func TestLookupsShareOneRequest(t *testing.T) {
	for _, kind := range []string{"", " collected"} {
		_, r := newCache()
		r.Play("start\nask a\nask bb\nask ccc")
		require.Equal(t, 1, r.Pending())
		text := r.Play("safepoint #1 42" + kind)
		next := 2
		if kind != "" { // the saved safe point is requested once
			text += r.Play("refused #2 unimplemented")
			next++
		}
		require.NotContains(t, text, "tell")
		text = r.Play(fmt.Sprintf("ask dddd\nsafepoint #%d 43%s", next, kind))
		for op := range 3 {
			require.Contains(t, text, fmt.Sprintf("tell %d/0: ok", op+1))
		}
		require.NotContains(t, text, "tell 4")
		require.Contains(t, r.Play(fmt.Sprintf("safepoint #%d 44%s", next+1, kind)), "tell 4/0: ok")
	}
}

// The timer of the first response serves all later ones. Once it has fired, in whichever state, the next response arms
// a new one.
func TestLookupsShareOneRefreshTimer(t *testing.T) {
	cache, r := newCache()
	r.Play("start\nsafepoint #1 42")
	for _, request := range []int{3, 4} {
		r.Play(fmt.Sprintf("ask a\nsafepoint #%d 42", request))
		require.Len(t, r.Effects, 1, "only the response to the lookup")
	}
	r.Play("timer #2")
	require.Equal(t, "gc.SafePoint asking", cache.String())
	r.Play("safepoint #5 42\nask a\ntimer #6")
	require.Empty(t, r.Effects)
	r.Play("safepoint #7 42\ntimer #8")
	require.Equal(t, "gc.SafePoint asking", cache.String())
}

// If PD implements no safe points, timestamps are no longer checked.
func TestPDWithoutSafePointsDisablesChecks(t *testing.T) {
	cache, r := newCache()
	r.Play("start")
	require.Equal(t, sm.SafePoint{Checked: true}, cache.View())
	require.Contains(t, r.Play("ask a\nrefused #1 unimplemented"), "tell 1/0: ok")
	require.Zero(t, cache.View())
}

// The cache publishes a single warning when checks are turned off.
func TestDisabledChecksAreReportedOnce(t *testing.T) {
	cache, r := newCache()
	var v sm.Views
	require.True(t, cache.Publish(&v))
	require.Equal(t, sm.Views{SafePoint: sm.SafePoint{Checked: true}}, v, "reads are checked from the beginning")
	r.Play("start")
	require.False(t, cache.Publish(&v))
	r.Play("refused #1 unimplemented")
	require.True(t, cache.Publish(&v))
	require.Zero(t, v.SafePoint)
	require.Contains(t, v.Warning, "no safe point")
	require.False(t, cache.Publish(&v))
}

// cluster is a model of PD and its garbage collector, with readers that check their timestamp after each read.
type cluster struct {
	t   *rapid.T
	now ports.Instant
	// txnSafePoint is the published safe point; data below gcSafePoint has been removed. The GC safe point does not
	// advance again before nextGC.
	txnSafePoint, gcSafePoint ports.Timestamp
	nextGC                    ports.Instant
	// legacyPD makes PD return the GC safe point and keep the txn safe point in etcd. unsafeGC makes the collector neither
	// wait nor publish.
	legacyPD, unsafeGC bool
	// lag delays the cache's requests and timers: the higher the lag, the less often the requests and timers are chosen to
	// run.
	lag     int
	cache   gc.SafePoint
	env     sm.Env
	readers []*reader
	waiting []effect
}

type reader struct {
	env   sm.Env
	check gc.Check
	ts    ports.Timestamp
	// complete is set if GC had removed no data at ts when the read ran.
	complete, done bool
}

type effect struct {
	sm.Effect
	// reader is the index of the reader that produced the effect, or -1 for the cache.
	reader int
	// answer is PD's response, once computed, until it is delivered to the cache.
	answer *ports.Event
}

func (c *cluster) perform(out *sm.Effects, reader int) {
	for i := range out.List {
		e := out.List[i]
		if reader >= 0 && e.Kind == sm.EffectAsk {
			e.Ask.Waiter = ports.Waiter{Op: uint64(reader), Tok: e.Tok}
		}
		c.waiting = append(c.waiting, effect{Effect: e, reader: reader})
	}
}

func (c *cluster) stepCache(ev ports.Event) {
	var out sm.Effects
	ev.Now = c.now
	c.cache.Step(&c.env, &ev, &out)
	c.perform(&out, -1)
}

func (c *cluster) stepReader(i int, step func(r *reader, out *sm.Effects)) {
	var out sm.Effects
	r := c.readers[i]
	r.env.SafePoint = c.cache.View()
	step(r, &out)
	c.perform(&out, i)
	if r.done || !r.check.Done() {
		return
	}
	r.done = true
	if f := r.check.Failure(); !f.Failed() && !r.complete {
		c.t.Fatalf("a read at %d was taken for complete, although data below %d are gone", r.ts, c.gcSafePoint)
	}
}

// runEffect advances one pending effect. PD computes a response in one step, and the cache receives it in a later step.
func (c *cluster) runEffect() {
	i := rapid.IntRange(0, len(c.waiting)-1).Draw(c.t, "effect")
	e := c.waiting[i]
	if e.reader < 0 && rapid.IntRange(0, c.lag).Draw(c.t, "late") > 0 {
		return
	}
	if (e.Kind == sm.EffectSafePoint || e.Kind == sm.EffectAdminister) && e.answer == nil {
		c.waiting[i].answer = c.answer(e.Kind, e.Tok)
		return
	}
	c.waiting = append(c.waiting[:i], c.waiting[i+1:]...)
	ev := ports.Event{Tok: e.Tok, Now: c.now}
	switch e.Kind {
	case sm.EffectSafePoint, sm.EffectAdminister:
		ev = *e.answer
	case sm.EffectArm:
		c.now = max(c.now, e.At)
		ev.Kind, ev.Now = ports.EventTimer, c.now
	case sm.EffectAsk:
		ev, e.reader = ports.Event{Kind: ports.EventAsk, Ask: e.Ask}, -1
	case sm.EffectTell:
		ev.Kind, ev.Tok, ev.Cause = ports.EventTell, e.Waiter.Tok, e.Cause
		e.reader = int(e.Waiter.Op)
	default:
		c.t.Fatalf("unexpected effect %d", e.Kind)
	}
	if e.reader < 0 {
		c.stepCache(ev)
		return
	}
	c.stepReader(e.reader, func(r *reader, out *sm.Effects) { r.check.Step(&r.env, &ev, out) })
}

func (c *cluster) answer(kind sm.EffectKind, tok ports.Tok) *ports.Event {
	switch {
	case rapid.IntRange(0, 3).Draw(c.t, "refused") == 0:
		return &ports.Event{Kind: ports.EventRefused, Tok: tok, Cause: ports.Cause{Kind: ports.CauseTimeout}}
	case kind == sm.EffectAdminister && c.unsafeGC:
		return &ports.Event{Kind: ports.EventPlaced, Tok: tok, Admin: &ports.AdminReply{}}
	case kind == sm.EffectAdminister:
		return &ports.Event{Kind: ports.EventPlaced, Tok: tok, Admin: &ports.AdminReply{New: c.txnSafePoint}}
	case c.legacyPD:
		return &ports.Event{Kind: ports.EventPlaced, Tok: tok, TS: c.gcSafePoint, Collected: true}
	}
	return &ports.Event{Kind: ports.EventPlaced, Tok: tok, TS: c.txnSafePoint}
}

// advance moves the safe points. The collector waits 100 s between advancing the txn safe point and advancing the GC
// safe point, unless unsafeGC is set.
func (c *cluster) advance() {
	if c.now >= c.nextGC || c.unsafeGC {
		c.gcSafePoint, c.txnSafePoint, c.nextGC = c.txnSafePoint, c.txnSafePoint+1, c.now.Add(100*time.Second)
	}
}

func (c *cluster) read() {
	ts := c.gcSafePoint + ports.Timestamp(rapid.IntRange(0, 2).Draw(c.t, "ts")) - 1
	c.readers = append(c.readers, &reader{ts: ts, complete: ts >= c.gcSafePoint, env: sm.Env{Knobs: c.env.Knobs}})
	c.stepReader(len(c.readers)-1, func(r *reader, out *sm.Effects) {
		r.check.Start(&r.env, c.now, ts, c.now.Add(time.Minute), out)
	})
}

// Whatever PD responds, and however slowly, a read never passes the check if GC had already removed its data.
func TestIncompleteReadNeverPasses(t *testing.T) {
	knobs := sm.DefaultKnobs()
	rapid.Check(t, func(t *rapid.T) {
		c := &cluster{
			t: t, txnSafePoint: 10, legacyPD: rapid.Bool().Draw(t, "collected"),
			lag: rapid.IntRange(0, 30).Draw(t, "lag"),
		}
		// An unsafe collector is detected if it has run before, and is harmless to a client that checks each read.
		knobs.CheckEachRead = rapid.Bool().Draw(t, "check")
		if c.unsafeGC = c.legacyPD && rapid.Bool().Draw(t, "hasty"); c.unsafeGC && !knobs.CheckEachRead {
			c.advance()
		}
		c.env = sm.Env{Knobs: &knobs, Rand: sm.NewRand(1)}
		c.stepCache(ports.Event{Kind: ports.EventStart})
		for range 200 {
			switch step := rapid.IntRange(0, 9).Draw(t, "step"); {
			case step < 5 && len(c.waiting) > 0:
				c.runEffect()
			case step < 7:
				c.read()
			case step < 8:
				c.now = c.now.Add(time.Duration(rapid.IntRange(1, 120).Draw(t, "seconds")) * time.Second)
			default:
				c.advance()
			}
		}
	})
}
