package direct

import (
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Resolve runs one round of a [lock.Resolver] for locks that the application has met.
//
//	idle ──Start──▶ waiting ──the resolver is resolved──▶ finished
type Resolve struct {
	// reader is the read timestamp, or 0 for a caller that needs the locks removed.
	reader     ports.Timestamp
	locks      []ports.Lock `fp:"-"`
	attributes ports.Attributes
	deadline   ports.Instant
	state      waitState
	resolver   lock.Resolver
}

// Init prepares the machine, and EventStart starts it. The locks are borrowed until then.
func (m *Resolve) Init(reader ports.Timestamp, locks []ports.Lock, a ports.Attributes, deadline ports.Instant) {
	*m = Resolve{reader: reader, locks: locks, attributes: a, deadline: deadline}
}

// Resolver returns the resolver, which has the result.
func (m *Resolve) Resolver() *lock.Resolver { return &m.resolver }

// Done implements [sm.Machine].
func (m *Resolve) Done() bool { return m.state == finished }

// Step implements [sm.Machine].
func (m *Resolve) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("direct.Resolve", waitStates[m.state], ev.Kind)
	switch {
	case m.state == idle && ev.Kind == ports.EventStart:
		spec := lock.Spec{Purpose: lock.Read, CallerTS: m.reader, Attributes: m.attributes, Deadline: m.deadline}
		if m.reader == 0 {
			spec.Purpose, spec.KeysFirst = lock.Write, true
		}
		env.Enter(hopChild)
		m.resolver.Start(env, ev.Now, spec, m.locks, out)
		env.Leave()
		m.state, m.locks = waiting, nil
	case m.state == waiting && (ev.Kind == ports.EventCancel || env.Hop(ev) == hopChild):
		env.Enter(hopChild)
		m.resolver.Step(env, ev, out)
		env.Leave()
	default:
		return
	}
	if m.resolver.Resolved() {
		m.state = finished
		out.Answer()
	}
}

// CloneInto implements [sm.Cloneable].
func (m *Resolve) CloneInto(dst *Resolve) {
	resolver := dst.resolver
	m.resolver.CloneInto(&resolver)
	*dst = *m
	dst.resolver, dst.locks = resolver, nil
	for i := range m.locks {
		dst.locks = append(dst.locks, m.locks[i].Clone())
	}
}

// Fingerprint implements [sm.Machine].
func (m *Resolve) Fingerprint(h *sm.Hash) {
	h.TS(m.reader)
	h.Attributes(&m.attributes)
	h.Instant(m.deadline)
	h.Uint(uint64(m.state))
	m.resolver.Fingerprint(h)
}

// String implements [sm.Machine].
func (m *Resolve) String() string {
	return "direct.Resolve " + waitStates[m.state] + ": " + m.resolver.String()
}
