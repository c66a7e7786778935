package txn

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// The backoff before retry n (from 1) is drawn from [0, min(retryBase·2ⁿ⁻¹, retryCap)). The jitter keeps conflicting
// transactions from colliding again, and the winner needs very little time (TiDB: pkg/kv/txn.go). If the blocking
// transaction is old, it is unlikely to finish soon: the backoff is then between a twentieth and a tenth of that
// transaction's age, at most [maxRetryBackoff].
const (
	retryBase = time.Millisecond
	retryCap  = 100 * time.Millisecond
)

// Retry is the retry policy for a transaction that has met a conflict. The zero value is ready; one Retry serves all
// runs of one transaction.
type Retry struct {
	runs int
}

// Next reports whether a run with the outcome o should be retried, and after which backoff. There is no retry after
// Unknown, or past the deadline.
func (r *Retry) Next(o *Outcome, now, deadline ports.Instant, rnd *sm.Rand) (pause time.Duration, again bool) {
	if o.Kind != Aborted || !Retryable(&o.Failure) {
		return 0, false
	}
	limit := retryCap
	if r.runs < 16 {
		limit = min(limit, retryBase<<r.runs)
	}
	r.runs++
	pause = time.Duration(rnd.Below(uint64(limit)))
	if byAge := min(holderAge(&o.Failure.Wait)/10, maxRetryBackoff); byAge > limit {
		pause = byAge/2 + time.Duration(rnd.Below(uint64(byAge/2)))
	}
	if now.Add(pause) >= deadline {
		return 0, false
	}
	return pause, true
}

// Retryable reports whether a new run of the whole transaction may succeed after f. It says nothing about the outcome.
func Retryable(f *sm.Failure) bool {
	switch f.Code {
	case sm.FailConflict, sm.FailTxnAborted, sm.FailTxnTooOld, sm.FailTooOld, sm.FailDeadlock:
		return true
	case sm.FailNone, sm.FailCancelled, sm.FailDeadline, sm.FailLost, sm.FailRejected, sm.FailKeyExists,
		sm.FailUnsupported, sm.FailMisuse, sm.FailProtocol, sm.FailLocked, sm.FailLockTimeout,
		sm.FailAssertion, sm.FailThrottled, sm.FailRefused:
	}
	return false
}

// maxRetryBackoff is the maximum backoff between two runs of a transaction that is blocked by a lock.
const maxRetryBackoff = time.Second
