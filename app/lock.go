package app

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// Pessimistic lets a transaction lock keys on the stores as soon as [Txn.Lock] or
// [Txn.GetForUpdate] asks for it, and wait until other transactions have released them. It
// suits keys that many transactions change at the same time: they take turns instead of
// meeting conflicts. Lock keys in the same order everywhere, to avoid deadlocks. A key that
// is written without a lock is checked, or locked, when the transaction commits, and may then
// meet conflicts again and again.
//
// The locks are kept alive until the transaction ends. A transaction that was begun without
// [Client.Update] and is never ended keeps its locks for an hour. After a minute the client's
// log names the line that has locked the first key: see [WithLogger].
//
// Before version 6.3 of TiKV a call that locks keys is [ErrUnsupported].
func Pessimistic() TxnOption { return pessimistic{} }

type pessimistic struct{}

func (pessimistic) applyTxn(t *Txn) { t.locks.pessimistic = true }

// LockOption says how keys are locked.
type LockOption interface{ applyLock(*lockSettings) }

type lockSettings struct {
	noWait, bounded   bool
	wait              time.Duration
	values, existence bool
	// onlyIfExists: absent keys are not locked.
	onlyIfExists bool
	// shared: others can lock the keys, too.
	shared bool
}

// NoWait fails with [ErrLocked] at once when another transaction holds one of the keys.
// The default is to wait until the context ends.
func NoWait() LockOption { return noWait{} }

type noWait struct{}

func (noWait) applyLock(s *lockSettings) { s.noWait = true }

// WaitUpTo fails with [ErrLockTimeout] when another transaction has held one of the keys
// for so long; d must be positive.
func WaitUpTo(d time.Duration) LockOption { return waitUpTo(d) }

type waitUpTo time.Duration

func (o waitUpTo) applyLock(s *lockSettings) { s.bounded, s.wait = true, time.Duration(o) }

// ReturnValues returns the keys that exist with their newest values.
func ReturnValues() LockOption { return returnValues{} }

type returnValues struct{}

func (returnValues) applyLock(s *lockSettings) { s.values = true }

// CheckExistence returns the keys that exist, without values. A changed key is a conflict as without the option.
func CheckExistence() LockOption { return checkExistence{} }

type checkExistence struct{}

func (checkExistence) applyLock(s *lockSettings) { s.existence = true }

// OnlyIfExists leaves absent keys unlocked, so that others can create them, and returns the keys that exist with their
// newest values, as [ReturnValues] does. To find a key absent counts as a read: if another transaction creates it,
// this one cannot overwrite it unseen. A transaction without locks asks for the keys one by one until it has locked
// one, which stays locked when the call fails later.
func OnlyIfExists() LockOption { return onlyIfExists{} }

type onlyIfExists struct{}

func (onlyIfExists) applyLock(s *lockSettings) { s.values, s.onlyIfExists = true, true }

// Locked is what a call of [Txn.Lock] has seen.
type Locked struct {
	// TS is the timestamp of the versions that were locked.
	TS ports.Timestamp
	// Pairs are the keys that exist, with [ReturnValues] or [CheckExistence]; nil otherwise.
	// What the transaction has written itself is not among them.
	Pairs Pairs
}

// Lock locks keys until the transaction ends, and waits for other transactions that hold
// them. No other transaction can change them meanwhile, also those that this one only
// reads: that prevents write skew.
//
// The transaction reads the version that was locked. When a key has been changed since the
// transaction began, that depends. If the transaction has read nothing yet, the newest
// version is locked, and all reads move to that moment. Later the newest version is locked
// and returned with [ReturnValues], unless the transaction has written the key itself.
// Otherwise the call is [ErrConflict], and Update runs the transaction again. After an error
// the call releases what it has locked, within some milliseconds.
//
// Calls of one client that wait for the same key queue in the client, and ask the store in the
// order in which they came. Transactions that have other locks have a queue of their own. A call
// waits at the store instead, in the order that the store chooses, if
//   - it has several keys, or may wait for less than a second;
//   - the transaction has read before, unless the call returns values and its key is not written;
//   - the transaction has other locks, and the call is [Shared], is part of a [Txn.Statement], or
//     finds that its queue has not moved for 100 ms.
//
// Each of those calls sends a request whenever the key is released. Lock a key that hundreds
// of transactions want with a call of its own, and before the others.
//
// In a transaction without [Pessimistic] the call sends nothing and does not wait. The
// commit is then [ErrConflict] if one of the keys was written since the transaction began.
func (t *Txn) Lock(ctx context.Context, keys [][]byte, opts ...LockOption) (_ Locked, err error) {
	const op = "lock"
	defer t.snapshot.client.observe(&ctx, &err, op, len(keys), t.snapshot.options.cost).end(&err)
	return t.lock(ctx, op, keys, opts, false)
}

// GetForUpdate locks a key and returns its newest value, [ErrNotFound] if it is absent, or
// what the transaction itself has written there. See [Txn.Lock].
func (t *Txn) GetForUpdate(ctx context.Context, key []byte, opts ...LockOption) (_ []byte, err error) {
	const op = "get for update"
	defer t.snapshot.client.observe(&ctx, &err, op, 1, t.snapshot.options.cost).end(&err)
	pairs, err := t.getForUpdate(ctx, op, [][]byte{key}, opts)
	if err != nil {
		return nil, err
	}
	return pairs.Get(key)
}

// BatchGetForUpdate locks keys and returns the newest values of those that exist, or what
// the transaction itself has written there. Absent keys are locked, too. See [Txn.Lock].
func (t *Txn) BatchGetForUpdate(ctx context.Context, keys [][]byte, opts ...LockOption) (_ Pairs, err error) {
	const op = "batch get for update"
	defer t.snapshot.client.observe(&ctx, &err, op, len(keys), t.snapshot.options.cost).end(&err)
	return t.getForUpdate(ctx, op, keys, opts)
}

func (t *Txn) getForUpdate(ctx context.Context, op string, keys [][]byte, opts []LockOption) (Pairs, error) {
	locked, err := t.lock(ctx, op, keys, append(slices.Clip(opts), ReturnValues()), true)
	return locked.Pairs, err
}

// withOwnWrites returns the pairs of locked keys as the transaction sees them. The caller has entered the gate.
func (t *Txn) withOwnWrites(op string, keys [][]byte, locked Pairs) (Pairs, error) {
	if t.buffer.Len() == 0 {
		return locked, nil
	}
	sorted, err := t.snapshot.client.sortKeys(op, keys)
	if err != nil {
		return nil, err
	}
	var pairs Pairs
	for _, k := range sorted {
		value, state := t.buffer.Get(k)
		switch state {
		case buffer.Present:
			pairs = append(pairs, KV{Key: k, Value: bytes.Clone(value)})
		case buffer.Absent:
			if value, err := locked.Get(k); err == nil {
				pairs = append(pairs, KV{Key: k, Value: value})
			}
		case buffer.Deleted:
		}
	}
	return pairs, nil
}

// apply reads the options of a call.
func (s *lockSettings) apply(op string, opts []LockOption) error {
	for _, o := range opts {
		if o != nil {
			o.applyLock(s)
		}
	}
	switch {
	case s.bounded && s.wait <= 0:
		return misuse(op, "wait", "not positive; NoWait does not wait")
	case s.bounded && s.noWait:
		return misuse(op, "wait", "both NoWait and WaitUpTo")
	case s.shared && s.onlyIfExists:
		return misuse(op, "option", "both Shared and OnlyIfExists; shared locks are taken on absent keys, too")
	}
	return nil
}

// lock locks keys. With own, the pairs show what the transaction has written itself.
func (t *Txn) lock(ctx context.Context, op string, keys [][]byte, opts []LockOption, own bool) (Locked, error) {
	c := t.snapshot.client
	if err := c.ready(ctx, op, txnKeys); err != nil {
		return Locked{}, err
	}
	var s lockSettings
	if err := s.apply(op, opts); err != nil {
		return Locked{}, err
	}
	if err := t.unpipelined(op, "Lock"); err != nil {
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
	defer func() {
		if t.gate.leaveWrite(); c.closed.Load() {
			t.releaseIdle(ctx)
		}
	}()
	locked, err := t.lockSorted(ctx, op, sorted, &s)
	if own && err == nil {
		locked.Pairs, err = t.withOwnWrites(op, keys, locked.Pairs)
	}
	return locked, err
}

// lockSorted locks distinct keys. The caller has entered the gate.
func (t *Txn) lockSorted(ctx context.Context, op string, sorted [][]byte, s *lockSettings) (Locked, error) {
	t.locks.open()
	if err := t.checkShared(op, sorted, s); err != nil {
		return Locked{}, err
	}
	if len(sorted) == 0 {
		return Locked{TS: t.snapshot.ts}, nil
	}
	if !t.locks.pessimistic {
		return t.guard(ctx, op, sorted, s)
	}
	deadline := t.snapshot.client.deadline(ctx)
	if err := t.verifyLocks(ctx, op); err != nil {
		return Locked{}, err
	}
	if s.shared {
		if err := t.prepareShared(ctx, op, s, deadline); err != nil {
			return Locked{}, err
		}
	}
	return t.acquire(ctx, op, sorted, s, deadline)
}

// guard notes keys that an optimistic transaction is to find unchanged when it commits.
func (t *Txn) guard(ctx context.Context, op string, keys [][]byte, s *lockSettings) (Locked, error) {
	locked := Locked{TS: t.snapshot.ts}
	if s.values || s.existence {
		t.reads.Store(true)
		pairs, err := t.snapshot.batchGet(ctx, op, slices.Clone(keys))
		if err != nil {
			return Locked{}, err
		}
		if locked.Pairs = pairs; !s.values {
			for i := range locked.Pairs {
				locked.Pairs[i].Value = nil
			}
		}
	}
	for _, k := range keys {
		if _, err := locked.Pairs.Get(k); err == nil || !s.onlyIfExists {
			t.locks.held.Delete(k)
		}
	}
	return locked, nil
}

// acquire locks keys on the stores.
func (t *Txn) acquire(
	ctx context.Context, op string, keys [][]byte, s *lockSettings, deadline ports.Instant,
) (Locked, error) {
	l, c := &t.locks, t.snapshot.client
	if err := c.supports(ctx, op, ports.FeaturePessimisticLocks); err != nil {
		return Locked{}, err
	}
	if s.onlyIfExists && l.primary == nil && len(keys) > 1 {
		return t.acquireSingly(ctx, op, keys, s, deadline)
	}
	if f := l.lost.Load(); f != nil {
		return Locked{}, t.unlocked(ctx, op, l.forUpdate, nil, f)
	}
	if err := t.acquireForced(ctx, op, keys, s, deadline); err != nil {
		return Locked{}, err
	}
	if err := c.hold(op); err != nil {
		return Locked{}, err
	}
	defer c.driver.Leave()
	if t.statement.Load() != nil {
		return t.acquireFair(ctx, op, keys, s, deadline)
	}
	if err := t.useSpare(ctx, op, keys, s, deadline); err != nil {
		return Locked{}, err
	}
	if err := t.learn(ctx, op, keys, s); err != nil {
		return Locked{}, err
	}
	if err := t.checkInserted(op, keys, func(i int) bool { return l.hasValue(keys[i]) }); err != nil {
		return Locked{}, err
	}
	p := t.acquireParams(keys, s, deadline)
	p.Deadline = c.beyond(ctx, deadline)
	if len(p.Keys) == 0 {
		return Locked{TS: l.forUpdate, Pairs: l.pairs(keys, s)}, nil
	}
	at, err := t.obtain(ctx, op, &p)
	if err != nil {
		return Locked{}, err
	}
	// One of several keys may have been found absent before the timestamp of the last lock.
	read := t.reads.Load()
	if missed := t.noteMissing(&p); !read && (!missed || len(p.Keys) == 1) {
		t.readAt(max(t.snapshot.ts, at))
	}
	return Locked{TS: at, Pairs: l.pairs(keys, s)}, nil
}

// noteMissing counts the keys that [OnlyIfExists] has left unlocked as read, and reports whether there is one.
func (t *Txn) noteMissing(p *txn.AcquireParams) (missed bool) {
	for _, k := range p.Keys {
		if p.OnlyIfExists && !t.locks.has(k) {
			if t.locks.missing == nil {
				t.locks.missing = map[string]bool{}
			}
			t.locks.missing[string(k)], missed = true, true
			t.readsKeys(k)
		}
	}
	return missed
}

// obtain waits for keys that are not locked yet, and returns the timestamp of the locks.
func (t *Txn) obtain(ctx context.Context, op string, p *txn.AcquireParams) (ports.Timestamp, error) {
	l, c := &t.locks, t.snapshot.client
	begin := c.driver.Now()
	if err := t.settle(ctx, op, p); err != nil {
		return 0, err
	}
	statement := t.statement.Load() != nil
	if l.turn = c.enterTurn(ctx, p, statement); l.turn != nil {
		defer c.leaveTurn(l.turn)
	}
	request := t.request
	if statement {
		request = t.requestFair
	}
	found, at, err := request(ctx, op, p)
	switch {
	case err != nil && c.closed.Load():
		return 0, refused(op, ErrClosed, "", "")
	case err != nil:
		return 0, err
	}
	var keeper drive.Kept
	p.First = p.First && (!p.OnlyIfExists || found[0].Exists)
	if p.First {
		keeper = t.keepAlive(ctx, begin, p.Primary)
		c.watch(t)
		c.holders.add(t)
	}
	if !l.take(p, found, at, keeper) {
		keeper.End()
		if p.First {
			c.holders.take(t)
		}
		t.release(ctx, p.Keys, at)
		return 0, refused(op, ErrFinished, "", "")
	}
	t.recordLocks(p, found, at)
	return at, nil
}

// acquireSingly locks the keys that exist one by one until the transaction has a primary, and then the others.
func (t *Txn) acquireSingly(
	ctx context.Context, op string, keys [][]byte, s *lockSettings, deadline ports.Instant,
) (Locked, error) {
	var all Locked
	for len(keys) > 0 {
		n := 1
		if t.locks.primary != nil {
			n = len(keys)
		}
		locked, err := t.acquire(ctx, op, keys[:n], s, deadline)
		if err != nil {
			return Locked{}, err
		}
		all, keys = Locked{TS: locked.TS, Pairs: append(all.Pairs, locked.Pairs...)}, keys[n:]
	}
	return all, nil
}

// request locks keys as p says, and returns what was found there and the timestamp of the locks. Without Move it locks
// the versions that the transaction reads. A key that seems to have a newer one is locked all the same if its value is
// the one that was read: commits that only lock a key leave versions behind, too.
func (t *Txn) request(ctx context.Context, op string, p *txn.AcquireParams) ([]txn.Held, ports.Timestamp, error) {
	l, unmoved := &t.locks, !p.Move
	if unmoved && l.disputed < p.ForUpdateTS {
		found, at, failure, run := t.run(ctx, op, p)
		if run == nil && !failure.Failed() {
			return found, at, nil
		}
		if run != nil || !newerVersion(&failure) {
			return nil, 0, t.unlocked(ctx, op, at, run, &failure)
		}
		l.disputed = max(l.disputed, at)
	}
	if l.disputed >= p.ForUpdateTS || unmoved {
		// The release of a failed call is perhaps under way, and would take a lock of the same timestamp with it.
		p.ForUpdateTS, p.Move, p.Values = 0, true, p.Values || unmoved
		if unmoved {
			p.Absent = nil // a key that was inserted by others since is a conflict
		}
	}
	found, at, failure, run := t.run(ctx, op, p)
	if run != nil || failure.Failed() {
		return nil, 0, t.unlocked(ctx, op, at, run, &failure)
	}
	if unmoved {
		if err := t.unchanged(ctx, op, p, found, at); err != nil {
			return nil, 0, err
		}
	}
	return found, at, nil
}

// run runs the machine that locks keys.
func (t *Txn) run(
	ctx context.Context, op string, p *txn.AcquireParams,
) ([]txn.Held, ports.Timestamp, sm.Failure, error) {
	o := poolsOf(t.snapshot.client).locks.Op()
	o.Endable() // no lock serves a closed client
	asked := *p
	asked.Values = p.Values && !p.Shared
	o.Machine.Init(asked)
	o.Machine.turn = t.locks.turn
	fair := t.statement.Load() != nil
	if fair {
		o.Machine.settled = &drive.Nap{}
	}
	run := o.Run(ctx)
	failure, at, found := *o.Machine.Failure(), o.Machine.ForUpdateTS(), o.Machine.Found()
	t.locks.met = o.Machine.Ended()
	if run != nil || o.Machine.Unanswered() {
		t.locks.late.Store(true)
	}
	if p.First {
		t.locks.primaryTS = o.Machine.FirstTS()
	}
	if fair && !o.Machine.Done() {
		t.locks.unsettled(p.Keys, at, o.Machine.settled)
	}
	o.Release()
	if p.Shared && p.Values && run == nil && !failure.Failed() {
		found, run = t.sharedVersions(ctx, op, p.Keys, at)
	}
	return found, at, failure, run
}

// newerVersion reports whether keys were not locked because one has a newer version than allowed.
func newerVersion(f *sm.Failure) bool {
	return f.Code == sm.FailConflict && f.KeyError != nil && f.KeyError.Reason == ports.ConflictPessimisticRetry
}

// learn reads the versions of keys that were locked without them: those that the transaction sees. They cannot have
// changed since, unless a store has lost a lock; the commit is refused then.
func (t *Txn) learn(ctx context.Context, op string, keys [][]byte, s *lockSettings) error {
	l := &t.locks
	if !s.values && !s.existence || l.held.Len() == 0 {
		return nil
	}
	var unknown [][]byte
	for _, k := range keys {
		if l.has(k) && !l.hasVersion(k) {
			unknown = append(unknown, k)
		}
	}
	pairs, err := t.snapshot.batchGet(ctx, op, slices.Clone(unknown))
	if err != nil {
		return err
	}
	for _, k := range unknown {
		l.learned(k, pairs)
	}
	return nil
}

// acquireParams returns what is asked of the stores for a call.
func (t *Txn) acquireParams(keys [][]byte, s *lockSettings, deadline ports.Instant) txn.AcquireParams {
	l, read, versions := &t.locks, t.reads.Load(), s.values || s.existence
	p := txn.AcquireParams{
		StartTS: t.start, Began: t.began, Primary: l.primary, First: l.primary == nil, ForUpdateTS: t.snapshot.ts,
		Ended: l.met, Values: versions, OnlyIfExists: s.onlyIfExists, Shared: s.shared,
		Patience: deadline, Leaves: deadline,
		Attributes: t.snapshot.options.attributes,
	}
	written := false
	for _, k := range keys {
		if l.has(k) {
			continue
		}
		if _, state := t.buffer.Get(k); state != buffer.Absent {
			written = true
			if t.mustBeAbsent(k) {
				p.Absent = append(p.Absent, make([]bool, len(p.Keys)+1-len(p.Absent))...)
				p.Absent[len(p.Keys)] = true
			}
		}
		p.Keys = append(p.Keys, k)
	}
	// What the transaction has written may rest on the version that it has read.
	newest := s.values && !written
	p.Move = newest || !read
	if p.First && len(p.Keys) > 0 {
		p.Primary = p.Keys[0]
	}
	if read && newest {
		p.ForUpdateTS = 0 // the newest versions, whatever was read before
	}
	switch {
	case s.noWait:
		p.Patience = 0
	case s.bounded:
		p.Patience = min(deadline, t.snapshot.client.driver.Now().Add(s.wait))
	}
	return p
}

// keepAlive renews the locks of a transaction, which were taken at an instant, until it ends.
func (t *Txn) keepAlive(ctx context.Context, locked ports.Instant, primary []byte) drive.Kept {
	o := poolsOf(t.snapshot.client).keepers.Op()
	o.Machine.hold, o.Machine.due, o.Machine.locks = t.hold, t.began.Add(holdAge), &t.locks
	if t.holds {
		o.Machine.due = ports.Never // it has begun
	}
	o.Machine.Init(txn.KeepAliveParams{
		StartTS: t.start, Began: t.began, Locked: locked, Primary: primary, ForUpdateTS: t.locks.primaryTS,
		Attributes: t.snapshot.options.attributes,
	})
	if err := o.Run(context.WithoutCancel(ctx)); err != nil {
		o.Release() // the client is being closed: the locks expire
		return drive.Kept{}
	}
	return o.Keep()
}
