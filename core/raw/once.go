package raw

import (
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// atMostOnce reports whether a command must not be retried once it may have been applied. A retried compare-and-swap
// would compare against the value from its own first attempt. A retried put or delete could undo a swap that another
// client made in between, so ForCAS writes, which must be linearizable with swaps, are not retried either. All other
// writes are.
func (o *Options) atMostOnce(verb ports.Verb) bool { return verb.Once() || o.ForCAS && verb.Proposes() }

// abortRetry cancels a call that is about to retry an at-most-once command, and returns the failure.
func abortRetry(env *sm.Env, now ports.Instant, call *route.Call, out *sm.Effects) sm.Failure {
	call.Step(env, &ports.Event{Kind: ports.EventCancel, Now: now}, out)
	return asLost(call.Result().Failure)
}

// asLost turns f into the failure of a command that got no response and is not retried.
func asLost(f sm.Failure) sm.Failure {
	f.Code = sm.FailLost
	return f
}
