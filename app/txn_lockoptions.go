package app

import (
	"time"

	"github.com/tikvx/tikvx/core/pessimistic"
)

// Pessimistic makes a transaction lock keys on the stores as soon as [Txn.Lock] or [Txn.GetForUpdate] is called, and
// wait until other transactions have released them. It suits keys that many transactions modify concurrently: the
// transactions wait for each other instead of failing with write conflicts. To avoid deadlocks, lock keys in the same
// order everywhere.
//
// [Txn.Put] and [Txn.Delete] take no lock. If the transaction has read nothing without a lock, its commit waits for
// other transactions' locks on the written keys. Once it has prewritten keys in other regions, it waits for at most
// three seconds, because readers may be waiting for those keys. If the transaction has read without a lock, the commit
// fails with [ErrConflict] if another transaction that wrote or locked one of the written keys has committed since the
// read timestamp.
//
// Heartbeats keep the locks alive until the transaction finishes. A transaction from [Client.Begin] that is never
// committed or rolled back keeps its locks for an hour. After a minute the client logs the source line that locked its
// first key: see [WithLogger].
//
// Before TiKV 6.3, a call that locks keys fails with [ErrUnsupported].
func Pessimistic() TxnOption { return pessimisticMode{} }

type pessimisticMode struct{}

func (pessimisticMode) applyTxn(t *Txn) { t.commitOpts.pessimistic = true }

// DeferUniqueness makes a [Pessimistic] transaction check at its commit that inserted keys do not exist. By default the
// check happens earlier, so that the application can continue with another key: [Txn.Lock] fails with [ErrKeyExists] if
// it locks an inserted key and finds a value, and [Txn.Insert] fails if the transaction has locked the key and knows
// that it exists.
//
// With the option, the stores check the insertions when they prewrite the other writes. This saves the lock requests
// that a transaction otherwise needs before its commit if its read timestamp has advanced, as it may when it begins
// with [Txn.GetForUpdate]. A key that another transaction has written since this transaction began then causes
// [ErrConflict], and [Client.Update] retries the transaction. The option suits keys that rarely exist. Transactions
// without Pessimistic always check insertions in this way.
func DeferUniqueness() TxnOption { return deferUniqueness{} }

type deferUniqueness struct{}

func (deferUniqueness) applyTxn(t *Txn) { t.commitOpts.deferUniqueness = true }

// LockOption configures a call that locks keys; see [Txn.Lock].
type LockOption interface{ applyLock(*lockSettings) }

type lockSettings struct {
	pessimistic.LockOptions
	noWait, hasTimeout bool
	timeout            time.Duration
}

// apply applies and validates the options of a lock call.
func (s *lockSettings) apply(op string, opts []LockOption) error {
	for _, o := range opts {
		if o != nil {
			o.applyLock(s)
		}
	}
	switch {
	case s.hasTimeout && s.timeout <= 0:
		return misuse(op, "wait", "not positive; NoWait does not wait")
	case s.hasTimeout && s.noWait:
		return misuse(op, "wait", "both NoWait and WaitUpTo")
	case s.Shared && s.OnlyIfExists:
		return misuse(op, "option", "both Shared and OnlyIfExists; shared locks are taken on absent keys, too")
	}
	return nil
}

// NoWait makes a lock call fail at once with [ErrLocked] if another transaction holds one of the keys. By default the
// call waits until its context is done.
func NoWait() LockOption { return noWait{} }

type noWait struct{}

func (noWait) applyLock(s *lockSettings) { s.noWait = true }

// WaitUpTo sets the lock wait timeout: the call fails with [ErrLockTimeout] after it has waited d for another
// transaction's lock. d must be positive.
func WaitUpTo(d time.Duration) LockOption { return waitUpTo(d) }

type waitUpTo time.Duration

func (o waitUpTo) applyLock(s *lockSettings) { s.hasTimeout, s.timeout = true, time.Duration(o) }

// ReturnValues makes a lock call return the keys that exist, with their newest values.
func ReturnValues() LockOption { return returnValues{} }

type returnValues struct{}

func (returnValues) applyLock(s *lockSettings) { s.Values = true }

// CheckExistence makes a lock call return the keys that exist, without values. Unlike [ReturnValues], it does not
// exempt a changed key from the conflict check.
func CheckExistence() LockOption { return checkExistence{} }

type checkExistence struct{}

func (checkExistence) applyLock(s *lockSettings) { s.Existence = true }

// OnlyIfExists makes a lock call skip keys that do not exist, so that other transactions can create them. Like
// [ReturnValues], it returns the existing keys with their newest values. Finding a key absent counts as a read: if
// another transaction creates the key, this transaction cannot overwrite it without having seen it. A later [Txn.Get]
// of the key reads at the read timestamp. A transaction without locks requests the keys one by one until it has locked
// one.
func OnlyIfExists() LockOption { return onlyIfExists{} }

type onlyIfExists struct{}

func (onlyIfExists) applyLock(s *lockSettings) { s.Values, s.OnlyIfExists = true, true }

// Shared takes shared locks: other transactions can lock the same keys with Shared, but none can modify them. For
// example, many transactions can concurrently protect a row that their own rows refer to. A request for an exclusive
// lock waits until the last holder has finished, and new requests for shared locks wait behind it.
//
// Transactions that share a key do not conflict with each other. After a read, a call that returns no values fails with
// [ErrConflict] if the key's existence, or the commit timestamp of its value, differs from the version that the
// transaction reads.
//
// A key that the transaction has written or has locked without Shared gets an exclusive lock, and so does a primary
// that a failed call has released. Writing a key that has a shared lock, or locking it again without Shared, fails with
// [ErrMisuse]. So does Shared with [OnlyIfExists], in a [Txn.Statement], or without [Pessimistic], where a lock is a
// commit-time check that cannot be shared.
//
// The stores require the transaction's primary to have an exclusive lock. If the transaction has none yet, the call
// locks the first key that it has written; if it has written nothing, the call fails with [ErrMisuse]. The transaction
// uses two-phase commit. Before TiKV 8.5.6 the call fails with [ErrUnsupported].
func Shared() LockOption { return shared{} }

type shared struct{}

func (shared) applyLock(s *lockSettings) { s.Shared = true }
