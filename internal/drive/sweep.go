package drive

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// sweepInterval is the period of EventSweep, on which the tables evict expired entries.
const sweepInterval = time.Second

const (
	pageWords = 512
	pageSlots = pageWords * 64
)

type accessPage [pageWords]atomic.Uint64

// accessBits records which entries of the region cache were used, with one bit per slot. Setting a bit that is already
// set costs only a load. Pages are appended and never moved, so that growing loses no bit.
type accessBits struct {
	pages atomic.Pointer[[]*accessPage]
	mu    sync.Mutex // serializes grow
}

func (m *accessBits) set(slot uint32) {
	pages := m.pages.Load()
	page := int(slot / pageSlots)
	if pages == nil || page >= len(*pages) {
		pages = m.grow(page)
	}
	word := &(*pages)[page][slot%pageSlots/64]
	bit := uint64(1) << (slot % 64)
	if word.Load()&bit == 0 {
		word.Or(bit)
	}
}

func (m *accessBits) grow(page int) *[]*accessPage {
	m.mu.Lock()
	defer m.mu.Unlock()
	var grown []*accessPage
	if old := m.pages.Load(); old != nil {
		grown = append(grown, *old...)
	}
	for len(grown) <= page {
		grown = append(grown, new(accessPage))
	}
	m.pages.Store(&grown)
	return &grown
}

// collect returns and clears the bits that were set since the previous call. It returns nil if no bit is set.
func (m *accessBits) collect() []uint64 {
	pages := m.pages.Load()
	if pages == nil {
		return nil
	}
	var bits []uint64
	for p, page := range *pages {
		for w := range page {
			if page[w].Load() == 0 {
				continue
			}
			if bits == nil {
				bits = make([]uint64, len(*pages)*pageWords)
			}
			bits[p*pageWords+w] = page[w].Swap(0)
		}
	}
	return bits
}

// trackingView is a view of the region cache that sets the access bit of every region that a lookup finds.
type trackingView struct {
	view     sm.RegionView
	accessed *accessBits
}

// Find implements [sm.RegionView].
func (v *trackingView) Find(key []byte, now ports.Instant) *sm.Region {
	r := v.view.Find(key, now)
	if r != nil {
		v.accessed.set(r.Slot)
	}
	return r
}

// FindByEnd implements [sm.RegionView].
func (v *trackingView) FindByEnd(end []byte, now ports.Instant) *sm.Region {
	r := v.view.FindByEnd(end, now)
	if r != nil {
		v.accessed.set(r.Slot)
	}
	return r
}

// First returns the first n regions of the view. It sets no access bits.
func (v *trackingView) First(n int) []*sm.Region {
	if all, ok := v.view.(interface{ First(n int) []*sm.Region }); ok {
		return all.First(n)
	}
	return nil
}

// sweeper is the state machine that sends EventSweep to the tables every sweepInterval.
//
//	asleep ──Timer──▶ asleep
type sweeper struct {
	gen uint32
	due bool
	now ports.Instant
}

// Step implements [sm.Machine].
func (s *sweeper) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("drive.sweeper", "asleep", ev.Kind)
	s.due, s.now = ev.Kind == ports.EventTimer && ev.Tok.Gen == s.gen, ev.Now
	if s.due || ev.Kind == ports.EventStart {
		tok := env.Token()
		s.gen = tok.Gen
		out.Arm(tok, ev.Now.Add(sweepInterval), "")
	}
}

// postSweep trims the pools and posts EventSweep with the access bits to all tables, if the timer has fired.
func (s *sweeper) postSweep(d *Driver) {
	if !s.due {
		return
	}
	d.oversized.trim(trimUnneeded)
	accessed := d.accessBits.collect()
	for _, t := range d.tables.list {
		t.op.Post(ports.Event{Kind: ports.EventSweep, Now: s.now, Marks: accessed})
	}
}

// Done implements [sm.Machine]: it never ends.
func (s *sweeper) Done() bool { return false }

// Fingerprint implements [sm.Machine].
func (s *sweeper) Fingerprint(h *sm.Hash) { h.Gen(s.gen) }

// String implements [sm.Machine].
func (s *sweeper) String() string { return "drive.sweeper asleep" }
