package txn

import (
	"cmp"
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
	// commitTime is how long the last failed commit of a serializable transaction has taken, or 0.
	commitTime time.Duration
	// conflict is the last key error that has caused a retry, or nil.
	conflict *ports.KeyError
	// loadBackoff is the minimum backoff after the last run of a pipelined transaction, or 0.
	loadBackoff time.Duration
	// longestRun is the duration of the longest failed run of a pipelined transaction.
	longestRun time.Duration
	// slowRuns counts the last runs that were too slow for [Params].Within; see [Retry.TooSlow].
	slowRuns int
}

// maxSlowRuns is the number of runs in a row that may be too slow for [Params].Within.
const maxSlowRuns = 3

// TooSlow records a failed run, and reports whether the retries must end because too many runs in a row have missed
// their limit within. worked is the run's duration without its lock calls. A run that was late only because it waited
// for other transactions, or because PD's clock stepped, says nothing about the next one, and does not count.
func (r *Retry) TooSlow(o *Outcome, within, worked time.Duration) bool {
	r.slowRuns++
	if o.Failure.Code != sm.FailTxnTooOld || within <= 0 || worked <= within {
		r.slowRuns = 0
	}
	return r.slowRuns >= maxSlowRuns
}

// The backoff of a serializable transaction grows with the duration of its failed commit. That growth is limited to
// maxCommitTimes times the duration, to maxCrowdBackoff, and to a quarter of the time until the deadline.
const (
	maxCommitTimes  = 32
	maxCrowdBackoff = 5 * time.Second
)

// SerializableCommitFailed records the duration of a failed commit, so that later backoffs grow with that duration.
// Competing serializable transactions cannot bypass each other's locks, so each checks the status of all others. If
// many of them retried within the duration of one commit, these status checks would overload the store, and delay the
// rollbacks for which the transactions wait.
func (r *Retry) SerializableCommitFailed(took time.Duration) { r.commitTime = took }

// ConflictKey returns the key of the last conflict that has caused a retry, or nil. The caller must not modify it.
func (r *Retry) ConflictKey() []byte {
	if r.conflict == nil {
		return nil
	}
	return r.conflict.Key
}

// maxRunTimes limits the backoff of a pipelined transaction, as a multiple of the duration of its failed run.
const maxRunTimes = 4

// PipelinedRunFailed draws the next backoff from the duration of a pipelined transaction's run, which lasted from began
// until now. A load that retries while a rival is still running flushes keys that the rival has yet to write, and so
// aborts it. The run counts as no longer than the longest earlier run, because a single slow run may have waited for a
// store that has since recovered. The first retry is thus exempt. So is a conflict with a committed write, whose
// transaction has finished.
//
// It returns the deadline for [Retry.Next]. An extensible deadline is postponed by the run, and by most of the
// backoff: at most [maxRetryBackoff] counts. Any other deadline limits the backoff to a quarter of the time that
// another run would leave.
func (r *Retry) PipelinedRunFailed(
	o *Outcome, began, now, deadline ports.Instant, extensible bool, rnd *sm.Rand,
) ports.Instant {
	took := now.Sub(began)
	limit := min(took, r.longestRun) * time.Duration(min(2*r.runs, maxRunTimes))
	r.longestRun = max(r.longestRun, took)
	if !extensible {
		limit = min(limit, (deadline.Sub(now)-took)/4)
	}
	r.loadBackoff = 0
	if rivalMayBeRunning(&o.Failure) && limit > retryCap {
		r.loadBackoff = limit/2 + time.Duration(rnd.Below(uint64(limit/2)))
	}
	if !extensible {
		return deadline
	}
	counted := min(max(deadline.Sub(began)/4, retryCap), maxRetryBackoff)
	return deadline.Add(took + max(r.loadBackoff-counted, 0))
}

// rivalMayBeRunning reports whether f is a conflict with a transaction that is not known to have committed.
func rivalMayBeRunning(f *sm.Failure) bool {
	return f.Code == sm.FailConflict && (f.KeyError == nil || f.KeyError.ConflictCommitTS == 0)
}

// Next reports whether a run with the outcome o should be retried, and after which backoff. There is no retry after
// Unknown, or past the deadline.
func (r *Retry) Next(o *Outcome, now, deadline ports.Instant, rnd *sm.Rand) (pause time.Duration, again bool) {
	if o.Kind != Aborted || !Retryable(&o.Failure) {
		return 0, false
	}
	r.conflict = cmp.Or(o.Failure.KeyError, r.conflict)
	limit := retryCap
	if r.runs < 16 {
		limit = min(limit, retryBase<<r.runs)
	}
	byCommit := r.commitTime * time.Duration(min(2<<min(r.runs, 8), maxCommitTimes))
	limit = max(limit, min(byCommit, maxCrowdBackoff, deadline.Sub(now)/4))
	r.runs++
	pause = time.Duration(rnd.Below(uint64(limit)))
	if byAge := min(HolderAge(&o.Failure.Wait)/10, maxRetryBackoff); byAge > limit {
		pause = byAge/2 + time.Duration(rnd.Below(uint64(byAge/2)))
	}
	pause = max(pause, r.loadBackoff)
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
