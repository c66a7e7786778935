package app

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"

	"github.com/tikvx/tikvx/core/batch"
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// sharedRun is the part that a [batchRun] has in a shared transaction. The run has a Txn of its own, which records its
// reads as a serializable one does, and is never committed.
type sharedRun struct {
	earlier batch.Earlier
	txn     Txn
	reads   readLog
	// timestamp is the result of [Txn.StartTS], or 0 before its first call.
	timestamp atomic.Uint64
	// summary and err are the results of the run.
	summary batch.Run
	err     error
}

// newRun prepares a run in the round's transaction. The run does not refer to the round, so a context that the function
// keeps holds no other call in memory.
func (r *batchRound) newRun(ctx context.Context, earlier batch.Earlier) *batchRun {
	run := &batchRun{Context: ctx, client: r.client, sharedRun: &sharedRun{earlier: earlier}}
	t := &run.txn
	t.startTS, t.began, t.snapshot.cache = r.shared.startTS, r.shared.began, r.shared.snapshot.cache
	return run
}

// callShared runs the function in a shared transaction, and returns the run's summary.
func (r *batchRun) callShared(fn func(context.Context, *Txn) error) *batch.Run {
	c, t, s := r.client, &r.txn, &r.summary
	r.initTxn()
	outsideReads, began := c.batcher.outsideReads.Load(), c.driver.Now()
	r.callGuarded(fn)
	s.Work, s.ClientHasRead = r.workSince(began), c.batcher.outsideReads.Load() != outsideReads
	if r.err == nil && !r.needsOwnTxn.Load() {
		r.err = r.takeWrites()
	}
	t.guard.forceAbort()
	if t.guard.noWriter() {
		s.Within = t.commitLimit()
	} else {
		r.leaveBatch()
	}
	s.HasTimestamp = r.timestamp.Load() != 0
	s.NeedsOwnTxn = r.needsOwnTxn.Load() || isRejection(r.err) ||
		r.err != nil && (t.retryCauseIn(r.err) != nil || c.overtakenByGC(t.startTS, r.err))
	s.SetReads(r.reads.stop())
	if r.err != nil {
		s.Failed, s.IsUnrepeatable = true, OutcomeOf(r.err) == Unknown
	} else if key := r.earlier.CheckInserts(s, t.startTS, t.snapshot.cache.hasValue); key != nil {
		e := &Error{Code: ErrKeyExists, Op: batchOp, Outcome: Aborted, Key: bytes.Clone(key), StartTS: t.startTS}
		t.describeDuplicate(e)
		r.err = e
	}
	return s
}

// initTxn completes the run's transaction, outside the batcher's mutex.
func (r *batchRun) initTxn() {
	c, t := r.client, &r.txn
	cache := t.snapshot.cache
	t.snapshot.client, t.snapshot.options = c, c.settings.readDefaults()
	t.applyOptions(c.settings.txnDefaults)
	t.managed = true
	t.snapshot.ts, t.snapshot.run, t.snapshot.cache = t.startTS, r, cache
	t.reads, r.reads.txn = &r.reads, t
	t.witnessed = c.followTxn(t.startTS)
	t.witnessed.Share()
	t.buffer.Reset(t.limits())
	t.initSession()
}

// callGuarded calls the function, and recovers from a panic that sharing could have caused.
func (r *batchRun) callGuarded(fn func(context.Context, *Txn) error) {
	returned := false
	defer func() {
		r.hasEnded.Store(true)
		if returned {
			return
		}
		r.txn.guard.forceAbort()
		if r.earlier.ExcusesPanic(r.needsOwnTxn.Load()) && recover() != nil {
			r.leaveBatch()
		}
	}()
	r.err = r.txn.call(r, fn)
	returned = true
}

// takeWrites finishes the transaction of a function that has succeeded, and puts its writes into the summary. It
// returns an error with which Update's commit would fail.
func (r *batchRun) takeWrites() error {
	t := &r.txn
	if t.guard.enterWrite() != guardOK { // a goroutine has outlived the function, and is using the transaction
		r.leaveBatch()
		return nil
	}
	t.guard.finish(Aborted)
	t.witnessCommit()
	r.summary.Writes, r.summary.Locks = t.writesAndLocks()
	switch {
	case t.checkCommittable(batchOp) != nil, t.checks != nil && t.checks.assertions.Len() > 0:
		r.leaveBatch()
		return nil
	case t.commitsNothing():
		return nil
	}
	return t.snapshot.checkRead(r, batchOp)
}

// result returns the result of a call that is Finished.
func (r *batchRun) result() error {
	if r.err != nil {
		return r.err
	}
	t := &r.txn
	if r.earlier.IsEmpty() && t.commitsNothing() {
		t.reportResult(&txn.Outcome{Kind: txn.Committed}, NothingToCommit)
	}
	t.warnOfRejectedWrite(r.Context)
	return nil
}

// witnessPlace tells the client's witness that the commit includes the run.
func (r *batchRun) witnessPlace(place int) {
	if r.err == nil {
		r.txn.witnessed.Accept(place, r.summary.Writes)
	}
}

// ownTimestamp implements [Txn.StartTS]. Programs use that timestamp as a unique and increasing number, which the
// shared start_ts is not. If PD does not provide one, the run does not count.
func (r *batchRun) ownTimestamp() ports.Timestamp {
	c, ts := r.client, r.txn.startTS
	if r.timestamp.Load() == 0 && !r.hasEnded.Load() {
		defer r.excludeWait(c.driver.Now())
		c.driver.AwaitTurn()
		if fresh, err := c.timestamp(r, batchOp, c.deadline(r)); err == nil {
			ts = fresh
		} else {
			r.leaveBatch()
		}
	}
	r.timestamp.CompareAndSwap(0, uint64(ts))
	return ports.Timestamp(r.timestamp.Load())
}

// read returns the pairs of sorted keys, as the snapshot and the earlier calls' writes have them.
func (r *batchRun) read(ctx context.Context, op string, sorted [][]byte) (Pairs, error) {
	defer r.excludeWait(r.client.driver.Now())
	var written Pairs
	if !r.earlier.IsEmpty() {
		sorted = slices.DeleteFunc(slices.Clone(sorted), func(k []byte) bool {
			value, state := r.earlier.Get(k)
			if state == buffer.Present {
				written = append(written, KV{Key: bytes.Clone(k), Value: nonNil(bytes.Clone(value))})
			}
			return state != buffer.Absent
		})
	}
	stored, err := r.txn.snapshot.batchGet(ctx, op, sorted)
	if err != nil {
		return nil, err
	}
	return mergePairs(written, stored), nil
}

// checkVersioned rejects the read of a version that an earlier call has written, and that has no commit_ts yet. r may
// be nil.
func (r *batchRun) checkVersioned(op string, key []byte) error {
	if r == nil {
		return nil
	}
	if _, state := r.earlier.Get(key); state == buffer.Absent {
		return nil
	}
	return r.reject(op)
}
