// Package check checks histories against a cluster's guarantees. A checker takes the responses that clients received,
// the stores' data, or both, and returns one line per violation. [ListAppend], and [Snapshots] and [Outcomes] with
// versions read from the cluster, need only client-side observations, so they can also check real clusters.
//
// # Safety invariants
//
// Comments refer to invariants by their numbers in this list. The right column names the functions that check each
// invariant. Methods of [Invariants] and [Stores] run at each event. Functions after a semicolon run at the end of a
// run ([History.Wrong]).
//
//	 1  atomic: all keys of a transaction or none           onFirstCommit, AtRest; Atomic
//	 2  one commit timestamp                                onCommitted; Atomic
//	 3  a decision is never revoked                         onCommitted, onAborted, checkKey
//	 4  commit above start, min_commit_ts, for_update_ts    onCommitted
//	 5  no lost update, optimistic                          onCommitted; Writers
//	 6  no lost update, of locked keys                      onCommitted
//	 7  inserts, and keys that must not exist               onExistence; ScanLoad and OwnLoad in package load
//	 8  a read stays true                                   recordRead, onCommitted; Snapshots, for scanned gaps too
//	 9  real time                                           External, Newest, ListAppend, linearizability of registers
//	10  correct outcomes                                    recordOutcome; Outcomes, also for needless unknowns
//	11  no rollback of what may be committed                onResolve, onAborted
//	12  one primary                                         checkPrimary, checkKey, onStatus
//	16  resolvers follow the decision of the primary        onResolve, checkRollbackIfNotExist
//	17  no rollback before the locks' TTL expires           checkTTLRollback
//	20  generations of pipelined transactions               onFlushSent; BulkLoad in package load
//	22  safe points                                         SafePointMoved
//	23  no timestamp from the future                        checkAllocated, checkFatalRequest
//
// Invariants 13 to 15 concern async commit and one-phase commit, and 18, 19 and 21 concern pessimistic and shared
// locks. This package has no separate checks for them. Invariant 24 concerns the write buffer: OwnLoad in package load
// checks that reads see buffered writes.
//
// Other checkers limit costs: [Amplification] the requests per transaction, [Stores] the cost of a failover, and
// [Recovery] the time for which calls fail because of an unhealthy store. Redundant requests are violations too.
package check
