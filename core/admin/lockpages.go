package admin

import (
	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// LockPages is the root machine that reads one page of locks from each of the first regions of a range, concurrently.
//
//	idle ──Start──▶ working ──all pages are read, or all before one that has failed──▶ finished
//
// Each page has an [Inspect]. Once that has located its region, it keeps the part of the range that lies there, and the
// next one starts on the rest.
type LockPages struct {
	// next specifies the next page. Its range holds the keys that no page has taken, and is valid if more is set.
	next    InspectSpec
	more    bool
	regions int
	state   jobState
	// The event tokens of page i begin with 1+i.
	pages []Inspect
}

// Init prepares the machine for up to the given number of regions, which is from 1 to [fanout.MaxWorkers]. spec is a
// ScanLock. EventStart starts the machine.
func (m *LockPages) Init(spec InspectSpec, regions int) {
	*m = LockPages{next: spec, more: !spec.Range.Empty(), regions: regions}
}

// Pages returns the finished machines of the pages, in key order. Only the last one can have failed. [Inspect.Rest] is
// what remains of a page's part of the range. The caller owns the slice once the machine is Done.
func (m *LockPages) Pages() []Inspect { return m.pages }

// Rest returns the keys after the last page's part of the range, and whether there are any.
func (m *LockPages) Rest() (ports.KeyRange, bool) { return m.next.Range, m.more }

// Done implements [sm.Machine].
func (m *LockPages) Done() bool { return m.state == jobFinished }

// Step implements [sm.Machine].
func (m *LockPages) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("admin.LockPages", jobStates[m.state], ev.Kind)
	switch hop := int(env.Hop(ev)); {
	case m.state == jobIdle && ev.Kind == ports.EventStart:
		m.state = jobWorking
	case m.state != jobWorking:
		return
	case ev.Kind == ports.EventCancel:
		for i := range m.pages {
			m.stepPage(env, ev, i, out)
		}
	case hop >= 1 && hop <= len(m.pages):
		m.stepPage(env, ev, hop-1, out)
	}
	for m.more && len(m.pages) < m.regions {
		m.more = false
		m.pages = append(m.pages, Inspect{spec: m.next})
		m.stepPage(env, &ports.Event{Kind: ports.EventStart, Now: ev.Now}, len(m.pages)-1, out)
	}
	m.finishIfRead(env, ev.Now, out)
}

func (m *LockPages) stepPage(env *sm.Env, ev *ports.Event, i int, out *sm.Effects) {
	p := &m.pages[i]
	if p.Done() {
		return
	}
	wasLocated := p.located
	env.Enter(uint8(1 + i))
	p.step(env, ev, out)
	env.Leave()
	if p.located && !wasLocated {
		m.next.Range, m.more = fanout.Behind(p.spec.Range, p.rangeInRegion)
		p.spec.Range = p.rangeInRegion
	}
}

// finishIfRead finishes the machine if all pages up to the first failure are done. It cancels the later ones.
func (m *LockPages) finishIfRead(env *sm.Env, now ports.Instant, out *sm.Effects) {
	n := 0
	for failed := false; n < len(m.pages) && !failed; n++ {
		if !m.pages[n].Done() {
			return
		}
		failed = m.pages[n].failure.Failed()
	}
	for i := n; i < len(m.pages); i++ {
		m.stepPage(env, &ports.Event{Kind: ports.EventCancel, Now: now}, i, out)
	}
	m.pages = m.pages[:n]
	m.state = jobFinished
	out.Answer()
}

// CloneInto implements [sm.Cloneable].
func (m *LockPages) CloneInto(dst *LockPages) {
	*dst = *m
	dst.pages = make([]Inspect, len(m.pages))
	for i := range m.pages {
		m.pages[i].CloneInto(&dst.pages[i])
	}
}

// Fingerprint implements [sm.Machine].
func (m *LockPages) Fingerprint(h *sm.Hash) {
	m.next.fingerprint(h)
	h.Bool(m.more)
	h.Int(m.regions)
	h.Uint(uint64(m.state))
	h.Int(len(m.pages))
	for i := range m.pages {
		m.pages[i].Fingerprint(h)
	}
}

// String implements [sm.Machine].
func (m *LockPages) String() string {
	text := "admin.LockPages " + jobStates[m.state]
	for i := range m.pages {
		if !m.pages[i].Done() {
			return text + "; " + m.pages[i].call.String()
		}
	}
	return text
}
