package read

import (
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// keyErrorFailure returns the failure for a key error other than KeyLocked. A write conflict occurs when the isolation
// level checks for newer versions.
func keyErrorFailure(e *ports.KeyError) sm.Failure {
	f := sm.Failure{Code: sm.FailRejected, KeyError: e.Clone()}
	if e.Kind != ports.KeyWriteConflict {
		return f
	}
	f.Code = sm.FailConflict
	if stored := len(e.Key) - timestampSize; e.ConflictCommitTS != 0 && stored > 0 {
		// For a conflicting version TiKV reports the encoded key with its timestamp. For a lock it reports the user key
		// (tikv: src/storage/mvcc/reader/point_getter.rs: load_data).
		if user, err := key.AppendDecoded(nil, e.Key[:stored]); err == nil {
			f.KeyError.Key = user
		}
	}
	return f
}

// timestampSize is the length of the timestamp at the end of a stored key.
const timestampSize = 8

// commitTSUnsupported returns the failure for a value that lacks the requested commit_ts. Older TiKV versions ignore
// need_commit_ts.
func commitTSUnsupported() sm.Failure {
	return sm.Failure{Code: sm.FailRejected, Cause: ports.Cause{
		Kind: ports.CauseUnimplemented, Text: "it does not return commit timestamps",
	}}
}
