package fanout

import (
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
)

const deadline = ports.Instant(60 * time.Second)

// command is a minimal parent of an engine. It reads keys, and records the served keys in the order of the replies.
type command struct {
	rules  Rules    `fp:"-"`
	keys   [][]byte `fp:"shared"`
	state  string
	engine Engine[request]
	served [][]byte
}

type request struct {
	ports.RawBatchGetRequest `fp:"-"`
}

func newCommand(r Rules, keys ...string) *command {
	r.Call.Deadline = deadline
	return &command{rules: r, keys: coretest.Keys(keys...), state: "idle"}
}

func (m *command) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch {
	case m.state == "idle" && ev.Kind == ports.EventStart:
		m.state = "working"
		m.engine.Start(m.keys, 7)
		m.advance(env, ev.Now, out)
	case m.state == "working" && ev.Kind == ports.EventCancel:
		f := sm.Failure{Code: sm.FailCancelled}
		m.engine.Cancel(env, ev, &f, out)
		m.engine.Fail(f)
		m.state = "finished"
		out.Answer()
	case m.state == "working":
		if i := m.engine.Step(env, ev, out); i >= 0 {
			m.onCallState(env, ev.Now, i, out)
		}
		m.advance(env, ev.Now, out)
	}
}

func (m *command) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for i := m.engine.Next(env, now, &m.rules, out); i >= 0; i = m.engine.Next(env, now, &m.rules, out) {
		m.onCallState(env, now, i, out)
	}
	if m.engine.Done() {
		m.state = "finished"
		out.Answer()
	}
}

func (m *command) onCallState(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := m.engine.Worker(i)
	switch w.Call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		w.Data.Keys = w.Batch.Keys
		m.engine.Send(env, now, i, &w.Data.RawBatchGetRequest, out)
	case route.Finished:
		switch r := w.Call.Result(); r.Kind {
		case route.Replied:
			m.served = append(m.served, w.Batch.Keys...)
			m.engine.Release(i)
			if m.rules.Leads == Alone && w.Batch.Holds(m.rules.Lead) {
				m.rules.Leads = NoLead
			}
		case route.Regroup:
			m.engine.Regroup(i)
		case route.Failed:
			m.engine.Fail(r.Failure)
			m.engine.Release(i)
		}
	}
}

func (m *command) Done() bool { return m.state == "finished" }

func (m *command) CloneInto(dst *command) {
	engine := dst.engine
	m.engine.CloneInto(&engine)
	*dst = *m
	dst.engine, dst.served = engine, slices.Clone(m.served)
	for i := range dst.served {
		dst.served[i] = slices.Clone(m.served[i])
	}
}

func (m *command) Fingerprint(h *sm.Hash) {
	h.Keys(m.keys)
	h.Text(m.state)
	m.engine.Fingerprint(h)
	h.Keys(m.served)
}

func (m *command) String() string { return "fanout.command " + m.state + m.engine.String() }

// status formats a command for scripts: its state, the served keys, and any failure.
func (m *command) status() string {
	s := fmt.Sprintf("= %s %s", m.state, m.served)
	if f := m.engine.Failure(); f.Failed() {
		s += fmt.Sprintf(", failure %d", f.Get().Code)
	}
	return s
}

// newRunner returns a runner for a command. Its scripts say "moved" for "forgets", and "split" for "relocated".
func newRunner(m *command) *coretest.Runner {
	r := coretest.NewRunner(m)
	r.Status = m.status
	r.Define(map[string]coretest.Command{"served": coretest.Always(&ports.RawBatchGetReply{})})
	r.Commands["moved"], r.Commands["split"] = r.Commands["forgets"], r.Commands["relocated"]
	return r
}
