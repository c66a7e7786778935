package app

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// lateHold is the state machine that acquires a pipelined transaction's GC hold once the transaction is gcHoldAge old,
// whether or not it has written anything. The application may never finish the transaction, so the machine releases the
// hold when the transaction is too old to commit.
//
//	idle ──Start──▶ young ──Timer──▶ old ──Timer──▶ ended
//	                  └────Cancel─────┴──────────────▲
type lateHold struct {
	hold *Hold
	// began is the instant at which the transaction began.
	began    ports.Instant
	state    lateHoldState
	timerGen uint32
}

type lateHoldState uint8

const (
	lateHoldIdle lateHoldState = iota
	lateHoldYoung
	lateHoldOld
	lateHoldEnded
)

var lateHoldStates = [...]string{
	lateHoldIdle: "idle", lateHoldYoung: "young", lateHoldOld: "old", lateHoldEnded: "ended",
}

// Step implements [sm.Machine].
func (l *lateHold) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("app.lateHold", lateHoldStates[l.state], ev.Kind)
	var next ports.Instant
	switch {
	case l.state == lateHoldEnded:
		return
	case ev.Kind == ports.EventCancel:
		l.state = lateHoldEnded
		return
	case ev.Kind == ports.EventStart && l.state == lateHoldIdle:
		l.state, next = lateHoldYoung, l.began.Add(gcHoldAge)
	case ev.Kind != ports.EventTimer || ev.Tok.Gen != l.timerGen:
		return
	case l.state == lateHoldYoung:
		l.state, next = lateHoldOld, l.began.Add(env.Knobs.MaxCommitAge)
		l.hold.acquireAsync()
	default:
		l.state = lateHoldEnded
		l.hold.unregister()
		return
	}
	tok := env.Token()
	l.timerGen = tok.Gen
	out.Arm(tok, next, "")
}

// Done implements [sm.Machine].
func (l *lateHold) Done() bool { return l.state == lateHoldEnded }

// Fingerprint implements [sm.Machine].
func (l *lateHold) Fingerprint(h *sm.Hash) {
	h.TS(l.hold.ts)
	h.Instant(l.began)
	h.Uint(uint64(l.state))
	h.Gen(l.timerGen)
}

// String implements [sm.Machine].
func (l *lateHold) String() string { return "app.lateHold " + lateHoldStates[l.state] }

// acquireWhenOld starts a lateHold machine for a transaction that began at the given instant. It does nothing if the
// client is closing.
func (h *Hold) acquireWhenOld(began ports.Instant) {
	h.delayed, _ = poolsOf(h.client).lateHolds.Host(func(l *lateHold) { l.hold, l.began = h, began })
}
