// Package serial makes a transaction serializable on stores that offer snapshot isolation. A [ReadSet] records what the
// transaction has read, and a [Validation] reads it again at commit_ts. The commit of core/txn runs the validation
// after it has locked its keys and fetched commit_ts, and before its commit point.
//
// # The rule
//
// If all reads of a transaction give the same results at commit_ts, the transaction is equivalent to one that ran
// entirely at commit_ts, whatever other transactions do. A read is called true at a timestamp if it gives the same
// result there. Results are compared, not versions, so a key may have been changed and changed back, unless the result
// includes the key's commit_ts ([Version]). The second read raises the stores' max_ts, so no later one-phase or async
// commit lands at or below commit_ts. A two-phase commit that locks a key later gets a higher commit_ts from PD.
//
// Validating before commit_ts is known would be wrong: a snapshot could then see a later transaction without an earlier
// one (Fekete, O'Neil and O'Neil, "A Read-Only Transaction Anomaly Under Snapshot Isolation", 2004). Each commit_ts
// therefore has a validation of its own, which uses no cached value and none of the resolved locks of earlier reads.
//
// # Progress
//
// A reader that pushes min_commit_ts above commit_ts forces a new commit_ts, so readers could starve a validation. TiKV
// pushes no lock whose min_commit_ts is 0 (tikv: src/storage/txn/actions/check_txn_status.rs), so a validating
// transaction writes all its locks with a min_commit_ts of 0. Readers of its written keys wait for it.
//
// Two validations can therefore wait for each other, and no store detects that deadlock. The younger transaction aborts
// at once, and the older one waits for a bounded time; see [read.Options].Committer. A younger transaction also aborts
// if its prewrite meets a validating transaction's lock while it may hold other locks. That prewrite waits for one
// backoff before it aborts.
package serial
