package txn

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/ports"
)

// Locks are the keys that a transaction has locked before its commit.
type Locks struct {
	// Keys are sorted and distinct. Keys that were not written are committed as Lock records, which change no value.
	Keys [][]byte
	// Primary is the key that the pessimistic locks refer to. ForUpdateTS is the highest for_update_ts at which a lock
	// was, or may have been, acquired. An optimistic transaction has no such locks, and its Keys are only checked for
	// newer versions.
	Primary     []byte
	ForUpdateTS ports.Timestamp
	// ReadTS is the transaction's highest read timestamp. commit_ts exceeds it.
	ReadTS ports.Timestamp
	// Late is set if a pessimistic lock request may still arrive at a store.
	Late bool
	// Blind is set if the transaction has read nothing without a lock. If another transaction then blocks a key that is
	// written without a lock, the commit ends with a [Contention] instead of a write conflict.
	Blind bool
	// Prewritten is set if an earlier commit has prewritten keys and ended with a Contention. It forces two-phase commit.
	Prewritten bool
	// Shared is the subset of Keys with shared locks. These keys were not written.
	Shared map[string]struct{}
	// Expected has the for_update_ts of each lock that another request of the transaction may have replaced by a lock on a
	// newer version. That is a forced request that arrives twice (see [AcquireParams.Force]), or a request of an earlier
	// call. The prewrite fails if the lock has a different for_update_ts.
	Expected map[string]ports.Timestamp
	// Seen are the locked versions that are known: values, and tombstones of absent keys.
	Seen buffer.View
	// Claims are the application's assertions: a value for a key that must exist before the commit, and a tombstone for a
	// key that must not.
	Claims buffer.View
}

// pessimistic reports whether there are locks on the stores.
func (l *Locks) pessimistic() bool { return l.ForUpdateTS != 0 }

// collectLockedWrites is collectWrites for a transaction with locked keys or assertions. Keys that it has not written
// get Lock mutations, so that no other transaction can change them before the commit.
func collectLockedWrites(v *buffer.View, l *Locks) writes {
	n := v.Len() + len(l.Keys) + l.Claims.Len()
	w := writes{mutations: make([]ports.Mutation, 0, n), keys: make([][]byte, 0, n), primary: -1, size: v.Size()}
	for k := l.iterate(v); k.next(); {
		m := ports.Mutation{Kind: ports.KindLock, Key: k.key}
		if k.written {
			m = w.mutation(&k.writes, l, k.locked)
		}
		if _, shared := l.Shared[string(k.key)]; shared && k.locked {
			m.Kind, w.hasSharedLocks = ports.KindSharedLock, true
		}
		w.addAssertion(&m, &k)
		w.hasAssertions = w.hasAssertions || m.Assertion != ports.AssertNothing
		w.assertionMayFail = w.assertionMayFail || m.Assertion != ports.AssertNothing && !l.provesAssertion(&m)
		w.mutations, w.keys = append(w.mutations, m), append(w.keys, m.Key)
		if !l.pessimistic() {
			continue
		}
		action := ports.DoConstraintCheck
		if k.locked {
			action = ports.DoPessimisticCheck
		}
		w.actions = append(w.actions, action)
		w.addExpectedTS(l, &k)
	}
	w.choosePrimary(l.Primary)
	w.primaryLocked = l.pessimistic() && l.Primary != nil
	return w
}

// provesAssertion reports whether the locked version of m's key is known to satisfy m's assertion. That stays true
// while the lock exists, and the stores reject a prewrite if the lock was lost and the key has changed.
func (l *Locks) provesAssertion(m *ports.Mutation) bool {
	if !l.pessimistic() || l.Seen.Len() == 0 {
		return false
	}
	c := l.Seen.Ascend(ports.KeyRange{Start: m.Key})
	return c.Valid() && bytes.Equal(c.Key(), m.Key) && c.Deleted() == (m.Assertion == ports.AssertNotExist)
}

// mutation returns the mutation for a buffer entry. TiKV's prewrite checks that a key does not exist only in optimistic
// transactions and for unlocked keys. In the other cases an assertion replaces the check.
func (w *writes) mutation(c *buffer.Cursor, l *Locks, locked bool) ports.Mutation {
	m := ports.Mutation{Kind: mutationKind(c), Key: c.Key(), Value: c.Value()}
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

// choosePrimary fills w.locked and sets the primary's indexes. If primary is nil, the first locked key is chosen.
func (w *writes) choosePrimary(primary []byte) {
	w.locked = make([][]byte, 0, len(w.keys))
	for i, k := range w.keys {
		if w.mutations[i].Kind == ports.KindCheckNotExists {
			continue
		}
		if w.primary < 0 && (primary == nil || bytes.Equal(primary, k)) {
			w.primary, w.primaryInLocked = i, len(w.locked)
		}
		w.locked = append(w.locked, k)
	}
	w.primary = max(w.primary, 0)
}

// without returns keys without the element at index i.
func without(keys [][]byte, i int) [][]byte {
	if i == 0 {
		return keys[1:]
	}
	return slices.Concat(keys[:i], keys[i+1:])
}
