package limit

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// release is the request that a [Release] sends to [Groups].
type release struct{}

// ReleaseTime is the maximum time that a [Release] waits for PD.
const ReleaseTime = 2 * time.Second

// Release is the state machine that runs when a client closes. It reports the client's final consumption and gives up
// its share of each resource group's quota, which PD would otherwise reserve for ten minutes. The zero value is ready
// to use. Not safe for concurrent use.
//
//	idle ──Start──▶ waiting ──Tell, Timer, Cancel──▶ finished
//	  └──Start, no group was used──────────────────────▲
type Release struct {
	// Deadline is the caller's deadline, or 0 for none. The machine uses at most half of the remaining time.
	Deadline ports.Instant

	state releaseState
	// gen is the generation of both the release request and the timer.
	gen uint32
}

type releaseState uint8

const (
	releaseIdle releaseState = iota
	releaseWaiting
	releaseFinished
)

var releaseStates = [...]string{releaseIdle: "idle", releaseWaiting: "waiting", releaseFinished: "finished"}

// Step implements [sm.Machine].
func (r *Release) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("limit.Release", releaseStates[r.state], ev.Kind)
	switch {
	case r.state == releaseIdle && ev.Kind == ports.EventStart:
		if r.state = releaseFinished; len(sm.ViewOf[View](env).groups) == 0 {
			return
		}
		tok, deadline := env.Token(), ev.Now.Add(ReleaseTime)
		if r.Deadline != 0 {
			deadline = min(deadline, ev.Now.Add(r.Deadline.Sub(ev.Now)/2))
		}
		r.state, r.gen = releaseWaiting, tok.Gen
		out.Ask(tok, &ports.Ask{
			Kind: ports.AskValue, Waiter: ports.Waiter{Tok: tok}, Deadline: deadline, Value: &release{},
		})
		out.Arm(tok, deadline, "")
	case r.state != releaseWaiting:
	case ev.Kind == ports.EventCancel, ev.Tok.Gen == r.gen && (ev.Kind == ports.EventTell || ev.Kind == ports.EventTimer):
		r.state, r.gen = releaseFinished, 0
	}
}

// Done implements [sm.Machine].
func (r *Release) Done() bool { return r.state == releaseFinished }

// CloneInto implements [sm.Cloneable].
func (r *Release) CloneInto(dst *Release) { *dst = *r }

// Fingerprint implements [sm.Machine].
func (r *Release) Fingerprint(h *sm.Hash) {
	h.Instant(r.Deadline)
	h.Uint(uint64(r.state))
	h.Gen(r.gen)
}

// String implements [sm.Machine].
func (r *Release) String() string { return "limit.Release " + releaseStates[r.state] }
