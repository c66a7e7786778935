// Package txn commits transactions: in two phases as Percolator defines it and TiKV implements
// it, or with the prewrites alone where that is safe. For pessimistic ones it locks keys before.
//
// # How a commit proceeds
//
// 1. Mutations (collect.go). [Commit.Init] turns the write buffer into mutations in key
// order: a put, an insert, a deletion, or, for a key that the transaction has inserted and
// deleted, a check that the key does not exist. The first key that is written is the
// primary. Its lock decides the transaction; every other lock refers to it. A transaction
// without writes ends here and sends nothing.
//
// 2. Gates (gate.go). The age of the transaction and the stored safe point are checked before
// the first prewrite. Whatever else can veto the commit is checked before the commit point,
// because nothing can veto it afterwards.
//
// 3. Prewrite (prewrite.go). Every key is locked. Keys are grouped by region and cut into
// batches (core/fanout). The batch with the primary is sent first, others beside it, and more the
// quicker the stores answer ([fanout.Pace]). A lock
// of another transaction is resolved or waited for; one of a transaction that began later is
// a conflict at once. If a region has changed, its keys are grouped again. When the primary
// is locked, a heartbeat (heartbeat.go) is set for half of the lock's life, so that a long
// commit does not lose its locks.
//
// 4. Commit timestamp. When every key is locked, and not before, the oracle is asked for the
// commit timestamp, and the gates are checked again with it.
//
// 5. Commit point (primary.go). This is the submission of the request that commits the
// primary, together with the keys that follow it in its region. From here on the knowledge
// about the transaction is one value, its [fate] (fate.go), derived from the results of all
// attempts: impossible, maybe, committed or aborted. While it is maybe, the client never rolls
// back. It repeats the same commit at the same timestamp until an answer proves the outcome or
// the deadline passes. It uses a new commit timestamp only after TiKV has said that the old one
// can never succeed.
//
// The caller is answered as soon as the outcome is known, or will not become known:
//
//   - committed: the other keys are committed in the background (sweep.go). Failures there
//     change nothing; a reader that meets such a lock finds that the primary is committed.
//   - aborted: the primary is rolled back, and after TiKV has confirmed that, the other keys.
//     Prewrites in flight need not be awaited: each key gets a rollback record, which makes
//     them fail. If every prewrite was refused, there is no lock and nothing to roll back.
//   - unknown, at the deadline or when the context ends after the commit point: nothing is
//     rolled back. After the end of the context the commit continues until its deadline.
//
// If the context ends before the commit point, the transaction is aborted.
//
// # Commits with the prewrites alone
//
// With [Params].Fast a transaction begins in the fastest [Mode] that its writes allow (mode.go).
// One request with every key commits it in one phase. If the keys lie in several regions, the
// prewrites lock them for an async commit: the lock on the last key is the commit point, and the
// primary's lock names the other keys, so that every client can find out whether all are locked.
// In both modes the stores choose the commit timestamp: above the one that is asked for before
// the prewrites, and above every read of the keys.
//
// Nothing can veto such a commit once a prewrite was sent. So the state preparing comes first: it
// asks for the timestamp and for the safe point, and a transaction that garbage collection could
// pass meanwhile commits in two phases.
//
// A transaction falls back to a slower mode, never to a faster one: when its keys turn out to lie
// in several regions, and when a store answers without a timestamp, because it has written locks
// for two phases. Only a prewrite that has surely locked nothing may be sent again for two phases.
// If an earlier one may have committed the transaction, all go on as async commits, whose answers
// have the true commit timestamp.
//
// While prewrites can commit, their failures need proof as well ([prewrite.fate]). The
// transaction is aborted if a key was surely never locked, or if an answer shows that no earlier
// attempt can have succeeded. TiKV looks for the transaction's own commit before it refuses a key
// because of a newer version, so that this refusal is such a proof, unless garbage was collected
// since: the state verifying asks for the safe point. After a refusal that proves nothing the request
// is repeated for a second. Then the outcome is unknown, and the caller has time left to ask for it.
//
// Locks that were taken before the commit change little. The commit timestamp exceeds theirs. That such a lock was lost
// proves nothing of an earlier request if another transaction holds one there: it may give the key up unchanged. A
// newer version is proof, as it is without locks, unless a request for a lock may still arrive ([Locks].Late): stores
// compare the version with the start of the transaction, and that request can lock it again for a late prewrite.
//
// # Locks before the commit
//
// Package core/pessimistic decides which keys a pessimistic transaction locks, and how. [Acquire] locks them. The store
// lets a request wait for other transactions; when it gives up, the client checks their status
// and asks again. [KeepAlive] extends the TTL of the primary until the commit, which then
// does it itself; it also locks the primary again if its store has lost that lock. [Release] gives
// the locks up if there is no commit. All of them refer to the first key that was locked, which is
// the primary of the commit ([Locks]).
//
// The commit demands of the stores that the locks are still there, and that other keys have no
// newer version. A lock that was lost is replaced by the prewrite if its key was not written since
// the transaction began. Prewrites wait only a moment for a pessimistic lock: its owner may wait
// for a key that was just prewritten, and no store detects that deadlock.
//
// The commit of a transaction that has read nothing does not fail for another transaction's version or lock. It ends
// with a [Contention] (contention.go), without a rollback, and is run again when these keys are locked.
//
// # What proves the outcome
//
// Only these answers to the commit of the primary prove something about all of its attempts
// (tikv: src/storage/txn/actions/commit.rs):
//
//   - No error: it is committed.
//   - TxnLockNotFound: TiKV found neither the lock nor a commit record. So the transaction was
//     rolled back, and the rollback record stops attempts in flight. But garbage collection
//     removes commit records, too. If the transaction began below the safe point that PD
//     reports after this answer, earlier doubts remain.
//   - CommitTSExpired for the primary: the lock exists and refuses this timestamp for ever.
//   - Unsent, or a region error that TiKV returns only before a proposal
//     ([ports.RegionFault.MayBeApplied]): this attempt was not applied. That proves it for all
//     if no other attempt is in doubt.
//
// Every other error concerns one attempt and leaves earlier doubts.
package txn
