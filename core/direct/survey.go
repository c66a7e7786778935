package direct

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Survey finds out which of some stores are TiFlash stores that accept MPP tasks. It sends IsAlive to all of them at
// once. A [StoreCall] does not send that method to a TiKV.
//
//	idle ──Start──▶ waiting ──each store has answered or failed, cancel──▶ finished
type Survey struct {
	calls []StoreCall
	// all means that stores are asked even if the store cache has found them unreachable.
	all      bool
	deadline ports.Instant
	state    waitState
	failure  sm.Failure
}

const (
	isAlive = tikvService + "IsAlive"
	// available is the encoding of mpp.IsAliveResponse.available with the value true. It is the message's first field.
	available = "\x08\x01"
	// aliveTimeout is how long a store has to respond (TiDB: store/copr, DetectTimeoutLimit).
	aliveTimeout = 2 * time.Second
)

// Init prepares the machine, and EventStart starts it. Unless all is set, a store that has failed its probes counts as
// not available, so that a store that hangs does not delay every survey.
func (m *Survey) Init(stores []ports.StoreID, all bool, deadline ports.Instant) {
	*m = Survey{calls: make([]StoreCall, len(stores)), all: all, deadline: deadline}
	for i, id := range stores {
		m.calls[i].Init(StoreSpec{Store: id, Method: isAlive})
	}
}

// Alive returns the TiFlash stores that are available, in the order of Init. They share memory with the store cache.
func (m *Survey) Alive() []ports.Store {
	var alive []ports.Store
	for i := range m.calls {
		if c := &m.calls[i]; !c.failure.Failed() && bytes.HasPrefix(c.message, []byte(available)) {
			alive = append(alive, c.store.Store)
		}
	}
	return alive
}

// Failure returns why the survey was cut short.
func (m *Survey) Failure() *sm.Failure { return &m.failure }

// Done implements [sm.Machine].
func (m *Survey) Done() bool { return m.state == finished }

// Step implements [sm.Machine]. The calls share the machine's address; the generations of their tokens tell them apart.
func (m *Survey) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("direct.Survey", waitStates[m.state], ev.Kind)
	if m.state == finished || (m.state == idle) != (ev.Kind == ports.EventStart) {
		return
	}
	if ev.Kind == ports.EventCancel {
		m.failure.Code = sm.FailCancelled
	}
	m.state = finished
	for i := range m.calls {
		c := &m.calls[i]
		if ev.Kind == ports.EventStart {
			m.prepare(env, ev.Now, c, out)
		}
		asked := c.state == storeReceiving
		if c.step(env, ev, out); !c.Done() {
			m.state = waiting
		} else if asked && c.failure.Code == sm.FailDeadline {
			c.report(ports.FactStoreFailed, out) // IsAlive takes no time, so the store is probed
		}
	}
	if m.state == finished {
		out.Answer()
	}
}

// prepare sets the deadline of a call that is about to start, or ends the call if its store is skipped.
func (m *Survey) prepare(env *sm.Env, now ports.Instant, c *StoreCall, out *sm.Effects) {
	// Half of the time is left for another round with fresh regions.
	c.SetDeadline(now.Add(min(aliveTimeout, m.deadline.Sub(now)/2)))
	if s := env.Stores.Store(c.spec.Store); !m.all && s != nil && s.Liveness == sm.Unreachable {
		route.ReportWanted(s, out)
		c.Stop()
	}
}

// CloneInto implements [sm.Cloneable].
func (m *Survey) CloneInto(dst *Survey) {
	*dst = *m
	dst.calls = slices.Clone(m.calls)
	for i := range m.calls {
		m.calls[i].CloneInto(&dst.calls[i])
	}
}

// Fingerprint implements [sm.Machine].
func (m *Survey) Fingerprint(h *sm.Hash) {
	h.Int(len(m.calls))
	for i := range m.calls {
		m.calls[i].Fingerprint(h)
	}
	h.Bool(m.all)
	h.Instant(m.deadline)
	h.Uint(uint64(m.state))
	m.failure.Fingerprint(h)
}

// String implements [sm.Machine].
func (m *Survey) String() string {
	return fmt.Sprintf("direct.Survey %s, %d stores", waitStates[m.state], len(m.calls))
}
