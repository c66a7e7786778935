package ports

import (
	"context"
	"time"
)

// Hooks receive what a client does. A hook implements those of these interfaces that it needs. Its methods are called
// from many goroutines, must not block and must not call back into the client. Of a context that a hook returns only
// the values count: nothing that a hook does changes what the client does.
//
// The context is that of the call of the API for which the client works, also when that has returned. It may have
// ended. Work that belongs to no call has a context without values.

// RequestHook receives every request to a store.
type RequestHook interface {
	// OnRequestStart returns the context for OnRequestEnd, nil for an unchanged one.
	OnRequestStart(ctx context.Context, r RequestStart) context.Context
	OnRequestEnd(ctx context.Context, r RequestEnd)
}

// RequestStart is a request that is about to be sent.
type RequestStart struct {
	Verb   Verb
	Store  StoreID
	Region RegionID
	// Txn is the start timestamp of the transaction that the request is about, or the timestamp
	// at which it reads; 0 for raw keys.
	Txn Timestamp
	// Cleanup says that the request is sent in the background, after its operation has answered
	// the call: to finish a commit or a rollback, for example. It is not part of the call's cost.
	Cleanup bool
}

// RequestEnd is a request that was answered or given up.
type RequestEnd struct {
	Attempt Attempt
	Expense Expense
	// Txn is that of [RequestStart].
	Txn Timestamp
	// Abandoned: the call has ended before the request was answered, and has not waited longer.
	Abandoned bool
	// OtherZone: the store is in another zone than the client, as far as both are known.
	OtherZone bool
}

// Expense is what an answered request has cost. It is zero where the network does not know it.
type Expense struct {
	// Sent and Received are the bytes of request and reply, without those of the transport.
	Sent, Received int
	// Queued is the time for which the store let the request wait, and Served the time in which
	// it worked on it. Stores report both for most commands. For gets that a loaded store has executed as a
	// batch it reports only the sum, which counts as Queued. Locked is the time for which the request waited there for
	// the locks of other transactions.
	Queued, Served, Locked time.Duration
	// Read is the bytes of the versions that the store has read, which it reports for most commands.
	Read int
}

// Metered is implemented by the [Lease] of a reply whose expense is known.
type Metered interface{ Expense() Expense }

// LockHook receives the locks of other transactions that calls meet.
type LockHook interface {
	OnLockMet(ctx context.Context, l LockMet)
}

// LockMet is a lock that was in the way of a call.
type LockMet struct {
	// Holder is the start timestamp of the transaction that has locked the key, 0 if the store
	// does not say it.
	Holder Timestamp
	// Waited is how long the call has waited because the transaction is alive, 0 if it did not.
	Waited time.Duration
	// Resolved: the transaction has ended, and its lock is no obstacle any more.
	Resolved bool
}

// PauseHook receives the pauses before calls try again.
type PauseHook interface {
	OnPause(ctx context.Context, p Pause)
}

// Pause is a pause that has ended.
type Pause struct {
	// Reason is one of a small number of names, such as "txnLock" and "regionMiss".
	Reason  string
	Elapsed time.Duration
}

// BackgroundHook receives work for which no call waits.
type BackgroundHook interface {
	OnBackground(ctx context.Context, b Background)
}

// Background is a piece of work that has ended.
type Background struct {
	// Job is one of a small number of names, such as "load regions" and "finish commit".
	Job string
	// Items is how many regions, keys or locks it was about, 0 if that is not known.
	Items   int
	Elapsed time.Duration
	// Err is why it failed.
	Err error
}
