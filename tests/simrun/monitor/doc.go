// Package monitor checks each event of a simulated run. Package check has the checks at the end of a run.
//
// # Safety invariants
//
// Each entry names an invariant, states it, and lists the functions that check it. Methods of [Invariants] run at each
// event. Functions after a semicolon are in package check, and run at the end of a run.
//
//   - Atomicity: a transaction commits all its keys or none (onFirstCommit, AtRest; Atomic).
//   - Single commit_ts: all its keys have the same commit timestamp (onCommitted; Atomic).
//   - Final outcome: it is never both committed and rolled back (onCommitted, onAborted, checkKey).
//   - Timestamp order: commit_ts is above start_ts and for_update_ts, and not below the min_commit_ts of any of its
//     locks (onCommitted).
//   - No lost update: no other transaction commits a written key between start_ts, or the for_update_ts of a locked
//     key, and commit_ts (onCommitted; Writers).
//   - Absence: an inserted key has no value just before commit_ts, and a CheckNotExists key has none when its prewrite
//     succeeds (onExistence, onCommitted; ScanLoad and OwnLoad in package load).
//   - Stable reads: no later commit changes what a read at a timestamp has returned (recordRead, onCommitted;
//     Snapshots, which also covers the gaps between scanned keys).
//   - Real-time order: a transaction sees every commit that was acknowledged before it began (External, Newest,
//     ListAppend, and the linearizability of registers).
//   - True outcomes: a reported commit or rollback is what the stores hold (recordOutcome; Outcomes, which also reports
//     needless unknown outcomes).
//   - Safe rollback: no client rolls back a transaction that may be committed (onResolve, onAborted).
//   - Single primary: all requests of a transaction name the same primary key (checkPrimary, checkKey, onStatus).
//   - Resolution by the primary: a resolver gives a lock the outcome of its primary (onResolve).
//   - Lock TTL: a transaction is not rolled back as expired before its TTL has passed (checkTTLRollback).
//   - Flush order: the generations of a pipelined transaction never decrease, and no flush follows its commit
//     (onFlushSent; BulkLoad in package load).
//   - Safe point order: safe points never decrease, and the GC safe point passes neither the txn safe point nor a lock
//     (SafePointMoved).
//   - Allocated timestamps: no request has a timestamp that PD has not allocated yet (checkAllocated,
//     checkFatalRequest).
//   - Valid requests: no request can crash a store, or has a key outside its region (checkFatalRequest,
//     CheckKeysInRegion).
//   - Own writes: a transaction's reads see its buffered writes (OwnLoad in package load).
//
// The following rules have no check of their own here. A run detects a breach only if it also breaks an invariant
// above.
//
//   - Async commit: the primary lock lists all secondaries, and each min_commit_ts is above the earlier reads of its
//     key.
//   - One-phase commit: one request holds all mutations, and leaves no lock.
//   - Commit mode: a transaction with shared locks or flushes uses neither of these modes, and a fallback to two-phase
//     commit is final.
//   - Pessimistic locks: the heartbeat keeps a live transaction's locks from expiring.
//   - Fair locking: a statement keeps a lock only if it has read at the lock's for_update_ts or later.
//   - Shared locks: a key has either shared holders or one exclusive holder.
//
// # Costs
//
// The other checks record lapses of costs, which fail no single run; see package verdict. [Amplification] counts the
// requests per transaction, [Stores] measures the cost of a failover, [Rounds] that of lock resolution, and [Recovery]
// the time for which calls fail because of an unhealthy store. [Invariants] also finds redundant requests, and TTLs
// that are too short or too long.
package monitor
