package app

import (
	"time"

	"github.com/tikvx/tikvx/core/pessimistic"
)

// Pessimistic lets a transaction lock keys on the stores as soon as [Txn.Lock] or [Txn.GetForUpdate] asks for it, and
// wait until other transactions have released them. It suits keys that many transactions change at the same time: they
// wait for each other instead of meeting write conflicts. Lock keys in the same order everywhere, to avoid deadlocks.
//
// [Txn.Put] and [Txn.Delete] take no lock. If the transaction has read nothing without a lock, its commit waits for
// these keys; for three seconds at most once it has prewritten keys in other regions, since readers may wait for those.
// Otherwise the commit is [ErrConflict] if another transaction has written or locked one of them, and has committed,
// since the read timestamp.
//
// Heartbeats keep the locks alive until the transaction ends. A transaction that was begun without [Client.Update] and
// is never ended keeps its locks for an hour. After a minute the client's log names the line that has locked the first
// key: see [WithLogger].
//
// Before version 6.3 of TiKV a call that locks keys is [ErrUnsupported].
func Pessimistic() TxnOption { return pessimisticMode{} }

type pessimisticMode struct{}

func (pessimisticMode) applyTxn(t *Txn) { t.commits.pessimistic = true }

// DeferUniqueness lets a [Pessimistic] transaction find out when it commits whether a key that it inserts is there.
// Without it, [Txn.Lock] fails with [ErrKeyExists] if it locks such a key and finds a value, and [Txn.Insert] if the
// transaction has locked the key and knows its value. So a program can go on with another key.
//
// With it, the stores check the insertions together with the other writes. That saves the requests for locks which a
// transaction otherwise needs before its commit if its read timestamp has moved, as it may when it begins with
// [Txn.GetForUpdate]. A key that was written by others since the transaction began is then [ErrConflict], and
// [Client.Update] runs the transaction again. It suits keys that are hardly ever there. Transactions without
// Pessimistic always check insertions in this way.
func DeferUniqueness() TxnOption { return deferUniqueness{} }

type deferUniqueness struct{}

func (deferUniqueness) applyTxn(t *Txn) { t.commits.deferUniqueness = true }

// LockOption says how keys are locked.
type LockOption interface{ applyLock(*lockSettings) }

type lockSettings struct {
	pessimistic.LockOptions
	noWait, bounded bool
	wait            time.Duration
}

// apply reads the options of a call.
func (s *lockSettings) apply(op string, opts []LockOption) error {
	for _, o := range opts {
		if o != nil {
			o.applyLock(s)
		}
	}
	switch {
	case s.bounded && s.wait <= 0:
		return misuse(op, "wait", "not positive; NoWait does not wait")
	case s.bounded && s.noWait:
		return misuse(op, "wait", "both NoWait and WaitUpTo")
	case s.Shared && s.OnlyIfExists:
		return misuse(op, "option", "both Shared and OnlyIfExists; shared locks are taken on absent keys, too")
	}
	return nil
}

// NoWait fails with [ErrLocked] at once when another transaction holds one of the keys.
// The default is to wait until the context ends.
func NoWait() LockOption { return noWait{} }

type noWait struct{}

func (noWait) applyLock(s *lockSettings) { s.noWait = true }

// WaitUpTo fails with [ErrLockTimeout] when another transaction has held one of the keys
// for so long; d must be positive.
func WaitUpTo(d time.Duration) LockOption { return waitUpTo(d) }

type waitUpTo time.Duration

func (o waitUpTo) applyLock(s *lockSettings) { s.bounded, s.wait = true, time.Duration(o) }

// ReturnValues returns the keys that exist with their newest values.
func ReturnValues() LockOption { return returnValues{} }

type returnValues struct{}

func (returnValues) applyLock(s *lockSettings) { s.Values = true }

// CheckExistence returns the keys that exist, without values. A changed key is a conflict as without the option.
func CheckExistence() LockOption { return checkExistence{} }

type checkExistence struct{}

func (checkExistence) applyLock(s *lockSettings) { s.Existence = true }

// OnlyIfExists leaves absent keys unlocked, so that others can create them, and returns the keys that exist with their
// newest values, as [ReturnValues] does. To find a key absent counts as a read: if another transaction creates it,
// this one cannot overwrite it unseen. A later [Txn.Get] of it reads at the read timestamp. A transaction without locks
// asks for the keys one by one until it has locked one.
func OnlyIfExists() LockOption { return onlyIfExists{} }

type onlyIfExists struct{}

func (onlyIfExists) applyLock(s *lockSettings) { s.Values, s.OnlyIfExists = true, true }

// Shared lets other transactions lock the keys in the same way, while none can change them: a row is kept for rows
// that refer to it, by many transactions at once. A transaction that wants a key for itself waits until the last
// holder has ended, and new ones wait behind it.
//
// Transactions that share a key do not conflict with each other. After a read, a call without values is [ErrConflict]
// if the key's existence, or the commit timestamp of its value, differs from what the transaction reads.
//
// A key that the transaction has written, or has locked without Shared, gets an exclusive lock; so does a first lock
// that a failed call has released. The transaction cannot write a key whose lock is shared, nor lock it without Shared
// later: that is [ErrMisuse]. So is Shared with [OnlyIfExists], in [Txn.Statement], and without [Pessimistic], where a
// lock is a check at the commit that others cannot share.
//
// The stores need another lock of the transaction that is not shared. If there is none yet, the call locks the first
// key that the transaction has written; if there is none either, it is [ErrMisuse]. The transaction commits in two
// phases. Before version 8.5.6 of TiKV the call is [ErrUnsupported].
func Shared() LockOption { return shared{} }

type shared struct{}

func (shared) applyLock(s *lockSettings) { s.Shared = true }
