package raw

import (
	"slices"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// MaxRanges is the maximum number of ranges in one [FirstPages].
const MaxRanges = fanout.MaxWorkers

// FirstPages reads the first page of several raw ranges concurrently. Each page succeeds or fails independently.
//
//	idle ──Start──▶ routed ──all pages are finished──▶ finished
type FirstPages struct {
	state pointState
	pages []ScanPage
}

// Init prepares a page of each range; see [ScanPage.Init].
func (m *FirstPages) Init(
	ranges []ports.KeyRange, limit int, reverse, keysOnly bool, opt Options, deadline ports.Instant,
) {
	*m = FirstPages{pages: make([]ScanPage, len(ranges))}
	for i, r := range ranges {
		m.pages[i].Init(r, limit, reverse, keysOnly, opt, deadline)
	}
}

// Page returns the page of one range.
func (m *FirstPages) Page(i int) *ScanPage { return &m.pages[i] }

// Done implements [sm.Machine].
func (m *FirstPages) Done() bool { return m.state == pointFinished }

// Step implements [sm.Machine].
func (m *FirstPages) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("raw.FirstPages", pointStates[m.state], ev.Kind)
	switch hop := int(env.Hop(ev)); {
	case m.state == pointFinished:
	case m.state == pointIdle && ev.Kind != ports.EventStart:
	case m.state == pointIdle, ev.Kind == ports.EventCancel:
		m.state = pointRouted
		for i := range m.pages {
			m.step(env, ev, i, out)
		}
		m.finishIfDone(out)
	case hop > 0 && hop <= len(m.pages):
		m.step(env, ev, hop-1, out)
		m.finishIfDone(out)
	}
}

func (m *FirstPages) step(env *sm.Env, ev *ports.Event, i int, out *sm.Effects) {
	env.Enter(uint8(1 + i))
	m.pages[i].stepPage(env, ev, out)
	env.Leave()
}

// finishIfDone unblocks the caller once all pages are done.
func (m *FirstPages) finishIfDone(out *sm.Effects) {
	reading := func(p ScanPage) bool { return !p.Done() }
	if !slices.ContainsFunc(m.pages, reading) {
		m.state = pointFinished
		out.Answer()
	}
}

// CloneInto implements [sm.Cloneable].
func (m *FirstPages) CloneInto(dst *FirstPages) {
	pages := slices.Grow(dst.pages[:0], len(m.pages))[:len(m.pages)]
	for i := range m.pages {
		m.pages[i].CloneInto(&pages[i])
	}
	*dst = *m
	dst.pages = pages
}

// Fingerprint implements [sm.Machine].
func (m *FirstPages) Fingerprint(h *sm.Hash) {
	h.Int(int(m.state))
	h.Int(len(m.pages))
	for i := range m.pages {
		m.pages[i].Fingerprint(h)
	}
}

// String implements [sm.Machine].
func (m *FirstPages) String() string {
	text := "raw.FirstPages " + pointStates[m.state]
	for i := range m.pages {
		if !m.pages[i].Done() {
			return text + ": " + m.pages[i].String()
		}
	}
	return text
}
