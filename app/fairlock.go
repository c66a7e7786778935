package app

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// acquireFair locks keys for a statement. The newest version is locked. If it is newer than what the run has read, the
// statement has to run again.
func (t *Txn) acquireFair(
	ctx context.Context, op string, keys [][]byte, s *lockSettings, deadline ports.Instant,
) (Locked, error) {
	l, c, st := &t.locks, t.snapshot.client, t.statement.Load()
	if st.failure != nil {
		return Locked{}, st.failure
	}
	if err := t.useSpare(ctx, op, keys, s, deadline); err != nil {
		st.failure, st.repeat = err, false
		return Locked{}, err
	}
	st.recall(keys)
	if err := t.learn(ctx, op, keys, s); err != nil {
		return Locked{}, err
	}
	moment := t.snapshot.ts
	p := t.acquireParams(keys, s, deadline)
	p.Deadline = c.beyond(ctx, deadline)
	p.ForUpdateTS, p.Move, p.Force = moment, true, len(p.Keys) == 1 && c.forces(ctx)
	// The transaction will read an older moment again, and a store that forces a lock on a newer version does not check
	// that there is no value.
	p.Values, p.Absent = p.Values || st.read || p.Absent != nil, nil
	at := moment
	if len(p.Keys) > 0 {
		var err error
		if at, err = t.obtain(ctx, op, &p); err != nil {
			return Locked{}, err
		}
	}
	for _, k := range p.Keys {
		if l.has(k) {
			st.taken[string(k)] = unused
		}
	}
	if err := st.use(ctx, op, keys, s); err != nil {
		return Locked{}, err
	}
	t.noteMissing(&p)
	switch {
	case at <= moment:
	case t.reads.Load():
		st.failure, st.repeat = t.changed(ctx, op, p.Keys[0]), true
		return Locked{}, st.failure
	default:
		now, err := c.timestamp(ctx, op, deadline) // no store may read at a timestamp that PD has not reached
		if err != nil {
			st.failure, st.repeat = err, false
			return Locked{}, err
		}
		t.readAt(now)
	}
	if err := t.checkInserted(op, keys, func(i int) bool { return l.hasValue(keys[i]) }); err != nil {
		return Locked{}, err
	}
	return Locked{TS: at, Pairs: l.pairs(keys, s)}, nil
}

// requestFair locks keys at the moment that the statement reads, or later. Unlike [Txn.request] it needs no later
// timestamp after a call that has failed: settle keeps the two apart. A forced lock of a failed call may stay, or come
// late, with a newer version than the client has heard of. From then on all requests for the key are those of a lock
// that was forced.
func (t *Txn) requestFair(
	ctx context.Context, op string, p *txn.AcquireParams,
) ([]txn.Held, ports.Timestamp, error) {
	found, at, failure, run := t.run(ctx, op, p)
	if run != nil || failure.Failed() {
		if p.Force {
			t.locks.expect(p, p.Keys[0], 0)
		}
		return nil, 0, t.unlocked(ctx, op, at, run, &failure)
	}
	return found, at, nil
}

// changed returns the error of a call that has met a newer version.
func (t *Txn) changed(ctx context.Context, op string, key []byte) *Error {
	e := failed(ctx, op, NotApplied, nil, changedSince(t.start, key, t.locks.primary))
	e.StartTS = t.start
	return e
}

// changedSince describes a newer version as the conflict that it is.
func changedSince(start ports.Timestamp, key, primary []byte) *sm.Failure {
	return &sm.Failure{Code: sm.FailConflict, KeyError: &ports.KeyError{
		Kind: ports.KeyWriteConflict, Key: bytes.Clone(key), Primary: bytes.Clone(primary), StartTS: start,
		Reason: ports.ConflictPessimisticRetry,
	}}
}

// use notes that the present run needs locks. What the program knows of their keys may be from before the statement,
// unless it is told their values here. If one has another value since, the whole transaction has met a conflict.
func (s *statement) use(ctx context.Context, op string, keys [][]byte, how *lockSettings) error {
	t := s.txn
	var unsure [][]byte
	for _, k := range keys {
		now, own := s.taken[string(k)]
		if !own || now == known {
			continue
		}
		s.taken[string(k)] = used
		switch _, state := t.buffer.Get(k); {
		case how.values && state == buffer.Absent:
			s.taken[string(k)] = known
		case s.read:
			unsure = append(unsure, k)
		}
	}
	if len(unsure) == 0 {
		return nil
	}
	locked := make([]txn.Held, len(unsure))
	for i, k := range unsure {
		value, state := t.locks.seen.Get(k)
		locked[i] = txn.Held{Value: value, Exists: state == buffer.Present}
	}
	changed, err := t.changedKey(ctx, op, unsure, locked)
	if err == nil && changed != nil {
		err = t.unlocked(ctx, op, 0, nil, changedSince(t.start, changed, t.locks.primary))
	}
	if err != nil {
		s.failure, s.repeat = err, false
		return err
	}
	for _, k := range unsure {
		s.taken[string(k)] = known
	}
	return nil
}

// useSpare prepares the use of a primary that was locked for the other locks alone, if it is among the keys: what the
// program knows of it may be from before the lock.
func (t *Txn) useSpare(ctx context.Context, op string, keys [][]byte, how *lockSettings, deadline ports.Instant) error {
	l, st := &t.locks, t.statement.Load()
	if !l.spare || !slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, l.primary) }) {
		return nil
	}
	key := [][]byte{l.primary}
	now, err := t.snapshot.client.timestamp(ctx, op, deadline)
	if err != nil {
		return err
	}
	newest, err := t.at(now).batchGet(ctx, op, slices.Clone(key))
	if err != nil {
		return err
	}
	_, state := t.buffer.Get(l.primary)
	told := how.values && state == buffer.Absent
	if read := t.reads.Load() || st != nil && st.read; read && !told {
		value, err := newest.Get(l.primary)
		changed, err := t.changedKey(ctx, op, key, []txn.Held{{Value: value, Exists: err == nil}})
		if err == nil && changed != nil {
			err = t.unlocked(ctx, op, 0, nil, changedSince(t.start, changed, l.primary))
		}
		if err != nil {
			return err
		}
	}
	l.spare = false
	l.learned(l.primary, newest)
	if st != nil {
		st.taken[string(l.primary)] = known // it is spare again if the last run does not use it
	}
	return nil
}

// drop takes the locks out that are to be released: all of the statement, or, after a good one, those that its last run
// has not used. It returns them in order, with the greatest timestamp of a lock.
func (s *statement) drop(good bool) ([][]byte, ports.Timestamp) {
	l := &s.txn.locks
	l.mu.Lock()
	defer l.mu.Unlock()
	var keys, stay [][]byte
	for _, k := range slices.Sorted(maps.Keys(s.taken)) {
		if good && s.taken[k] != unused {
			stay = append(stay, []byte(k))
		} else {
			keys = append(keys, []byte(k))
		}
	}
	spare := slices.IndexFunc(keys, func(k []byte) bool { return bytes.Equal(k, l.primary) })
	if l.held.Len() == len(keys) && !l.named {
		spare = -1 // no other lock refers to it, nor does the program ask for it later
	}
	if l.ended || len(keys) == 0 {
		return nil, 0 // the code that has ended the transaction releases all of its locks
	}
	l.goBack(s, stay)
	if spare >= 0 {
		keys = slices.Delete(keys, spare, spare+1)
		l.held.Delete(l.primary)
		l.spare = true
	}
	if l.held.Len() == 0 {
		l.keeper.End()
		l.primary, l.keeper = nil, drive.Kept{}
		s.txn.snapshot.client.holders.take(s.txn)
	}
	if len(keys) > 0 {
		l.disputed = max(l.disputed, l.forUpdate)
	}
	return keys, l.forUpdate
}

// recall lets the transaction see versions that earlier runs have locked.
func (s *statement) recall(keys [][]byte) {
	l := &s.txn.locks
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range keys {
		if s.taken[string(k)] == unused {
			copyVersion(&l.seen, &s.recalled, k)
		}
	}
}

// goBack leaves of the locks that a statement has taken only some.
func (l *lockTable) goBack(s *statement, stay [][]byte) {
	var seen buffer.Buffer
	for _, k := range stay {
		copyVersion(&seen, &l.seen, k)
	}
	l.held.RollbackTo(s.held)
	l.seen.RollbackTo(s.seen)
	for _, k := range stay {
		l.held.Delete(k)
		copyVersion(&l.seen, &seen, k)
	}
}

// copyVersion copies what a buffer has of a key, if anything.
func copyVersion(to, from *buffer.Buffer, key []byte) {
	switch value, state := from.Get(key); state {
	case buffer.Present:
		to.Put(key, value)
	case buffer.Deleted:
		to.Delete(key)
	case buffer.Absent:
	}
}

// expect notes the timestamp of a lock that was forced, now or earlier.
func (l *lockTable) expect(p *txn.AcquireParams, key []byte, at ports.Timestamp) {
	if _, again := l.expected[string(key)]; !again && !p.Force {
		return
	}
	if l.expected == nil {
		l.expected = map[string]ports.Timestamp{}
	}
	l.expected[string(key)] = at
}

// unsettled notes keys that a failed call of a statement may have locked. The commit may meet such a lock.
func (l *lockTable) unsettled(keys [][]byte, at ports.Timestamp, settled *drive.Nap) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forUpdate = max(l.forUpdate, at)
	if l.pending == nil {
		l.pending = map[string]*drive.Nap{}
	}
	for _, k := range keys {
		l.pending[string(k)] = settled
	}
}

// forcer is the machine that locks keys. It reports the answers to its requests to the queue for the key, and tells
// when nothing is left of a call that has failed.
type forcer struct {
	txn.Acquire
	turn    *turn
	settled *drive.Nap
}

// Step implements [sm.Machine].
func (f *forcer) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if f.turn != nil && (ev.Kind == ports.EventReply || ev.Kind == ports.EventTimestamp) {
		f.turn.answered(ev.Now)
	}
	if f.Acquire.Step(env, ev, out); f.settled != nil && f.Done() {
		f.settled.Wake()
	}
}

// settle waits until earlier calls have released what they may have locked.
func (t *Txn) settle(ctx context.Context, op string, p *txn.AcquireParams) error {
	c := t.snapshot.client
	for _, k := range p.Keys {
		nap := t.locks.pending[string(k)]
		if nap == nil {
			continue
		}
		if !c.driver.Nap(ctx, nap, p.Patience) {
			f := sm.Failure{Code: sm.FailLockTimeout, Text: "an earlier call of the transaction may still get the lock"}
			switch {
			case ctx.Err() != nil:
				f.Code = sm.FailCancelled
			case p.Patience == 0:
				f.Code = sm.FailLocked
			}
			return failed(ctx, op, NotApplied, nil, &f)
		}
		delete(t.locks.pending, string(k))
	}
	return nil
}

// acquireForced locks the keys one by one whose locks were forced before, so that their timestamps are known.
func (t *Txn) acquireForced(
	ctx context.Context, op string, keys [][]byte, s *lockSettings, deadline ports.Instant,
) error {
	l := &t.locks
	if len(keys) == 1 || len(l.expected) == 0 {
		return nil
	}
	for i, k := range keys {
		if _, forced := l.expected[string(k)]; forced && !l.has(k) {
			if _, err := t.acquire(ctx, op, keys[i:i+1], s, deadline); err != nil {
				return err
			}
		}
	}
	return nil
}
