package app

import (
	"bytes"

	"github.com/tikvx/tikvx/core/buffer"
)

// DeferUniqueness lets a [Pessimistic] transaction find out when it commits whether a key that it inserts is there.
// Without it, [Txn.Lock] fails with [ErrKeyExists] if it locks such a key and finds a value, and [Txn.Insert] if the
// transaction has locked the key and knows its value. So a program can go on with another key.
//
// With it, the stores check the insertions together with the other writes. That saves the requests for locks which a
// transaction otherwise needs before its commit if its reads have moved on, as they do when it begins with
// [Txn.GetForUpdate]. A key that was written by others since the transaction began is then [ErrConflict], and
// [Client.Update] runs the transaction again. It suits keys that are hardly ever there. Transactions without
// Pessimistic always check insertions in this way.
func DeferUniqueness() TxnOption { return deferUniqueness{} }

type deferUniqueness struct{}

func (deferUniqueness) applyTxn(t *Txn) { t.locks.deferred = true }

// mustBeAbsent reports whether a key is to be locked only if it has no value.
func (t *Txn) mustBeAbsent(key []byte) bool { return !t.locks.deferred && t.buffer.Inserted(key) }

// insertable returns an error if a key cannot be inserted: the transaction has asserted that it exists, or has locked
// it and knows its value, and has not written it since.
func (t *Txn) insertable(op string, key []byte) error {
	if _, state := t.buffer.Get(key); state != buffer.Absent || t.locks.unused() {
		return nil
	}
	if _, claim := t.locks.claims.Get(key); claim == buffer.Present {
		return misuse(op, "key", "both AssertExists and Insert")
	}
	if t.locks.deferred || !t.locks.hasValue(key) {
		return nil
	}
	return lockedValue(op, key)
}

// checkInserted returns an error for the first of some locked keys that the transaction has inserted although they have
// values, which it knows by now. present reports whether a key has one.
func (t *Txn) checkInserted(op string, keys [][]byte, present func(i int) bool) error {
	for i, k := range keys {
		if t.mustBeAbsent(k) && present(i) {
			return lockedValue(op, k)
		}
	}
	return nil
}

// hasValue reports whether a key is known to have a value in the version that the transaction has locked.
func (l *lockTable) hasValue(key []byte) bool {
	_, state := l.seen.Get(key)
	return state == buffer.Present
}

func lockedValue(op string, key []byte) error {
	e := refused(op, ErrKeyExists, "", "locked by this transaction")
	e.Key = bytes.Clone(key)
	return e
}
