package txn

import (
	"time"

	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// heartbeat keeps the primary's lock alive while a commit takes its time. Each beat is due at half of the life that the
// lock or the beat before it gave, so that most commits need none. The first beat gives the life that the lock began
// with, each later one twice the life before it, up to [sm.Knobs].HeartbeatTTL: the locks of a client that has crashed
// block others for the life of a new lock, or for at most three times the time that its transaction had run.
//
//	idle ──begin──▶ resting ──Timer──▶ beating ──answered, or no answer──▶ resting
//	                    └─ too old ─▶ stopped ◀─ the lock is gone ─┘
//
// The primary decides for all keys, so that no other lock needs one. A beat that
// fails is not the end: the next one may be in time (tikv:
// src/storage/txn/commands/txn_heart_beat.rs).
type heartbeat struct {
	beating
	call route.Call
}

// beating is what a heartbeat is about: all but the call, which most transactions are too short to use.
type beating struct {
	terms terms
	state heartbeatState
	// wait is the timer of the next beat, due when it fires.
	wait uint32
	due  ports.Instant
	// life is what the lock or the newest beat gave, next what the next beat gives.
	life, next time.Duration
	// sent is the instant of the newest beat: its life begins there.
	sent ports.Instant
	// gone: the store has no lock of the transaction there.
	gone bool
	// lifts: a beat also raises the least commit timestamp of the lock to the client's newest timestamp. lifted is the
	// one that the store has confirmed.
	lifts  bool
	lifted ports.Timestamp
	// alive is the instant until which the last beat that was answered lets the lock live; 0 without lifts.
	alive ports.Instant
	// asked is that of the newest beat.
	asked ports.Timestamp
	// request is filled in for each attempt anew.
	request ports.TxnHeartBeatRequest `fp:"-"`
}

// failedBeatPause is the shortest pause after a beat that failed, however short the lives
// are that the knobs give.
const failedBeatPause = 100 * time.Millisecond

type heartbeatState uint8

const (
	heartbeatIdle heartbeatState = iota
	heartbeatResting
	heartbeatBeating
	heartbeatStopped
)

var heartbeatStates = [...]string{
	heartbeatIdle: "idle", heartbeatResting: "resting", heartbeatBeating: "beating", heartbeatStopped: "stopped",
}

// reset forgets an earlier lock.
func (b *heartbeat) reset() {
	b.beating = beating{}
	b.call.Forget()
}

// begin arms the first beat of a lock that was written at an instant.
func (b *heartbeat) begin(env *sm.Env, now ports.Instant, t *terms, written ports.Instant, out *sm.Effects) {
	b.terms = *t
	b.gone = false
	b.life = t.life(env)
	b.next = b.life
	b.rest(env, max(now, written.Add(b.life/2)), out)
}

// stop ends the beating: the lock has served, or must go.
func (b *heartbeat) stop() { b.state, b.wait = heartbeatStopped, 0 }

// Done reports that the lock is not kept alive.
func (b *heartbeat) Done() bool { return b.state == heartbeatIdle || b.state == heartbeatStopped }

// Step moves the machine by one event.
func (b *heartbeat) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("txn.heartbeat", heartbeatStates[b.state], ev.Kind)
	switch b.state {
	case heartbeatResting:
		b.onResting(env, ev, out)
	case heartbeatBeating:
		b.onBeating(env, ev, out)
	case heartbeatIdle, heartbeatStopped:
	}
}

func (b *heartbeat) onResting(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind != ports.EventTimer || ev.Tok.Gen != b.wait {
		return
	}
	if b.terms.age(env, ev.Now) > b.terms.lifetime(env) || ev.Now >= b.terms.deadline {
		b.stop()
		return
	}
	b.state, b.wait = heartbeatBeating, 0
	env.Enter(hopCall)
	b.call.Start(env, ev.Now, route.Spec{
		Verb: ports.VerbTxnHeartBeat, By: route.ByKey, Key: b.terms.primary,
		Deadline: min(b.terms.deadline, ev.Now.Add(b.life/4)), Attributes: b.terms.attributes,
	}, out)
	env.Leave()
	b.onCallState(env, ev.Now, out)
}

func (b *heartbeat) onBeating(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if env.Hop(ev) != hopCall {
		return
	}
	env.Enter(hopCall)
	b.call.Step(env, ev, out)
	env.Leave()
	b.onCallState(env, ev.Now, out)
}

func (b *heartbeat) onCallState(env *sm.Env, now ports.Instant, out *sm.Effects) {
	switch b.call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		b.sent = now
		if b.terms.deadline != ports.Never {
			// What a commit leaves when it is given up is not to be in the way for longer than it may take.
			b.next = min(b.next, max(b.terms.deadline.Sub(now), 0)+env.Knobs.LockTTL)
		}
		b.request = ports.TxnHeartBeatRequest{
			Primary: b.terms.primary, StartTS: b.terms.start,
			AdviseLockTTL: b.terms.ttl(env, now, b.next),
		}
		if b.lifts {
			b.request.MinCommitTS = max(env.Clock.TS, b.lifted)
			b.asked = b.request.MinCommitTS
		}
		env.Enter(hopCall)
		b.call.Send(env, now, &b.request, out)
		env.Leave()
	case route.Finished:
		switch r := b.call.Result(); r.Kind {
		case route.Replied:
			if reply, ok := r.Reply.(*ports.TxnHeartBeatReply); ok && reply.Err != nil {
				b.onError(env, now, reply.Err, out)
				return
			}
			if b.life = b.next; b.lifts {
				b.lifted, b.alive = b.asked, b.sent.Add(b.life)
			}
			b.next = max(b.life, min(2*b.life, env.Knobs.HeartbeatTTL))
			b.rest(env, max(now, b.sent.Add(b.life/2)), out)
		case route.Regroup, route.Failed:
			b.again(env, now, out)
		}
	}
}

// onError ends the beating unless the lock may still be there.
func (b *heartbeat) onError(env *sm.Env, now ports.Instant, e *ports.KeyError, out *sm.Effects) {
	if e.MayBeApplied() || e.Kind == ports.KeyAbort || e.Kind == ports.KeyRetryable {
		b.again(env, now, out)
		return
	}
	b.stop() // committed, rolled back or lost: the commit finds out which
	b.gone = e.Kind == ports.KeyTxnNotFound
}

// again rests after a beat that has failed.
func (b *heartbeat) again(env *sm.Env, now ports.Instant, out *sm.Effects) {
	b.rest(env, now.Add(max(b.life/8, failedBeatPause)), out)
}

// rewritten notes that the lock was written again at an instant or later, which gives it another life, perhaps a
// shorter one. The next beat does not come later for that: it also tells from when on the transaction may be committed.
func (b *heartbeat) rewritten(env *sm.Env, now, written ports.Instant, out *sm.Effects) {
	b.life = b.terms.life(env)
	b.next, b.alive, b.sent = b.life, 0, min(b.sent, written)
	if due := max(now, written.Add(b.life/2)); b.state == heartbeatResting && due < b.due {
		b.rest(env, due, out)
	}
}

func (b *heartbeat) rest(env *sm.Env, until ports.Instant, out *sm.Effects) {
	b.state, b.due = heartbeatResting, until
	tok := env.Token()
	b.wait = tok.Gen
	out.Arm(tok, until, "")
}

// CloneInto implements [sm.Cloneable].
func (b *heartbeat) CloneInto(dst *heartbeat) {
	call := dst.call
	b.call.CloneInto(&call)
	*dst = *b
	dst.call, dst.request = call, ports.TxnHeartBeatRequest{}
}

// Fingerprint implements [sm.Machine].
func (b *heartbeat) Fingerprint(h *sm.Hash) {
	b.terms.fingerprint(h)
	h.Uint(uint64(b.state))
	h.Gen(b.wait)
	h.Instant(b.due)
	h.Uint(uint64(b.life))
	h.Uint(uint64(b.next))
	h.Instant(b.sent)
	h.Bool(b.gone)
	h.Bool(b.lifts)
	h.TS(b.lifted)
	h.Instant(b.alive)
	h.TS(b.asked)
	b.call.Fingerprint(h)
}

// String implements [sm.Machine].
func (b *heartbeat) String() string { return "txn.heartbeat " + heartbeatStates[b.state] }
