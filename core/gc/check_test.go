package gc_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// A check ends at its deadline while PD is unresponsive, and its failure names the wait for the safe point.
func TestCheckEndsAtDeadline(t *testing.T) {
	knobs := sm.DefaultKnobs()
	start := func() (*gc.Check, *sm.Env, *sm.Effects) {
		env, out := &sm.Env{Knobs: &knobs, SafePoint: sm.SafePoint{Checked: true}}, &sm.Effects{}
		c := &gc.Check{}
		c.Start(env, 1, 50, 100, out)
		require.False(t, c.Done())
		return c, env, out
	}
	c, env, out := start()
	require.Equal(t, sm.FailCancelled, c.Failure().Code)
	respond := func(cause ports.CauseKind, now ports.Instant) {
		ev := ports.Event{Kind: ports.EventTell, Now: now, Cause: ports.Cause{Kind: cause, Text: "no leader"}}
		for i := range out.List {
			if out.List[i].Kind == sm.EffectAsk {
				ev.Tok = out.List[i].Tok
			}
		}
		c.Step(env, &ev, out)
		smtest.Contract(t, c)
	}
	respond(ports.CauseTimeout, 10)
	respond(ports.CauseConnection, 20)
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
	respond(ports.CauseTimeout, 100)
	require.Equal(t, sm.FailDeadline, c.Failure().Code)
	c, env, out = start()
	respond(ports.CauseClosed, 5)
	require.Equal(t, sm.FailRejected, c.Failure().Code)
}

func TestCheckUsesValidCachedSafePoint(t *testing.T) {
	knobs := sm.DefaultKnobs()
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
		c.Start(&sm.Env{Knobs: &knobs, SafePoint: tt.point}, 10, tt.ts, 100, &out)
		require.Equal(t, tt.done, c.Done(), "%+v", tt)
		require.Equal(t, tt.code, c.Failure().Code, "%+v", tt)
		require.Equal(t, tt.done, len(out.List) == 0)
	}
}

func TestMayBePassed(t *testing.T) {
	const now = 100 * time.Minute
	at := func(d time.Duration) ports.Timestamp { return ports.ComposeTimestamp(d.Milliseconds(), 0) }
	// The newest timestamp arrived a minute ago.
	clock := sm.Clock{TS: at(now - time.Minute), At: ports.Instant(now - time.Minute)}
	for name, c := range map[string]struct {
		clock             sm.Clock
		age, safePointAge time.Duration
		withNotice, want  bool
	}{
		"young":                    {clock, gc.SafeAge - time.Second, now, false, false},
		"old":                      {clock, gc.SafeAge, now, false, true},
		"old, with notice":         {clock, gc.SafeAge, now, true, false},
		"nearer to the present":    {clock, 59 * time.Second, 2 * time.Minute, false, false},
		"nearer to the safe point": {clock, 61 * time.Second, 2 * time.Minute, false, true},
		"of unknown age":           {sm.Clock{}, 0, now, false, true},
	} {
		env := &sm.Env{Clock: c.clock, SafePoint: sm.SafePoint{TS: at(now - c.safePointAge), MayBeOvertaken: !c.withNotice}}
		require.Equal(t, c.want, gc.MayBePassed(env, ports.Instant(now), at(now-c.age)), name)
	}
}
