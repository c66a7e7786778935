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
	if user, isVersion := key.OfVersion(e); isVersion {
		f.KeyError.Key = user
	}
	return f
}

// commitTSUnsupported returns the failure for a value that lacks the requested commit_ts. Older TiKV versions ignore
// need_commit_ts.
func commitTSUnsupported() sm.Failure {
	return sm.Failure{Code: sm.FailRejected, Cause: ports.Cause{
		Kind: ports.CauseUnimplemented, Text: "it does not return commit timestamps",
	}}
}
