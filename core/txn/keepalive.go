package txn

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// KeepAlive is the root machine that keeps the locks of a pessimistic transaction alive from the first one on, until it
// is cancelled because the transaction ends, or the transaction is too old. A primary whose lock a store has lost is
// locked again: once prewrites have begun, nothing may be, and the commit sends its own heartbeats. The caller is
// answered at once. Not safe for concurrent use.
//
//	idle ──Start──▶ beating ──the lock is gone──▶ locking again ──its key was written──▶ ended
//	                   ▲                              │
//	                   └────────────locked────────────┘
type KeepAlive struct {
	heartbeat heartbeat
	relock    relock
	params    KeepAliveParams
	// cancelled: the transaction has ended, or commits.
	cancelled, ended bool
}

// KeepAliveParams say whose locks are kept alive.
type KeepAliveParams struct {
	StartTS ports.Timestamp
	// Began is the instant at which the oracle gave StartTS, Locked the one before which the primary was locked.
	Began, Locked ports.Instant
	Primary       []byte `fp:"shared"`
	// ForUpdateTS is the timestamp at which the primary was locked; 0 never locks it again.
	ForUpdateTS ports.Timestamp
	Attributes  ports.Attributes
}

// hopRelock is the address of what locks the primary again.
const hopRelock = hopHeartbeat + 1

// Init prepares the machine; EventStart begins it.
func (k *KeepAlive) Init(p KeepAliveParams) { *k = KeepAlive{params: p} }

// Done implements [sm.Machine].
func (k *KeepAlive) Done() bool { return k.ended }

// Lost returns why the transaction cannot be committed any more, nil if nothing is known.
func (k *KeepAlive) Lost() *sm.Failure {
	if k.relock.failure.Failed() {
		return &k.relock.failure
	}
	return nil
}

// Relocking reports whether the lock on the primary is lost, and not yet taken again.
func (k *KeepAlive) Relocking() bool { return k.relock.state != relockIdle }

// Step implements [sm.Machine].
func (k *KeepAlive) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	hop := env.Hop(ev)
	switch {
	case k.ended:
	case ev.Kind == ports.EventCancel:
		k.heartbeat.stop()
		k.cancelled = true
		if k.relock.state == relockLocking {
			k.relock.step(env, ev, out)
		}
		k.ended = k.relock.state != relockLocking
	case ev.Kind == ports.EventStart:
		out.Answer()
		k.beat(env, ev.Now, k.params.Locked, out)
	case hop == hopHeartbeat && !k.heartbeat.Done():
		env.Enter(hopHeartbeat)
		k.heartbeat.Step(env, ev, out)
		env.Leave()
		switch {
		case !k.heartbeat.Done(), k.expire(env, ev.Now):
		case k.heartbeat.gone && k.params.ForUpdateTS != 0:
			k.again(env, ev.Now, out)
		default:
			k.ended = true
		}
	case hop == hopRelock && k.relock.state == relockLocking:
		k.relock.step(env, ev, out)
		k.afterLocking(env, ev.Now, out)
	case ev.Kind == ports.EventTimer && k.relock.state == relockResting && ev.Tok.Gen == k.relock.wait:
		k.again(env, ev.Now, out)
	}
}

// beat begins to renew the life of a lock that was taken after an instant.
func (k *KeepAlive) beat(env *sm.Env, now, locked ports.Instant, out *sm.Effects) {
	p := &k.params
	t := terms{
		start: p.StartTS, began: p.Began, deadline: ports.Never, primary: p.Primary, attributes: p.Attributes,
	}
	env.Enter(hopHeartbeat)
	k.heartbeat.begin(env, now, &t, locked, out)
	env.Leave()
}

// again locks the primary again, unless the transaction is too old to be kept alive.
func (k *KeepAlive) again(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !k.expire(env, now) {
		k.relock.begin(env, now, &k.params, k.heartbeat.terms.life(env), out)
		k.afterLocking(env, now, out)
	}
}

// expire ends the machine with a failure if the transaction is too old to be kept alive, and reports whether it is.
func (k *KeepAlive) expire(env *sm.Env, now ports.Instant) bool {
	if k.heartbeat.terms.age(env, now) > env.Knobs.MaxTxnLife {
		k.ended, k.relock.failure = true, sm.Failure{Code: sm.FailTxnTooOld}
	}
	return k.ended
}

func (k *KeepAlive) afterLocking(env *sm.Env, now ports.Instant, out *sm.Effects) {
	switch {
	case k.relock.state == relockLocking:
	case k.cancelled, k.relock.failure.Failed():
		k.ended = true
	case k.relock.state == relockIdle:
		k.beat(env, now, k.relock.sent, out)
	}
}

// CloneInto implements [sm.Cloneable].
func (k *KeepAlive) CloneInto(dst *KeepAlive) {
	beat, relock := dst.heartbeat, dst.relock
	k.heartbeat.CloneInto(&beat)
	k.relock.cloneInto(&relock)
	*dst = *k
	dst.heartbeat, dst.relock = beat, relock
}

// Fingerprint implements [sm.Machine].
func (k *KeepAlive) Fingerprint(h *sm.Hash) {
	k.heartbeat.Fingerprint(h)
	k.relock.fingerprint(h)
	h.TS(k.params.StartTS)
	h.Instant(k.params.Began)
	h.Instant(k.params.Locked)
	h.Bytes(k.params.Primary)
	h.TS(k.params.ForUpdateTS)
	h.Attributes(&k.params.Attributes)
	h.Bool(k.cancelled)
	h.Bool(k.ended)
}

// String implements [sm.Machine].
func (k *KeepAlive) String() string {
	if k.relock.state != relockIdle {
		return "txn.KeepAlive: " + relockStates[k.relock.state]
	}
	return "txn.KeepAlive: " + k.heartbeat.String()
}
