// Package lock handles the locks of other transactions. The [Resolver] asks the primary
// whether the transaction has ended, and then removes its lock. The [Cleaner] removes
// locks that reads have met and passed, and decides the expired async commits that callers
// had no time for. The [Cache] keeps the final statuses of transactions.
package lock
