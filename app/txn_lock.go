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

// Locked is what a call of [Txn.Lock] has seen.
type Locked struct {
	// TS is the timestamp of the versions that were locked.
	TS ports.Timestamp
	// Pairs are the keys that exist, with [ReturnValues] or [CheckExistence]; nil otherwise.
	// What the transaction has written itself is not among them.
	Pairs Pairs
}

// Lock locks keys until the transaction ends, and waits for other transactions that hold them. No other transaction can
// change them meanwhile, also those that this one only reads: that prevents write skew.
//
// The transaction reads the version that was locked. If it has read nothing without a lock yet, that is the newest one,
// and its read timestamp moves up to it. After such a read the call is [ErrConflict] if another transaction has
// committed or rolled back a write or a lock of the key since the read timestamp, whatever the value is now, and Update
// runs the transaction again. With [ReturnValues] a key that the transaction has not written is no conflict: its newest
// version is locked and returned, which says nothing of other keys. Keys that the transaction holds already are not
// checked again. A call that fails changes nothing that the transaction reads, and releases what it has locked within
// some milliseconds. If that was the transaction's first lock, a commit locks the key again, so that
// [Client.AbortTxn] stays true; it is ErrConflict if another transaction holds the key for three seconds then.
//
// Calls of one client that wait for the same keys queue in the client, and ask the store in the order in which they
// came. Each resource group has its own queues, and so have transactions that hold other locks. A call waits at the
// store instead, where the transaction that began first goes first, if
//   - it may wait for less than a second;
//   - the transaction has read before, unless the call returns values and its keys are not written;
//   - the transaction has other locks, and the call is [Shared], is part of a [Txn.Statement], or
//     finds that its queue has not moved for 100 ms.
//
// Each of those calls, and each queue, sends a request whenever a key is released. Lock a key that hundreds of
// transactions want with a call of its own, and before the others.
//
// In a transaction without [Pessimistic] the call sends nothing and does not wait. The
// commit is then [ErrConflict] if another commit has written or locked one of the keys since the transaction began.
func (t *Txn) Lock(ctx context.Context, keys [][]byte, opts ...LockOption) (_ Locked, err error) {
	const op = "lock"
	defer t.snapshot.client.observe(&ctx, &err, op, len(keys), t.snapshot.options.cost).end(&err)
	return t.lock(ctx, op, keys, opts, false)
}

// GetForUpdate locks a key and returns its newest value, [ErrNotFound] if it is absent, or what the transaction itself
// has written there. It protects this key only: what the transaction has read of others may be older. See [Txn.Lock].
func (t *Txn) GetForUpdate(ctx context.Context, key []byte, opts ...LockOption) (_ []byte, err error) {
	const op = "get for update"
	defer t.snapshot.client.observe(&ctx, &err, op, 1, t.snapshot.options.cost).end(&err)
	locked, err := t.lock(ctx, op, [][]byte{key}, opts, true)
	if err != nil {
		return nil, err
	}
	return locked.Pairs.Get(key)
}

// BatchGetForUpdate locks keys and returns the newest values of those that exist, or what
// the transaction itself has written there. Absent keys are locked, too. See [Txn.Lock].
func (t *Txn) BatchGetForUpdate(ctx context.Context, keys [][]byte, opts ...LockOption) (_ Pairs, err error) {
	const op = "batch get for update"
	defer t.snapshot.client.observe(&ctx, &err, op, len(keys), t.snapshot.options.cost).end(&err)
	locked, err := t.lock(ctx, op, keys, opts, true)
	return locked.Pairs, err
}

// lock checks a call and locks its keys. With forUpdate it returns values, with the transaction's own writes on top.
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
		if len(k) > c.settings.writtenKey {
			return Locked{}, tooLarge(op, "key", len(k), c.settings.writtenKey)
		}
	}
	if e := t.gate.write(); e != entered {
		return Locked{}, t.refuse(op, e)
	}
	defer t.leaveLocking(ctx)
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

// leaveLocking leaves the gate. A client that was closed meanwhile ends the transaction.
func (t *Txn) leaveLocking(ctx context.Context) {
	if t.gate.leaveWrite(); t.snapshot.client.closed.Load() {
		t.releaseIdle(ctx)
	}
}

// withOwnWrites returns the pairs of locked keys as the transaction sees them.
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

// lockOptimistic notes keys that the commit is to find unchanged.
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
			t.commitChecks().guard(k)
		}
	}
	return locked, nil
}

// lockPessimistic locks keys on the stores, as [pessimistic.Session.Lock] decides.
func (t *Txn) lockPessimistic(ctx context.Context, op string, keys [][]byte, s *lockSettings) (Locked, error) {
	c := t.snapshot.client
	if len(keys) > 0 {
		if err := cmp.Or(t.checkLostLocks(ctx, op), t.doomed(op)); err != nil {
			return Locked{}, err
		}
	}
	if err := c.hold(op); err != nil {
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

// lockCall performs the actions of one call of a [pessimistic.Session]. Its caller has entered the gate.
type lockCall struct {
	txn *Txn
	ctx context.Context
	op  string
	// deadline is that of the call, waitUntil that of waits for other transactions; 0 does not wait.
	deadline, waitUntil ports.Instant
	// features are those that the stores need.
	features ports.Features
	// sent is an instant before the request that has locked the primary.
	sent ports.Instant
	// err is the first failure of an action.
	err error
	// outcome and mode are those of a commit. undecided is when its machine began, if that has ended with a contention.
	outcome   *txn.Outcome
	mode      CommitMode
	undecided ports.Instant
}

func (t *Txn) newLockCall(ctx context.Context, op string, deadline ports.Instant, s *lockSettings) lockCall {
	call := lockCall{
		txn: t, ctx: ctx, op: op, deadline: deadline, waitUntil: deadline, features: ports.FeaturePessimisticLocks,
		sent: t.began,
	}
	switch {
	case s.noWait:
		call.waitUntil = 0
	case s.bounded:
		call.waitUntil = min(deadline, t.snapshot.client.driver.Now().Add(s.wait))
	}
	if s.Shared {
		call.features |= ports.FeatureSharedLocks
	}
	return call
}

// run begins a call of the session, and performs its actions until it is done.
func (c *lockCall) run(begin func(*pessimistic.Session) pessimistic.Action) pessimistic.Action {
	t := c.txn
	a := query(t.locks, begin)
	for a.Kind != pessimistic.Done {
		r, err := c.perform(&a)
		r.Failed, c.err = err != nil, cmp.Or(c.err, err)
		a = query(t.locks, func(s *pessimistic.Session) pessimistic.Action { return s.Next(&r) })
	}
	if ts := query(t.locks, (*pessimistic.Session).ReadTS); ts != t.snapshot.ts {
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
		r.Cleanup = t.release(c.ctx, a.Keys, a.TS, releaseTime)
	case pessimistic.AwaitCleanup:
		r.Cleanup, err = t.awaitCleanup(c.ctx, c.op, a.Cleanup, c.deadline)
	case pessimistic.StartHeartbeat:
		t.startHeartbeat(c.ctx, a.Keys[0], a.TS, c.sent)
	case pessimistic.StopHeartbeat:
		if t.stopHeartbeat(); c.outcome == nil {
			t.locks.leaveHold() // the primary was given up
		}
	case pessimistic.Commit, pessimistic.Rollback:
		return c.commit(a)
	case pessimistic.Done:
	}
	return r, err
}

// acquire waits in the client's queue for the keys, and runs the machine that locks them.
func (c *lockCall) acquire(p *txn.AcquireParams) (pessimistic.Result, error) {
	t, client := c.txn, c.txn.snapshot.client
	if err := client.supports(c.ctx, c.op, c.features); err != nil {
		return pessimistic.Result{}, err
	}
	p.Began, p.Attributes, p.Force = t.began, t.snapshot.options.attributes, p.Force && client.forces(c.ctx)
	p.Patience, p.Leaves, p.Deadline = c.waitUntil, c.deadline, client.beyond(c.ctx, c.deadline)
	c.sent = client.driver.Now()
	place := client.enterQueue(c.ctx, p, t.statement.Load() != nil)
	if place != nil {
		defer client.leaveQueue(place)
	}
	o := poolsOf(client).locks.Op()
	o.Endable() // no lock serves a closed client
	o.Machine.Init(*p)
	o.Machine.place, o.Machine.cleanup = place, nil
	run := o.Run(c.ctx)
	r, failure := pessimistic.AcquireResult(&o.Machine.Acquire), *o.Machine.Failure()
	switch {
	case run != nil:
		r.Cleanup = pessimistic.Cleanup{Locked: true, Orphans: true}
	case !o.Machine.Done():
		r.Cleanup.ID, o.Machine.cleanup = t.locks.newCleanup()
	}
	o.Release()
	switch {
	case run == nil && !failure.Failed():
		t.recordLocks(p, r.Found, r.TS)
		return r, nil
	case client.closed.Load():
		return r, refused(c.op, ErrClosed, "", "")
	}
	return r, t.lockError(c.ctx, c.op, run, &failure)
}

// errorOf returns the error of a call that has ended, nil if it has succeeded. In a statement it keeps the error that
// ends the run.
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
		e.StartTS = t.start
		return e
	case pessimistic.KeyExists:
		return lockedValue(c.op, end.Key)
	case pessimistic.Misuse:
		return misuse(c.op, end.Argument, end.Text)
	case pessimistic.Ended:
		return refused(c.op, ErrFinished, "", "")
	}
	return nil
}

// lockError returns the error of a call that has locked nothing, and notes whether Update runs the transaction again.
func (t *Txn) lockError(ctx context.Context, op string, run error, f *sm.Failure) error {
	e := failed(ctx, op, NotApplied, run, f)
	e.StartTS = t.start
	if run == nil && txn.Retryable(f) {
		t.again = &rerun{err: e, outcome: txn.Outcome{Kind: txn.Aborted, Failure: *f}}
	}
	return e
}

// writeConflict describes a key that has a newer version than the transaction reads.
func (t *Txn) writeConflict(key []byte) *sm.Failure {
	return &sm.Failure{Code: sm.FailConflict, KeyError: &ports.KeyError{
		Kind: ports.KeyWriteConflict, Key: bytes.Clone(key), Primary: bytes.Clone(t.locks.primary()), StartTS: t.start,
		Reason: ports.ConflictPessimisticRetry,
	}}
}

// lockedValue is the error of an insertion whose key the transaction has locked with a value.
func lockedValue(op string, key []byte) error {
	e := refused(op, ErrKeyExists, "", "locked by this transaction")
	e.Key = bytes.Clone(key)
	return e
}
