package gc_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/ports"
)

func ask(op uint64) ports.Event {
	return ports.Event{Kind: ports.EventAsk, Ask: &ports.Ask{Kind: ports.AskSafePoint, Waiter: ports.Waiter{Op: op}}}
}

func newTable() (*gc.SafePoint, *smtest.Runner) {
	table := &gc.SafePoint{}
	r := smtest.NewRunner(table)
	r.Commands = map[string]func([]string) (ports.Event, error){
		"ask": func(args []string) (ports.Event, error) { return ask(uint64(len(args[0]))), nil },
	}
	return table, r
}

// In every state, what is not listed changes nothing and has no effects.
func TestSafePointTransitions(t *testing.T) {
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
				_, r := newTable()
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

// All that come while PD is being asked share one question, which is put after theirs.
func TestQuestionsAreShared(t *testing.T) {
	for _, kind := range []string{"", " collected"} {
		_, r := newTable()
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

// A PD without safe points is no source: nothing is checked any more.
func TestUnimplementedIsNoSource(t *testing.T) {
	table, r := newTable()
	r.Play("start")
	require.Equal(t, sm.SafePoint{Checked: true}, table.View())
	require.Contains(t, r.Play("ask a\nrefused #1 unimplemented"), "tell 1/0: ok")
	require.Zero(t, table.View())
}

// The client's log says once that nothing is checked.
func TestPublish(t *testing.T) {
	table, r := newTable()
	var v sm.Views
	require.True(t, table.Publish(&v))
	require.Equal(t, sm.Views{SafePoint: sm.SafePoint{Checked: true}}, v, "reads are checked from the beginning")
	r.Play("start")
	require.False(t, table.Publish(&v))
	r.Play("refused #1 unimplemented")
	require.True(t, table.Publish(&v))
	require.Zero(t, v.SafePoint)
	require.Contains(t, v.Warning, "no safe point")
	require.False(t, table.Publish(&v))
}

// cluster is a PD whose collector follows its rules, with operations that read from
// stores and check afterwards.
type cluster struct {
	t   *rapid.T
	now ports.Instant
	// txn is what PD returns; data below gone has been removed. Until due the GC safe point must not pass what txn was
	// before.
	txn, gone ports.Timestamp
	due       ports.Instant
	// collected: PD returns gone, and has txn in etcd. hasty: its collector neither waits nor publishes.
	collected, hasty bool
	// lag is how long the table's questions and timers take.
	lag     int
	table   gc.SafePoint
	env     sm.Env
	readers []*reader
	waiting []effect
}

type reader struct {
	env   sm.Env
	check gc.Check
	ts    ports.Timestamp
	// complete: nothing that the read should have seen was missing.
	complete, done bool
}

type effect struct {
	sm.Effect
	// reader is the index of the one that wants it, -1 for the table.
	reader int
	// answer is on its way to the table.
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

func (c *cluster) stepTable(ev ports.Event) {
	var out sm.Effects
	ev.Now = c.now
	c.table.Step(&c.env, &ev, &out)
	c.perform(&out, -1)
}

func (c *cluster) stepReader(i int, step func(r *reader, out *sm.Effects)) {
	var out sm.Effects
	r := c.readers[i]
	r.env.SafePoint = c.table.View()
	step(r, &out)
	c.perform(&out, i)
	if r.done || !r.check.Done() {
		return
	}
	r.done = true
	if f := r.check.Failure(); !f.Failed() && !r.complete {
		c.t.Fatalf("a read at %d was taken for complete, although data below %d are gone", r.ts, c.gone)
	}
}

// happen lets one effect go on: PD answers a question some time before the answer
// arrives.
func (c *cluster) happen() {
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
		c.stepTable(ev)
		return
	}
	c.stepReader(e.reader, func(r *reader, out *sm.Effects) { r.check.Step(&r.env, &ev, out) })
}

func (c *cluster) answer(kind sm.EffectKind, tok ports.Tok) *ports.Event {
	switch {
	case rapid.IntRange(0, 3).Draw(c.t, "refused") == 0:
		return &ports.Event{Kind: ports.EventRefused, Tok: tok, Cause: ports.Cause{Kind: ports.CauseTimeout}}
	case kind == sm.EffectAdminister && c.hasty:
		return &ports.Event{Kind: ports.EventPlaced, Tok: tok, Admin: &ports.AdminReply{}}
	case kind == sm.EffectAdminister:
		return &ports.Event{Kind: ports.EventPlaced, Tok: tok, Admin: &ports.AdminReply{New: c.txn}}
	case c.collected:
		return &ports.Event{Kind: ports.EventPlaced, Tok: tok, TS: c.gone, Collected: true}
	}
	return &ports.Event{Kind: ports.EventPlaced, Tok: tok, TS: c.txn}
}

// advance moves the safe points; a collector waits for 100 s between the two, unless it is hasty.
func (c *cluster) advance() {
	if c.now >= c.due || c.hasty {
		c.gone, c.txn, c.due = c.txn, c.txn+1, c.now.Add(100*time.Second)
	}
}

func (c *cluster) read() {
	ts := c.gone + ports.Timestamp(rapid.IntRange(0, 2).Draw(c.t, "ts")) - 1
	c.readers = append(c.readers, &reader{ts: ts, complete: ts >= c.gone, env: sm.Env{Knobs: c.env.Knobs}})
	c.stepReader(len(c.readers)-1, func(r *reader, out *sm.Effects) {
		r.check.Start(&r.env, c.now, ts, c.now.Add(time.Minute), out)
	})
}

// TestNoHoleIsTakenForComplete: whatever PD answers and however long that takes, no
// read passes the check that was served after its data had been removed.
func TestNoHoleIsTakenForComplete(t *testing.T) {
	knobs := sm.DefaultKnobs()
	rapid.Check(t, func(t *rapid.T) {
		c := &cluster{t: t, txn: 10, collected: rapid.Bool().Draw(t, "collected"), lag: rapid.IntRange(0, 30).Draw(t, "lag")}
		// A hasty collector is noticed if it has run before, and does no harm to a client that checks each read.
		knobs.CheckEachRead = rapid.Bool().Draw(t, "check")
		if c.hasty = c.collected && rapid.Bool().Draw(t, "hasty"); c.hasty && !knobs.CheckEachRead {
			c.advance()
		}
		c.env = sm.Env{Knobs: &knobs, Rand: sm.NewRand(1)}
		c.stepTable(ports.Event{Kind: ports.EventStart})
		for range 200 {
			switch step := rapid.IntRange(0, 9).Draw(t, "step"); {
			case step < 5 && len(c.waiting) > 0:
				c.happen()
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

// TestCheckEnds: a check ends at its deadline while PD is silent, and says what was
// awaited.
func TestCheckEnds(t *testing.T) {
	start := func() (*gc.Check, *sm.Env, *sm.Effects) {
		env, out := &sm.Env{SafePoint: sm.SafePoint{Checked: true}}, &sm.Effects{}
		c := &gc.Check{}
		c.Start(env, 1, 50, 100, out)
		require.False(t, c.Done())
		return c, env, out
	}
	c, env, out := start()
	require.Equal(t, sm.FailCancelled, c.Failure().Code)
	tell := func(cause ports.CauseKind, now ports.Instant) {
		ev := ports.Event{Kind: ports.EventTell, Now: now, Cause: ports.Cause{Kind: cause, Text: "no leader"}}
		for i := range out.List {
			if out.List[i].Kind == sm.EffectAsk {
				ev.Tok = out.List[i].Tok
			}
		}
		c.Step(env, &ev, out)
		smtest.Contract(t, c)
	}
	tell(ports.CauseTimeout, 10)
	tell(ports.CauseConnection, 20)
	require.False(t, c.Done())
	alarm := out.List[1]
	require.Equal(t, sm.EffectArm, alarm.Kind)
	require.Equal(t, ports.Instant(100), alarm.At)
	c.Step(env, &ports.Event{Kind: ports.EventTimer, Tok: alarm.Tok, Now: 100}, out)
	f := c.Failure()
	require.Equal(t, sm.FailDeadline, f.Code)
	require.Equal(t, ports.CauseConnection, f.Cause.Kind)
	require.Equal(t, "no leader", f.Cause.Text)
	require.Equal(t, sm.Wait{PD: sm.WaitSafePoint}, f.Wait)

	c, env, out = start()
	tell(ports.CauseTimeout, 100)
	require.Equal(t, sm.FailDeadline, c.Failure().Code)
	c, env, out = start()
	tell(ports.CauseClosed, 5)
	require.Equal(t, sm.FailRejected, c.Failure().Code)
}

func TestStoredSafePoint(t *testing.T) {
	for _, tt := range []struct {
		point sm.SafePoint
		ts    ports.Timestamp
		done  bool
		code  sm.FailureCode
	}{
		{sm.SafePoint{}, 1, true, sm.FailNone},
		{sm.SafePoint{Checked: true, TS: 50, Until: 11}, 50, true, sm.FailNone},
		{sm.SafePoint{Checked: true, TS: 50, Until: 11}, 49, true, sm.FailTooOld},
		{sm.SafePoint{Checked: true, TS: 50, Until: 10}, 50, false, sm.FailCancelled},
		{sm.SafePoint{Checked: true, TS: 50}, 50, false, sm.FailCancelled},
		{sm.SafePoint{Checked: true, TS: 50}, ports.MaxTimestamp, true, sm.FailNone},
	} {
		var c gc.Check
		var out sm.Effects
		c.Start(&sm.Env{SafePoint: tt.point}, 10, tt.ts, 100, &out)
		require.Equal(t, tt.done, c.Done(), "%+v", tt)
		require.Equal(t, tt.code, c.Failure().Code, "%+v", tt)
		require.Equal(t, tt.done, len(out.List) == 0)
	}
}
