// Package lock resolves the locks of other transactions. The [Resolver] checks a transaction's status at its primary
// key and removes its locks if it has finished. The [Cleaner] removes, in the background, locks that reads have
// bypassed, and finishes checks of expired async commit transactions that callers had no time for. The [Cache] is the
// transaction status cache, at which one check claims the recovery of such a transaction.
package lock
