package txn

import (
	"time"

	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// heartbeat is the state machine that extends the TTL of the primary's lock with TxnHeartBeat requests. A heartbeat is
// due when half of the current TTL has passed, so most commits need none. The first heartbeat grants the initial TTL
// again, and each later heartbeat doubles the TTL, up to [sm.Knobs].HeartbeatTTL. A crashed client's locks thus block
// others for the initial TTL, or for at most three times the time that its transaction had run.
//
//	idle ──begin──▶ resting ──Timer──▶ beating ──response, or timeout──▶ resting
//	                    └─ too old ─▶ stopped ◀─ the lock is gone ─┘
//
// Only the primary needs heartbeats, since its lock decides for all keys. A failed heartbeat is retried, because the
// next heartbeat may still be in time (tikv: src/storage/txn/commands/txn_heart_beat.rs).
//
// A transaction that has outlived [Params].Within cannot commit. The machine then keeps resting, and the locks expire.
//
// A heartbeat waits a quarter of the TTL for its response. If it uses up that time, the next one doubles both the TTL
// and the wait. A slow store checks the lock in the order of its queue, so a late heartbeat still saves the lock if it
// was sent in time. Once the client knows that writes are slow, new locks start at [route.SlowLockTTL].
type heartbeat struct {
	heartbeatData
	call route.Call
}

// heartbeatData holds the fields that a reset clears. It excludes the call, which most transactions are too short to
// use.
type heartbeatData struct {
	common commonParams
	state  heartbeatState
	// timer is the generation of the next heartbeat's timer, which fires at due.
	timer uint32
	due   ports.Instant
	// ttl is the TTL that the lock or the last heartbeat has granted. nextTTL is the TTL that the next heartbeat requests.
	ttl, nextTTL time.Duration
	// slow is set until the next response if a heartbeat has used up its timeout, or the lock is older than a slow spell.
	slow bool
	// sentAt is when the last heartbeat was sent. Its TTL counts from then.
	sentAt ports.Instant
	// lockMissing is set if the store has reported that the primary has no lock of the transaction.
	lockMissing bool
	// pushesMinCommitTS makes each heartbeat raise the lock's min_commit_ts to the client's newest timestamp. minCommitTS
	// is the last value that the store has confirmed.
	pushesMinCommitTS bool
	minCommitTS       ports.Timestamp
	// aliveUntil is when the TTL of the last confirmed heartbeat expires. It is 0 without pushesMinCommitTS.
	aliveUntil ports.Instant
	// sentMinCommitTS is the min_commit_ts of the last heartbeat that was sent.
	sentMinCommitTS ports.Timestamp
	// request is rebuilt for each attempt.
	request ports.TxnHeartBeatRequest `fp:"-"`
}

// minHeartbeatBackoff is the minimum backoff after a failed heartbeat, however short the configured TTLs are.
const minHeartbeatBackoff = 100 * time.Millisecond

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

// reset clears the state of an earlier transaction.
func (b *heartbeat) reset() {
	b.heartbeatData = heartbeatData{}
	b.call.Forget()
}

// begin schedules the first heartbeat of a lock that was written at the given instant.
func (b *heartbeat) begin(env *sm.Env, now ports.Instant, t *commonParams, written ports.Instant, out *sm.Effects) {
	b.resume(env, now, t, t.lockTTL(env), written, out)
}

// resume is like begin for a lock that an earlier operation has written with the given TTL. The timer follows that TTL,
// and the first heartbeat requests the TTL of t, up to three times the transaction's age.
func (b *heartbeat) resume(
	env *sm.Env, now ports.Instant, t *commonParams, ttl time.Duration, written ports.Instant, out *sm.Effects,
) {
	b.common = *t
	b.ttl, b.nextTTL = ttl, max(ttl, min(t.lockTTL(env), 3*t.age(env, now)))
	b.lockMissing, b.slow = false, t.slowTTL > ttl // a short timeout would only make a slow store get it again
	b.schedule(env, max(now, written.Add(b.ttl/2)), out)
}

// stop cancels further heartbeats.
func (b *heartbeat) stop() { b.state, b.timer = heartbeatStopped, 0 }

// Done reports whether the heartbeats have stopped, or have not started.
func (b *heartbeat) Done() bool { return b.state == heartbeatIdle || b.state == heartbeatStopped }

// Step implements [sm.Machine].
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
	if ev.Kind != ports.EventTimer || ev.Tok.Gen != b.timer {
		return
	}
	if b.common.age(env, ev.Now) > b.common.maxAge(env) || ev.Now >= b.common.deadline {
		b.stop()
		return
	}
	if b.common.outlived(env) {
		b.schedule(env, ev.Now.Add(max(b.ttl/2, minHeartbeatBackoff)), out)
		return
	}
	b.state, b.timer = heartbeatBeating, 0
	timeout := b.ttl / 4
	if b.slow {
		timeout = b.nextTTL / 2
	}
	env.Enter(hopCall)
	b.call.Start(env, ev.Now, route.Spec{
		Verb: ports.VerbTxnHeartBeat, By: route.ByKey, Key: b.common.primary, Attributes: b.common.attributes,
		Deadline: min(b.common.deadline, ev.Now.Add(timeout)), Timeout: timeout,
		Once: b.slow, // at a slow store, each repetition would hold the primary's latch again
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
		b.sentAt = now
		b.nextTTL = b.common.capTTL(env, now, b.nextTTL)
		b.request = ports.TxnHeartBeatRequest{
			Primary: b.common.primary, StartTS: b.common.startTS,
			AdviseLockTTL: b.common.wireTTL(env, now, b.nextTTL),
		}
		if b.pushesMinCommitTS {
			b.request.MinCommitTS = max(env.Clock.TS, b.minCommitTS)
			b.sentMinCommitTS = b.request.MinCommitTS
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
			if b.ttl = b.nextTTL; b.pushesMinCommitTS {
				b.minCommitTS, b.aliveUntil = b.sentMinCommitTS, b.sentAt.Add(b.ttl)
			}
			due := max(now, b.sentAt.Add(b.ttl/2))
			ageLimit := 3 * b.common.age(env, due) // below twice the TTL only after an early heartbeat
			b.nextTTL, b.slow = max(b.ttl, min(2*b.ttl, ageLimit, env.Knobs.HeartbeatTTL)), false
			b.schedule(env, due, out)
		case route.Regroup, route.Failed:
			if b.call.Slow() {
				b.slow = true
				b.nextTTL = max(b.nextTTL, min(2*b.nextTTL, 2*b.common.age(env, now), env.Knobs.HeartbeatTTL))
			}
			b.scheduleRetry(env, now, out)
		}
	}
}

// onError retries the heartbeat if the lock may still exist, and stops otherwise.
func (b *heartbeat) onError(env *sm.Env, now ports.Instant, e *ports.KeyError, out *sm.Effects) {
	if e.MayBeApplied() || e.Kind == ports.KeyAbort || e.Kind == ports.KeyRetryable {
		b.scheduleRetry(env, now, out)
		return
	}
	b.stop() // the lock was committed, rolled back or lost; the commit finds out which
	b.lockMissing = e.Kind == ports.KeyTxnNotFound
}

// scheduleRetry schedules the next heartbeat after a failed one.
func (b *heartbeat) scheduleRetry(env *sm.Env, now ports.Instant, out *sm.Effects) {
	b.schedule(env, now.Add(max(b.ttl/8, minHeartbeatBackoff)), out)
}

// onLockRewritten records that a flush has rewritten the lock, no earlier than written. The rewrite resets the TTL and
// may shorten it. The next heartbeat is never postponed, because it also advances min_commit_ts.
func (b *heartbeat) onLockRewritten(env *sm.Env, now, written ports.Instant, out *sm.Effects) {
	b.ttl = b.common.lockTTL(env)
	b.nextTTL, b.slow = b.ttl, false
	b.aliveUntil, b.sentAt = 0, min(b.sentAt, written)
	if due := max(now, written.Add(b.ttl/2)); b.state == heartbeatResting && due < b.due {
		b.schedule(env, due, out)
	}
}

func (b *heartbeat) schedule(env *sm.Env, until ports.Instant, out *sm.Effects) {
	b.state, b.due = heartbeatResting, until
	tok := env.Token()
	b.timer = tok.Gen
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
	b.common.fingerprint(h)
	h.Uint(uint64(b.state))
	h.Gen(b.timer)
	h.Instant(b.due)
	h.Uint(uint64(b.ttl))
	h.Uint(uint64(b.nextTTL))
	h.Bool(b.slow)
	h.Instant(b.sentAt)
	h.Bool(b.lockMissing)
	h.Bool(b.pushesMinCommitTS)
	h.TS(b.minCommitTS)
	h.Instant(b.aliveUntil)
	h.TS(b.sentMinCommitTS)
	b.call.Fingerprint(h)
}

// String implements [sm.Machine].
func (b *heartbeat) String() string { return "txn.heartbeat " + heartbeatStates[b.state] }
