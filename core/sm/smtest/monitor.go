package smtest

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Monitor checks the rules of waiting on running machines, in every state that they reach:
//
//   - An event that answers no outstanding effect changes nothing. After each step the machine is given every kind of
//     answer with each address that it has used, both with a generation that is not outstanding and, where the kind
//     does not fit the effect, with one that is.
//   - A machine ends when all its effects have been answered. One that is not done awaits an event that will come.
//
// It is an [sm.Inspector], which a client takes as its visitor. Not safe for concurrent use.
type Monitor struct {
	t TB
	// Idle reports whether a machine that has not been cancelled may be without outstanding effects, since it waits for
	// its caller. Tables always may.
	Idle func(m sm.Machine) bool

	running  map[*sm.Env]*waits
	machines map[string]bool
	reported map[string]bool
}

// waits is what one machine has asked for since its start.
type waits struct {
	// addresses are in the order of their first use.
	addresses   []ports.Addr
	outstanding []wait
	cancelled   bool
}

// wait is an effect that has not been answered.
type wait struct {
	tok  ports.Tok
	kind sm.EffectKind
	// certain: the answer will come. A table need not answer [ports.AskStoreBack].
	certain bool
}

// NewMonitor returns a monitor that reports each violation once.
func NewMonitor(t TB) *Monitor {
	return &Monitor{t: t, running: map[*sm.Env]*waits{}, machines: map[string]bool{}, reported: map[string]bool{}}
}

// Visit implements [sm.Visitor].
func (m *Monitor) Visit(machine, _ string, _ ports.EventKind) { m.machines[machine] = true }

// Machines returns the sorted names of the machines that were stepped, children included.
func (m *Monitor) Machines() []string { return slices.Sorted(maps.Keys(m.machines)) }

// Inspect implements [sm.Inspector].
func (m *Monitor) Inspect(machine sm.Machine, env *sm.Env, ev *ports.Event, out *sm.Effects) {
	w := m.running[env]
	if w == nil {
		w = &waits{}
		m.running[env] = w
	}
	w.note(ev, out)
	m.disturb(machine, env, w.foreign(env, ev.Now))
	_, table := machine.(sm.Table)
	switch {
	case machine.Done():
		delete(m.running, env)
	case table, slices.ContainsFunc(w.outstanding, func(s wait) bool { return s.certain }):
	case w.cancelled || m.Idle == nil || !m.Idle(machine):
		m.report("%s: not done, although all its effects have been answered", machine)
	}
}

// disturb gives a machine events that it has to ignore.
func (m *Monitor) disturb(machine sm.Machine, env *sm.Env, events []ports.Event) {
	// The effects of the real step are not performed yet, and may refer to the scratch memory.
	probe := *env
	probe.Visitor, probe.Scratch, probe.Locks = nil, nil, nil
	state, before := machine.String(), sum(machine)
	var out sm.Effects
	for i := range events {
		ev := &events[i]
		if machine.Step(&probe, ev, &out); len(out.List) > 0 {
			m.report("%s: emits %s on an event of kind %d that answers nothing", state, format(&out.List[0], ""), ev.Kind)
			return
		}
	}
	if sum(machine) != before || probe.Rand != env.Rand {
		m.report("%s: changed by an event that answers nothing", state)
	}
}

func (m *Monitor) report(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !m.reported[text] {
		m.reported[text] = true
		m.t.Errorf("%s", text)
	}
}

// note takes the effect that an event answers off the list, and adds those of its step.
func (w *waits) note(ev *ports.Event, out *sm.Effects) {
	w.cancelled = w.cancelled || ev.Kind == ports.EventCancel
	if i := w.answered(ev); i >= 0 {
		w.outstanding = slices.Delete(w.outstanding, i, i+1)
	}
	for i := range out.List {
		e := &out.List[i]
		if len(answers(e.Kind)) == 0 {
			continue
		}
		if !slices.Contains(w.addresses, e.Tok.Addr) {
			w.addresses = append(w.addresses, e.Tok.Addr)
		}
		certain := e.Kind != sm.EffectAsk || e.Ask.Kind != ports.AskStoreBack
		w.outstanding = append(w.outstanding, wait{tok: e.Tok, kind: e.Kind, certain: certain})
	}
}

// answered returns the index of the outstanding effect that an event answers, -1 if there is none.
func (w *waits) answered(ev *ports.Event) int {
	return slices.IndexFunc(w.outstanding, func(s wait) bool {
		return s.tok == ev.Tok && slices.Contains(answers(s.kind), ev.Kind)
	})
}

// foreign returns events that answer no outstanding effect.
func (w *waits) foreign(env *sm.Env, now ports.Instant) []ports.Event {
	var tokens []ports.Tok
	for _, addr := range w.addresses {
		tokens = append(tokens, ports.Tok{Addr: addr, Gen: (env.Gen() + 1<<31) | 1}) // far from those in use, and not 0
	}
	for _, s := range w.outstanding {
		tokens = append(tokens, s.tok)
	}
	var events []ports.Event
	for _, tok := range tokens {
		for _, ev := range []ports.Event{
			{Kind: ports.EventReply, Reply: &ports.GetReply{}}, {Kind: ports.EventLost}, {Kind: ports.EventUnsent},
			{Kind: ports.EventTimer}, {Kind: ports.EventTimestamp, TS: 1}, {Kind: ports.EventPlaced},
			{Kind: ports.EventRefused}, {Kind: ports.EventProbed}, {Kind: ports.EventTell},
		} {
			if ev.Tok, ev.Now = tok, now; w.answered(&ev) < 0 {
				events = append(events, ev)
			}
		}
	}
	return events
}

// answers returns the kinds of events that answer an effect.
func answers(kind sm.EffectKind) []ports.EventKind {
	switch kind {
	case sm.EffectSend:
		return []ports.EventKind{ports.EventReply, ports.EventLost, ports.EventUnsent}
	case sm.EffectTimestamp:
		return []ports.EventKind{ports.EventTimestamp, ports.EventRefused}
	case sm.EffectArm:
		return []ports.EventKind{ports.EventTimer}
	case sm.EffectQuery, sm.EffectSafePoint, sm.EffectAdminister:
		return []ports.EventKind{ports.EventPlaced, ports.EventRefused}
	case sm.EffectProbe:
		return []ports.EventKind{ports.EventProbed}
	case sm.EffectAsk:
		return []ports.EventKind{ports.EventTell}
	case sm.EffectLearn, sm.EffectTell, sm.EffectForget, sm.EffectAnswer:
	}
	return nil
}
