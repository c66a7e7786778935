// Package pessimistic decides what a pessimistic transaction does next. A [Session] performs no I/O: its methods return
// an [Action], which its driver performs with a machine of core/txn or core/read, and [Session.Next] takes the result.
// The client and the exhaustive search drive the same Session.
//
// # Rules
//
// Invariant: a transaction never commits a write or a lock over a version that is newer than the one it reads of the
// key. A transaction "has read" once it has seen a key on which it keeps no lock: by a read, as absent by OnlyIfExists,
// or in a statement that has failed.
//
//  1. Until it has read, a lock waits for the key, takes the newest version, and moves the read timestamp up to it. So
//     does the commit, for a key that was written without a lock.
//  2. Afterwards a lock that returns the value of an unwritten key takes the newest version, of that key alone.
//  3. Any other exclusive lock is then a write conflict if the key has any record above the read timestamp. Versions
//     decide, never values.
//  4. A shared lock is taken at a new timestamp. Without values it is a conflict if the commit timestamp of the value,
//     or its existence, differs from what the transaction reads. On a written key it is an exclusive one.
//  5. A run of a statement reads at one timestamp, and is repeated if it has read and then locks a newer version.
//  6. A call that fails shows no version, and releases its locks.
//  7. The commit timestamp is above every timestamp at which the transaction has read.
//  8. A key that a store may have known as the primary is part of the commit, so that a rollback there is final.
//
// # Why they suffice
//
// TiKV checks rule 3 itself: the request has the read timestamp as its for_update_ts. It names only the newest record,
// so that a rollback or a lock record is never skipped: a commit may lie beneath it. Keys that are written without a
// lock are checked by their prewrite against start_ts; if the read timestamp has moved, the commit locks them first.
//
// A lock is taken in two steps. First it is reserved: the store has it, the program knows nothing of it. When every key
// of the call has passed the checks, all are granted at once. A reserved lock remains of an earlier run of a statement,
// or as the primary to which other locks refer; a later call checks it as it would a new one.
//
// A store that finds the transaction's own lock checks no version. After a late or repeated request that lock may stand
// on a newer version than the transaction knows. The commit therefore demands the for_update_ts of every lock whose
// key was requested before, or forced. A lost lock fails the commit if the key has a record above start_ts.
package pessimistic
