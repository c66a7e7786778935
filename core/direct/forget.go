package direct

import (
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Forget drops regions or a store's state from the caches, and waits until later calls see the change. The caches
// answer at once, so the machine ignores EventCancel.
//
//	idle ──Start──▶ waiting ──Tell──▶ finished
type Forget struct {
	regions []route.RegionAt `fp:"shared"`
	store   ports.StoreID
	state   waitState
	gen     uint32
}

// InitRegions prepares to forget regions. Their bounds are user keys, which are borrowed until the machine is Done.
func (m *Forget) InitRegions(regions []ports.Region) {
	*m = Forget{regions: make([]route.RegionAt, len(regions))}
	for i := range regions {
		m.regions[i] = route.RegionAt{RegionVersion: regions[i].RegionVersion, Key: regions[i].Range.Start}
	}
}

// InitStore prepares to forget a store, whose ID is not 0.
func (m *Forget) InitStore(id ports.StoreID) { *m = Forget{store: id} }

// Done implements [sm.Machine].
func (m *Forget) Done() bool { return m.state == finished }

// Step implements [sm.Machine].
func (m *Forget) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("direct.Forget", waitStates[m.state], ev.Kind)
	switch {
	case m.state == idle && ev.Kind == ports.EventStart:
		tok := env.Token()
		m.state, m.gen = waiting, tok.Gen
		out.Ask(tok, &ports.Ask{Kind: ports.AskValue, Value: m.value(env), Waiter: ports.Waiter{Tok: tok}, Deadline: ev.Now})
	case m.state == waiting && ev.Kind == ports.EventTell && ev.Tok.Gen == m.gen:
		m.state, m.gen = finished, 0
		out.Answer()
	}
}

func (m *Forget) value(env *sm.Env) any {
	if m.store != 0 {
		return &route.ForgetStore{Store: m.store}
	}
	list := make([]route.RegionAt, len(m.regions))
	for i, r := range m.regions {
		list[i] = route.RegionAt{RegionVersion: r.RegionVersion, Key: env.Codec.RegionKey(nil, r.Key)}
	}
	return &route.ForgetRegions{Regions: list}
}

// CloneInto implements [sm.Cloneable].
func (m *Forget) CloneInto(dst *Forget) { *dst = *m }

// Fingerprint implements [sm.Machine].
func (m *Forget) Fingerprint(h *sm.Hash) {
	h.Int(len(m.regions))
	for i := range m.regions {
		h.Version(m.regions[i].RegionVersion)
		h.Bytes(m.regions[i].Key)
	}
	h.Uint(uint64(m.store))
	h.Uint(uint64(m.state))
	h.Gen(m.gen)
}

// String implements [sm.Machine].
func (m *Forget) String() string { return "direct.Forget " + waitStates[m.state] }
