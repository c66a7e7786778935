package run

import (
	"bytes"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// decidesCommit reports whether a request can commit its transaction: the commit of the primary, or a 1PC or async
// commit prewrite.
func decidesCommit(req ports.Request) bool {
	switch q := req.(type) {
	case *ports.CommitRequest:
		return q.IsPrimary || slices.ContainsFunc(q.Keys, func(k []byte) bool { return bytes.Equal(k, q.Primary) })
	case *ports.PrewriteRequest:
		return q.TryOnePC || q.UseAsyncCommit
	}
	return false
}

// maxCancelDelay is the maximum time from a request that can commit (see decidesCommit) to the cancellation of its
// call. It is about one round trip.
const maxCancelDelay = 2 * time.Millisecond

// cancelAtCommitPoint cancels the call that has just sent a request that can commit its transaction, if the workload
// selected that call for cancellation. It cancels immediately, while the request or the response is in flight, or just
// after the response.
func (r *workloadScenario) cancelAtCommitPoint() {
	task := r.observer.committer
	if task == nil {
		return
	}
	r.observer.committer = nil
	user := r.user(task.Name())
	if user == nil {
		return
	}
	if cancel := user.Target(); cancel != nil {
		r.observer.marks[MarkAimed]++
		after := time.Duration(r.world.Choose(sim.SiteWorkload, 9)) * maxCancelDelay / 8
		r.world.After(r.world.Now().Add(after), cancel)
	}
}
