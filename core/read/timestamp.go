package read

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// Timestamp is the root machine that gets one timestamp from PD. Machines that need a timestamp as one of their steps
// embed a [ts.Fetch] instead.
//
//	idle ──Start──▶ fetching ──fetched, failure, cancel──▶ finished
type Timestamp struct {
	deadline ports.Instant
	state    timestampState
	fetch    ts.Fetch
}

type timestampState uint8

const (
	timestampIdle timestampState = iota
	timestampFetching
	timestampFinished
)

var timestampStates = [...]string{"idle", "fetching", "finished"}

// Init prepares the timestamp request.
func (m *Timestamp) Init(deadline ports.Instant) {
	*m = Timestamp{}
	m.deadline = deadline
}

// TS returns the timestamp; 0 after a failure.
func (m *Timestamp) TS() ports.Timestamp { return m.fetch.TS() }

// Failure returns the reason why the request failed, or the zero Failure.
func (m *Timestamp) Failure() *sm.Failure { return m.fetch.Failure().OrZero() }

// Done implements [sm.Machine].
func (m *Timestamp) Done() bool { return m.state == timestampFinished }

// Step implements [sm.Machine].
func (m *Timestamp) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("read.Timestamp", timestampStates[m.state], ev.Kind)
	switch m.state {
	case timestampIdle:
		if ev.Kind == ports.EventStart {
			m.state = timestampFetching
			env.Enter(hopCall)
			m.fetch.Start(env, ev.Now, m.deadline, out)
			env.Leave()
			m.onFetchState(out)
		}
	case timestampFetching:
		m.onFetching(env, ev, out)
	case timestampFinished:
	}
}

func (m *Timestamp) onFetching(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind != ports.EventCancel && env.Hop(ev) != hopCall {
		return
	}
	env.Enter(hopCall)
	m.fetch.Step(env, ev, out)
	env.Leave()
	m.onFetchState(out)
}

func (m *Timestamp) onFetchState(out *sm.Effects) {
	if m.fetch.Done() {
		m.state = timestampFinished
		out.Answer()
	}
}

// CloneInto implements [sm.Cloneable].
func (m *Timestamp) CloneInto(dst *Timestamp) { *dst = *m }

// Fingerprint implements [sm.Machine].
func (m *Timestamp) Fingerprint(h *sm.Hash) {
	h.Instant(m.deadline)
	h.Uint(uint64(m.state))
	m.fetch.Fingerprint(h)
}

// String implements [sm.Machine].
func (m *Timestamp) String() string {
	return "read.Timestamp " + timestampStates[m.state] + ": " + m.fetch.String()
}
