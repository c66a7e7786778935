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
// asserted until this transaction commits; lock the key to prevent that. Before TiKV 5.4 the commit fails with
// [ErrUnsupported]. Without the option [Assertions], savepoints do not undo assertions, and a [Pipelined] transaction
// accepts none.
func (t *Txn) AssertExists(key []byte) error { return t.assert("assert exists", key, true) }

// AssertAbsent asserts that a key does not exist before the transaction takes effect; see [Txn.AssertExists]. For a key
// that other transactions may create concurrently, use [Txn.Insert], whose error reports that case.
func (t *Txn) AssertAbsent(key []byte) error { return t.assert("assert absent", key, false) }

// Assertions selects which of a transaction's [Txn.AssertExists] and [Txn.AssertAbsent] the commit checks. No level
// affects [Txn.Insert].
//
//   - [ports.AssertionsStrict], the default, checks all of them.
//   - [ports.AssertionsFast] skips those that would cost a store an additional read: assertions about a key with a
//     pessimistic lock, unless a lock call has returned whether the key exists. The commit may take such locks itself.
//     If all asserted keys have them, the transaction can use one-phase and async commit.
//   - [ports.AssertionsOff] ignores all of them.
//
// At every level, [Savepoint.Rollback] then undoes assertions together with the writes, so that a statement that is
// repeated on newer data does not keep the assertions of its earlier run.
//
// The option also allows assertions in a [Pipelined] transaction, where each is flushed together with its key. An
// assertion must therefore directly follow the Put, Insert or Delete of its key; otherwise it fails with [ErrMisuse].
// The stores ignore an assertion about a key that an earlier flush has written. A failed assertion is returned like a
// write conflict of that flush.
func Assertions(level ports.AssertionLevel) TxnOption { return assertionLevel(level) }

type assertionLevel ports.AssertionLevel

func (o assertionLevel) applyTxn(t *Txn) {
	e := t.ensureEngine()
	e.assertionLevel, e.hasAssertionLevel = ports.AssertionLevel(o), true
}

// hasAssertionLevel reports whether the transaction has the option [Assertions].
func (t *Txn) hasAssertionLevel() bool { return t.engine != nil && t.engine.hasAssertionLevel }

func (t *Txn) assertionLevel() ports.AssertionLevel {
	if !t.hasAssertionLevel() {
		return ports.AssertionsStrict
	}
	return t.engine.assertionLevel
}

// flushesAssertions reports whether the transaction is pipelined and allows assertions.
func (t *Txn) flushesAssertions() bool { return t.flusher != nil && t.hasAssertionLevel() }

func (t *Txn) assert(op string, key []byte, exists bool) error {
	if t.flusher != nil && !t.flushesAssertions() {
		return t.checkNotPipelined(op, "assertions without the option Assertions")
	}
	if err := t.enterWrite(op); err != nil {
		return err
	}
	defer t.guard.leaveWrite()
	assertions := &t.ensureChecks().assertions
	_, state := assertions.Get(key)
	switch {
	case state != buffer.Absent && exists != (state == buffer.Present):
		return misuse(op, "key", "both AssertExists and AssertAbsent were called for it; remove one of them")
	case exists && t.buffer.Inserted(key):
		return misuse(op, "key", "both AssertExists and Insert were called for it; use Put, or remove the assertion")
	case len(key) > t.limits().Key:
		return t.bufferError(op, key, nil, buffer.KeyTooLarge)
	case t.flusher != nil && (!bytes.Equal(key, t.engine.lastWritten) || !t.buffer.Commits(key)):
		return misuse(op, "key", "with Pipelined, an assertion must directly follow the write of its key")
	case t.assertionLevel() == ports.AssertionsOff && len(key) > 0:
		return nil
	}
	if exists {
		return t.bufferError(op, key, nil, assertions.Put(key, []byte{1}))
	}
	return t.bufferError(op, key, nil, assertions.Delete(key))
}

// commitChecks holds the keys that a commit checks in addition to the keys that it writes.
type commitChecks struct {
	// assertions has a value for each key asserted to exist, and a tombstone for each key asserted to be absent.
	assertions buffer.Buffer
	// locked is the set of keys that an optimistic transaction has locked, stored as tombstones. primary is the primary
	// that [Txn.ID] has chosen, or nil.
	locked  buffer.Buffer
	primary []byte
	// isQueryable is set if Txn.ID was called while the cached GC safe point was below the start timestamp.
	isQueryable bool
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

// assertionBuffer returns the assertions, which must not be changed.
func (c *commitChecks) assertionBuffer() *buffer.Buffer {
	if c == nil {
		return new(buffer.Buffer)
	}
	return &c.assertions
}

// addLocked makes the commit of an optimistic transaction lock a key, and fail if the key has a newer version.
func (c *commitChecks) addLocked(key []byte) { c.locked.Delete(key) }

// isLocked reports whether an optimistic transaction has locked a key.
func (c *commitChecks) isLocked(key []byte) bool { return c != nil && c.locked.Commits(key) }

// takeAssertions removes and returns the assertions, for a flush.
func (c *commitChecks) takeAssertions() buffer.View {
	if c == nil {
		return buffer.View{}
	}
	taken := c.assertions.Take()
	return taken.View()
}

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
