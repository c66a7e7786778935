package txn

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
)

// commitCluster is the fake cluster around a commit. It checks the commit's requests, and plays the other clients.
type commitCluster struct {
	*coretest.Cluster
	c *Commit
	// start and primary are the transaction's. last is its last key, for which other transactions compete.
	start         ports.Timestamp
	primary, last []byte
	// collected holds the commit_ts of the keys whose commit records GC has removed.
	collected map[string]ports.Timestamp
	// forceTwoPhase makes the stores write two-phase locks, as TiKV does if commit_ts would exceed max_commit_ts.
	forceTwoPhase bool
	// dropCommitReplies drops the replies to all requests that can commit the transaction, after executing them.
	dropCommitReplies bool
	cancelled         bool
	// mayBeUnknown is set if a request that can commit the transaction was lost, or the caller cancelled during one.
	mayBeUnknown bool
	// triedOnePhase is set once the commit has sent a one-phase prewrite.
	triedOnePhase bool
}

// newCommitCluster prepares a commit in two regions, which have the pessimistic locks that the transaction holds.
func newCommitCluster(t *rapid.T, p Params, batch int) *commitCluster {
	w := &commitCluster{
		Cluster: coretest.NewCluster(t, "d"), c: &Commit{}, start: p.StartTS, collected: map[string]ports.Timestamp{},
	}
	w.c.Init(p)
	w.primary, w.last = w.c.common.primary, w.c.writes.keys[len(w.c.writes.keys)-1]
	w.Now, w.LastTS, w.Observe, w.Serve = began, ms(1000), w.checkEffect, w.serve
	w.Env.Knobs.CommitBatchBytes, w.Env.Knobs.Workers = batch, 2
	w.Env.Clock, w.Env.SafePoint = sm.Clock{TS: w.LastTS, At: w.Now}, sm.SafePoint{Checked: true, Until: ports.Never}
	for _, k := range p.Locks.Keys {
		w.Data.PutLock(k, mvcc.Lock{
			Kind: ports.KindPessimisticLock, Primary: w.primary, StartTS: w.start, ForUpdateTS: p.Locks.ForUpdateTS, TTL: 3000,
		})
	}
	return w
}

func (w *commitCluster) serve(region ports.KeyRange, e *sm.Effect) ports.Reply {
	if q, ok := e.Request.(*ports.PrewriteRequest); ok && w.forceTwoPhase {
		defer func(maxTS ports.Timestamp) { w.MaxTS = maxTS }(w.MaxTS)
		w.MaxTS = q.MaxCommitTS
	}
	return w.Execute(region, e)
}

// commitTS returns the timestamp at which the transaction has committed a key, or 0.
func (w *commitCluster) commitTS(k []byte) ports.Timestamp {
	at, _ := w.Record(k, w.start)
	return max(at, w.collected[string(k)])
}

// inFlight returns the requests that may still reach a store.
func (w *commitCluster) inFlight() []*sm.Effect {
	return slices.DeleteFunc(slices.Concat(w.Late, w.Pending), func(e *sm.Effect) bool { return e.Kind != sm.EffectSend })
}

// checkEffect checks that the stored data commits a transaction by the time that it is reported as committed, that a
// commit_ts is less than MaxCommitAge after start_ts, that the primary is rolled back first, and that a rollback is
// sent only when no commit of the transaction can still succeed. A shared commit may use async commit only to continue
// a one-phase commit.
func (w *commitCluster) checkEffect(e *sm.Effect) {
	if e.Kind == sm.EffectAnswer && w.c.Outcome().Kind == Committed {
		require.NotZero(w.T, w.outcome(), "reported as committed, although another client could roll it back")
	}
	switch q := e.Request.(type) {
	case *ports.PrewriteRequest:
		w.triedOnePhase = w.triedOnePhase || q.TryOnePC
		require.False(w.T, w.c.common.shared && q.UseAsyncCommit && !w.triedOnePhase, "a shared commit begins as async")
	case *ports.CommitRequest:
		age := ts.Sub(q.CommitTS, q.StartTS)
		require.False(w.T, q.IsPrimary && age >= w.Env.Knobs.MaxCommitAge, "committed at an age of %v", age)
	case *ports.BatchRollbackRequest:
		_, finished := w.Record(w.primary, w.start)
		require.True(w.T, finished || bytes.Equal(q.Keys[0], w.primary), "%q is rolled back before the primary", q.Keys[0])
		require.Zero(w.T, w.outcome(), "rolled back although its primary or its locks commit it")
		require.False(w.T, slices.ContainsFunc(w.inFlight(), w.wouldCommit), "rolled back although a commit is in flight")
	}
}

// wouldCommit reports whether a request commits the primary if it arrives when other transactions' locks are gone.
func (w *commitCluster) wouldCommit(e *sm.Effect) bool {
	if !canDecide(e) {
		return false
	}
	probe := *w.Cluster
	probe.Data, probe.MaxTS, probe.Serve = w.Data.Clone(), 0, nil
	if probe.LockOf(w.last, w.start) == nil {
		probe.Unlock(w.last)
	}
	probe.Deliver(e)
	at, _ := probe.Record(w.primary, w.start)
	return at != 0
}

// canDecide reports whether an effect is a request that can commit the transaction.
func canDecide(e *sm.Effect) bool {
	switch q := e.Request.(type) {
	case *ports.CommitRequest:
		return q.IsPrimary
	case *ports.PrewriteRequest:
		return q.TryOnePC || q.UseAsyncCommit
	}
	return false
}

// outcome returns the commit_ts that the stored data gives the transaction, or 0 if another client would roll it back.
func (w *commitCluster) outcome() ports.Timestamp {
	l := w.LockOf(w.primary, w.start)
	if l == nil || !l.AsyncCommit {
		return w.commitTS(w.primary)
	}
	at := l.MinCommitTS
	for _, k := range l.Secondaries {
		other := w.LockOf(k, w.start)
		if other == nil || !other.AsyncCommit {
			return w.commitTS(k)
		}
		at = max(at, other.MinCommitTS)
	}
	return at
}

// resolvePrimary commits or rolls back the primary like a client that meets an expired lock, and returns the outcome.
func (w *commitCluster) resolvePrimary() ports.Timestamp {
	at := w.outcome()
	if l := w.LockOf(w.primary, w.start); l != nil && l.AsyncCommit {
		q := &ports.CheckSecondaryLocksRequest{StartTS: w.start, Keys: l.Secondaries}
		w.Data.CheckSecondaryLocks(q, &ports.CheckSecondaryLocksReply{}) // rolls back a key that is not prewritten
	}
	if w.collected[string(w.primary)] == 0 {
		w.Resolve(w.primary, w.start, at)
	}
	return at
}

func (w *commitCluster) resolveExpiredPrimary() {
	if l := w.LockOf(w.primary, w.start); l != nil && ts.Expired(w.start, l.TTL, w.Timestamp()) {
		w.resolvePrimary()
	}
}

// lockedKeys returns the keys that have a lock of the transaction.
func (w *commitCluster) lockedKeys() [][]byte {
	return slices.DeleteFunc(slices.Clone(w.c.writes.keys), func(k []byte) bool { return w.LockOf(k, w.start) == nil })
}

// resolveAll commits or rolls back every lock that the transaction has left, as other clients would.
func (w *commitCluster) resolveAll() {
	if len(w.lockedKeys()) > 0 {
		at := w.resolvePrimary()
		for _, k := range w.lockedKeys() {
			w.Resolve(k, w.start, at)
		}
	}
}

// runGC replaces the commit records of a committed transaction by later versions. Like a real collector, it resolves
// all locks first. It does nothing while a prewrite is in flight, because only a retried Commit can arrive after GC.
func (w *commitCluster) runGC() {
	isPrewrite := func(e *sm.Effect) bool { return e.Request.Verb() == ports.VerbPrewrite }
	if w.SafePoint != 0 || w.commitTS(w.primary) == 0 || slices.ContainsFunc(w.inFlight(), isPrewrite) {
		return
	}
	w.resolveAll()
	w.SafePoint = w.start + 1
	for _, k := range w.c.writes.locked {
		w.collected[string(k)] = w.commitTS(k)
		w.DropRecords(k)
		w.Put(k, "later", w.Timestamp(), w.Timestamp())
	}
}

// toggleCompetingLock makes a later transaction lock the last key, or release it. After a release the late requests
// arrive.
func (w *commitCluster) toggleCompetingLock() {
	w.LastTS = max(w.LastTS, ms(1002)) // drawForeign uses the timestamps up to T1002
	switch l := w.Data.Lock(w.last); {
	case l == nil:
		at := w.Timestamp()
		w.Data.PutLock(w.last, mvcc.Lock{
			Kind: ports.KindPessimisticLock, Primary: w.last, StartTS: at, ForUpdateTS: at, TTL: 1000,
		})
	case l.StartTS > w.start:
		w.Unlock(w.last)
		for _, e := range w.Late {
			w.Deliver(e)
		}
		w.Late = nil
	}
}

// losePessimisticLock drops the pessimistic lock on the last key, as a store may with in-memory locks, and lets a later
// transaction lock that key.
func (w *commitCluster) losePessimisticLock() {
	if l := w.LockOf(w.last, w.start); l != nil && l.Kind == ports.KindPessimisticLock {
		w.Unlock(w.last)
		w.toggleCompetingLock()
	}
}

// pushMinCommitTS raises max_ts and the primary's min_commit_ts, as a reader does.
func (w *commitCluster) pushMinCommitTS() {
	w.MaxTS = w.Timestamp()
	if l := w.LockOf(w.primary, w.start); l != nil && !l.AsyncCommit {
		pushed := *l
		pushed.MinCommitTS = max(l.MinCommitTS, w.Timestamp()+1)
		w.Data.PutLock(w.primary, pushed)
	}
}

// perform is the response to an effect without a random fault.
func (w *commitCluster) perform(e *sm.Effect) ports.Event {
	if q, ok := e.Request.(*ports.PrewriteRequest); ok {
		require.Greater(w.T, q.MinCommitTS, max(q.StartTS, q.ForUpdateTS), "the lock admits a commit at a read timestamp")
	}
	ev := w.Perform(e)
	if w.dropCommitReplies && canDecide(e) {
		w.mayBeUnknown, ev = true, coretest.Disconnected(ports.EventLost)
		ev.Tok = e.Tok
	}
	return ev
}

// performNext performs the oldest effect that is not a timer, or else the earliest timer.
func (w *commitCluster) performNext() {
	require.NotEmpty(w.T, w.Pending, "no effect is pending: %s", w.c)
	next := slices.IndexFunc(w.Pending, func(e *sm.Effect) bool { return e.Kind != sm.EffectArm })
	if next < 0 {
		earliest := slices.MinFunc(w.Pending, func(a, b *sm.Effect) int { return cmp.Compare(a.At, b.At) })
		next = slices.Index(w.Pending, earliest)
	}
	w.Now = w.Now.Add(time.Millisecond)
	w.Feed(w.perform(w.Take(next)))
}

func (w *commitCluster) runToEnd() {
	for steps := 0; !w.c.Done(); steps++ {
		require.True(w.T, steps < 2000, "no end: %s", w.c)
		w.performNext()
	}
}
