package raw

import (
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// once reports whether a command must not be sent again when it may be applied. A second compare-and-swap would compare
// with what its own first attempt wrote. A second put or deletion would take effect once more, and undo a swap that
// another client has made since the first: writes that promise to be linearizable with swaps take effect once at most.
// Other writes are repeated.
func (o *Options) once(verb ports.Verb) bool { return verb.Once() || o.ForCAS && verb.Proposes() }

// giveUp ends a call that is about to repeat such a command, and returns why.
func giveUp(env *sm.Env, now ports.Instant, call *route.Call, out *sm.Effects) sm.Failure {
	call.Step(env, &ports.Event{Kind: ports.EventCancel, Now: now}, out)
	return lost(call.Result().Failure)
}

// lost describes a command without an answer that is not repeated.
func lost(f sm.Failure) sm.Failure {
	f.Code = sm.FailLost
	return f
}
