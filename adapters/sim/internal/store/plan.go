package store

import (
	"fmt"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// FailPlan sets the result of a plan that has met a lock or a write conflict. The coprocessor has a field for a lock,
// and reports a conflict only as text (src/coprocessor/error.rs).
func FailPlan(result *ports.CoprocessorResult, err *ports.KeyError) {
	if err.Kind == ports.KeyLocked {
		result.Lock = &err.Lock
		return
	}
	result.Conflict = true
	result.Text = fmt.Sprintf(
		"write conflict, start_ts:%d, conflict_start_ts:%d, conflict_commit_ts:%d, key:%X, primary:%X, reason: RcCheckTs",
		err.StartTS, err.ConflictTS, err.ConflictCommitTS, err.Key, err.Primary)
}

// meetsPlan is Meets for the coprocessor (src/coprocessor/endpoint.rs: check_memory_locks_for_ranges).
func (m memoryLocks) meetsPlan(view *mvcc.Snapshot, ranges []ports.KeyRange, reply *ports.CoprocessorReply) bool {
	for _, r := range ranges {
		if err := m.checkRange(r, view.Meets); err != nil {
			FailPlan(&reply.CoprocessorResult, err)
			return true
		}
	}
	return false
}
