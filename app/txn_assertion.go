package app

import (
	"bytes"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// AssertExists asserts that a key exists before the transaction takes effect, whether or not the transaction writes the
// key. If the assertion is false, the commit fails with [ErrAssertion], and [Client.Update] does not retry. It is meant
// for an application's invariants, for instance that the row of an index entry exists.
//
// The commit also checks that the key is unchanged: a change since the read timestamp causes [ErrConflict]. The
// transaction uses two-phase commit. In a [Pessimistic] transaction, other transactions can change a key that is only
// asserted until this transaction commits; lock the key to prevent that. Savepoints do not undo assertions. Before TiKV
// 5.4 the commit fails with [ErrUnsupported].
func (t *Txn) AssertExists(key []byte) error { return t.assert("assert exists", key, true) }

// AssertAbsent asserts that a key does not exist before the transaction takes effect; see [Txn.AssertExists]. For a key
// that other transactions may create concurrently, use [Txn.Insert], whose error reports that case.
func (t *Txn) AssertAbsent(key []byte) error { return t.assert("assert absent", key, false) }

func (t *Txn) assert(op string, key []byte, exists bool) error {
	if err := t.checkNotPipelined(op, "assertions"); err != nil {
		return err
	}
	if err := t.enterWrite(op); err != nil {
		return err
	}
	defer t.guard.leaveWrite()
	assertions := &t.ensureChecks().assertions
	_, state := assertions.Get(key)
	switch {
	case state != buffer.Absent && exists != (state == buffer.Present):
		return misuse(op, "key", "both AssertExists and AssertAbsent")
	case exists && t.buffer.Inserted(key):
		return misuse(op, "key", "both AssertExists and Insert")
	case len(key) > t.snapshot.client.settings.maxTxnKeyLen:
		return t.bufferError(op, key, nil, buffer.KeyTooLarge)
	}
	if exists {
		return t.bufferError(op, key, nil, assertions.Put(key, []byte{1}))
	}
	return t.bufferError(op, key, nil, assertions.Delete(key))
}

// commitChecks holds the keys that a commit checks in addition to the keys that it writes. Savepoints do not affect
// them.
type commitChecks struct {
	// assertions has a value for each key asserted to exist, and a tombstone for each key asserted to be absent.
	assertions buffer.Buffer
	// locked is the set of keys that an optimistic transaction has locked, stored as tombstones. primary is the primary
	// that [Txn.ID] has chosen, or nil.
	locked  buffer.Buffer
	primary []byte
}

// ensureChecks returns the transaction's commitChecks, and allocates them on first use, since most transactions need
// none. The caller has entered the guard as a writer.
func (t *Txn) ensureChecks() *commitChecks {
	if t.checks == nil {
		t.checks = new(commitChecks)
	}
	return t.checks
}

// empty reports whether there are no keys to check.
func (c *commitChecks) empty() bool { return c == nil || c.assertions.Len()+c.locked.Len() == 0 }

// asserted returns Present for a key that was asserted to exist, and Deleted for a key that was asserted to be absent.
func (c *commitChecks) asserted(key []byte) buffer.State {
	if c == nil {
		return buffer.Absent
	}
	_, state := c.assertions.Get(key)
	return state
}

// addLocked makes the commit of an optimistic transaction lock a key, and fail if the key has a newer version.
func (c *commitChecks) addLocked(key []byte) { c.locked.Delete(key) }

// pinPrimary makes key the primary of an optimistic transaction, regardless of later writes and savepoint rollbacks.
func (c *commitChecks) pinPrimary(key []byte) {
	c.primary = bytes.Clone(key)
	c.addLocked(key)
}

// locks returns the primary, assertions and locked keys of an optimistic transaction for the commit machine.
func (c *commitChecks) locks() txn.Locks {
	if c == nil {
		return txn.Locks{}
	}
	locks, view := txn.Locks{Primary: c.primary, Claims: c.assertions.View()}, c.locked.View()
	for at := view.Ascend(ports.KeyRange{}); at.Valid(); at.Next() {
		locks.Keys = append(locks.Keys, at.Key())
	}
	return locks
}
