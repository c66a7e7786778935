package txn

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// maxMinCommitTSPush is how far readers may push the primary's min_commit_ts beyond commit_ts. A larger push comes from
// a faulty reader, and would move the commit into the future (client-go: an hour).
const maxMinCommitTSPush = time.Hour

// checkStart validates start_ts, the deadline and the transaction's age before the first request.
func checkStart(env *sm.Env, now ports.Instant, t *commonParams) sm.Failure {
	switch {
	case t.startTS == 0 || t.startTS == ports.MaxTimestamp || !t.startTS.Readable():
		return sm.Failure{Code: sm.FailMisuse, Text: "an invalid start timestamp"}
	case now >= t.deadline:
		return sm.Failure{Code: sm.FailDeadline}
	}
	if t.startTS < env.SafePoint.TS {
		// The cached safe point suffices to reject, however stale it is: safe points only advance.
		return sm.Failure{Code: sm.FailTooOld}
	}
	return checkAge(env, t.age(env, now))
}

// checkCommitTS validates a commit_ts. It runs before any request that could commit at that timestamp.
func checkCommitTS(env *sm.Env, t *commonParams, commitTS ports.Timestamp) sm.Failure {
	if commitTS <= t.startTS {
		return sm.Failure{Code: sm.FailProtocol, Text: "a commit timestamp not above the start timestamp"}
	}
	if commitTS > t.latestCommitTS() {
		return t.tooLate()
	}
	return checkAge(env, ts.Sub(commitTS, t.startTS))
}

// checkMinCommitTS validates the min_commit_ts of a CommitTSExpired error.
func checkMinCommitTS(e *ports.KeyError, commitTS ports.Timestamp) sm.Failure {
	if ts.Sub(e.MinCommitTS, commitTS) > maxMinCommitTSPush {
		return sm.Failure{
			Code: sm.FailRejected, KeyError: e.Clone(),
			Text: "a store demands a commit timestamp too far in the future; look for a client that reads at future timestamps",
		}
	}
	return sm.Failure{}
}

func checkAge(env *sm.Env, age time.Duration) sm.Failure {
	if age >= env.Knobs.MaxCommitAge {
		return sm.Failure{Code: sm.FailTxnTooOld}
	}
	return sm.Failure{}
}
