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
//   - An event that matches no outstanding effect changes nothing. After each step the monitor injects every kind of
//     response event at each address that the machine has used. The events carry either a generation that is not
//     outstanding, or an outstanding generation whose effect expects another kind.
//   - A machine is done once none of its effects is outstanding. A machine that is not done must await an event that is
//     guaranteed to arrive.
//
// Monitor is an [sm.Inspector], so a client accepts it as its visitor. It is not safe for concurrent use.
type Monitor struct {
	t TB
	// Idle reports whether a machine is waiting for its caller. Such a machine may have no outstanding effects, unless it
	// was cancelled. Tables may always be idle.
	Idle func(m sm.Machine) bool

	running  map[*sm.Env]*effectTracker
	machines map[string]bool
	reported map[string]bool
}

// effectTracker tracks the effects that one machine has emitted since it started.
type effectTracker struct {
	// addresses are in the order of their first use.
	addresses   []ports.Addr
	outstanding []pendingEffect
	cancelled   bool
}

// pendingEffect is an effect whose response event has not arrived.
type pendingEffect struct {
	tok  ports.Tok
	kind sm.EffectKind
	// guaranteed is true if the response must arrive. A table need not respond to [ports.AskStoreBack].
	guaranteed bool
}

// NewMonitor returns a monitor that reports each violation once.
func NewMonitor(t TB) *Monitor {
	return &Monitor{t: t, running: map[*sm.Env]*effectTracker{}, machines: map[string]bool{}, reported: map[string]bool{}}
}

// Visit implements [sm.Visitor].
func (m *Monitor) Visit(machine, _ string, _ ports.EventKind) { m.machines[machine] = true }

// Machines returns the sorted names of the machines that were stepped, children included.
func (m *Monitor) Machines() []string { return slices.Sorted(maps.Keys(m.machines)) }

// Inspect implements [sm.Inspector].
func (m *Monitor) Inspect(machine sm.Machine, env *sm.Env, ev *ports.Event, out *sm.Effects) {
	w := m.running[env]
	if w == nil {
		w = &effectTracker{}
		m.running[env] = w
	}
	w.record(ev, out)
	m.checkIgnores(machine, env, w.strayEvents(env, ev.Now))
	_, table := machine.(sm.Table)
	switch {
	case machine.Done():
		delete(m.running, env)
	case table, slices.ContainsFunc(w.outstanding, func(s pendingEffect) bool { return s.guaranteed }):
	case w.cancelled || m.Idle == nil || !m.Idle(machine):
		m.report("%s: not done, although all its effects have been answered", machine)
	}
}

// checkIgnores steps a machine with events that it must ignore, and reports any effect or state change.
func (m *Monitor) checkIgnores(machine sm.Machine, env *sm.Env, events []ports.Event) {
	// The real step's effects have not been performed yet and may point into the scratch memory, so use a copy of env.
	probe := *env
	probe.Visitor, probe.Scratch, probe.Locks = nil, nil, nil
	state, before := machine.String(), rawFingerprint(machine)
	var out sm.Effects
	for i := range events {
		ev := &events[i]
		machine.Step(&probe, ev, &out)
		if len(out.List) > 0 {
			m.report("%s: emits %s on an event of kind %d that answers nothing", state, formatEffect(&out.List[0], ""), ev.Kind)
			return
		}
	}
	if rawFingerprint(machine) != before || probe.Rand != env.Rand {
		m.report("%s: changed by an event that answers nothing", state)
	}
}

func (m *Monitor) report(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !m.reported[text] {
		m.reported[text] = true
		m.t.Errorf("%s", text)
	}
}

// record removes the effect that ev responds to from the outstanding list, and adds the effects in out.
func (w *effectTracker) record(ev *ports.Event, out *sm.Effects) {
	w.cancelled = w.cancelled || ev.Kind == ports.EventCancel
	if i := w.match(ev); i >= 0 {
		w.outstanding = slices.Delete(w.outstanding, i, i+1)
	}
	for i := range out.List {
		e := &out.List[i]
		if len(responseKinds(e.Kind)) == 0 {
			continue
		}
		if !slices.Contains(w.addresses, e.Tok.Addr) {
			w.addresses = append(w.addresses, e.Tok.Addr)
		}
		guaranteed := e.Kind != sm.EffectAsk || e.Ask.Kind != ports.AskStoreBack
		w.outstanding = append(w.outstanding, pendingEffect{tok: e.Tok, kind: e.Kind, guaranteed: guaranteed})
	}
}

// match returns the index of the outstanding effect that ev responds to, or -1.
func (w *effectTracker) match(ev *ports.Event) int {
	return slices.IndexFunc(w.outstanding, func(s pendingEffect) bool {
		return s.tok == ev.Tok && slices.Contains(responseKinds(s.kind), ev.Kind)
	})
}

// strayEvents returns events that match no outstanding effect.
func (w *effectTracker) strayEvents(env *sm.Env, now ports.Instant) []ports.Event {
	var tokens []ports.Tok
	for _, addr := range w.addresses {
		// far from the generations in use, and not 0
		tokens = append(tokens, ports.Tok{Addr: addr, Gen: (env.Gen() + 1<<31) | 1})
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
			ev.Tok, ev.Now = tok, now
			if w.match(&ev) < 0 {
				events = append(events, ev)
			}
		}
	}
	return events
}

// responseKinds returns the event kinds that can respond to an effect of the given kind.
func responseKinds(kind sm.EffectKind) []ports.EventKind {
	switch kind {
	case sm.EffectSend, sm.EffectOpen, sm.EffectMore, sm.EffectOpenFeed:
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
	case sm.EffectLearn, sm.EffectTell, sm.EffectForget, sm.EffectAnswer, sm.EffectCancel, sm.EffectRegister,
		sm.EffectDeregister:
	}
	return nil
}
