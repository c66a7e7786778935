package txn

import (
	"time"

	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
)

// youngLockBackoff is a writer's maximum backoff for the lock of a transaction that has just started.
const youngLockBackoff = 20 * time.Millisecond

// maxRetryBackoff is the maximum backoff between two runs of a transaction that is blocked by a lock.
const maxRetryBackoff = time.Second

// holderAge returns the age that the lock's owner had when its status was checked.
func holderAge(by *sm.Wait) time.Duration {
	if by.Holder == 0 || by.Seen <= by.Holder {
		return 0
	}
	return ts.Sub(by.Seen, by.Holder)
}

// maxLockBackoff returns a writer's maximum backoff for a lock: a tenth of the age of the lock's owner. Most
// transactions finish soon, and the longer a writer backs off, the longer others wait for its own locks.
func maxLockBackoff(r *lock.Result) time.Duration {
	return min(r.Wait, max(holderAge(&r.By)/10, youngLockBackoff))
}
