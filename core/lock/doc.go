// Package lock resolves the locks of other transactions. The [Resolver] checks a transaction's status at its primary
// key and removes its locks if it has finished. The [Cleaner] removes, in the background, locks that reads have
// bypassed, and finishes checks of expired async commit transactions that callers had no time for. The [Cache] is the
// transaction status cache, at which one check claims the recovery of such a transaction.
//
// # Delays
//
// A pessimistic lock call that meets a crashed client's expired lock first waits at the store for up to a second. For
// the next ten seconds, the client skips that wait for the crashed client's other locks.
//
// TiKV reports no status for a transaction while other transactions hold shared locks on its primary key. The
// transaction's locks then stay until their TTL expires.
//
// Resolving an async commit reads every region that the transaction wrote, and continues in the background after the
// call's deadline. If another call of the client meets the same transaction, it waits one to four seconds for the
// result, and then takes the work over.
//
// A rollback normally leaves a record that rejects late prewrites. It may leave none if another transaction has
// committed the key at exactly the aborted transaction's start timestamp. A late prewrite then locks the key until its
// TTL expires.
package lock
