package txn

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/ports"
)

// Locks are the keys that a transaction has locked before its commit.
type Locks struct {
	// Keys are sorted and distinct. Those under which nothing was written are committed as locks, which change no
	// value.
	Keys [][]byte
	// Primary is the key that the locks on the stores refer to, and ForUpdateTS the greatest timestamp at which one
	// was, or may have been taken. In an optimistic transaction there are none, and the keys are only guarded against
	// later versions.
	Primary     []byte
	ForUpdateTS ports.Timestamp
	// ReadTS is the greatest timestamp at which the transaction has read. The commit timestamp exceeds it.
	ReadTS ports.Timestamp
	// Late: a request for a lock may still arrive at a store.
	Late bool
	// Blind: the transaction has read nothing without a lock. If another transaction is in the way of a key that is
	// written without a lock, the commit ends with a [Contention] instead of a write conflict.
	Blind bool
	// Prewritten: a commit that has ended with a Contention has prewritten some keys. This one has two phases.
	Prewritten bool
	// Shared are those of the keys whose locks other transactions may have, too. Nothing was written under them.
	Shared map[string]struct{}
	// Expected are the for_update_ts of locks that another request of the transaction may have replaced by a lock on a
	// newer version: a forced one that arrives twice (see [AcquireParams.Force]), or one of an earlier call. The commit
	// demands the lock that the transaction knows.
	Expected map[string]ports.Timestamp
	// Seen are the locked versions that are known: values, and tombstones of absent keys.
	Seen buffer.View
	// Claims are keys that must have a value before the commit, and tombstones of those that must have none.
	Claims buffer.View
}

// pessimistic reports whether there are locks on the stores.
func (l *Locks) pessimistic() bool { return l.ForUpdateTS != 0 }

// collectLocked is collect for a transaction that has locked keys, or made assertions. Keys under which it has written
// nothing are committed as locks, so that they stay what they were until then.
func collectLocked(v *buffer.View, l *Locks) writes {
	n := v.Len() + len(l.Keys) + l.Claims.Len()
	w := writes{mutations: make([]ports.Mutation, 0, n), keys: make([][]byte, 0, n), primary: -1, size: v.Size()}
	for k := l.touched(v); k.next(); {
		m := ports.Mutation{Kind: ports.KindLock, Key: k.key}
		if k.written {
			m = w.mutation(&k.writes, l, k.locked)
		}
		if _, shared := l.Shared[string(k.key)]; shared && k.locked {
			m.Kind, w.shared = ports.KindSharedLock, true
		}
		w.assert(&m, &k)
		w.asserted = w.asserted || m.Assertion != ports.AssertNothing
		w.doubted = w.doubted || m.Assertion != ports.AssertNothing && !l.shows(&m)
		w.mutations, w.keys = append(w.mutations, m), append(w.keys, m.Key)
		if !l.pessimistic() {
			continue
		}
		action := ports.DoConstraintCheck
		if k.locked {
			action = ports.DoPessimisticCheck
		}
		w.actions = append(w.actions, action)
		w.expect(l, &k)
	}
	w.choose(l.Primary)
	w.holding = l.pessimistic() && l.Primary != nil
	return w
}

// shows reports whether the assertion of a mutation holds for the version that was locked: it does as long as the lock
// is there, and the stores refuse a commit that has lost one under which the key has changed.
func (l *Locks) shows(m *ports.Mutation) bool {
	if !l.pessimistic() || l.Seen.Len() == 0 {
		return false
	}
	c := l.Seen.Ascend(ports.KeyRange{Start: m.Key})
	return c.Valid() && bytes.Equal(c.Key(), m.Key) && c.Deleted() == (m.Assertion == ports.AssertNotExist)
}

// mutation is what has to be prewritten for an entry. TiKV checks at prewrite whether a key exists only in optimistic
// transactions, and for keys that are not locked; elsewhere an assertion does it.
func (w *writes) mutation(c *buffer.Cursor, l *Locks, locked bool) ports.Mutation {
	m := ports.Mutation{Kind: kindOf(c), Key: c.Key(), Value: c.Value()}
	switch {
	case m.Kind == ports.KindCheckNotExists && l.pessimistic():
		m.Kind, m.Assertion = ports.KindLock, ports.AssertNotExist
	case m.Kind == ports.KindCheckNotExists && locked:
		m.Kind, m.Assertion = ports.KindLock, ports.AssertNotExist
	case m.Kind == ports.KindInsert && l.pessimistic() && locked:
		m.Kind, m.Assertion = ports.KindPut, ports.AssertNotExist
	}
	return m
}

// choose sets the primary, which is the first key that is locked if none is given, and lists the keys that are locked.
func (w *writes) choose(primary []byte) {
	w.locked = make([][]byte, 0, len(w.keys))
	for i, k := range w.keys {
		if w.mutations[i].Kind == ports.KindCheckNotExists {
			continue
		}
		if w.primary < 0 && (primary == nil || bytes.Equal(primary, k)) {
			w.primary, w.lead = i, len(w.locked)
		}
		w.locked = append(w.locked, k)
	}
	w.primary = max(w.primary, 0)
}

// without returns keys without the one at an index.
func without(keys [][]byte, i int) [][]byte {
	if i == 0 {
		return keys[1:]
	}
	return slices.Concat(keys[:i], keys[i+1:])
}
