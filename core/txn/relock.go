package txn

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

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
		Leaves: end, Deadline: end, Attributes: p.Attributes,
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
