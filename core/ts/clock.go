package ts

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Clock is the shared machine that maintains the client's low-resolution timestamp: the highest timestamp that any
// operation has received. It requests a new timestamp from PD when the stored timestamp is older than
// [sm.Knobs].ClockInterval. The zero value is ready to use. A Clock is not safe for concurrent use, but its views are
// plain values.
//
//	idle ──Start──▶ asked ──Timestamp, Refused──▶ asleep
//	                  ▲                             │
//	                  └──────── Timer ──────────────┘ (asleep again while the timestamp is fresh)
type Clock struct {
	state   clockState
	gen     uint32
	view    sm.Clock
	changed bool
}

type clockState uint8

const (
	clockIdle clockState = iota
	clockAsked
	clockAsleep
)

var clockStates = [...]string{"idle", "asked", "asleep"}

// View returns the newest timestamp and its arrival time.
func (c *Clock) View() sm.Clock {
	c.changed = false
	return c.view
}

// Changed reports whether the timestamp has changed since the last call to View.
func (c *Clock) Changed() bool { return c.changed }

// updatesPerInterval limits how often operations update the clock per [sm.Knobs].ClockInterval. The clock needs only a
// low resolution, and every commit fetches two timestamps.
const updatesPerInterval = 16

// Learns implements [sm.Table].
func (c *Clock) Learns(env *sm.Env, now ports.Instant, fact *ports.Fact) bool {
	return fact.Kind == ports.FactTimestamp && advancesClock(env, now, fact.CommitTS)
}

// advancesClock reports whether a timestamp that has just arrived should be reported to the clock.
func advancesClock(env *sm.Env, now ports.Instant, ts ports.Timestamp) bool {
	v := &env.Clock
	return ts > v.TS && (v.TS == 0 || now.Sub(v.At) >= env.Knobs.ClockInterval/updatesPerInterval)
}

// Answers implements [sm.Table].
func (c *Clock) Answers(*ports.Ask) bool { return false }

// Publish implements [sm.Table].
func (c *Clock) Publish(v *sm.Views) bool {
	if !c.changed {
		return false
	}
	v.Clock = c.View()
	return true
}

// Done implements [sm.Machine]: the clock never ends.
func (c *Clock) Done() bool { return false }

// Step processes one event. EventStart starts the periodic refresh. EventLearn delivers a timestamp that an operation
// has received.
func (c *Clock) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("ts.Clock", clockStates[c.state], ev.Kind)
	if ev.Kind == ports.EventLearn {
		if ev.Fact != nil && ev.Fact.Kind == ports.FactTimestamp {
			c.advance(ev.Fact.CommitTS, ev.Now)
		}
		return
	}
	switch c.state {
	case clockIdle:
		if ev.Kind == ports.EventStart {
			c.tick(env, ev.Now, out)
		}
	case clockAsked:
		c.onAsked(env, ev, out)
	case clockAsleep:
		if ev.Kind == ports.EventTimer && ev.Tok.Gen == c.gen {
			c.tick(env, ev.Now, out)
		}
	}
}

// tick requests a timestamp from PD, or sleeps again if operations have kept the timestamp fresh.
func (c *Clock) tick(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if due := c.view.At.Add(env.Knobs.ClockInterval); c.view.TS != 0 && now < due {
		c.sleep(env, due, out)
		return
	}
	c.state = clockAsked
	tok := env.Token()
	c.gen = tok.Gen
	out.Timestamp(tok, now.Add(env.Knobs.PDTimeout))
}

func (c *Clock) onAsked(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Tok.Gen != c.gen {
		return
	}
	switch {
	case ev.Kind == ports.EventTimestamp:
		c.advance(ev.TS, ev.Now)
	case ev.Kind != ports.EventRefused:
		return
	}
	c.sleep(env, ev.Now.Add(env.Knobs.ClockInterval), out)
}

func (c *Clock) sleep(env *sm.Env, until ports.Instant, out *sm.Effects) {
	c.state = clockAsleep
	tok := env.Token()
	c.gen = tok.Gen
	out.Arm(tok, until, "")
}

// advance records ts if it is the highest so far. An older timestamp that arrives late says nothing about the current
// time, so it does not update the arrival time.
func (c *Clock) advance(ts ports.Timestamp, now ports.Instant) {
	if ts > c.view.TS {
		c.view = sm.Clock{TS: ts, At: now}
		c.changed = true
	}
}

// CloneInto implements [sm.Cloneable].
func (c *Clock) CloneInto(dst *Clock) { *dst = *c }

// Fingerprint implements [sm.Machine].
func (c *Clock) Fingerprint(h *sm.Hash) {
	h.Uint(uint64(c.state))
	h.Gen(c.gen)
	h.TS(c.view.TS)
	h.Instant(c.view.At)
	h.Bool(c.changed)
}

// String implements [sm.Machine].
func (c *Clock) String() string { return "ts.Clock " + clockStates[c.state] }
