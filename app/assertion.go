package app

import (
	"bytes"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// commitChecks are the keys that a commit checks beside those that it writes. Savepoints leave them alone.
type commitChecks struct {
	// assertions has the keys that were asserted to exist, and tombstones of those that were asserted to be absent.
	assertions buffer.Buffer
	// guarded has the keys that an optimistic transaction has locked, as tombstones. primary is that of its ID.
	guarded buffer.Buffer
	primary []byte
}

// commitChecks returns those of the transaction. Most have none, and are smaller without them. The caller has entered
// the gate to write.
func (t *Txn) commitChecks() *commitChecks {
	if t.checks == nil {
		t.checks = new(commitChecks)
	}
	return t.checks
}

// empty reports that no key is checked.
func (c *commitChecks) empty() bool { return c == nil || c.assertions.Len()+c.guarded.Len() == 0 }

// asserted returns Present for a key that was asserted to exist, and Deleted for one that was asserted to be absent.
func (c *commitChecks) asserted(key []byte) buffer.State {
	if c == nil {
		return buffer.Absent
	}
	_, state := c.assertions.Get(key)
	return state
}

// guard makes the commit of an optimistic transaction lock a key, and fail if it has a newer version.
func (c *commitChecks) guard(key []byte) { c.guarded.Delete(key) }

// pin makes a key the primary of an optimistic transaction, whatever is written or undone until the commit.
func (c *commitChecks) pin(key []byte) {
	c.primary = bytes.Clone(key)
	c.guard(key)
}

// locks returns what the commit of an optimistic transaction has to know.
func (c *commitChecks) locks() txn.Locks {
	if c == nil {
		return txn.Locks{}
	}
	locks, guarded := txn.Locks{Primary: c.primary, Claims: c.assertions.View()}, c.guarded.View()
	for at := guarded.Ascend(ports.KeyRange{}); at.Valid(); at.Next() {
		locks.Keys = append(locks.Keys, at.Key())
	}
	return locks
}

// AssertExists states that a key has a value before the transaction takes effect, whether the transaction writes the
// key or not. The commit fails with [ErrAssertion] if that is wrong. It is meant for what a program takes for
// granted, such as the row that an entry of an index belongs to. [Client.Update] does not run the transaction again.
//
// The key is kept as it is until the commit: one that has changed since the read timestamp is [ErrConflict], and the
// transaction commits in two phases. In a [Pessimistic] transaction other ones can change a key that is only asserted
// until this one commits; lock it to exclude that. Savepoints leave assertions alone. Before version 5.4 of TiKV the
// commit is [ErrUnsupported].
func (t *Txn) AssertExists(key []byte) error { return t.assert("assert exists", key, true) }

// AssertAbsent states that a key has no value before the transaction takes effect; see [Txn.AssertExists]. For a key
// that others may create at the same time, [Txn.Insert] has the error that says so.
func (t *Txn) AssertAbsent(key []byte) error { return t.assert("assert absent", key, false) }

func (t *Txn) assert(op string, key []byte, exists bool) error {
	if err := t.checkNotPipelined(op, "assertions"); err != nil {
		return err
	}
	if err := t.enter(op); err != nil {
		return err
	}
	defer t.gate.leaveWrite()
	claims := &t.commitChecks().assertions
	_, state := claims.Get(key)
	switch {
	case state != buffer.Absent && exists != (state == buffer.Present):
		return misuse(op, "key", "both AssertExists and AssertAbsent")
	case exists && t.buffer.Inserted(key):
		return misuse(op, "key", "both AssertExists and Insert")
	case len(key) > t.snapshot.client.settings.writtenKey:
		return t.accept(op, key, nil, buffer.KeyTooLarge)
	}
	if exists {
		return t.accept(op, key, nil, claims.Put(key, []byte{1}))
	}
	return t.accept(op, key, nil, claims.Delete(key))
}
