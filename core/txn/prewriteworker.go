package txn

import (
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// prewriteBatch is what is known of a batch while its keys are locked.
type prewriteBatch struct {
	// barred is the instant since which locks were in the way that were taken before a prewrite, 0 if none are; bar is
	// the conflict that one of them becomes. Refusals that leave a doubt bar the batch, too, without a conflict.
	barred ports.Instant
	bar    *ports.KeyError `fp:"shared"`
	// request is filled in for each attempt anew.
	request ports.PrewriteRequest `fp:"-"`
}

func (b prewriteBatch) fingerprint(h *sm.Hash) {
	h.Instant(b.barred)
	h.KeyError(b.bar)
}

// barTime is how long a prewrite waits for a lock that was taken before a prewrite, when the transaction may hold other
// keys: the one in its way may itself wait for those, and stores detect deadlocks among pessimistic transactions only.
const barTime = 100 * time.Millisecond

// doubtTime is the same for a prewrite that may have committed the transaction.
const doubtTime = time.Second

// patience returns how long a lock may bar the prewrite.
func (t *terms) patience() time.Duration {
	if t.failOnLock {
		return 0
	}
	return barTime
}

// onWorker acts on what has become of a worker's request, or of the locks that it has met.
func (p *prewrite) onWorker(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := p.fan.Worker(i)
	if w.Data.resolving {
		p.onResolving(env, now, i, out)
		return
	}
	switch w.Call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		p.send(env, now, i, out)
	case route.Finished:
		switch w.Call.ResultKind() {
		case route.Replied:
			p.onReply(env, now, i, w.Call.Reply(), out)
		case route.Regroup:
			p.held = p.held || w.Call.MayBeApplied()
			p.fan.Regroup(i)
		case route.Failed:
			p.failure = w.Call.Failure()
		}
	}
}

func (p *prewrite) send(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := p.fan.Worker(i)
	from, to, req := w.Batch.From, w.Batch.To(), &w.Data.own.request
	hdr := w.Call.Header()
	hdr.IsRetry = hdr.IsRetry || w.Batch.Resent
	*req = ports.PrewriteRequest{
		Mutations: p.mutations[from:to], Primary: p.terms.primary, StartTS: p.terms.start,
		TTL: p.terms.ttl(env, now, p.terms.life(env)), TxnSize: w.Batch.Share, MinCommitTS: p.terms.floor + 1,
	}
	if p.actions != nil {
		req.ForUpdateTS, req.Actions = p.terms.forUpdate, p.actions[from:to]
		req.Constraints = p.constraints(from, to)
	}
	if p.asserted {
		req.AssertionLevel = ports.AssertionsStrict
	}
	if p.fallBack(env, now, i, out); p.failure.Failed() {
		return
	}
	p.setFast(&w.Batch, req)
	p.fan.Send(env, now, i, req, out)
	p.paid = p.paid || limits(env, &p.terms)
	if p.primarySent == 0 && w.Batch.Holds(p.primary) {
		p.primarySent = now
	}
}

// fallBack chooses two phases where a store cannot choose timestamps, because a new leader has not reached PD yet, and
// where the time is over in which prewrites may commit. If the transaction may be committed by now, the first is waited
// for; that time is prolonged while it is safe, and then the outcome stays unknown. So it does when stores get no
// snapshot of the region for too long.
func (p *prewrite) fallBack(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := p.fan.Worker(i)
	late := now >= p.terms.fastUntil && !(w.Doubtful() && p.terms.allowFast(env, now, p.terms.floor))
	switch {
	case w.Call.Fault() == ports.FaultReadIndexNotReady && p.fate() == maybe && p.givesUp(now, &w.Data.own):
		// Like a lasting refusal, this says nothing about the earlier request. The caller asks for the outcome.
		p.giveUp(env, now, i, out)
	case p.mode == TwoPhase || !late && w.Call.Fault() != ports.FaultMaxTimestampNotSynced:
	case !w.Doubtful():
		p.inTwoPhases()
	case late:
		p.giveUp(env, now, i, out)
	}
}

// giveUp fails with what the call of a worker has tried, whose keys may be locked.
func (p *prewrite) giveUp(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	call := &p.fan.Worker(i).Call
	p.fan.Enter(env, i)
	call.Step(env, &ports.Event{Kind: ports.EventCancel, Now: now}, out)
	env.Leave()
	f := call.Result().Failure
	f.Code = sm.FailLost
	p.failure = sm.Refer(f)
}

// setFast sets the fields of a request whose mode commits with the prewrites.
func (p *prewrite) setFast(b *fanout.Batch, req *ports.PrewriteRequest) {
	if p.mode == TwoPhase {
		return
	}
	p.fast = true
	req.MaxCommitTS = p.terms.ceiling
	if p.mode == OnePhase {
		req.TryOnePC = true
		return
	}
	req.UseAsyncCommit = true
	if b.Holds(p.primary) {
		req.Secondaries = p.secondaries
	}
}

func (p *prewrite) onReply(env *sm.Env, now ports.Instant, i int, reply ports.Reply, out *sm.Effects) {
	w := p.fan.Worker(i)
	r, ok := reply.(*ports.PrewriteReply)
	switch {
	case !ok:
		w.Batch.Doubt = true // it says nothing of what was done
		p.failure, p.held = sm.Refer(malformed()), true
	case len(r.Errors) > 0:
		p.onErrors(env, now, i, r.Errors, out)
	default:
		p.held = true
		p.primaryLocked = p.primaryLocked || w.Batch.Holds(p.primary)
		p.fan.Release(i)
		p.onLocked(r)
	}
}

// onLocked reads the commit timestamp that a store has chosen, or what the locks demand. A store that has chosen none
// has written locks for two phases.
func (p *prewrite) onLocked(r *ports.PrewriteReply) {
	chosen := r.MinCommitTS
	if p.mode == OnePhase {
		chosen = r.OnePCCommitTS
	}
	p.least = max(p.least, chosen)
	switch {
	case p.mode == TwoPhase:
	case chosen == 0:
		p.inTwoPhases()
	case chosen <= p.terms.floor:
		p.failure = sm.Refer(sm.Failure{Code: sm.FailProtocol, Text: "a commit timestamp that is too small was chosen"})
	}
}

// onErrors fails with the first error that is not a lock, or has the locks resolved.
func (p *prewrite) onErrors(env *sm.Env, now ports.Instant, i int, errs []ports.KeyError, out *sm.Effects) {
	w := p.fan.Worker(i)
	locks := make([]ports.Lock, 0, len(errs))
	for e := range errs {
		f := p.terms.lockFailure(&errs[e], p.fast && w.Doubtful())
		if f.Failed() {
			p.onRefusal(env, now, i, &errs[e], f, out)
			return
		}
		locks = append(locks, errs[e].Lock)
	}
	if len(w.Batch.Keys) < len(p.mutations) || p.terms.pessimistic() || p.terms.failOnLock {
		w.Data.own.bars(now, &p.terms, locks, p.fast && w.Doubtful())
	}
	p.fan.resolve(env, now, i, lock.Spec{
		Purpose: lock.Write, CallerTS: p.terms.start, Attributes: p.terms.attributes, Deadline: p.terms.deadline,
	}, locks, out)
	p.onResolving(env, now, i, out)
}

// bars notes since when a lock is in the way whose owner may wait for this transaction: one that was taken before a
// prewrite, in doubt that of a later transaction, and any lock if the transaction does not wait for them.
func (b *prewriteBatch) bars(now ports.Instant, t *terms, locks []ports.Lock, doubt bool) {
	for i := range locks {
		owners := locks[i].Shared
		if len(owners) == 0 {
			owners = locks[i : i+1]
		}
		for k := range owners {
			l := &owners[k]
			if !t.failOnLock && !l.Pessimistic() && (!doubt || l.StartTS < t.start) {
				continue
			}
			if b.barred == 0 {
				b.barred, b.bar = now, lockedByLater(t.start, &locks[i], l.StartTS).KeyError
			}
			return
		}
	}
	b.barred, b.bar = 0, nil
}

// onRefusal fails with an error, unless the transaction may be committed in spite of it: what the error says is about
// one request, and an earlier one with the same keys may have been applied. Then the request is repeated until an
// answer gives the outcome, or the refusals have lasted for too long.
func (p *prewrite) onRefusal(env *sm.Env, now ports.Instant, i int, e *ports.KeyError, f sm.Failure, out *sm.Effects) {
	w := p.fan.Worker(i)
	w.Batch.Doubt = w.Batch.Doubt || e.MayBeApplied()
	p.held = p.held || e.MayBeApplied()
	if f.Code == sm.FailConflict && p.putAside(i) {
		return
	}
	if p.fast && w.Doubtful() {
		if p.disproof = p.terms.disproofBy(e); p.disproof == noDisproof && !p.givesUp(now, &w.Data.own) {
			pause := backoff.StaleCommand
			if takenOver(e) {
				pause = backoff.TxnLock
			}
			p.fan.Pause(env, now, i, pause, 0, out)
			p.onWorker(env, now, i, out)
			return
		}
	}
	p.failure = sm.Refer(f)
}

// givesUp reports whether a batch in doubt has been refused for so long that the outcome is left unknown. The reason
// may never pass, and another transaction that has taken over a key may wait for keys that this one holds.
func (p *prewrite) givesUp(now ports.Instant, b *prewriteBatch) bool {
	if b.barred == 0 {
		b.barred = now
	}
	return now >= b.barred.Add(p.patience(true))
}

// disproofBy says what an error proves about earlier requests. TiKV looks for the transaction's own commit before it
// refuses a key for a newer version, which is there for good. But the version for which it does not replace a lost lock
// can be one that the transaction had locked, also at start_ts: a store may have chosen that very commit timestamp. A
// late request takes that lock again, and a late prewrite then succeeds.
func (t *terms) disproofBy(e *ports.KeyError) disproof {
	switch {
	case overwritten(e) && t.lateLocks:
		return noDisproof
	case e.Kind == ports.KeyWriteConflict && e.Reason == ports.ConflictSelfRolledBack:
		return disproved
	case e.Kind == ports.KeyWriteConflict, e.Kind == ports.KeyAlreadyExists, overwritten(e):
		return unlessCollected
	}
	return noDisproof
}

// lockFailure returns why an error cannot be mended by resolving locks; no failure
// for the lock of an earlier transaction, and in doubt for every lock of another one: the answer that counts is the one
// that comes when it is gone.
func (t *terms) lockFailure(e *ports.KeyError, doubt bool) sm.Failure {
	if e.Kind != ports.KeyLocked {
		return failureOf(e)
	}
	// The fields of a set of shared locks are without meaning but for its members.
	newest := e.Lock.StartTS
	if len(e.Lock.Shared) > 0 {
		newest = 0
		for m := range e.Lock.Shared {
			newest = max(newest, e.Lock.Shared[m].StartTS)
		}
	}
	switch {
	case newest == t.start:
		return sm.Failure{Code: sm.FailProtocol, Text: "blocked by a lock of its own"}
	case newest > t.start && !doubt:
		return lockedByLater(t.start, &e.Lock, newest)
	}
	return sm.Failure{}
}

// patience is how long a prewrite waits for such a lock. If an earlier attempt may have committed the transaction, to
// give up leaves the outcome unknown, so that it waits longer. It must not wait for ever, since the owner of the lock
// can wait for this transaction.
func (p *prewrite) patience(doubtful bool) time.Duration {
	if p.fast && doubtful {
		return max(p.terms.patience(), doubtTime)
	}
	return p.terms.patience()
}

// onResolving sends the batch again as soon as its locks are gone, or after a pause
// if their owner is alive.
func (p *prewrite) onResolving(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	r, w := p.fan.resolved(i), p.fan.Worker(i)
	if r == nil {
		return
	}
	b := &w.Data.own
	switch {
	case r.Failure.Failed():
		p.failure = sm.Refer(r.Failure)
		return
	case r.Wait > 0 && p.putAside(i):
		return
	case r.Wait > 0 && b.barred > 0 && now >= b.barred.Add(p.patience(w.Doubtful())):
		p.failure = sm.Refer(sm.Failure{Code: sm.FailConflict, KeyError: b.bar, Wait: r.By})
		return
	}
	if r.Wait > 0 {
		w.Call.Blocked(r.By)
		pause := lockPause(r)
		if left := b.barred.Add(p.patience(w.Doubtful())).Sub(now); b.barred > 0 && pause >= left {
			// The key has been locked for long. One more request tells whether it is free when the time is over.
			w.Call.Raise(backoff.TxnLock, 2*left)
			pause = left
		}
		p.fan.Pause(env, now, i, backoff.TxnLock, pause, out)
	} else {
		p.fan.Again(env, now, i, out)
	}
	p.onWorker(env, now, i, out)
}
