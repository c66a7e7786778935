package txn

import (
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// prewrite locks every key of a transaction (Percolator's first phase).
//
//	idle ──start──▶ working ──every key locked──▶ finished
//	                   └──────first failure─────▶ finished
//
// After a failure nothing more is awaited: one key that cannot be locked is enough,
// and what is under way runs into the rollback that follows.
type prewrite struct {
	prewriting
	fan locking[prewriteBatch]
}

// prewriting is what a prewrite is about: all but what has memory that the next one uses again.
type prewriting struct {
	terms terms
	// mutations are those of all keys, primary is the index of the primary's.
	mutations []ports.Mutation `fp:"shared"`
	primary   int
	// secondaries are the locked keys but for the primary.
	secondaries [][]byte `fp:"shared"`
	// actions and expected are those of the writes.
	actions  []ports.PessimisticAction `fp:"shared"`
	expected []ports.Timestamp         `fp:"shared"`
	// primarySent is the instant at which a request with the primary was first sent;
	// its lock lives from then on.
	primarySent ports.Instant
	// least is the greatest of the least commit timestamps that the locks demand, or the one that a store has committed
	// the transaction at.
	least   ports.Timestamp
	failure sm.FailureRef

	state prewriteState
	// primaryTaken: the batch with the primary has been given to a worker. It goes before the others, so that a client
	// that meets one of their locks finds the primary's.
	primaryTaken  bool
	primaryLocked bool
	// primaryFirst: no other batch is sent until the primary is locked. There are two reasons:
	//   - Shared locks. TiKV returns no status while a primary has shared locks of others. If transactions had lost their
	//     primaries and prewritten shared locks on each other's, none of these locks could be resolved.
	//   - A blind transaction without locks, which may have to wait for a key (see [Contention]). Writers of the same
	//     keys then queue for the first one instead of running into a deadlock, and heartbeats find the primary.
	primaryFirst bool
	// setAside are the batches that are left to a second commit; see [Contention].
	setAside []span
	// held: a batch that is no worker's any more has locked its keys, or may have.
	held bool
	// paid: a request was sent, for which the resource group has had tokens for all keys. The others wait for it, so that
	// a transaction of which something was sent does not fail for a quota. Only set if there is one.
	paid bool
	// mode is the mode of the next request. fast: a request was sent that can commit the transaction together with
	// others, and nothing has ruled that out since.
	mode Mode
	fast bool
	// asserted is that of the writes. async: the secondaries are few enough for an async commit.
	asserted, async bool
	// disproof is what the failure proves although an earlier request may have locked the keys.
	disproof disproof
}

// disproof says whether a failure proves that a transaction is not committed by its prewrites, and never will be.
type disproof uint8

const (
	noDisproof disproof = iota
	// unlessCollected: it does, unless the garbage collector has removed the record of the commit.
	unlessCollected
	disproved
)

type prewriteState uint8

const (
	prewriteIdle prewriteState = iota
	prewriteWorking
	prewriteFinished
)

var prewriteStates = [...]string{
	prewriteIdle: "idle", prewriteWorking: "working", prewriteFinished: "finished",
}

// reset forgets an earlier prewrite but for its memory.
func (p *prewrite) reset() {
	if p.state != prewriteIdle {
		p.fan.Forget()
		p.prewriting = prewriting{}
	}
}

// forget lets go of all that the memory refers to once the machine was reset.
func (p *prewrite) forget() { p.fan.Shrink() }

// begin starts to lock. mode is the fastest that is allowed.
func (p *prewrite) begin(env *sm.Env, now ports.Instant, t *terms, w *writes, mode Mode, out *sm.Effects) {
	p.reset()
	p.terms = *t
	p.state, p.mutations, p.primary, p.mode = prewriteWorking, w.mutations, w.primary, mode
	if mode != TwoPhase {
		p.secondaries, p.async = without(w.locked, w.lead), w.async()
	}
	p.actions, p.expected, p.asserted = w.actions, w.expected, w.asserted
	p.primaryFirst = w.shared || t.blind && !w.holding
	p.fan.Start(w.keys, hopWorkers)
	p.fan.SetPace(t.pace)
	p.advance(env, now, out)
}

// Done reports that every key is locked, or that failure says why not.
func (p *prewrite) Done() bool { return p.state == prewriteFinished }

// fate is what is known of the transaction by its prewrites alone.
func (p *prewrite) fate() fateKind {
	switch {
	case !p.fast || p.disproof == disproved:
		return impossible
	case p.state == prewriteFinished && !p.failure.Failed():
		return committed
	case p.fan.Untried():
		return impossible
	}
	busy := p.fan.Busy()
	for i := busy.Next(0); i >= 0; i = busy.Next(i + 1) {
		if w := p.fan.Worker(i); !w.Call.Sending() && !w.Doubtful() {
			return impossible // its keys are not locked, and nothing that could lock them is under way
		}
	}
	return maybe
}

// inTwoPhases falls back to the slowest mode: a key has a lock that only the commit of the primary can turn into a
// version, or will have one.
func (p *prewrite) inTwoPhases() { p.mode, p.fast = TwoPhase, false }

// spread falls back from one phase when its keys lie in several regions. If an earlier request may have committed them,
// the commit timestamps that the stores return for an async commit show it.
func (p *prewrite) spread(doubt bool) {
	if p.async || doubt {
		p.mode = AsyncCommit
		return
	}
	p.inTwoPhases()
}

// mayHold reports whether a lock of the transaction may be somewhere, now or later.
// TiKV writes nothing of a request that it refuses.
func (p *prewrite) mayHold() bool {
	busy := p.fan.Busy()
	for i := busy.Next(0); i >= 0; i = busy.Next(i + 1) {
		if call := &p.fan.Worker(i).Call; call.Sending() || call.MayBeApplied() {
			return true
		}
	}
	return p.held
}

// cancel ends the prewrite; its failure says what was tried.
func (p *prewrite) cancel(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	p.state, p.failure = prewriteFinished, sm.Refer(p.fan.cancel(env, ev, out))
}

// soFar returns a failure with which a request would end at this cancel. The requests themselves go on.
func (p *prewrite) soFar(env *sm.Env, cancel *ports.Event, out *sm.Effects) sm.Failure {
	f := sm.Failure{Code: sm.FailCancelled}
	busy := p.fan.Busy()
	for i := busy.Next(0); i >= 0; i = busy.Next(i + 1) {
		if w := p.fan.Worker(i); !w.Data.resolving {
			var call route.Call
			w.Call.CloneInto(&call)
			call.Step(env, cancel, out)
			return call.Result().Failure
		}
	}
	return f
}

// Step moves the machine by one event.
func (p *prewrite) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("txn.prewrite", prewriteStates[p.state], ev.Kind)
	switch p.state {
	case prewriteWorking:
		p.onWorking(env, ev, out)
	case prewriteIdle, prewriteFinished:
	}
}

// late lets the region table learn from an answer that came after the end of the prewrite: the keys of its request lie
// in other regions by now.
func (p *prewrite) late(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind != ports.EventReply || ev.Reply == nil {
		return
	}
	if f := ev.Reply.Region(); f != nil && f.Kind == ports.FaultEpochNotMatch {
		env.Enter(hopPrewrite)
		p.fan.Step(env, ev, out)
		env.Leave()
	}
}

func (p *prewrite) onWorking(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if i := p.fan.step(env, ev, out); i >= 0 {
		p.onWorker(env, ev.Now, i, out)
	}
	p.advance(env, ev.Now, out)
}

// advance gives batches to free workers and finishes when nothing is left.
func (p *prewrite) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !p.Done() && !p.fan.Distributed() {
		p.distribute(env, now, out)
	}
	if p.failure.Failed() || p.fan.Done() {
		p.state = prewriteFinished
	}
}

// distribute gives batches to free workers.
func (p *prewrite) distribute(env *sm.Env, now ports.Instant, out *sm.Effects) {
	rules := p.terms.rules(env, ports.VerbPrewrite)
	rules.Mutations, rules.Lead = p.mutations, p.primary
	for !p.failure.Failed() && !p.Done() {
		if limited := limits(env, &p.terms); limited && !p.paid {
			if busy := p.fan.Busy(); !busy.Empty() {
				break
			}
			rules.Pays = p.terms.size
		} else {
			rules.Pays, rules.Call.Paid = 0, limited
		}
		switch {
		case p.primaryFirst && !p.primaryLocked:
			rules.Leads = fanout.Alone
		case !p.primaryTaken:
			rules.Leads = fanout.Early
		default:
			rules.Leads = fanout.NoLead
		}
		i := p.fan.Next(env, now, &rules, out)
		if i < 0 {
			p.failure = p.fan.Failure()
			break
		}
		b := &p.fan.Worker(i).Batch
		if p.mode == OnePhase && len(b.Keys) < len(p.mutations) {
			p.spread(b.Doubt)
		}
		p.primaryTaken = p.primaryTaken || b.Holds(p.primary)
		p.onWorker(env, now, i, out)
	}
}

// limits reports whether the transaction needs tokens of its resource group.
func limits(env *sm.Env, t *terms) bool {
	a := &t.attributes
	return a.ResourceGroup != "" && !a.Unlimited && limit.Limits(env, a.ResourceGroup)
}

// CloneInto implements [sm.Cloneable].
func (p *prewrite) CloneInto(dst *prewrite) {
	p.fan.CloneInto(&dst.fan)
	dst.prewriting = p.prewriting
	dst.setAside = slices.Clone(p.setAside)
}

// Fingerprint implements [sm.Machine].
func (p *prewrite) Fingerprint(h *sm.Hash) {
	p.terms.fingerprint(h)
	h.Uint(uint64(p.state))
	hashMutations(h, p.mutations)
	h.Int(p.primary)
	p.fan.Fingerprint(h)
	h.Bool(p.primaryTaken)
	h.Instant(p.primarySent)
	h.Bool(p.primaryLocked)
	h.Bool(p.primaryFirst)
	h.Int(len(p.setAside))
	for _, s := range p.setAside {
		h.Int(s.from)
		h.Int(s.to)
	}
	h.Bool(p.held)
	h.Bool(p.paid)
	p.failure.Fingerprint(h)
	h.Uint(uint64(p.mode))
	h.Bool(p.fast)
	h.Keys(p.secondaries)
	h.Int(len(p.actions))
	for _, a := range p.actions {
		h.Uint(uint64(a))
	}
	hashTimestamps(h, p.expected)
	h.Bool(p.asserted)
	h.Bool(p.async)
	h.TS(p.least)
	h.Uint(uint64(p.disproof))
}

// String implements [sm.Machine].
func (p *prewrite) String() string {
	s := fmt.Sprintf("txn.prewrite %s: %d keys", prewriteStates[p.state], len(p.mutations))
	if p.mode != TwoPhase {
		s += ", " + modes[p.mode]
	}
	return s + p.fan.String()
}
