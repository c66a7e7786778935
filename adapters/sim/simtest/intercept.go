package simtest

import (
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// Intercept calls f for each request of a command type that a client sends to a store, until remove is called. f can
// observe, drop, delay, hold or answer the request or its reply: see [sim.World.Intercept]. Unlike a script, an
// interceptor stays in place when the cluster is healed.
//
// f must not block, and must not call remove, a client or a method of w. To release a held request from the test or
// from a task, call its Release method inside [World.Do]. For requests to PD, call [sim.World.InterceptPD] inside Do.
func (w *World) Intercept(verb ports.Verb, f func(*sim.Exchange)) (remove func()) {
	var removeInWorld func()
	w.Do(func(s *sim.World) { removeInWorld = s.Intercept(verb, f) })
	return func() { w.Do(func(*sim.World) { removeInWorld() }) }
}
