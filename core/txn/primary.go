package txn

import (
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// primary is the commit point: it commits the primary, and with it, in the same
// request, the keys that follow it in its region.
//
//	idle ──begin──▶ calling ──committed, gone, expired, or no more doubt──▶ decided
//	                │     ▲ └──the deadline, or a lasting refusal─────────▶ decided
//	       in doubt └─────┘
//	                └──gone, and an earlier attempt is in doubt──▶ verifying ──safe point──▶ decided
//
// While an attempt is in doubt the same commit is sent again: its answer gives the outcome. That there is neither lock
// nor commit record proves nothing once garbage collection has passed the transaction's start: it removes the records
// of commits, too. Verifying therefore asks PD for the safe point after such an answer.
//
// A refusal that every repetition would get, and that says nothing of earlier attempts, leaves the outcome unknown at
// once, so that the caller has time to ask for the status of the transaction.
type primary struct {
	terms terms
	state primaryState
	// locked are the locked keys from the primary on, before those in front of it.
	locked, before [][]byte `fp:"shared"`
	commitTS       ports.Timestamp
	// request is filled in for each attempt anew; its keys are the first taken of
	// locked.
	request ports.CommitRequest `fp:"-"`
	taken   int
	// flying: an attempt was submitted whose end has not been seen.
	flying bool
	fate   fate
	// push is the CommitTSExpired that ended the attempts at this timestamp; the
	// fate is impossible then, and another timestamp may be tried.
	push *ports.KeyError `fp:"shared"`
	// failure is final once decided.
	failure   sm.FailureRef
	safePoint gc.Check
	call      route.Call
}

// hopCall is the address of the call below a machine that has one.
const hopCall = 1

type primaryState uint8

const (
	primaryIdle primaryState = iota
	primaryCalling
	primaryVerifying
	primaryDecided
)

var primaryStates = [...]string{
	primaryIdle: "idle", primaryCalling: "calling", primaryVerifying: "verifying", primaryDecided: "decided",
}

// reset forgets an earlier commit.
func (p *primary) reset() {
	if p.state != primaryIdle {
		*p = primary{}
	}
}

// begin starts to commit at a timestamp; no attempt at another may be in doubt.
func (p *primary) begin(env *sm.Env, now ports.Instant, t *terms, w *writes, commitTS ports.Timestamp,
	out *sm.Effects) {
	p.reset()
	p.terms = *t
	p.state, p.commitTS = primaryCalling, commitTS
	p.locked, p.before = w.locked[w.lead:], w.locked[:w.lead]
	env.Enter(hopCall)
	p.call.Start(env, now, route.Spec{
		Verb: ports.VerbCommit, By: route.ByKey, Key: t.primary, Deadline: t.deadline, Leaves: t.leaves,
		Attributes: t.attributes,
	}, out)
	env.Leave()
	p.onCallState(env, now, out)
}

// Done reports that nothing more will be learnt about this commit timestamp.
func (p *primary) Done() bool { return p.state == primaryDecided }

// Step moves the machine by one event.
func (p *primary) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("txn.primary", primaryStates[p.state], ev.Kind)
	switch p.state {
	case primaryCalling:
		p.onCalling(env, ev, out)
	case primaryVerifying:
		p.onVerifying(env, ev, out)
	case primaryIdle, primaryDecided:
	}
}

func (p *primary) onCalling(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if env.Hop(ev) != hopCall {
		return
	}
	env.Enter(hopCall)
	p.call.Step(env, ev, out)
	env.Leave()
	p.onCallState(env, ev.Now, out)
}

func (p *primary) onVerifying(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if env.Hop(ev) != hopSafePoint {
		return
	}
	env.Enter(hopSafePoint)
	p.safePoint.Step(env, ev, out)
	env.Leave()
	p.verified()
}

// collected is the reason why the outcome of a transaction cannot be determined.
const collected = "garbage collection may have removed the record of its commit"

// verified ends with the transaction rolled back if the missing records prove that,
// and otherwise with what was in doubt before.
func (p *primary) verified() {
	switch f := p.safePoint.Failure(); {
	case !p.safePoint.Done():
	case f.Failed():
		f.Text = collected
		p.decide(f)
	default:
		p.fate = p.fate.fold(gone)
		p.state = primaryDecided
	}
}

// onCallState acts on the state of the call and folds the evidence that it gives.
func (p *primary) onCallState(env *sm.Env, now ports.Instant, out *sm.Effects) {
	replied := p.call.State() == route.Finished && p.call.ResultKind() == route.Replied
	if p.flying && !p.call.Sending() {
		p.flying = false
		switch {
		case replied: // its reply says what it proves
		case p.call.MayBeApplied():
			p.fate = p.fate.fold(lost)
		default:
			p.fate = p.fate.fold(unapplied)
		}
	}
	switch p.call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		p.send(env, now, out)
	case route.Finished:
		if replied {
			p.onReply(env, now, p.call.Reply(), out)
			return
		}
		p.state, p.failure = primaryDecided, p.call.Failure()
	}
}

func (p *primary) send(env *sm.Env, now ports.Instant, out *sm.Effects) {
	p.taken = p.reach(env)
	p.request = ports.CommitRequest{
		Keys: p.locked[:p.taken], Primary: p.terms.primary, StartTS: p.terms.start, CommitTS: p.commitTS,
		IsPrimary: true,
	}
	p.flying, p.fate = true, p.fate.fold(submitted)
	env.Enter(hopCall)
	p.call.Send(env, now, &p.request, out)
	env.Leave()
}

// reach returns how many keys, from the primary on, go with it: those that lie in
// its region, until the batch is full.
func (p *primary) reach(env *sm.Env) int {
	n, bytes, end := 1, len(p.locked[0]), p.call.Region().Range.End
	for n < len(p.locked) && bytes < env.Knobs.CommitBatchBytes {
		if len(end) > 0 && string(env.RegionKey(p.locked[n])) >= string(end) {
			break
		}
		bytes += len(p.locked[n])
		n++
	}
	return n
}

func (p *primary) onReply(env *sm.Env, now ports.Instant, reply ports.Reply, out *sm.Effects) {
	r, _ := reply.(*ports.CommitReply)
	if r == nil || r.Err != nil {
		p.onError(env, now, r, out)
		return
	}
	p.fate = p.fate.fold(applied)
	p.state, p.failure = primaryDecided, sm.FailureRef{}
}

// onError acts on a reply with an error; r is nil if it was the reply of another verb.
func (p *primary) onError(env *sm.Env, now ports.Instant, r *ports.CommitReply, out *sm.Effects) {
	var failure sm.Failure
	if r == nil {
		// The attempt reached a server, and its effect is unknown.
		p.fate, failure = p.fate.fold(lost), malformed()
	} else {
		failure = failureOf(r.Err)
		e := p.proves(r.Err)
		if e == gone && p.fate.doubt {
			p.state, p.failure = primaryVerifying, sm.Refer(failure)
			env.Enter(hopSafePoint)
			p.safePoint.StartAnew(env, p.terms.start, p.terms.deadline, out)
			env.Leave()
			p.verified()
			return
		}
		p.fate = p.fate.fold(e)
		if e == refused && p.fate.kind == maybe && lasting(r.Err) {
			failure.Code, failure.Text = sm.FailRejected, "the repeated commit was refused"
			p.decide(failure)
			return
		}
	}
	if p.fate.kind == maybe {
		env.Enter(hopCall)
		p.call.Pause(env, now, backoff.StaleCommand, 0, out)
		env.Leave()
		p.onCallState(env, now, out)
		return
	}
	p.decide(failure)
}

// proves says what an error of the commit shows. Only the primary's own errors say
// anything about earlier attempts.
func (p *primary) proves(e *ports.KeyError) evidence {
	own := string(e.Key) == string(p.terms.primary)
	switch e.Kind {
	case ports.KeyTxnLockNotFound:
		if own {
			return gone
		}
	case ports.KeyCommitTSExpired:
		if own {
			p.push = e.Clone()
			return expired
		}
	case ports.KeyErrorNone, ports.KeyErrorOther, ports.KeyLocked, ports.KeyWriteConflict, ports.KeyAlreadyExists,
		ports.KeyRetryable, ports.KeyAbort, ports.KeyDeadlock, ports.KeyTxnNotFound, ports.KeyCommitTSTooLarge,
		ports.KeyAssertionFailed, ports.KeyPrimaryMismatch:
	}
	if e.MayBeApplied() {
		return lost
	}
	return refused
}

// lasting reports whether the same commit would be refused again: a lock is missing, and cannot come back. Stores
// without the field txn_lock_not_found say so in the text for retryable errors alone, which does not name the key in a
// stable form (tikv: src/storage/errors.rs, extract_key_error).
func lasting(e *ports.KeyError) bool {
	return e.Kind == ports.KeyRetryable || e.Kind == ports.KeyTxnLockNotFound
}

func (p *primary) decide(f sm.Failure) { p.state, p.failure = primaryDecided, sm.Refer(f) }

// soFar returns the failure with which the call would end at this cancel. The call
// itself goes on: what is in doubt must be found out.
func (p *primary) soFar(env *sm.Env, cancel *ports.Event, out *sm.Effects) sm.Failure {
	if p.state == primaryVerifying {
		return p.safePoint.Failure()
	}
	var call route.Call
	p.call.CloneInto(&call)
	call.Step(env, cancel, out)
	return call.Result().Failure
}

// rest returns the keys that were not committed with the primary.
func (p *primary) rest() [][]byte {
	if len(p.before) == 0 {
		return p.locked[p.taken:]
	}
	return slices.Concat(p.before, p.locked[p.taken:])
}

// CloneInto implements [sm.Cloneable].
func (p *primary) CloneInto(dst *primary) {
	call := dst.call
	p.call.CloneInto(&call)
	*dst = *p
	dst.call, dst.request = call, ports.CommitRequest{}
}

// Fingerprint implements [sm.Machine].
func (p *primary) Fingerprint(h *sm.Hash) {
	p.terms.fingerprint(h)
	h.Uint(uint64(p.state))
	h.Keys(p.locked)
	h.Keys(p.before)
	h.TS(p.commitTS)
	p.call.Fingerprint(h)
	h.Int(p.taken)
	h.Bool(p.flying)
	p.fate.fingerprint(h)
	h.KeyError(p.push)
	p.failure.Fingerprint(h)
	p.safePoint.Fingerprint(h)
}

// String implements [sm.Machine].
func (p *primary) String() string {
	return fmt.Sprintf("txn.primary %s, fate %s; %s", primaryStates[p.state], fateKinds[p.fate.kind], p.call.String())
}
