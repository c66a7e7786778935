package lock

import (
	"math"

	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// lockRemoval is a child machine that removes a transaction's locks, region by region in key order. It removes either
// the listed keys or all of the transaction's locks in each region. All its requests are idempotent.
//
//	idle ──Start──▶ removing ──nothing left, or failed──▶ finished
//	                  │  ▲
//	                  └──┘ next region
//
// TiKV applies a request without keys to the whole region, so a request for specific keys must never have an empty
// list.
type lockRemoval struct {
	state  removalState
	params removalParams
	// keyWalk iterates over the keys that are still locked.
	keyWalk  keyWalk
	failure  sm.Failure
	resolve  ports.ResolveLockRequest         `fp:"-"`
	rollback ports.PessimisticRollbackRequest `fp:"-"`
}

// removalParams identifies the transaction whose locks are removed, and how they are removed.
type removalParams struct {
	startTS ports.Timestamp
	// commitTS is 0 for a transaction that was rolled back.
	commitTS ports.Timestamp
	// pessimistic selects PessimisticRollback for locks up to forUpdateTS (0 means all). Such locks are never removed by
	// region, because the transaction may still need its other locks.
	pessimistic bool
	forUpdateTS ports.Timestamp
	// byRegion removes all of the transaction's locks in each region, not only the listed keys.
	byRegion bool
	txnFile  bool
	callParams
}

type removalState uint8

const (
	removalIdle removalState = iota
	removalRemoving
	removalFinished
)

var removalStates = [...]string{removalIdle: "idle", removalRemoving: "removing", removalFinished: "finished"}

// Start begins to remove the locks on keys, which must be sorted. If the deadline has passed, the machine is Done
// immediately.
func (c *lockRemoval) Start(env *sm.Env, now ports.Instant, p removalParams, keys [][]byte, out *sm.Effects) {
	c.state, c.params, c.failure = removalRemoving, p, sm.Failure{}
	c.keyWalk.remaining, c.keyWalk.batchLen = keys, 0
	c.next(env, now, out)
	c.onCallState(env, now, out)
}

// Done reports whether the locks have been removed or the removal has failed.
func (c *lockRemoval) Done() bool { return c.state == removalFinished }

// Step processes one event.
func (c *lockRemoval) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("lock.clean", removalStates[c.state], ev.Kind)
	switch c.state {
	case removalRemoving:
		if ev.Kind == ports.EventCancel || env.Hop(ev) == hopCall {
			c.onRemoving(env, ev, out)
		}
	case removalIdle, removalFinished:
	}
}

func (c *lockRemoval) onRemoving(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	c.keyWalk.step(env, ev, out)
	c.onCallState(env, ev.Now, out)
}

// next starts the call for the next region, or finishes if no keys remain.
func (c *lockRemoval) next(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !c.keyWalk.next(env, now, c.params.callSpec(ports.VerbResolveLock, now), out) {
		c.state = removalFinished
	}
}

// onCallState advances the removal according to the call's state. The loop terminates because each response consumes at
// least one key.
func (c *lockRemoval) onCallState(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for c.state == removalRemoving {
		switch c.keyWalk.call.State() {
		case route.Idle, route.Waiting:
			return
		case route.Ready:
			c.keyWalk.send(env, now, c.request(c.keyWalk.takeBatch(env, 0)), out)
			return
		case route.Finished:
			c.onResult(env, now, out)
		}
	}
}

func (c *lockRemoval) request(keys [][]byte) ports.Request {
	p := &c.params
	if p.pessimistic {
		c.rollback = ports.PessimisticRollbackRequest{Keys: keys, StartTS: p.startTS, ForUpdateTS: p.forUpdateTS}
		if p.forUpdateTS == 0 {
			c.rollback.ForUpdateTS = math.MaxUint64
		}
		return &c.rollback
	}
	c.resolve = ports.ResolveLockRequest{StartTS: p.startTS, CommitTS: p.commitTS, Keys: keys, IsTxnFile: p.txnFile}
	if p.byRegion {
		c.resolve.Keys = nil
	}
	return &c.resolve
}

func (c *lockRemoval) onResult(env *sm.Env, now ports.Instant, out *sm.Effects) {
	switch r := c.keyWalk.call.Result(); r.Kind {
	case route.Replied:
		if f := c.checkReply(r.Reply); f.Failed() {
			c.fail(f)
			return
		}
		c.keyWalk.finishBatch()
		c.next(env, now, out)
	case route.Failed, route.Regroup:
		c.fail(r.Failure)
	}
}

// checkReply returns a failure if the reply has a key error or the wrong type.
func (c *lockRemoval) checkReply(reply ports.Reply) sm.Failure {
	switch r := reply.(type) {
	case *ports.ResolveLockReply:
		if c.params.pessimistic {
			break
		}
		if r.Err != nil {
			return keyErrorFailure(r.Err)
		}
		return sm.Failure{}
	case *ports.PessimisticRollbackReply:
		if !c.params.pessimistic {
			break
		}
		if len(r.Errors) > 0 {
			return keyErrorFailure(&r.Errors[0])
		}
		return sm.Failure{}
	}
	return protocolFailure("unexpected response type for ResolveLock or PessimisticRollback")
}

func (c *lockRemoval) fail(f sm.Failure) { c.state, c.failure = removalFinished, f }

// CloneInto implements [sm.Cloneable].
func (c *lockRemoval) CloneInto(dst *lockRemoval) {
	walk := dst.keyWalk
	c.keyWalk.cloneInto(&walk)
	*dst = *c
	dst.keyWalk = walk
}

// Fingerprint implements [sm.Machine].
func (c *lockRemoval) Fingerprint(h *sm.Hash) {
	h.Uint(uint64(c.state))
	c.params.fingerprint(h)
	c.keyWalk.fingerprint(h)
	c.failure.Fingerprint(h)
}

func (p *removalParams) fingerprint(h *sm.Hash) {
	h.TS(p.startTS)
	h.TS(p.commitTS)
	h.Bool(p.pessimistic)
	h.TS(p.forUpdateTS)
	h.Bool(p.byRegion)
	h.Bool(p.txnFile)
	p.callParams.fingerprint(h)
}

// String implements [sm.Machine].
func (c *lockRemoval) String() string {
	return "lock.clean " + removalStates[c.state] + ": " + c.keyWalk.call.String()
}
