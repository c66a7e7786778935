package run

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/check"
	"github.com/tikvx/tikvx/adapters/sim/load"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// Mark names something that must happen sometimes, or the runs prove less than they seem to.
type Mark uint8

// The marks.
const (
	// What clients meet.
	MarkCommitExpired Mark = iota
	MarkCommitAgain
	MarkCommitCommitted
	MarkConflict
	MarkExists
	MarkPrewriteLocked
	MarkPrewriteRolledBack
	MarkPrewriteEpoch
	MarkPrewriteFewer
	MarkCommitEpoch
	MarkBatchGetEpoch
	MarkScanEpoch
	MarkNoHint
	MarkHint
	MarkMoved
	MarkBusy
	MarkStale
	MarkGone
	MarkCommitDestroyed
	MarkSwapDestroyed
	MarkOtherPeer
	MarkDiskFull
	// What readers and resolvers do.
	MarkReadLocked
	MarkReadPast
	MarkReadThrough
	MarkPushed
	MarkExpired
	MarkAbsent
	MarkAlive
	MarkFoundCommitted
	MarkResolveCommitted
	MarkResolveRolledBack
	MarkResolveRegion
	MarkResolveKeys
	MarkReadNewest
	// What clients do besides.
	MarkRollback
	MarkHeartbeat
	MarkCrashLeftLocks
	// What users are told.
	MarkCommitted
	MarkAborted
	MarkUnknown
	MarkSkew
	MarkRawOrder
	MarkRawRepeated
	MarkPoints
	MarkForgotten
	MarkUnlimited
	MarkAimed
	MarkCollected
	// Transactions that the commit of the primary commits, and those that their prewrites commit, with what became of
	// the latter when their client had gone.
	MarkTwoPhase
	MarkFellBack
	MarkOnePhase
	MarkOnePhaseAgain
	MarkAsyncCommit
	MarkKeysCommitted
	MarkKeysRolledBack
	// Locks that are taken before the commit, and those of keys that an optimistic transaction has only read.
	MarkLocked
	MarkLockAwaited
	MarkPrimaryAgain
	MarkGuarded
	// Locks that are taken whatever the newest version is.
	MarkForced
	MarkForcedConflict
	MarkForcedWaited
	// Pipelined transactions.
	MarkFlushedAgain
	MarkFlushLocked
	MarkFlushedRead
	MarkLoadCommitted
	// Commits of transactions that had locked keys before.
	MarkLockedTwoPhase
	MarkLockedOnePhase
	MarkLockedAsync
	MarkLockLost
	// Locks that several transactions have at once.
	MarkShared
	MarkSharedAwaited
	// MarkServedGC: a client has collected the garbage of a cluster in use.
	MarkServedGC
	// MarkHeld: a snapshot was held meanwhile. MarkThrottled: calls had to wait for tokens of their resource group.
	MarkHeld
	MarkThrottled
	// MarkNeighbours: transactions were committed on the same keys of two keyspaces.
	MarkNeighbours
	// MarkResolvedSplit: a region was split while locks in it were being resolved.
	MarkResolvedSplit
	// MarkCollectedLock: a safe point moved past the start of a transaction that still had a lock.
	MarkCollectedLock
	// What replicas serve that do not lead.
	MarkReplicaRead
	MarkStaleRead
	// MarkForwarded: a request was served through another store.
	MarkForwarded
	// MarkIllness and those behind it: calls were served while an illness lasted, a mark for each.
	MarkIllness
	// MarkAdmin and those behind it: an administrator has done a job beside a workload, a mark for each.
	MarkAdmin = MarkIllness + Mark(load.NumIllnesses)
	// MarkForeign and those behind it: a client of another kind has left a transaction unfinished, a mark for each way
	// in which these lock and commit.
	MarkForeign = MarkAdmin + Mark(load.NumAdminJobs)
	numMarks    = MarkForeign + Mark(numForeignKinds)
)

// NumMarks is the number of marks.
const NumMarks = int(numMarks)

var markNames = [MarkIllness]string{
	"commit timestamp too small", "primary's commit sent again in doubt", "commit succeeded in doubt", "write conflict",
	"inserted key exists", "prewrite met a lock", "prewrite after rollback refused", "epoch changed under a prewrite",
	"prewrite in smaller batches", "epoch changed under a commit", "epoch changed under a batch get",
	"epoch changed under a scan",
	"not leader, no hint", "not leader, hint", "store moved", "busy", "stale command", "region not found",
	"primary's commit answered by a destroyed peer", "swap answered by a destroyed peer",
	"mismatch peer id", "disk full",
	"read met a lock", "read around a pushed lock", "read through a committed lock", "min_commit_ts pushed",
	"expired transaction rolled back", "absent transaction rolled back", "lock is alive",
	"lock of a committed transaction",
	"resolve to commit", "resolve to rollback", "resolve by region", "resolve by keys", "read at the greatest timestamp",
	"rollback sent", "heartbeat", "crashed client left locks", "told committed", "told aborted",
	"told unknown", "write skew seen",
	"raw batches put in one order", "raw batches that may have arrived twice", "few faults, at points",
	"commit whose record was collected before its client heard of it", "call without a deadline",
	"call cancelled at the request that decides its commit", "garbage collected under a workload",
	"committed in two phases", "async commit that went on in two phases",
	"committed in one phase", "committed in one phase by a request that was sent again", "locked for an async commit",
	"async commit completed by its keys", "async commit rolled back by its keys",
	"key locked before the commit", "lock awaited", "lost primary locked again",
	"key locked by an optimistic commit that does not write it",
	"lock forced", "lock forced on a newer version", "forced lock waited for",
	"later generation flushed", "flush met a lock", "flushed key read",
	"transaction committed that was larger than its buffer",
	"prewritten for two phases with locks", "committed in one phase with locks", "locked for an async commit with locks",
	"prewritten after a lock was lost",
	"prewrite of a key that several transactions have locked", "shared locks awaited",
	"garbage collected by a client", "snapshot held while garbage was collected", "call awaited tokens",
	"committed in two keyspaces", "region split while its locks were resolved",
	"safe point moved past a lock",
	"replica read served", "stale read served", "served through another store",
}

// String returns the mark's name.
func (m Mark) String() string {
	switch {
	case m < MarkIllness:
		return markNames[m]
	case m >= MarkForeign && m < numMarks:
		return "left by a client of another kind: " + foreignKind(m-MarkForeign).String()
	case m >= MarkAdmin && m < numMarks:
		return load.AdminJob(m - MarkAdmin).String()
	case m < numMarks:
		return "served although a store is ill: " + load.Illness(m-MarkIllness).String()
	}
	return "no mark"
}

// Marks is how often each was met.
type Marks [numMarks]uint64

// Add adds the marks of another run.
func (m *Marks) Add(o *Marks) {
	for i := range m {
		m[i] += o[i]
	}
}

// Missing returns the marks that were never met.
func (m *Marks) Missing() []Mark {
	var list []Mark
	for k := range numMarks {
		if m[k] == 0 {
			list = append(list, k)
		}
	}
	return list
}

// batch is how many keys a transaction prewrote at once.
type batch struct {
	start ports.Timestamp
	keys  int
}

// observer is the monitor of a run: invariants, and marks.
type observer struct {
	world      *sim.World
	archive    *archive
	invariants *check.Invariants
	stores     *check.Stores
	rounds     *check.Rounds
	marks      Marks
	// batches are what the first prewrites of transactions had, each until another transaction takes its place.
	batches [1024]batch
	// lost are transactions whose primary a heartbeat has not found, each until another one takes its place.
	lost      [1024]ports.Timestamp
	lateLocks lateLocks
	// violations are requests that no store survives.
	violations []string
	// patient: no call is given up.
	patient bool
	// collected is the GC safe point.
	collected ports.Timestamp
	// critical is the task that has just sent a request which can decide a commit.
	critical *sim.Task
}

func observe(w *sim.World) *observer {
	o := &observer{
		world: w, archive: &archive{w, map[string][]mvcc.Write{}}, stores: check.NewStoresInPlace(w.RegionInPlace),
		lateLocks: lateLocks{},
	}
	o.invariants, o.rounds = check.NewInvariants(o.archive, w.Allocated), check.NewRoundsBeside(o.stores, o.archive)
	w.Watch(o)
	w.OnViolation(func(v sim.Violation) { o.violations = append(o.violations, v.String()) })
	return o
}

// met marks something if it is so.
func (o *observer) met(m Mark, so bool) {
	if so {
		o.marks[m]++
	}
}

// Submitted implements [sim.Monitor].
func (o *observer) Submitted(a *sim.Attempt) {
	if a.Client.Name() == lateSender {
		return // it was judged when it was sent
	}
	o.invariants.Submitted(a.Request)
	o.stores.Submitted(a)
	o.rounds.Submitted(a)
	if decides(a.Request) {
		o.critical = o.world.Current()
	}
	switch q := a.Request.(type) {
	case *ports.PrewriteRequest:
		o.invariants.Locking(q, a.Sent)
		o.working(q.StartTS, a.Sent)
		first := &o.batches[place(q.StartTS)]
		if first.start != q.StartTS {
			*first = batch{q.StartTS, len(q.Mutations)}
		}
		o.met(MarkPrewriteFewer, len(q.Mutations) < first.keys)
		o.met(MarkShared, o.shared(q))
		o.met(MarkLockLost, o.misses(q) && !o.world.Ambiguous(q.StartTS))
	case *ports.FlushRequest:
		o.invariants.Locking(lockingOf(q), a.Sent)
		o.working(q.StartTS, a.Sent)
		o.met(MarkFlushedAgain, q.Generation > 1)
	case *ports.PessimisticLockRequest:
		o.invariants.Acquiring(q, a.Sent)
	case *ports.CommitRequest:
		o.met(MarkCommitAgain, o.world.Ambiguous(q.StartTS) && has(q.Keys, q.Primary))
	case *ports.BatchRollbackRequest:
		o.met(MarkRollback, true)
	case *ports.TxnHeartBeatRequest:
		o.invariants.Renewed(q, a.Sent)
		o.met(MarkHeartbeat, true)
	case *ports.GetRequest:
		o.met(MarkReadNewest, q.TS == ports.MaxTimestamp)
	case *ports.ResolveLockRequest:
		o.met(MarkResolveCommitted, q.CommitTS != 0)
		o.met(MarkResolveRolledBack, q.CommitTS == 0)
		o.met(MarkResolveRegion, len(q.Keys) == 0)
		o.met(MarkResolveKeys, len(q.Keys) > 0)
	default:
	}
}

// lockingOf returns a prewrite that locks what a flush does.
func lockingOf(q *ports.FlushRequest) *ports.PrewriteRequest {
	return &ports.PrewriteRequest{Mutations: q.Mutations, Primary: q.Primary, StartTS: q.StartTS, TTL: q.TTL}
}

// working looks at a transaction that goes on. Where PD may be silent, it may not find its primary for a while.
func (o *observer) working(start ports.Timestamp, at ports.Instant) {
	if o.patient {
		o.invariants.Working(start, at)
	}
}

// place is where a transaction is noted in a table of 1024.
func place(start ports.Timestamp) int { return int(uint(start^start>>ports.LogicalBits) % 1024) }

func has(keys [][]byte, key []byte) bool {
	return slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, key) })
}

// Executed implements [sim.Monitor].
func (o *observer) Executed(hdr *ports.Header, req ports.Request, reply ports.Reply) {
	o.invariants.Executed(hdr, req, reply)
	o.lateLocks.executed(req)
	switch r := reply.(type) {
	case *ports.GetReply:
		if q, ok := req.(*ports.GetRequest); ok {
			o.read(hdr, q.Key, r.Err)
		}
	case *ports.BatchGetReply:
		for i := range r.Pairs {
			o.read(hdr, r.Pairs[i].Key, r.Pairs[i].Err)
		}
	case *ports.ScanReply:
		for i := range r.Pairs {
			o.read(hdr, r.Pairs[i].Key, r.Pairs[i].Err)
		}
	default:
	}
}

// read marks what the read of a key did about the lock on it.
func (o *observer) read(hdr *ports.Header, key []byte, err *ports.KeyError) {
	o.met(MarkReadLocked, err != nil && err.Kind == ports.KeyLocked)
	if err != nil || len(hdr.ResolvedLocks)+len(hdr.CommittedLocks) == 0 {
		return
	}
	if l := o.world.Lock(key); l != nil {
		o.met(MarkReadPast, slices.Contains(hdr.ResolvedLocks, l.StartTS))
		o.met(MarkReadThrough, slices.Contains(hdr.CommittedLocks, l.StartTS))
	}
}

// Answered implements [sim.Monitor].
func (o *observer) Answered(a *sim.Attempt, reply ports.Reply) {
	req := a.Request
	o.invariants.Answered(req, reply)
	o.rounds.Answered(a, reply)
	o.stores.Answered(a, reply)
	if f := reply.Region(); f != nil {
		o.fault(req, f)
		return
	}
	o.met(MarkReplicaRead, a.Header.ReplicaRead)
	o.met(MarkForwarded, a.Header.Via.Store != 0)
	o.met(MarkStaleRead, a.Header.StaleRead)
	switch r := reply.(type) {
	case *ports.PrewriteReply:
		if q, ok := req.(*ports.PrewriteRequest); ok {
			o.invariants.Locked(q, r, o.world.Now())
			o.mode(q, r)
		}
		for i := range r.Errors {
			e := &r.Errors[i]
			o.met(MarkPrewriteLocked, e.Kind == ports.KeyLocked)
			o.met(MarkConflict, e.Kind == ports.KeyWriteConflict && e.Reason != ports.ConflictSelfRolledBack)
			o.met(MarkPrewriteRolledBack, e.Kind == ports.KeyWriteConflict && e.Reason == ports.ConflictSelfRolledBack)
			o.met(MarkExists, e.Kind == ports.KeyAlreadyExists)
		}
	case *ports.TxnHeartBeatReply:
		if q, ok := req.(*ports.TxnHeartBeatRequest); ok {
			o.invariants.Prolonged(q, r, o.world.Now())
			if r.Err != nil && r.Err.Kind == ports.KeyTxnNotFound {
				o.lost[place(q.StartTS)] = q.StartTS
			}
		}
	case *ports.PessimisticLockReply:
		o.met(MarkSharedAwaited, len(r.Errors) > 0 && len(r.Errors[0].Lock.Shared) > 0)
		if q, ok := req.(*ports.PessimisticLockRequest); ok {
			o.locked(q, r)
		}
	case *ports.FlushReply:
		if q, ok := req.(*ports.FlushRequest); ok {
			o.invariants.Locked(lockingOf(q), &ports.PrewriteReply{Errors: r.Errors}, o.world.Now())
		}
		o.met(MarkFlushLocked, len(r.Errors) > 0 && r.Errors[0].Kind == ports.KeyLocked)
	case *ports.BufferBatchGetReply:
		o.met(MarkFlushedRead, len(r.Pairs) > 0)
	case *ports.CommitReply:
		q, ok := req.(*ports.CommitRequest)
		o.met(MarkCommitExpired, r.Err != nil && r.Err.Kind == ports.KeyCommitTSExpired)
		o.met(MarkCommitCommitted, ok && r.Err == nil && o.world.Ambiguous(q.StartTS))
		o.met(MarkTwoPhase, ok && r.Err == nil && has(q.Keys, q.Primary))
	case *ports.CheckTxnStatusReply:
		o.met(MarkPushed, r.Action == ports.ActionMinCommitTSPushed)
		o.met(MarkExpired, r.Action == ports.ActionTTLExpireRollback)
		o.met(MarkAbsent, r.Action == ports.ActionLockNotExistRollback)
		o.met(MarkAlive, r.Lock != nil)
		o.met(MarkFoundCommitted, r.CommitTS != 0)
	case *ports.CheckSecondaryLocksReply:
		q, ok := req.(*ports.CheckSecondaryLocksRequest)
		missing := ok && r.Err == nil && len(r.Locks) < len(q.Keys)
		o.met(MarkKeysCommitted, ok && r.Err == nil && (!missing || r.CommitTS != 0))
		o.met(MarkKeysRolledBack, missing && r.CommitTS == 0)
	default:
	}
}

// locked marks what became of a request to lock keys before the commit, perhaps one whatever its newest version is.
func (o *observer) locked(q *ports.PessimisticLockRequest, r *ports.PessimisticLockReply) {
	done, alone := len(r.Errors) == 0, q.Mutations[0].Kind == ports.KindPessimisticLock
	o.met(MarkLocked, done && alone && !q.ForceLock)
	o.met(MarkLockAwaited, !done && r.Errors[0].Kind == ports.KeyLocked && len(r.Errors[0].Lock.Shared) == 0)
	o.met(MarkPrimaryAgain, done && bytes.Equal(q.Mutations[0].Key, q.Primary) && o.lost[place(q.StartTS)] == q.StartTS)
	if q.ForceLock && len(r.Results) == 1 {
		o.met(MarkForced, len(r.Errors) == 0)
		o.met(MarkForcedConflict, r.Results[0].Kind == ports.LockResultWithConflict)
		o.met(MarkForcedWaited, len(r.Errors) > 0 && r.Errors[0].Kind == ports.KeyLocked)
	}
}

// shared reports whether a prewrite is about a key that other transactions have locked, too.
func (o *observer) shared(q *ports.PrewriteRequest) bool {
	return slices.ContainsFunc(q.Mutations, func(m ports.Mutation) bool {
		return m.Kind == ports.KindSharedLock && len(o.world.Lock(m.Key).Shared()) > 1
	})
}

// guards reports whether an optimistic transaction locks a key that it does not write.
func guards(q *ports.PrewriteRequest) bool {
	return q.ForUpdateTS == 0 && slices.ContainsFunc(q.Mutations, func(m ports.Mutation) bool {
		return m.Kind == ports.KindLock
	})
}

// misses reports whether a prewrite is about to find that a lock is gone which its transaction had taken before.
func (o *observer) misses(q *ports.PrewriteRequest) bool {
	for i, action := range q.Actions {
		if l := o.world.Lock(q.Mutations[i].Key); action == ports.DoPessimisticCheck && l == nil {
			return true
		}
	}
	return false
}

// mode marks how the transaction of a prewrite is committed.
func (o *observer) mode(q *ports.PrewriteRequest, r *ports.PrewriteReply) {
	if len(r.Errors) > 0 {
		return
	}
	o.met(MarkGuarded, guards(q))
	o.met(MarkLockedTwoPhase, q.ForUpdateTS != 0 && !q.TryOnePC && !q.UseAsyncCommit)
	if !q.TryOnePC && !q.UseAsyncCommit {
		return
	}
	o.met(MarkFellBack, q.UseAsyncCommit && r.MinCommitTS == 0 && r.OnePCCommitTS == 0)
	o.met(MarkOnePhase, r.OnePCCommitTS != 0)
	o.met(MarkOnePhaseAgain, r.OnePCCommitTS != 0 && o.world.Ambiguous(q.StartTS))
	o.met(MarkAsyncCommit, q.UseAsyncCommit && r.MinCommitTS != 0)
	o.met(MarkLockedOnePhase, q.ForUpdateTS != 0 && r.OnePCCommitTS != 0)
	o.met(MarkLockedAsync, q.ForUpdateTS != 0 && q.UseAsyncCommit && r.MinCommitTS != 0)
}

// Asked implements [sim.Monitor]. A question that no call waits for any more may be asked anew.
func (o *observer) Asked(client *sim.Client, query *ports.Query) {
	o.invariants.Clock(o.world.Now())
	o.invariants.Asked(client.Name(), query, o.patient && client.Waits(query))
	o.stores.Asked(client, query)
}

// Unanswered implements [sim.Monitor].
func (o *observer) Unanswered(a *sim.Attempt, cause ports.CauseKind) {
	o.stores.Unanswered(a, cause)
	o.lateLocks.unanswered(a.Request)
}

// Probing implements [sim.Monitor].
func (o *observer) Probing(client *sim.Client, to ports.Endpoint) { o.stores.Probing(client, to) }

// Probed implements [sim.Monitor].
func (o *observer) Probed(client *sim.Client, to ports.Endpoint, cause ports.CauseKind) {
	o.stores.Probed(client, to, cause)
}

// fault marks region errors.
func (o *observer) fault(req ports.Request, f *ports.RegionFault) {
	switch f.Kind {
	case ports.FaultEpochNotMatch:
		switch req.(type) {
		case *ports.PrewriteRequest:
			o.met(MarkPrewriteEpoch, true)
		case *ports.CommitRequest:
			o.met(MarkCommitEpoch, true)
		case *ports.BatchGetRequest:
			o.met(MarkBatchGetEpoch, true)
		case *ports.ScanRequest:
			o.met(MarkScanEpoch, true)
		default:
		}
	case ports.FaultNotLeader:
		o.met(MarkNoHint, f.Leader.ID == 0)
		o.met(MarkHint, f.Leader.ID != 0)
	case ports.FaultStoreNotMatch:
		o.met(MarkMoved, true)
	case ports.FaultServerIsBusy:
		o.met(MarkBusy, true)
	case ports.FaultStaleCommand:
		o.met(MarkStale, true)
	case ports.FaultRegionNotFound:
		o.met(MarkGone, true)
		if f.MayBeApplied() {
			q, commit := req.(*ports.CommitRequest)
			o.met(MarkCommitDestroyed, commit && has(q.Keys, q.Primary))
			o.met(MarkSwapDestroyed, req.Verb() == ports.VerbRawCompareAndSwap)
		}
	case ports.FaultMismatchPeerID:
		o.met(MarkOtherPeer, true)
	case ports.FaultDiskFull:
		o.met(MarkDiskFull, true)
	default:
	}
}
