package txn

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// KeepAlive is the root state machine that sends heartbeats for a pessimistic transaction from its first lock on. It
// runs until it is cancelled or the transaction is too old. If a store has lost the primary's lock, the machine locks
// the primary again. The primary must not be locked again once prewrites have started; the commit sends its own
// heartbeats. The machine runs in the background and does not block its caller. Not safe for concurrent use.
//
//	idle ──Start──▶ beating ──the lock is gone──▶ locking again ──its key was written──▶ ended
//	                   ▲                              │
//	                   └────────────locked────────────┘
type KeepAlive struct {
	heartbeat heartbeat
	relock    relock
	params    KeepAliveParams
	// within is the limit of [KeepAlive.Limit], or 0.
	within time.Duration
	// cancelled is set once the transaction has ended or has started to commit.
	cancelled, ended bool
}

// KeepAliveParams identify the transaction and its primary lock.
type KeepAliveParams struct {
	StartTS ports.Timestamp
	// Began is the instant at which PD issued StartTS. The primary's TTL is counted from Locked.
	Began, Locked ports.Instant
	// SlowTTL is the [Acquire.SlowTTL] of the call that has locked the primary, or 0.
	SlowTTL time.Duration
	Primary []byte `fp:"shared"`
	// ForUpdateTS is the for_update_ts of the primary's lock. If it is 0, a lost lock is not acquired again.
	ForUpdateTS ports.Timestamp
	Attributes  ports.Attributes
	// NoPush is [AcquireParams].NoPush for the request that locks the primary again.
	NoPush bool
}

// hopRelock identifies the machine that locks the primary again in event tokens.
const hopRelock = hopHeartbeat + 1

// Init prepares the machine; EventStart begins it.
func (k *KeepAlive) Init(p KeepAliveParams) {
	*k = KeepAlive{}
	k.params = p
}

// Limit sets the transaction's [Params].Within, which can change between steps. Once the transaction has outlived it,
// the machine lets the locks expire, but does not end: the transaction can still read, and roll back.
func (k *KeepAlive) Limit(within time.Duration) { k.within, k.heartbeat.common.within = within, within }

// Done implements [sm.Machine].
func (k *KeepAlive) Done() bool { return k.ended }

// Lost returns the reason why the transaction can no longer commit, or nil if none is known.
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
		k.startHeartbeat(env, ev.Now, k.params.Locked, out)
	case hop == hopHeartbeat && !k.heartbeat.Done():
		env.Enter(hopHeartbeat)
		k.heartbeat.Step(env, ev, out)
		env.Leave()
		switch {
		case !k.heartbeat.Done(), k.failIfTooOld(env, ev.Now):
		case k.heartbeat.lockMissing && k.params.ForUpdateTS != 0:
			k.startRelock(env, ev.Now, out)
		default:
			k.ended = true
		}
	case hop == hopRelock && k.relock.state == relockLocking:
		k.relock.step(env, ev, out)
		k.afterLocking(env, ev.Now, out)
	case ev.Kind == ports.EventTimer && k.relock.state == relockResting && ev.Tok.Gen == k.relock.timer:
		k.startRelock(env, ev.Now, out)
	}
}

// startHeartbeat schedules heartbeats for a lock that was acquired no earlier than locked.
func (k *KeepAlive) startHeartbeat(env *sm.Env, now, locked ports.Instant, out *sm.Effects) {
	p := &k.params
	t := commonParams{
		startTS: p.StartTS, startedAt: p.Began, deadline: ports.Never, primary: p.Primary, attributes: p.Attributes,
		slowTTL: p.SlowTTL, within: k.within,
	}
	env.Enter(hopHeartbeat)
	k.heartbeat.begin(env, now, &t, locked, out)
	env.Leave()
}

// startRelock locks the primary again, unless the transaction is too old to be kept alive.
func (k *KeepAlive) startRelock(env *sm.Env, now ports.Instant, out *sm.Effects) {
	switch {
	case k.failIfTooOld(env, now):
	case k.heartbeat.common.outlived(env):
		k.relock.state, k.relock.timer = relockIdle, 0
		k.startHeartbeat(env, now, now, out)
	default:
		k.relock.begin(env, now, &k.params, k.heartbeat.common.lockTTL(env), out)
		k.afterLocking(env, now, out)
	}
}

// failIfTooOld ends the machine with a failure if the transaction is too old to be kept alive, and reports whether the
// transaction was too old.
func (k *KeepAlive) failIfTooOld(env *sm.Env, now ports.Instant) bool {
	if k.heartbeat.common.age(env, now) > env.Knobs.MaxTxnLife {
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
		k.params.SlowTTL = 0 // the new lock has a TTL of its own
		k.startHeartbeat(env, now, k.relock.sentAt, out)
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
	h.Uint(uint64(k.params.SlowTTL))
	h.Bytes(k.params.Primary)
	h.TS(k.params.ForUpdateTS)
	h.Attributes(&k.params.Attributes)
	h.Bool(k.params.NoPush)
	h.Int(int(k.within))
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

// relock is the state machine that locks a pessimistic transaction's primary again. Stores keep pessimistic locks in
// memory and lose them when they fail, and other clients treat a transaction without a primary lock as dead.
//
//	idle ──begin──▶ locking ──locked, or write conflict──▶ idle
//	                  ▲  └─ locked by another, or timeout ─▶ resting
//	                  └──────────────Timer─────────────────────┘
//
// The new lock has the original for_update_ts, so a version that was written since is a write conflict. For the same
// reason a late request cannot lock the key after the transaction has committed.
type relock struct {
	state relockState
	// acquire has one element during an attempt. It is allocated on demand, because few transactions lose a lock.
	acquire []Acquire
	timer   uint32
	// sentAt is when the last attempt started. The new lock's TTL counts from then.
	sentAt ports.Instant
	// failure is the reason why the transaction can never commit.
	failure sm.Failure
}

type relockState uint8

const (
	relockIdle relockState = iota
	relockLocking
	relockResting
)

var relockStates = [...]string{relockIdle: "idle", relockLocking: "locking again", relockResting: "resting"}

// begin starts an attempt to lock the primary, which may take up to timeout.
func (l *relock) begin(env *sm.Env, now ports.Instant, p *KeepAliveParams, timeout time.Duration, out *sm.Effects) {
	end := now.Add(timeout)
	l.state, l.timer, l.sentAt, l.acquire = relockLocking, 0, now, make([]Acquire, 1)
	l.acquire[0].Init(AcquireParams{
		StartTS: p.StartTS, Began: p.Began, Primary: p.Primary, Keys: [][]byte{p.Primary}, ForUpdateTS: p.ForUpdateTS,
		Leaves: end, Deadline: end, Attributes: p.Attributes, NoPush: p.NoPush,
	})
	l.step(env, &ports.Event{Kind: ports.EventStart, Now: now}, out)
}

// step handles one event. A cancellation releases the lock if the attempt has acquired it.
func (l *relock) step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if l.state == relockResting {
		return
	}
	a := &l.acquire[0]
	env.Enter(hopRelock)
	a.Step(env, ev, out)
	env.Leave()
	if !a.Done() {
		return
	}
	f := a.failure
	l.acquire = nil
	switch {
	case !f.Failed():
		l.state = relockIdle
	case Retryable(&f):
		l.state, l.failure = relockIdle, f
	default:
		l.state = relockResting
		tok := env.Token()
		l.timer = tok.Gen
		out.Arm(tok, ev.Now.Add(relockBackoff), "")
	}
}

// relockBackoff is the time between two attempts to lock the primary again.
const relockBackoff = 500 * time.Millisecond

func (l *relock) cloneInto(dst *relock) {
	*dst = *l
	dst.acquire = nil
	for i := range l.acquire {
		dst.acquire = append(dst.acquire, Acquire{})
		l.acquire[i].CloneInto(&dst.acquire[i])
	}
}

func (l *relock) fingerprint(h *sm.Hash) {
	h.Uint(uint64(l.state))
	h.Int(len(l.acquire))
	for i := range l.acquire {
		l.acquire[i].Fingerprint(h)
	}
	h.Gen(l.timer)
	h.Instant(l.sentAt)
	l.failure.Fingerprint(h)
}
