package run

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// replyTracker finds the replies that reach a running operation of one client after their routed call was cancelled.
// The network cannot tell them from others. A reply that a call was waiting for is never reported, whatever the call
// does with it.
type replyTracker struct {
	sm.Inspector
	// onIgnored receives each such reply. It may also receive replies to store-level requests, which no check uses.
	onIgnored func(ports.Reply)
	// latest has the last request from each address.
	latest map[callAddress]sentRequest
	// delivered is set if the current step has passed a reply to a routed call that has a request in flight.
	delivered bool
}

// sentRequest identifies a request. isRouted is set if a routed call receives its reply.
type sentRequest struct {
	tok      ports.Tok
	isRouted bool
}

func newReplyTracker(next sm.Inspector, onIgnored func(ports.Reply)) *replyTracker {
	return &replyTracker{Inspector: next, onIgnored: onIgnored, latest: map[callAddress]sentRequest{}}
}

// Visit implements [sm.Visitor].
func (t *replyTracker) Visit(machine, state string, kind ports.EventKind) {
	if kind == ports.EventReply && machine == "route.Call" && state == "sending" {
		t.delivered = true
	}
	t.Inspector.Visit(machine, state, kind)
}

// Inspect implements [sm.Inspector].
func (t *replyTracker) Inspect(m sm.Machine, env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind == ports.EventReply && ev.Reply != nil && !t.isAwaited(callAddress{env, ev.Tok.Addr}, ev.Tok) {
		t.onIgnored(ev.Reply)
	}
	t.delivered = false
	for i := range out.List {
		if e := &out.List[i]; e.Kind == sm.EffectSend || e.Kind == sm.EffectOpen || e.Kind == sm.EffectMore {
			isRouted := e.Kind != sm.EffectMore && e.Header.Region.ID != 0
			t.latest[callAddress{env, e.Tok.Addr}] = sentRequest{e.Tok, isRouted}
		}
	}
	t.Inspector.Inspect(m, env, ev, out)
}

// isAwaited reports whether the reply of the current step has reached the machine that sent its request. Another call
// may have taken the address of a cancelled call.
func (t *replyTracker) isAwaited(call callAddress, tok ports.Tok) bool {
	last := t.latest[call]
	return last.tok == tok && (t.delivered || !last.isRouted)
}
