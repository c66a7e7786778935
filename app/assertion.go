package app

import "github.com/tikvx/tikvx/core/buffer"

// AssertExists states that a key has a value before the transaction takes effect, whether the transaction writes the
// key or not. The commit fails with [ErrAssertion] if that is wrong. It is meant for what a program takes for
// granted, such as the row that an entry of an index belongs to. [Client.Update] does not run the transaction again.
//
// The key is kept as it is until the commit: one that has changed since the transaction began is [ErrConflict], and the
// transaction commits in two phases. In a [Pessimistic] transaction other ones can change a key that is only asserted
// until this one commits; lock it to exclude that. Savepoints leave assertions alone. Before version 5.4 of TiKV the
// commit is [ErrUnsupported].
func (t *Txn) AssertExists(key []byte) error { return t.assert("assert exists", key, true) }

// AssertAbsent states that a key has no value before the transaction takes effect; see [Txn.AssertExists]. For a key
// that others may create at the same time, [Txn.Insert] has the error that says so.
func (t *Txn) AssertAbsent(key []byte) error { return t.assert("assert absent", key, false) }

func (t *Txn) assert(op string, key []byte, exists bool) error {
	if err := t.unpipelined(op, "assertions"); err != nil {
		return err
	}
	if err := t.enter(op); err != nil {
		return err
	}
	defer t.gate.leaveWrite()
	t.locks.open()
	claims := &t.locks.claims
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
