package app

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// lockTable is what a transaction has locked. Savepoints leave it alone.
type lockTable struct {
	// mu guards ended, keeper, and changes of held and forUpdate: a transaction may be ended while a call locks keys.
	mu    sync.Mutex
	ended bool
	// pessimistic: the stores have the locks. Otherwise the commit guards the keys.
	pessimistic bool
	// all: what was written is locked before the commit.
	all bool
	// deferred: whether inserted keys are absent is checked by the commit alone.
	deferred bool
	// named: the program knows the primary.
	named bool
	// spare: the primary is locked for the sake of the other locks alone. Nothing has compared the locked version with
	// what the program knows of the key.
	spare bool
	// lockedKeys is nil until open is called: most transactions lock and assert nothing, and are smaller without it. A
	// pessimistic or pipelined transaction has it from its beginning.
	*lockedKeys
	// lost is why the transaction cannot be committed any more: it is too old, or a key was written whose lock was lost.
	lost atomic.Pointer[sm.Failure]
	// doubted: the lock on the primary was lost since the other locks were last verified.
	doubted atomic.Bool
	// late: a request for a lock may still arrive at a store.
	late atomic.Bool
	// unkept: the keeper is told to end. stepping: it is in a step, in which it may send such a request.
	unkept, stepping atomic.Bool
}

// lockedKeys are the keys of a lockTable, and what is known of them.
type lockedKeys struct {
	// held has all keys, as tombstones. seen has the locked versions that are known: values, and tombstones of absent
	// keys.
	held, seen buffer.Buffer
	// shared are the keys that others can lock, too.
	shared map[string]struct{}
	// missing are the keys that were found absent and left unlocked.
	missing map[string]bool
	// claims has the keys that were asserted to exist, and tombstones of those that were asserted to be absent.
	claims buffer.Buffer
	// primary is the key that all locks refer to, forUpdate the greatest timestamp at which one was taken.
	primary []byte
	// moments are those at which statements have read, nil before the first one.
	moments   *moments
	forUpdate ports.Timestamp
	// disputed is the greatest timestamp at which a call that failed may have locked a key. Such locks are released
	// in the background; a later call locks at a greater timestamp, so that its locks stay and it reads the newest
	// version.
	disputed ports.Timestamp
	// expected are the timestamps of the locks that were forced once, 0 if the call has failed; see [txn.Locks].
	expected map[string]ports.Timestamp
	// pending are keys that a failed call of a statement may have locked, until they are released. The release would
	// remove a later lock, too.
	pending map[string]*drive.Nap
	// met is a transaction that has ended and whose locks a call has met.
	met ports.Timestamp
	// firstLock says when and where the first key was locked, nil if that is not to be reported.
	firstLock *sighting
	keeper    drive.Kept
	// turn is that of the present call among those that want the same key.
	turn *turn
	// primaryTS is the timestamp at which the primary was locked.
	primaryTS ports.Timestamp
}

// open makes the table ready for keys. The caller is the transaction's only user.
func (l *lockTable) open() {
	if l.lockedKeys == nil {
		l.lockedKeys = &lockedKeys{}
	}
}

// unused reports that the table was never opened.
func (l *lockTable) unused() bool { return l.lockedKeys == nil }

// empty reports that no key is locked or asserted.
func (l *lockTable) empty() bool { return l.unused() || l.held.Len()+l.claims.Len() == 0 }

// knowsVersions reports whether the locked version of some key is known.
func (l *lockTable) knowsVersions() bool { return !l.unused() && l.seen.Len() > 0 }

func (l *lockTable) has(key []byte) bool {
	_, state := l.held.Get(key)
	return state != buffer.Absent
}

// hasVersion reports whether the locked version of a key is known.
func (l *lockTable) hasVersion(key []byte) bool {
	_, state := l.seen.Get(key)
	return state != buffer.Absent
}

// take notes keys that were locked at a timestamp, and what was found there. It returns false when the transaction has
// ended.
func (l *lockTable) take(p *txn.AcquireParams, found []txn.Held, at ports.Timestamp, keeper drive.Kept) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return false
	}
	for i, k := range p.Keys {
		if p.OnlyIfExists && !found[i].Exists {
			continue
		}
		l.forUpdate = max(l.forUpdate, at)
		l.held.Delete(k)
		if p.Shared {
			l.share(k)
		}
		l.expect(p, k, at)
		switch {
		case i < len(p.Absent) && p.Absent[i] && !found[i].Exists:
			l.seen.Delete(k)
		case !p.Values:
		case found[i].Exists:
			l.seen.Put(k, found[i].Value)
		default:
			l.seen.Delete(k)
		}
	}
	if p.First {
		l.primary, l.keeper = p.Primary, keeper
	}
	return true
}

// end stops the renewal of the locks, and returns the keys that are locked and the greatest timestamp of their locks.
func (l *lockTable) end() ([][]byte, ports.Timestamp) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	l.unkept.Store(true)
	l.keeper.End()
	return l.keys(), l.forUpdate
}

// newest returns a pair that was read earlier as it is now: with the version that was locked since, false if there is
// none.
func (l *lockTable) newest(kv ports.KV) (ports.KV, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	value, state := l.seen.Get(kv.Key)
	if state == buffer.Present {
		kv.Value = bytes.Clone(value)
	}
	return kv, state != buffer.Deleted
}

// learned notes the version of a locked key.
func (l *lockTable) learned(key []byte, found Pairs) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if value, err := found.Get(key); err == nil {
		l.seen.Put(key, value)
	} else {
		l.seen.Delete(key)
	}
}

// pairs returns what a call has to return of the keys that it has locked.
func (l *lockTable) pairs(keys [][]byte, s *lockSettings) Pairs {
	if !s.values && !s.existence {
		return nil
	}
	var pairs Pairs
	for _, k := range keys {
		if value, state := l.seen.Get(k); state == buffer.Present {
			kv := KV{Key: k}
			if s.values {
				kv.Value = bytes.Clone(value)
			}
			pairs = append(pairs, kv)
		}
	}
	return pairs
}

// keys returns all locked keys in order.
func (l *lockTable) keys() [][]byte {
	if l.unused() || l.held.Len() == 0 {
		return nil
	}
	v := l.held.View()
	keys := make([][]byte, 0, v.Len())
	for c := v.Ascend(ports.KeyRange{}); c.Valid(); c.Next() {
		keys = append(keys, c.Key())
	}
	return keys
}

// locks are what the commit has to know.
func (l *lockTable) locks() txn.Locks {
	if l.unused() {
		return txn.Locks{}
	}
	return txn.Locks{
		Keys: l.keys(), Primary: l.primary, ForUpdateTS: max(l.forUpdate, l.disputed), Expected: l.expected, Shared: l.shared,
		Seen: l.seen.View(), Claims: l.claims.View(), Late: l.stepping.Load() || l.late.Load(),
	}
}

// own returns what the transaction sees of a key without asking: what it has written, or the version that it has
// locked.
func (t *Txn) own(key []byte) ([]byte, buffer.State) {
	value, state := t.buffer.Get(key)
	if state == buffer.Absent && t.locks.knowsVersions() {
		return t.locks.seen.Get(key)
	}
	return value, state
}

// amend puts the locked versions into a page of a scan, which covers a range.
func (l *lockTable) amend(page []ports.KV, covered ports.KeyRange, s *scan) []ports.KV {
	if !l.knowsVersions() || covered.Empty() {
		return page
	}
	v := l.seen.View()
	c := v.Ascend(covered)
	if !c.Valid() {
		return page
	}
	if s.settings.reverse {
		slices.Reverse(page)
	}
	merged := make([]ports.KV, 0, len(page)+1)
	for _, kv := range page {
		for ; c.Valid() && bytes.Compare(c.Key(), kv.Key) < 0; c.Next() {
			merged = appendLocked(merged, &c, s)
		}
		if c.Valid() && bytes.Equal(c.Key(), kv.Key) {
			merged = appendLocked(merged, &c, s)
			c.Next()
			continue
		}
		merged = append(merged, kv)
	}
	for ; c.Valid(); c.Next() {
		merged = appendLocked(merged, &c, s)
	}
	if s.settings.reverse {
		slices.Reverse(merged)
	}
	return merged
}

func appendLocked(list []ports.KV, c *buffer.Cursor, s *scan) []ports.KV {
	if c.Deleted() {
		return list
	}
	kv := ports.KV{Key: bytes.Clone(c.Key())}
	if !s.settings.keysOnly {
		kv.Value = bytes.Clone(c.Value())
	}
	return append(list, kv)
}

// covered returns the part of a range that a page has read: all but what is left.
func covered(before, left ports.KeyRange, more, reverse bool) ports.KeyRange {
	switch {
	case !more:
		return before
	case reverse:
		return ports.KeyRange{Start: left.End, End: before.End}
	}
	return ports.KeyRange{Start: before.Start, End: left.Start}
}

// releaseIdle ends the transaction of a closed client and gives its locks up, unless a call uses it.
func (t *Txn) releaseIdle(ctx context.Context) {
	if (t.locks.pessimistic || t.pipe != nil) && t.gate.abandon() == entered {
		t.closed.Store(true)
		t.unlock(ctx)
	}
}

// unlock gives the locks up that the stores have.
func (t *Txn) unlock(ctx context.Context) {
	if t.pipe != nil {
		t.pipe.abandon(ctx)
		return
	}
	if !t.locks.pessimistic || t.snapshot.client.driver.Enter() != nil {
		return
	}
	defer t.snapshot.client.driver.Leave()
	if keys, at := t.locks.end(); t.snapshot.client.holders.take(t) && len(keys) > 0 {
		t.release(ctx, keys, at)
	}
}

// release unlocks keys that were locked at a timestamp or before. When ctx or the time of a call ends, that goes on in
// the background.
func (t *Txn) release(ctx context.Context, keys [][]byte, at ports.Timestamp) {
	t.releaseWithin(ctx, keys, at, t.snapshot.client.settings.timeout)
}

// releaseWithin is release for a caller that waits no longer than for a given time.
func (t *Txn) releaseWithin(ctx context.Context, keys [][]byte, at ports.Timestamp, patience time.Duration) {
	c := t.snapshot.client
	deadline := min(c.deadline(ctx), c.driver.Now().Add(patience)) // an alarm that stays in memory until then
	o := poolsOf(c).releases.Op()
	o.Machine.Init(txn.ReleaseParams{
		StartTS: t.start, Began: t.began, Keys: keys, ForUpdateTS: at, Deadline: deadline,
		Attributes: t.snapshot.options.attributes,
	})
	_ = o.Run(ctx) // the locks expire if the client is closed
	o.Release()
}
