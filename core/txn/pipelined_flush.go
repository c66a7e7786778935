package txn

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// flush is the state machine that locks the keys of one generation of a pipelined transaction.
//
//	idle ──begin──▶ working ──every key is locked──▶ finished
//	                   └──failure, cancel──▶ failing ──no request is in flight──▶ finished
//
// The primary is locked before all other keys, so a client that meets a secondary lock finds the transaction alive. It
// has a request of its own, because a store locks the other keys of a Flush even if a lock blocks one of them. All
// requests are idempotent: a store ignores a Flush whose generation is not newer than the lock's.
type flush struct {
	flushData
	fan lockFanout[flushBatch]
	// broadcast collects the stores that any flush of the transaction has written to.
	broadcast statusBroadcast
	// emptyValues is set once any flush of the transaction has put an empty value. BufferBatchGet returns an empty value
	// for a deletion too (tikv: src/storage/mod.rs, buffer_batch_get), so only the kind of the lock tells the two apart.
	emptyValues bool
}

// flushData holds the fields that a reset clears. Reusable buffers are in flush.
type flushData struct {
	common     commonParams
	state      flushState
	mutations  []ports.Mutation `fp:"shared"`
	generation uint64
	// workers is the maximum number of requests in flight.
	workers int
	// primaryPending is set while the primary, the key at primaryIndex, is not locked. No other batch is sent meanwhile.
	// primarySentAt is when the first request with the primary was sent.
	primaryPending bool
	primaryIndex   int
	primarySentAt  ports.Instant
	// mayHoldLocks is set once a key is locked, or may be.
	mayHoldLocks bool
	// abandoned counts the requests that were in flight when the flush failed and still have no result.
	abandoned int
	failure   sm.Failure
}

type flushState uint8

const (
	flushIdle flushState = iota
	flushWorking
	flushFailing
	flushFinished
)

var flushStates = [...]string{
	flushIdle: "idle", flushWorking: "working", flushFailing: "failing", flushFinished: "finished",
}

// flushBatch is the state of one batch of a flush.
type flushBatch struct {
	prewriteBatch
	// existsFailure is the store's AlreadyExist error for a key. It is kept while the client checks whether the
	// transaction deleted that key in an earlier generation.
	existsFailure sm.Failure
	// rewritten replaces the batch's mutations. It omits the existence checks of keys that an earlier generation deleted.
	rewritten []ports.Mutation `fp:"shared"`
	// abandoned is the request that was in flight when the flush failed, until its result arrives.
	abandoned route.Attempt
	flush     ports.FlushRequest          `fp:"-"`
	read      ports.BufferBatchGetRequest `fp:"-"`
	scan      ports.ScanLockRequest       `fp:"-"`
}

func (b flushBatch) fingerprint(h *sm.Hash) {
	b.prewriteBatch.fingerprint(h)
	b.existsFailure.Fingerprint(h)
	hashMutations(h, b.rewritten)
	b.abandoned.Fingerprint(h)
}

// flushLockWait is how long a flush waits for another transaction's pessimistic lock. The lock's owner may be waiting
// for a key of this transaction, and no store detects that deadlock. The wait exceeds [prewriteLockWait] because a
// pipelined transaction has more work to lose, and most owners finish within it.
const flushLockWait = 5 * time.Second

// flushBatchFactor is the size of a flush's batch, as a multiple of a prewrite's: 64 KiB by default. Each request
// becomes one Raft entry, and a pipelined transaction gains more from fewer entries than from the lower latency of
// small ones.
const flushBatchFactor = 4

// flushScanLimit is the page size of the ScanLock requests with which a flush finds its earlier deletions.
const flushScanLimit = 1024

// begin starts to lock the keys of w. hasPrimary says that w's primary is the transaction's primary and is not locked
// yet.
func (f *flush) begin(
	env *sm.Env, now ports.Instant, t commonParams, w *writes, generation uint64, workers int,
	hasPrimary bool, out *sm.Effects,
) {
	f.reset()
	f.common, f.state, f.mutations, f.generation, f.workers = t, flushWorking, w.mutations, generation, workers
	f.primaryPending, f.primaryIndex = hasPrimary, w.primary
	f.emptyValues = f.emptyValues || slices.ContainsFunc(w.mutations, putsEmptyValue)
	f.fan.Start(w.keys, hopWorkers)
	f.fan.SetPace(t.concurrency)
	f.advance(env, now, out)
}

func putsEmptyValue(m ports.Mutation) bool {
	return len(m.Value) == 0 && (m.Kind == ports.KindPut || m.Kind == ports.KindInsert)
}

// reset clears the state of an earlier flush and keeps its buffers.
func (f *flush) reset() {
	f.fan.Forget()
	f.flushData = flushData{}
}

// Done reports whether every key is locked, or the flush has failed and no request is in flight.
func (f *flush) Done() bool { return f.state == flushFinished || f.state == flushIdle }

// Step implements [sm.Machine].
func (f *flush) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("txn.flush", flushStates[f.state], ev.Kind)
	switch f.state {
	case flushWorking:
		if i := f.fan.step(env, ev, out); i >= 0 {
			f.onWorker(env, ev.Now, i, out)
		}
		f.advance(env, ev.Now, out)
	case flushFailing:
		f.onAbandoned(env, ev)
	case flushIdle, flushFinished:
	}
}

// advance assigns batches to free workers, and finishes the flush when no batch remains.
func (f *flush) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	rules := f.common.fanoutRules(env, ports.VerbFlush)
	rules.Mutations, rules.Lead, rules.Workers = f.mutations, f.primaryIndex, f.workers
	rules.Bytes *= flushBatchFactor
	if f.common.excludeTokenWait {
		rules.Call.Patient = now
	}
	maxKeys := rules.Keys
	for f.state == flushWorking && !f.waitsForTokens() {
		rules.Leads, rules.Keys = fanout.NoLead, maxKeys
		if f.primaryPending {
			rules.Leads, rules.Keys = fanout.Alone, 1
		}
		i := f.fan.Next(env, now, &rules, out)
		if i < 0 {
			if e := f.fan.Failure(); e.Failed() {
				f.fail(e.Get())
			}
			break
		}
		f.onWorker(env, now, i, out)
	}
	if f.state == flushWorking && f.fan.Done() {
		f.state = flushFinished
	}
}

// waitsForTokens reports whether a request waits for resource group tokens. No other request starts meanwhile: tokens
// are granted in order, so the client's other calls would queue behind all of the flush's requests.
func (f *flush) waitsForTokens() bool {
	if f.common.attributes.ResourceGroup == "" {
		return false
	}
	busy := f.fan.Busy()
	for i := busy.Next(0); i >= 0; i = busy.Next(i + 1) {
		if f.fan.Worker(i).Call.Paying() {
			return true
		}
	}
	return false
}

// cancel stops the flush. The failure lists the attempts that were made.
func (f *flush) cancel(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if f.state == flushWorking {
		f.abandon()
		f.failure = f.fan.cancel(env, ev, out)
	}
}

func (f *flush) fail(e sm.Failure) {
	if f.state == flushWorking {
		f.failure = e
		f.abandon()
	}
}

// abandon stops sending and records the requests in flight.
func (f *flush) abandon() {
	f.state = flushFailing
	busy := f.fan.Busy()
	for i := busy.Next(0); i >= 0; i = busy.Next(i + 1) {
		w := f.fan.Worker(i)
		f.mayHoldLocks = f.mayHoldLocks || w.Doubtful()
		if w.Call.Sending() {
			w.Data.batch.abandoned, f.mayHoldLocks = w.Call.Attempt(), true
			f.abandoned++
		}
	}
	f.finishIfDrained()
}

func (f *flush) onAbandoned(env *sm.Env, ev *ports.Event) {
	i, hop := f.fan.Addressee(env, ev)
	if i < 0 || hop != 0 || !f.fan.Worker(i).Data.batch.abandoned.Settle(ev) {
		return
	}
	f.abandoned--
	f.finishIfDrained()
}

func (f *flush) finishIfDrained() {
	if f.abandoned == 0 {
		f.state = flushFinished
	}
}

// onWorker handles the state of a worker's request, or of its lock resolution.
func (f *flush) onWorker(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := f.fan.Worker(i)
	f.common.deadline = max(f.common.deadline, w.Call.Deadline()) // waiting for tokens extends the call's deadline
	if w.Data.resolving {
		f.onResolving(env, now, i, out)
		return
	}
	switch w.Call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		f.send(env, now, i, out)
	case route.Finished:
		switch r := w.Call.Result(); r.Kind {
		case route.Replied:
			f.onReply(env, now, i, r.Reply, out)
		case route.Regroup:
			f.mayHoldLocks = f.mayHoldLocks || w.Call.MayBeApplied()
			f.fan.Regroup(i)
		case route.Failed:
			f.onFailure(now, i, &r.Failure)
		}
	}
}

// onFailure fails the flush. If the batch has only reached a deadline that other batches have extended since, it is
// sent again instead.
func (f *flush) onFailure(now ports.Instant, i int, e *sm.Failure) {
	if e.Code != sm.FailDeadline || f.common.progressTimeout == 0 || now >= f.common.deadline {
		f.fail(*e)
		return
	}
	w := f.fan.Worker(i)
	f.mayHoldLocks = f.mayHoldLocks || w.Call.MayBeApplied()
	w.Batch.Region = ports.RegionVersion{} // regroup without invalidating the region
	f.fan.Regroup(i)
}

func (f *flush) send(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := f.fan.Worker(i)
	b := &w.Data.batch
	if b.existsFailure.Failed() && f.emptyValues {
		rest := ports.KeyRange{Start: b.existsFailure.KeyError.Key, End: key.Next(w.Batch.Keys[len(w.Batch.Keys)-1])}
		b.scan = ports.ScanLockRequest{Range: rest, MaxTS: f.common.startTS, Limit: flushScanLimit}
		f.fan.Send(env, now, i, &b.scan, out)
		return
	}
	if b.existsFailure.Failed() {
		b.read = ports.BufferBatchGetRequest{Keys: w.Batch.Keys, StartTS: f.common.startTS}
		f.fan.Send(env, now, i, &b.read, out)
		return
	}
	hdr := w.Call.Header()
	hdr.IsRetry = hdr.IsRetry || w.Batch.Resent
	b.flush = ports.FlushRequest{
		Mutations: f.mutations[w.Batch.From:w.Batch.To()], Primary: f.common.primary, StartTS: f.common.startTS,
		MinCommitTS: f.common.startTS + 1, Generation: f.generation, TTL: f.common.wireTTL(env, now, f.common.lockTTL(env)),
	}
	if b.rewritten != nil {
		b.flush.Mutations = b.rewritten
	}
	if slices.ContainsFunc(b.flush.Mutations, func(m ports.Mutation) bool { return m.Assertion != ports.AssertNothing }) {
		b.flush.AssertionLevel = ports.AssertionsStrict
	}
	f.fan.Send(env, now, i, &b.flush, out)
	if f.primarySentAt == 0 && f.primaryPending {
		f.primarySentAt = now
	}
}

func (f *flush) onReply(env *sm.Env, now ports.Instant, i int, reply ports.Reply, out *sm.Effects) {
	w := f.fan.Worker(i)
	switch r := reply.(type) {
	case *ports.FlushReply:
		if len(r.Errors) > 0 {
			f.onErrors(env, now, i, r.Errors, out)
			return
		}
		f.mayHoldLocks = true
		f.common.deadline = max(f.common.deadline, now.Add(f.common.progressTimeout))
		f.broadcast.add(w.Call.Region())
		if _, found := slices.BinarySearchFunc(w.Batch.Keys, f.common.primary, bytes.Compare); found {
			f.common.onPrimaryWritten(env, now, w.Doubtful(), f.primaryPending)
		}
		f.primaryPending = f.primaryPending && !w.Batch.Holds(f.primaryIndex)
		f.fan.Release(i)
	case *ports.BufferBatchGetReply:
		f.onRead(env, now, i, r, out)
	case *ports.ScanLockReply:
		f.onLocks(env, now, i, r, out)
	default:
		f.mayHoldLocks = true
		f.fail(wrongReplyType())
	}
}

// onErrors fails the flush with the first key error that is not a lock. If all errors are locks, it resolves them.
func (f *flush) onErrors(env *sm.Env, now ports.Instant, i int, errs []ports.KeyError, out *sm.Effects) {
	w := f.fan.Worker(i)
	b := &w.Data.batch
	locks := make([]ports.Lock, 0, len(errs))
	// A lock blocks only its own key: the store has locked the batch's other keys.
	f.mayHoldLocks = f.mayHoldLocks || errs[0].Kind == ports.KeyLocked
	for e := range errs {
		failure := f.common.unresolvable(&errs[e], false)
		f.mayHoldLocks = f.mayHoldLocks || errs[e].MayBeApplied()
		if errs[e].Kind == ports.KeyAssertionFailed {
			failure.Code = sm.FailAssertion // in a flush no assertion stands for an insert
		}
		switch {
		case failure.Code == sm.FailKeyExists && f.generation > 1 && (b.rewritten == nil || f.emptyValues):
			b.existsFailure = failure
			f.fan.Again(env, now, i, out)
			f.onWorker(env, now, i, out)
			return
		case failure.Failed():
			f.fail(failure)
			return
		}
		locks = append(locks, errs[e].Lock)
	}
	b.recordBlocking(now, &f.common, locks, false, func(*ports.Lock) bool { return false })
	f.fan.resolve(env, now, i, lock.Spec{
		Purpose: lock.Write, CallerTS: f.common.startTS, Attributes: f.common.attributes, Deadline: f.common.deadline,
		Lite: true, // resolving a whole region would scan this transaction's locks, too
	}, locks, out)
	f.onResolving(env, now, i, out)
}

// onRead finds the keys that an earlier generation deleted, in a transaction without empty values.
func (f *flush) onRead(env *sm.Env, now ports.Instant, i int, r *ports.BufferBatchGetReply, out *sm.Effects) {
	if r.Err != nil {
		f.fail(failureOf(r.Err))
		return
	}
	var deleted [][]byte
	for p := range r.Pairs {
		if r.Pairs[p].Err == nil && len(r.Pairs[p].Value) == 0 {
			deleted = append(deleted, r.Pairs[p].Key)
		}
	}
	f.dropChecks(env, now, i, deleted, out)
}

// onLocks finds the keys that an earlier generation deleted, by their locks. The page of locks begins at the key that
// the store has rejected as existing. If the page ends before the batch does, the store may reject a later key, and the
// next page begins there.
func (f *flush) onLocks(env *sm.Env, now ports.Instant, i int, r *ports.ScanLockReply, out *sm.Effects) {
	switch {
	case r.Err != nil && r.Err.Kind == ports.KeyLocked:
		// Another transaction's prewrite is in flight (tikv: src/storage/mod.rs, scan_lock).
		f.fan.Pause(env, now, i, backoff.TxnLock, 0, out)
		f.onWorker(env, now, i, out)
		return
	case r.Err != nil:
		f.fail(failureOf(r.Err))
		return
	}
	var deleted [][]byte
	for l := range r.Locks {
		if r.Locks[l].StartTS == f.common.startTS && r.Locks[l].Kind == ports.KindDelete {
			deleted = append(deleted, r.Locks[l].Key)
		}
	}
	f.dropChecks(env, now, i, deleted, out)
}

// dropChecks drops the existence check of keys that the transaction deleted in an earlier generation, and sends the
// batch again. Such keys are absent for the transaction, but a store checks an insert against the newest committed
// version (tikv: src/storage/txn/actions/prewrite.rs, check_for_newer_version).
func (f *flush) dropChecks(env *sm.Env, now ports.Instant, i int, deleted [][]byte, out *sm.Effects) {
	w := f.fan.Worker(i)
	b := &w.Data.batch
	rewritten, wasDeleted := b.rewritten, false
	if rewritten == nil {
		rewritten = f.mutations[w.Batch.From:w.Batch.To()]
	}
	rewritten = slices.Clone(rewritten)
	for _, k := range deleted {
		at, found := slices.BinarySearchFunc(w.Batch.Keys, k, bytes.Compare)
		if !found {
			continue
		}
		m := &rewritten[at]
		if m.Kind != ports.KindInsert && m.Kind != ports.KindCheckNotExists {
			continue
		}
		if m.Kind == ports.KindInsert {
			m.Kind = ports.KindPut
		} else {
			m.Kind = ports.KindDelete
		}
		wasDeleted = wasDeleted || bytes.Equal(k, b.existsFailure.KeyError.Key)
	}
	if !wasDeleted {
		f.fail(b.existsFailure)
		return
	}
	b.existsFailure, b.rewritten = sm.Failure{}, rewritten
	f.fan.Again(env, now, i, out)
	f.onWorker(env, now, i, out)
}

// onResolving resends the batch once the blocking locks are resolved, or after a backoff if their owner is alive.
func (f *flush) onResolving(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	r, w := f.fan.resolved(i), f.fan.Worker(i)
	if r == nil {
		return
	}
	b := &w.Data.batch
	maxWait := flushLockWait
	if f.common.failOnLock {
		maxWait = 0
	}
	switch {
	case r.Failure.Failed():
		f.onFailure(now, i, &r.Failure)
		return
	case r.Wait > 0 && b.blockedSince > 0 && now >= b.blockedSince.Add(maxWait):
		f.fail(sm.Failure{Code: sm.FailConflict, KeyError: b.conflict, Wait: r.By})
		return
	}
	if r.Wait > 0 {
		w.Call.Blocked(r.By)
		f.fan.Pause(env, now, i, backoff.TxnLock, maxLockBackoff(r), out)
	} else {
		f.fan.Again(env, now, i, out)
	}
	f.onWorker(env, now, i, out)
}

// CloneInto implements [sm.Cloneable].
func (f *flush) CloneInto(dst *flush) {
	f.fan.CloneInto(&dst.fan)
	dst.flushData, dst.broadcast, dst.emptyValues = f.flushData, f.broadcast.clone(), f.emptyValues
}

// Fingerprint implements [sm.Machine].
func (f *flush) Fingerprint(h *sm.Hash) {
	f.common.fingerprint(h)
	h.Uint(uint64(f.state))
	hashMutations(h, f.mutations)
	h.Uint(f.generation)
	h.Int(f.workers)
	h.Bool(f.primaryPending)
	h.Int(f.primaryIndex)
	h.Instant(f.primarySentAt)
	h.Bool(f.mayHoldLocks)
	h.Int(f.abandoned)
	f.failure.Fingerprint(h)
	f.fan.Fingerprint(h)
	f.broadcast.fingerprint(h)
	h.Bool(f.emptyValues)
}

// String implements [sm.Machine].
func (f *flush) String() string {
	return fmt.Sprintf("txn.flush %s: %d keys, generation %d%s", flushStates[f.state], len(f.mutations), f.generation,
		f.fan.String())
}
