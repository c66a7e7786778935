package txn

import (
	"bytes"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// placeholder is the state machine that keeps a writer from starving behind shared locks. TiKV's master branch holds
// new shared locks back only while an exclusive request waits for the key, and ends each wait after at most a second
// (tikv: src/storage/lock_manager/lock_waiting_queue.rs, blocks_shared_admission). So halfway through each wait of the
// writer, the placeholder queues a request of its own, which lasts until the writer's next request has arrived.
//
//	waiting ──Timer, without a start_ts──▶ fetching ──timestamp──▶ queued
//	   └──────Timer──────────────────────────────────────────────────▲ │
//	   ▲─────────────────────────any response, or a failure────────────┘
//
// The request cannot leave a lock: it asserts that the key is absent, and locks it only if it exists. Its start_ts is a
// new timestamp, so the store wakes the writer first. An upgrade needs that too, since a store rejects a holder's
// second request. Failures are ignored, because the writer's own requests meet them as well.
type placeholder struct {
	// key is the key whose shared lock blocks the writer.
	key []byte `fp:"shared"`
	// startTS is the start_ts of the requests, or 0 before the first. PD has issued it after began.
	startTS ports.Timestamp
	began   ports.Instant
	// timer is the generation of the next request's timer, and wait that request's wait_timeout.
	timer uint32
	wait  time.Duration
	// fetching is set while fetch runs.
	fetching bool
	fetch    ts.Fetch
	call     route.Call
	// request is rebuilt for each attempt.
	request ports.PessimisticLockRequest `fp:"-"`
}

// The addresses of a placeholder's child machines.
const (
	hopPlaceholderCall = 1 + iota
	hopPlaceholderFetch
)

// noteSharedWait gives the call a placeholder if the lock that has blocked worker i is shared, and its store needs one.
// The call has at most one. Another batch gets it later, and the keys of the first one stay locked meanwhile.
func (a *Acquire) noteSharedWait(env *sm.Env, i int, met *ports.Lock) {
	w := a.fan.Worker(i)
	if len(met.Shared) == 0 || a.params.Shared {
		a.dropPlaceholder(&w.Batch)
		return
	}
	// TiKV 8.5 instead marks the lock, which then takes no further holder.
	s := env.Stores.Store(w.Call.Endpoint().Store)
	if s == nil || ports.StoreLacks(&s.Store, ports.FeatureSharedLockDeadlocks) {
		return
	}
	if a.placeholder == nil {
		a.placeholder = make([]placeholder, 1)
	} else if !a.hasPlaceholder(&w.Batch) {
		return
	}
	key := met.Key
	if len(key) == 0 { // a set of shared locks may name its key only in its members
		key = met.Shared[0].Key
	}
	a.placeholder[0].key = bytes.Clone(key)
}

// hasPlaceholder reports whether the call has a placeholder for a key of the batch.
func (a *Acquire) hasPlaceholder(b *fanout.Batch) bool {
	if len(a.placeholder) == 0 {
		return false
	}
	_, found := slices.BinarySearchFunc(b.Keys, a.placeholder[0].key, bytes.Compare)
	return found
}

// dropPlaceholder ends the batch's placeholder, if it has one. A request that is queued runs out by itself.
func (a *Acquire) dropPlaceholder(b *fanout.Batch) {
	if a.hasPlaceholder(b) {
		a.placeholder = nil
	}
}

// schedule arms the timer for the placeholder's next request. The writer has just sent a request that waits for wait.
func (p *placeholder) schedule(env *sm.Env, now ports.Instant, wait time.Duration, out *sm.Effects) {
	env.Enter(hopPlaceholder)
	tok := env.Token()
	env.Leave()
	p.timer, p.wait = tok.Gen, wait
	out.Arm(tok, now.Add(wait/2), "")
}

// step handles an event that is addressed to the placeholder of the call with the parameters a.
func (p *placeholder) step(env *sm.Env, ev *ports.Event, a *AcquireParams, out *sm.Effects) {
	env.Enter(hopPlaceholder)
	defer env.Leave()
	switch hop := env.Hop(ev); {
	case hop == hopPlaceholderCall && p.call.State() == route.Waiting:
		env.Enter(hopPlaceholderCall)
		p.call.Step(env, ev, out)
		p.send(env, ev.Now, out)
		env.Leave()
	case hop == hopPlaceholderFetch && p.fetching:
		env.Enter(hopPlaceholderFetch)
		p.fetch.Step(env, ev, out)
		env.Leave()
		p.afterFetch(env, ev.Now, a, out)
	case ev.Kind != ports.EventTimer || ev.Tok.Gen != p.timer || p.fetching:
	case p.startTS == 0:
		p.fetching, p.began = true, ev.Now
		env.Enter(hopPlaceholderFetch)
		p.fetch.Start(env, ev.Now, a.Deadline, out)
		env.Leave()
		p.afterFetch(env, ev.Now, a, out)
	default:
		p.enqueue(env, ev.Now, a, out)
	}
}

func (p *placeholder) afterFetch(env *sm.Env, now ports.Instant, a *AcquireParams, out *sm.Effects) {
	p.fetching = !p.fetch.Done()
	if !p.fetching && !p.fetch.Failure().Failed() {
		p.startTS = p.fetch.TS()
		p.enqueue(env, now, a, out)
	}
}

// enqueue starts the next request. The response to the previous one is no longer awaited.
func (p *placeholder) enqueue(env *sm.Env, now ports.Instant, a *AcquireParams, out *sm.Effects) {
	env.Enter(hopPlaceholderCall)
	p.call.Start(env, now, route.Spec{
		Verb: ports.VerbPessimisticLock, By: route.ByKey, Key: p.key, Attributes: a.Attributes, Deadline: a.Deadline,
		Once: true, Admitted: true,
	}, out)
	p.send(env, now, out)
	env.Leave()
}

// send sends the request if the call is ready.
func (p *placeholder) send(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if p.call.State() != route.Ready {
		return
	}
	t := commonParams{startTS: p.startTS, startedAt: p.began, deadline: ports.Never}
	p.request = ports.PessimisticLockRequest{
		Mutations: []ports.Mutation{{Kind: ports.KindPessimisticLock, Key: p.key, Assertion: ports.AssertNotExist}},
		Primary:   p.key, StartTS: p.startTS, ForUpdateTS: p.startTS, TTL: t.wireTTL(env, now, t.lockTTL(env)),
		IsFirstLock: true, WaitTimeout: p.wait.Milliseconds(), ReturnValues: true, LockOnlyIfExists: true,
	}
	p.call.Send(env, now, &p.request, out)
}

func (p *placeholder) cloneInto(dst *placeholder) {
	var call route.Call
	p.call.CloneInto(&call)
	*dst = *p
	dst.call, dst.request = call, ports.PessimisticLockRequest{}
}

func (p *placeholder) fingerprint(h *sm.Hash) {
	h.Bytes(p.key)
	h.TS(p.startTS)
	h.Instant(p.began)
	h.Gen(p.timer)
	h.Uint(uint64(p.wait))
	h.Bool(p.fetching)
	p.fetch.Fingerprint(h)
	p.call.Fingerprint(h)
}
