package gc

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Check is a child machine that finds out whether the garbage collector has passed a timestamp. After a read it shows
// whether the answer was complete, before a commit whether conflicts can still be noticed. As a rule the stored safe
// point suffices, and the machine is done as soon as it has started. The zero value is done, and has passed. Not safe
// for concurrent use.
//
//	done ──Start──▶ asking ──Tell──▶ done
//	                 │  ▲ └─the deadline, or a refusal for good──▶ done
//	     PD is silent└──┘
type Check struct {
	ts       ports.Timestamp
	deadline ports.Instant
	state    checkState
	// gen is the question in progress.
	gen uint32
	// alarm is the timer for the deadline. It is set once PD has failed to answer.
	alarmed bool
	alarm   uint32
	// cause is that of the last refusal.
	cause ports.Cause
}

type checkState uint8

const (
	checkPassed checkState = iota
	checkAsking
	checkTooOld
	checkLate
	checkRefused
)

var checkStates = [...]string{"passed", "asking", "too old", "late", "refused"}

// Start checks a timestamp after what was done at it. The newest version
// ([ports.MaxTimestamp]) is always complete.
func (c *Check) Start(env *sm.Env, now ports.Instant, ts ports.Timestamp, deadline ports.Instant, out *sm.Effects) {
	*c = Check{ts: ts, deadline: deadline}
	switch p := env.SafePoint; {
	case !p.Checked || ts == ports.MaxTimestamp:
	case now < p.Until:
		c.compare(p.TS)
	default:
		c.ask(env, out)
	}
}

// StartAnew checks a timestamp with a question to PD, also where the stored safe point
// would do.
func (c *Check) StartAnew(env *sm.Env, ts ports.Timestamp, deadline ports.Instant, out *sm.Effects) {
	*c = Check{ts: ts, deadline: deadline}
	if env.SafePoint.Checked {
		c.ask(env, out)
	}
}

// Done reports that there is a result.
func (c *Check) Done() bool { return c.state != checkAsking }

// Passed reports that the timestamp may be used.
func (c *Check) Passed() bool { return c.state == checkPassed }

// Failure returns why the timestamp must not be used; the zero failure if it may be.
func (c *Check) Failure() sm.Failure {
	f := sm.Failure{Cause: c.cause, Wait: sm.Wait{PD: sm.WaitSafePoint}}
	switch c.state {
	case checkPassed:
		return sm.Failure{}
	case checkTooOld:
		return sm.Failure{Code: sm.FailTooOld}
	case checkAsking:
		f.Code = sm.FailCancelled
	case checkLate:
		f.Code = sm.FailDeadline
	case checkRefused:
		f.Code = sm.FailRejected
	}
	return f
}

// Step moves the machine by one event. A parent that is cancelled need not hand that
// on: Failure then says what was awaited.
func (c *Check) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("gc.Check", checkStates[c.state], ev.Kind)
	if c.state != checkAsking {
		return
	}
	switch {
	case ev.Kind == ports.EventTimer && c.alarmed && ev.Tok.Gen == c.alarm:
		c.state = checkLate
	case ev.Kind == ports.EventTell && ev.Tok.Gen == c.gen:
		c.onTell(env, ev, out)
	}
}

func (c *Check) onTell(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	c.cause = ev.Cause
	switch ev.Cause.Kind {
	case ports.CauseNone:
		c.compare(env.SafePoint.TS)
		return
	case ports.CauseClosed, ports.CauseRejected, ports.CauseOtherCluster, ports.CauseUnimplemented:
		c.state = checkRefused
		return
	case ports.CauseTimeout, ports.CauseConnection, ports.CauseMalformed, ports.CauseNotFound, ports.CauseHung:
	}
	if ev.Now >= c.deadline {
		c.state = checkLate
		return
	}
	if !c.alarmed {
		tok := env.Token()
		c.alarmed, c.alarm = true, tok.Gen
		out.Arm(tok, c.deadline, "")
	}
	c.ask(env, out)
}

func (c *Check) compare(safePoint ports.Timestamp) {
	c.state = checkPassed
	if c.ts < safePoint {
		c.state = checkTooOld
	}
}

func (c *Check) ask(env *sm.Env, out *sm.Effects) {
	c.state = checkAsking
	tok := env.Token()
	c.gen = tok.Gen
	out.Ask(tok, &ports.Ask{Kind: ports.AskSafePoint, Deadline: c.deadline})
}

// CloneInto implements [sm.Cloneable].
func (c *Check) CloneInto(dst *Check) { *dst = *c }

// Fingerprint implements [sm.Machine].
func (c *Check) Fingerprint(h *sm.Hash) {
	h.TS(c.ts)
	h.Instant(c.deadline)
	h.Uint(uint64(c.state))
	h.Gen(c.gen)
	h.Bool(c.alarmed)
	h.Gen(c.alarm)
	h.Cause(c.cause)
}

// String implements [sm.Machine].
func (c *Check) String() string { return "gc.Check " + checkStates[c.state] }
