package txn

import (
	"bytes"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// acquireBatch is what is known of a batch while its keys are locked. The store lets its request wait for the locks of
// others. If that took too long, the transactions that hold them are looked at, and the request is sent again: one
// whose client has gone is ended so.
type acquireBatch struct {
	// noWait: the next request does not wait for locks. That of a transaction that has ended was just removed, and the
	// store would report another one only when the wait is over.
	noWait bool
	// met is the transaction whose lock was met last, 0 if it was a shared one; since is when it was met first.
	met   ports.Timestamp
	since ports.Instant
	// committing: with Brief, met began later and has prewritten the key. Its other prewrites may wait for ours.
	committing bool
	// stray is the request that was in flight when the call of the machine failed, until it is answered.
	stray route.Attempt
	// sent is the instant of the last request.
	sent ports.Instant
	// request is filled in for each attempt anew.
	request ports.PessimisticLockRequest `fp:"-"`
}

func (b acquireBatch) fingerprint(h *sm.Hash) {
	h.Bool(b.noWait)
	h.TS(b.met)
	h.Instant(b.since)
	h.Bool(b.committing)
	b.stray.Fingerprint(h)
	h.Instant(b.sent)
}

// waited is how long a store has at least kept a request that waited for a lock. One that is answered sooner waits in
// no queue, and is sent again after a pause.
const waited = 100 * time.Millisecond

// LockWait is how long a store keeps a request that waits for a lock at most. Stores have a limit of their own, one
// second unless it was changed. An answer within that time shows the client's other callers that the request is not
// lost.
const LockWait = 900 * time.Millisecond

// circleTime is how long a store keeps a request of a transaction that holds locks, or a tenth of the time for which it
// has waited, if that is more. Stores look for deadlocks only when a request arrives, and do not notice when the
// awaited lock has gone to another transaction meanwhile.
const circleTime = 100 * time.Millisecond

// keyInUse is why a call with Brief has given up.
const keyInUse = "another transaction holds a key that the commit needs"

// onWorker acts on what has become of a worker's request, or of the locks that it has met.
func (a *Acquire) onWorker(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := a.fan.Worker(i)
	if w.Data.resolving {
		a.onResolving(env, now, i, out)
		return
	}
	switch w.Call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		a.send(env, now, i, out)
	case route.Finished:
		a.unanswered = a.unanswered || w.Call.MayBeApplied()
		switch r := w.Call.Result(); r.Kind {
		case route.Replied:
			a.onReply(env, now, i, r.Reply, out)
		case route.Regroup:
			a.taken = a.taken || w.Call.MayBeApplied()
			a.fan.Regroup(i)
		case route.Failed:
			a.failure = r.Failure
		}
	}
}

func (a *Acquire) send(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w, p := a.fan.Worker(i), &a.params
	b := &w.Data.own
	b.request = ports.PessimisticLockRequest{
		Mutations: a.mutations[w.Batch.From:w.Batch.To()], Primary: p.Primary, StartTS: p.StartTS,
		TTL: a.terms.ttl(env, now, a.terms.life(env)), ForUpdateTS: a.forUpdate, MinCommitTS: a.forUpdate + 1,
		IsFirstLock: p.First && len(p.Keys) == 1, WaitTimeout: a.lockWait(i, now),
		ReturnValues: p.Values, LockOnlyIfExists: p.OnlyIfExists, ForceLock: p.Force,
	}
	b.sent = now
	a.fan.Send(env, now, i, &b.request, out)
}

// lockWait is how many milliseconds a store may let a request wait, below 0 for not at all. It answers long before the
// attempt ends: a store that is doubted shows in this way that it is alive.
func (a *Acquire) lockWait(i int, now ports.Instant) int64 {
	w := a.fan.Worker(i)
	longest := min(min(w.Call.Allowance(now), a.params.Leaves.Sub(now))/2, LockWait)
	if !a.params.First || a.firstLocked {
		known := time.Duration(0)
		if b := &w.Data.own; b.since != 0 {
			known = now.Sub(b.since)
		}
		longest = min(longest, max(known/10, circleTime))
	}
	left := min(a.params.Patience.Sub(now), longest).Milliseconds()
	if left > 0 && !w.Data.own.noWait {
		return left
	}
	return -1
}

func (a *Acquire) onReply(env *sm.Env, now ports.Instant, i int, reply ports.Reply, out *sm.Effects) {
	w := a.fan.Worker(i)
	r, ok := reply.(*ports.PessimisticLockReply)
	switch {
	case !ok:
		a.failure = malformed()
	case len(r.Errors) > 0:
		a.onErrors(env, now, i, r.Errors, out)
	case a.params.Force && len(r.Results) > 0:
		a.onForced(i, r.Results)
	case !a.take(&w.Batch, r): // also of a store that does not know forced locks
		a.failure = sm.Failure{Code: sm.FailProtocol, Text: "fewer values than locked keys"}
	default:
		a.locked(i)
	}
}

// locked notes that a batch is locked.
func (a *Acquire) locked(i int) {
	w := a.fan.Worker(i)
	a.taken = true
	for k := w.Batch.From; k < w.Batch.To(); k++ {
		a.found[k].TS = a.forUpdate
	}
	if a.fan.Release(i); w.Batch.From == 0 {
		a.firstLocked, a.firstLockedAt, a.firstTS = true, w.Data.own.sent, a.forUpdate
	}
}

// take keeps what was asked for about the keys of a batch.
func (a *Acquire) take(b *fanout.Batch, r *ports.PessimisticLockReply) bool {
	if !a.params.Values {
		return true
	}
	n := len(b.Keys)
	if len(r.NotFounds) != n || len(r.Values) != n {
		return false
	}
	for i := range n {
		held := &a.found[b.From+i]
		if held.Exists = !r.NotFounds[i]; held.Exists {
			held.Value = bytes.Clone(r.Values[i])
		}
	}
	return true
}

// onErrors fails with the first error that is neither a lock nor a newer version that may be locked.
func (a *Acquire) onErrors(env *sm.Env, now ports.Instant, i int, errs []ports.KeyError, out *sm.Effects) {
	w := a.fan.Worker(i)
	var locks []ports.Lock
	for e := range errs {
		switch err := &errs[e]; {
		case err.Kind == ports.KeyLocked:
			locks = append(locks, err.Lock)
		case err.Kind == ports.KeyWriteConflict && err.Reason == ports.ConflictPessimisticRetry &&
			err.ConflictCommitTS <= a.forUpdate:
			// The wait for a lock is over, and its transaction has not changed the key.
			a.fan.Again(env, now, i, out)
			a.onWorker(env, now, i, out)
			return
		case a.params.Brief && now >= a.params.Patience:
			a.failure = failureOf(err) // also for a newer version: a hot key may have one at each attempt
			return
		case a.params.Move && err.Kind == ports.KeyWriteConflict && err.Reason != ports.ConflictSelfRolledBack:
			a.newer, a.taken = true, a.taken || w.Call.MayBeApplied()
			w.Batch.Region = ports.RegionVersion{} // nothing is wrong with it
			a.fan.Regroup(i)
			return
		default:
			a.failure = failureOf(err)
			return
		}
	}
	if len(locks) == 1 && locks[0].StartTS == a.ended && locks[0].Pessimistic() {
		locks = spread(&locks[0], w.Batch.Keys)
	}
	if b := &w.Data.own; b.since == 0 || b.met != locks[0].StartTS {
		b.met, b.since = locks[0].StartTS, now
	}
	w.Data.own.committing = a.params.Brief && !locks[0].Pessimistic() && locks[0].StartTS > a.params.StartTS
	a.fan.resolve(env, now, i, lock.Spec{
		Purpose: lock.Write, CallerTS: a.terms.start, Attributes: a.terms.attributes, Deadline: a.terms.deadline,
	}, locks, out)
	a.onResolving(env, now, i, out)
}

// spread supposes that a transaction that has ended has locked all keys of a batch from the one where its lock was met:
// the store names one at a time.
func spread(met *ports.Lock, keys [][]byte) []ports.Lock {
	from, _ := slices.BinarySearchFunc(keys, met.Key, bytes.Compare)
	locks := make([]ports.Lock, 0, len(keys)-from+1)
	locks = append(locks, *met)
	for _, k := range keys[from:] {
		l := *met
		l.Key = k
		locks = append(locks, l)
	}
	return locks
}

// onResolving sends the batch again, unless its locks are held and the caller waits no longer. A store that is too busy
// to tell what became of their owner is not waited for: the keys may be free before it answers.
func (a *Acquire) onResolving(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	if a.params.Patience > 0 {
		a.fan.Worker(i).Data.resolver.Postpone(out)
	}
	r := a.fan.resolved(i)
	if r == nil {
		return
	}
	w := a.fan.Worker(i)
	b := &w.Data.own
	switch {
	case r.Failure.Failed():
		a.failure = r.Failure
		return
	case r.Wait > 0 && a.params.Brief && (now >= a.params.Patience || b.committing && now >= b.since.Add(barTime)):
		a.failure = sm.Failure{Code: sm.FailConflict, Text: keyInUse, Wait: r.By}
		return
	case r.Wait > 0 && a.params.Patience == 0:
		a.failure = sm.Failure{Code: sm.FailLocked, Wait: r.By}
		return
	case r.Wait > 0 && now >= a.params.Patience && a.params.Patience < a.params.Leaves:
		a.failure = sm.Failure{Code: sm.FailLockTimeout, Wait: r.By}
		return
	}
	a.ended = 0
	if r.Wait == 0 {
		a.ended, b.noWait = b.met, true
	}
	w.Call.Blocked(r.By)
	if r.Wait > 0 && !b.noWait && now.Sub(b.sent) < waited {
		pause := min(lockPause(r), max(a.params.Patience.Sub(now), time.Millisecond))
		a.fan.Pause(env, now, i, backoff.TxnLock, pause, out)
	} else {
		b.noWait = r.Wait == 0
		a.fan.Again(env, now, i, out)
	}
	a.onWorker(env, now, i, out)
}
