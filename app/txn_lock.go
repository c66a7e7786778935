package app

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// Locked is the result of [Txn.Lock].
type Locked struct {
	// TS is the timestamp at which the locked versions were read.
	TS ports.Timestamp
	// Pairs has the keys that exist, if [ReturnValues] or [CheckExistence] is set, and is nil otherwise. It does not
	// reflect the transaction's own writes.
	Pairs Pairs
}

// Lock locks keys until the transaction finishes, and waits for other transactions that have locked them. No other
// transaction can modify the keys meanwhile. Locking keys that the transaction only reads prevents write skew.
//
// Later reads of a key return the locked version. If the transaction has not yet read anything without a lock, Lock
// locks the newest version and advances the read timestamp to it. After a read without a lock, Lock fails with
// [ErrConflict] if another transaction has committed or rolled back a write or a lock of the key since the read
// timestamp, even if the value is unchanged; Update then retries the transaction. With [ReturnValues], a key that the
// transaction has not written causes no conflict: Lock locks and returns its newest version, which implies nothing
// about other keys. Keys that the transaction has already locked are not checked again.
//
// A failed call does not affect the transaction's reads, and releases the locks that it took within milliseconds. If it
// released the transaction's first lock (the primary), the commit locks that key again, so that the result of
// [Client.AbortTxn] remains valid. The commit then fails with ErrConflict if another transaction holds the key for
// three seconds.
//
// Calls of one client that wait for the same keys queue in the client, and send their requests in arrival order. Each
// resource group has its own queues, and so do transactions that hold other locks. A call waits in the store's queue
// instead, where the oldest transaction has priority, if
//   - its lock wait timeout is less than a second;
//   - the transaction has read before, unless the call returns values and the transaction has not written its keys;
//   - the transaction holds other locks, and the call is [Shared], is part of a [Txn.Statement], or finds that its
//     queue has not moved for 100 ms.
//
// Whenever a key is released, each queue and each call that waits at the store sends a request. Lock a key that
// hundreds of transactions contend for in a separate call, before other keys.
//
// In a transaction without [Pessimistic], Lock sends no lock request and does not wait. The commit then fails with
// [ErrConflict] if another commit has written or locked one of the keys since the transaction began.
func (t *Txn) Lock(ctx context.Context, keys [][]byte, opts ...LockOption) (_ Locked, err error) {
	const op = "lock"
	defer t.snapshot.client.observe(&ctx, &err, op, len(keys), t.snapshot.options.cost).end(&err)
	return t.lock(ctx, op, keys, opts, false)
}

// GetForUpdate locks a key and returns its newest value, or [ErrNotFound] if the key does not exist. If the transaction
// has written the key, it returns that write. Only this key is protected: values read from other keys may be older. See
// [Txn.Lock].
func (t *Txn) GetForUpdate(ctx context.Context, key []byte, opts ...LockOption) (_ []byte, err error) {
	const op = "get for update"
	defer t.snapshot.client.observe(&ctx, &err, op, 1, t.snapshot.options.cost).end(&err)
	locked, err := t.lock(ctx, op, [][]byte{key}, opts, true)
	if err != nil {
		return nil, err
	}
	return locked.Pairs.Get(key)
}

// BatchGetForUpdate locks keys and returns the newest values of the keys that exist. For a key that the transaction has
// written, it returns that write. Keys that do not exist are locked too. See [Txn.Lock].
func (t *Txn) BatchGetForUpdate(ctx context.Context, keys [][]byte, opts ...LockOption) (_ Pairs, err error) {
	const op = "batch get for update"
	defer t.snapshot.client.observe(&ctx, &err, op, len(keys), t.snapshot.options.cost).end(&err)
	locked, err := t.lock(ctx, op, keys, opts, true)
	return locked.Pairs, err
}

// lock validates the arguments and locks the keys. With forUpdate it returns their values, overlaid with the
// transaction's own writes.
func (t *Txn) lock(ctx context.Context, op string, keys [][]byte, opts []LockOption, forUpdate bool) (Locked, error) {
	c := t.snapshot.client
	s := lockSettings{LockOptions: pessimistic.LockOptions{Values: forUpdate}}
	if err := cmp.Or(c.ready(ctx, op, txnKeys), s.apply(op, opts), t.checkNotPipelined(op, "Lock")); err != nil {
		return Locked{}, err
	}
	sorted, err := c.sortKeys(op, keys)
	if err != nil {
		return Locked{}, err
	}
	for _, k := range sorted {
		if len(k) > c.settings.maxTxnKeyLen {
			return Locked{}, tooLarge(op, "key", len(k), c.settings.maxTxnKeyLen)
		}
	}
	if e := t.guard.enterWrite(); e != guardOK {
		return Locked{}, t.guardError(op, e)
	}
	defer t.leaveLockCall(ctx)
	lock := t.lockPessimistic
	if t.locks == nil {
		lock = t.lockOptimistic
	}
	locked, err := lock(ctx, op, sorted, &s)
	if forUpdate && err == nil && t.buffer.Len() > 0 {
		locked.Pairs = t.withOwnWrites(sorted, locked.Pairs)
	}
	return locked, err
}

// leaveLockCall leaves the guard after a call that may have taken locks. If the client was closed during the call, it
// rolls the transaction back.
func (t *Txn) leaveLockCall(ctx context.Context) {
	if t.guard.leaveWrite(); t.snapshot.client.closed.Load() {
		t.abortIfIdle(ctx)
	}
}

// withOwnWrites overlays the values of locked keys with the transaction's own writes.
func (t *Txn) withOwnWrites(sorted [][]byte, locked Pairs) Pairs {
	var pairs Pairs
	for _, k := range sorted {
		value, state := t.buffer.Get(k)
		switch state {
		case buffer.Present:
			pairs = append(pairs, KV{Key: bytes.Clone(k), Value: bytes.Clone(value)})
		case buffer.Absent:
			if value, err := locked.Get(k); err == nil {
				pairs = append(pairs, KV{Key: bytes.Clone(k), Value: value})
			}
		case buffer.Deleted:
		}
	}
	return pairs
}

// lockOptimistic records keys that the commit must check for write conflicts.
func (t *Txn) lockOptimistic(ctx context.Context, op string, keys [][]byte, s *lockSettings) (Locked, error) {
	if s.Shared {
		return Locked{}, misuse(op, "transaction", "Shared without Pessimistic")
	}
	locked := Locked{TS: t.snapshot.ts}
	if s.Values || s.Existence {
		pairs, err := t.snapshot.batchGet(ctx, op, slices.Clone(keys))
		if err != nil {
			return Locked{}, err
		}
		if locked.Pairs = pairs; !s.Values {
			for i := range locked.Pairs {
				locked.Pairs[i].Value = nil
			}
		}
	}
	for _, k := range keys {
		if _, err := locked.Pairs.Get(k); err == nil || !s.OnlyIfExists {
			t.ensureChecks().addLocked(k)
		}
	}
	return locked, nil
}

// lockPessimistic acquires pessimistic locks on the stores. [pessimistic.Session.Lock] chooses the steps.
func (t *Txn) lockPessimistic(ctx context.Context, op string, keys [][]byte, s *lockSettings) (Locked, error) {
	c := t.snapshot.client
	if len(keys) > 0 {
		if err := cmp.Or(t.checkLostLocks(ctx, op), t.checkCommittable(op)); err != nil {
			return Locked{}, err
		}
	}
	if err := c.enterLockCall(op); err != nil {
		return Locked{}, err
	}
	defer c.driver.Leave()
	call := t.newLockCall(ctx, op, c.deadline(ctx), s)
	done := call.run(func(session *pessimistic.Session) pessimistic.Action {
		return session.Lock(keys, s.LockOptions, &t.buffer)
	})
	if err := call.errorOf(&done.End); err != nil {
		return Locked{}, err
	}
	return Locked{TS: done.TS, Pairs: pairsOf(done.Pairs)}, nil
}

// lockCall performs the actions of one call of a [pessimistic.Session]. Its caller has entered the guard as a writer.
type lockCall struct {
	txn *Txn
	ctx context.Context
	op  string
	// deadline is the call's deadline. waitDeadline is the lock wait deadline; 0 means not to wait for other transactions.
	deadline, waitDeadline ports.Instant
	// features are the features that the stores must support for this call.
	features ports.Features
	// lockedAt is a lower bound of the instant at which the primary was locked.
	lockedAt ports.Instant
	// err is the error of the first action that failed.
	err error
	// outcome and mode receive the result of a commit. contendedAt is the start of the last commit attempt if that attempt
	// ended in lock contention, and 0 otherwise.
	outcome     *txn.Outcome
	mode        CommitMode
	contendedAt ports.Instant
}

func (t *Txn) newLockCall(ctx context.Context, op string, deadline ports.Instant, s *lockSettings) lockCall {
	call := lockCall{
		txn: t, ctx: ctx, op: op, deadline: deadline, waitDeadline: deadline, features: ports.FeaturePessimisticLocks,
		lockedAt: t.began,
	}
	switch {
	case s.noWait:
		call.waitDeadline = 0
	case s.hasTimeout:
		call.waitDeadline = min(deadline, t.snapshot.client.driver.Now().Add(s.timeout))
	}
	if s.Shared {
		call.features |= ports.FeatureSharedLocks
	}
	return call
}

// run begins a call of the session, and performs the session's actions until the call is done.
func (c *lockCall) run(begin func(*pessimistic.Session) pessimistic.Action) pessimistic.Action {
	t := c.txn
	a := withSession(t.locks, begin)
	for a.Kind != pessimistic.Done {
		r, err := c.perform(&a)
		r.Failed, c.err = err != nil, cmp.Or(c.err, err)
		a = withSession(t.locks, func(s *pessimistic.Session) pessimistic.Action { return s.Next(&r) })
	}
	if ts := withSession(t.locks, (*pessimistic.Session).ReadTS); ts != t.snapshot.ts {
		t.snapshot.ts = ts
	}
	return a
}

func (c *lockCall) perform(a *pessimistic.Action) (r pessimistic.Result, err error) {
	t := c.txn
	switch a.Kind {
	case pessimistic.GetTS:
		r.TS, err = t.snapshot.client.timestamp(c.ctx, c.op, c.deadline)
	case pessimistic.Read, pessimistic.ReadCommitTS:
		r.Versions, err = t.versionsAt(c.ctx, c.op, a.Keys, a.TS, a.Kind == pessimistic.ReadCommitTS)
	case pessimistic.Acquire:
		return c.acquire(&a.Acquire)
	case pessimistic.Release:
		r.Cleanup = t.releaseKeys(c.ctx, a.Keys, a.TS, releaseWait)
	case pessimistic.AwaitCleanup:
		r.Cleanup, err = t.awaitCleanup(c.ctx, c.op, a.Cleanup, c.deadline)
	case pessimistic.StartHeartbeat:
		t.startHeartbeat(c.ctx, a.Keys[0], a.TS, c.lockedAt)
	case pessimistic.StopHeartbeat:
		if t.stopHeartbeat(); c.outcome == nil {
			t.locks.releaseGCHold() // outside a commit, this means that the primary was released
		}
	case pessimistic.Commit, pessimistic.Rollback:
		return c.commit(a)
	case pessimistic.Done:
	}
	return r, err
}

// acquire waits in the client's lock wait queue for the keys, and then runs the machine that locks them.
func (c *lockCall) acquire(p *txn.AcquireParams) (pessimistic.Result, error) {
	t, client := c.txn, c.txn.snapshot.client
	if err := client.checkFeatures(c.ctx, c.op, c.features); err != nil {
		return pessimistic.Result{}, err
	}
	p.Began, p.Attributes, p.Force = t.began, t.snapshot.options.attributes, p.Force && client.canForceLock(c.ctx)
	p.Patience, p.Leaves, p.Deadline = c.waitDeadline, c.deadline, client.cleanupDeadline(c.ctx, c.deadline)
	c.lockedAt = client.driver.Now()
	waiter := client.enterQueue(c.ctx, p, t.statement.Load() != nil)
	if waiter != nil {
		defer client.leaveQueue(waiter)
	}
	o := poolsOf(client).locks.Op()
	o.Endable() // Close may cancel the wait: a closed client needs no locks
	o.Machine.Init(*p)
	o.Machine.waiter, o.Machine.cleanup = waiter, nil
	runErr := o.Run(c.ctx)
	r, failure := pessimistic.AcquireResult(&o.Machine.Acquire), *o.Machine.Failure()
	switch {
	case runErr != nil:
		r.Cleanup = pessimistic.Cleanup{Locked: true, Orphans: true}
	case !o.Machine.Done():
		r.Cleanup.ID, o.Machine.cleanup = t.locks.newCleanup()
	}
	o.Release()
	switch {
	case runErr == nil && !failure.Failed():
		t.recordLocks(p, r.Found, r.TS)
		return r, nil
	case client.closed.Load():
		return r, refused(c.op, ErrClosed, "", "")
	}
	return r, t.lockError(c.ctx, c.op, runErr, &failure)
}

// errorOf returns the error of a finished call, or nil if it succeeded. If the error ends a statement's current
// attempt, errorOf also stores it in the statement.
func (c *lockCall) errorOf(end *pessimistic.End) (err error) {
	t := c.txn
	if st := t.statement.Load(); end.EndsRun && st != nil {
		if st.failure != nil {
			return st.failure
		}
		defer func() { st.failure = err }()
	}
	switch end.Verdict {
	case pessimistic.OK:
	case pessimistic.Failed:
		return c.err
	case pessimistic.Conflict:
		return t.lockError(c.ctx, c.op, nil, t.writeConflict(end.Key))
	case pessimistic.Rerun:
		e := failed(c.ctx, c.op, NotApplied, nil, t.writeConflict(end.Key))
		e.StartTS = t.startTS
		return e
	case pessimistic.KeyExists:
		return lockedKeyExists(c.op, end.Key)
	case pessimistic.Misuse:
		return misuse(c.op, end.Argument, end.Text)
	case pessimistic.Ended:
		return refused(c.op, ErrFinished, "", "")
	}
	return nil
}

// lockError returns the error of a failed lock call. If the failure is retryable, it also stores it in t.retry for
// Update.
func (t *Txn) lockError(ctx context.Context, op string, runErr error, f *sm.Failure) error {
	e := failed(ctx, op, NotApplied, runErr, f)
	e.StartTS = t.startTS
	if runErr == nil && txn.Retryable(f) {
		t.retry = &retryCause{err: e, outcome: txn.Outcome{Kind: txn.Aborted, Failure: *f}}
	}
	return e
}

// writeConflict returns the failure for a key that has a version newer than the transaction's read timestamp.
func (t *Txn) writeConflict(key []byte) *sm.Failure {
	return &sm.Failure{Code: sm.FailConflict, KeyError: &ports.KeyError{
		Kind: ports.KeyWriteConflict, Key: bytes.Clone(key), Primary: bytes.Clone(t.locks.primary()), StartTS: t.startTS,
		Reason: ports.ConflictPessimisticRetry,
	}}
}

// lockedKeyExists returns the error for inserting a key that the transaction has locked and found to exist.
func lockedKeyExists(op string, key []byte) error {
	e := refused(op, ErrKeyExists, "", "locked by this transaction")
	e.Key = bytes.Clone(key)
	return e
}
