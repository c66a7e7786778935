package ts

import (
	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Fetch is a child machine that gets one timestamp from PD. It retries with the PD backoff until the deadline. It
// reports the timestamp to the shared clock if the clock's value is old enough. It is not safe for concurrent use.
//
//	idle ──Start──▶ asked ──Timestamp──▶ finished
//	                │  ▲  └─permanent error, deadline, or cancel──▶ finished
//	        Refused ▼  │ Timer
//	                paused
type Fetch struct {
	state    fetchState
	deadline ports.Instant
	// gen is the generation of the awaited token.
	gen uint32
	// askedAt is the start of the last attempt.
	askedAt ports.Instant
	backoff backoff.Backoff
	// cause is the error of the last failed attempt.
	cause   ports.Cause
	ts      ports.Timestamp
	failure sm.FailureRef
}

type fetchState uint8

const (
	fetchIdle fetchState = iota
	fetchAsked
	fetchPaused
	fetchFinished
)

var fetchStates = [...]string{"idle", "asked", "paused", "finished"}

// Start requests a timestamp. If the deadline has passed, the machine is Done immediately.
func (f *Fetch) Start(env *sm.Env, now, deadline ports.Instant, out *sm.Effects) {
	*f = Fetch{} // in place, without a copy
	f.deadline = deadline
	f.fetch(env, now, out)
}

// Done reports whether the fetch has succeeded or failed.
func (f *Fetch) Done() bool { return f.state == fetchFinished }

// TS returns the timestamp; 0 after a failure.
func (f *Fetch) TS() ports.Timestamp { return f.ts }

// Failure returns the reason why the fetch failed.
func (f *Fetch) Failure() sm.FailureRef { return f.failure }

// Step processes one event. The parent forwards the events addressed to this machine, and EventCancel. After a cancel,
// the failure holds the last error.
func (f *Fetch) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("ts.Fetch", fetchStates[f.state], ev.Kind)
	switch {
	case ev.Kind == ports.EventCancel && f.gen != 0:
		f.fail(sm.FailCancelled, f.cause)
		return
	case ev.Tok.Gen != f.gen:
		return
	}
	switch f.state {
	case fetchAsked:
		f.onAsked(env, ev, out)
	case fetchPaused:
		if ev.Kind == ports.EventTimer {
			f.fetch(env, ev.Now, out)
		}
	case fetchIdle, fetchFinished:
	}
}

// fetch sends the timestamp request, unless the deadline has passed.
func (f *Fetch) fetch(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if now >= f.deadline {
		if f.cause.Kind == ports.CauseNone {
			f.cause.Kind = ports.CauseTimeout
		}
		f.fail(sm.FailDeadline, f.cause)
		return
	}
	f.state, f.askedAt = fetchAsked, now
	tok := env.Token()
	f.gen = tok.Gen
	out.Timestamp(tok, min(f.deadline, now.Add(env.Knobs.PDTimeout)))
}

func (f *Fetch) onAsked(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind == ports.EventTimestamp {
		f.onTimestamp(env, ev.Now, ev.TS, out)
		return
	}
	if ev.Kind != ports.EventRefused {
		return
	}
	f.cause = ev.Cause
	switch ev.Cause.Kind {
	case ports.CauseClosed, ports.CauseRejected, ports.CauseUnimplemented, ports.CauseOtherCluster:
		f.fail(sm.FailRejected, ev.Cause)
		return
	case ports.CauseNone, ports.CauseTimeout, ports.CauseConnection, ports.CauseMalformed, ports.CauseNotFound,
		ports.CauseHung:
	}
	if ev.Now >= f.deadline {
		f.fail(sm.FailDeadline, ev.Cause)
		return
	}
	f.state = fetchPaused
	tok := env.Token()
	f.gen = tok.Gen
	delay := f.backoff.After(backoff.PDRPC, &env.Rand, ev.Now.Sub(f.askedAt))
	out.Arm(tok, backoff.Until(ev.Now, delay, f.deadline), backoff.PDRPC.String())
}

func (f *Fetch) onTimestamp(env *sm.Env, now ports.Instant, ts ports.Timestamp, out *sm.Effects) {
	if !ts.Readable() || ts == ports.MaxTimestamp {
		f.failWith(sm.Failure{Code: sm.FailProtocol, Text: "PD allocated an invalid timestamp"})
		return
	}
	f.ts = ts
	f.state, f.gen = fetchFinished, 0
	if advancesClock(env, now, ts) {
		out.Learn(&ports.Fact{Kind: ports.FactTimestamp, CommitTS: ts})
	}
}

func (f *Fetch) fail(code sm.FailureCode, cause ports.Cause) {
	f.failWith(sm.Failure{Code: code, Cause: cause})
}

func (f *Fetch) failWith(failure sm.Failure) {
	failure.Wait.PD = sm.WaitTimestamp
	f.state, f.gen, f.failure = fetchFinished, 0, sm.Refer(failure)
}

// CloneInto implements [sm.Cloneable].
func (f *Fetch) CloneInto(dst *Fetch) { *dst = *f }

// Fingerprint implements [sm.Machine].
func (f *Fetch) Fingerprint(h *sm.Hash) {
	h.Uint(uint64(f.state))
	h.Instant(f.deadline)
	h.Gen(f.gen)
	h.Instant(f.askedAt)
	f.backoff.Fingerprint(h)
	h.Cause(f.cause)
	h.TS(f.ts)
	f.failure.Fingerprint(h)
}

// String implements [sm.Machine].
func (f *Fetch) String() string { return "ts.Fetch " + fetchStates[f.state] }
