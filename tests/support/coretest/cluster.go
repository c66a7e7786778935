package coretest

import (
	"bytes"
	"slices"
	"time"

	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// Cluster is a fake TiKV and PD around one machine. An effect stays pending until the test responds to it.
// [Cluster.Run] responds in random order; a test that needs more writes its own loop of Pick, Respond and Complete.
type Cluster struct {
	T *rapid.T
	// Machine is stepped with Env at the time Now. A timer advances Now, unless Frozen is set.
	Machine sm.Machine
	Env     sm.Env
	Now     ports.Instant
	Frozen  bool
	// Answers counts how often the machine has unblocked its caller.
	Answers int
	// Pending holds the outstanding effects. Late holds the requests that were reported as lost but may still arrive.
	Pending, Late []*sm.Effect

	// Regions are the actual regions in key order. The client's cache, Env.Regions, gets them with each lookup.
	Regions []ports.Region
	// Data and MaxTS are the state of the stores.
	Data  *mvcc.Engine
	MaxTS ports.Timestamp
	// LastTS and SafePoint are the state of PD. The client sees the safe point only after a lookup.
	LastTS, SafePoint ports.Timestamp

	// Faults are drawn for each request while FaultsLeft is positive. A nil entry lets the request succeed.
	Faults     []Fault
	FaultsLeft int
	// Observe, if set, sees each effect when the machine emits it.
	Observe func(e *sm.Effect)
	// Serve, if set, replaces [Cluster.Execute] for the requests that their region accepts.
	Serve func(region ports.KeyRange, e *sm.Effect) ports.Reply

	lastRegion ports.RegionID
	past       []ports.Event
	out        sm.Effects
}

// NewCluster returns an empty cluster on one store, with regions that are split at bounds. Keys are not encoded.
// t may be nil if the test draws nothing.
func NewCluster(t *rapid.T, bounds ...string) *Cluster {
	knobs := sm.DefaultKnobs()
	c := &Cluster{T: t, Data: &mvcc.Engine{}, lastRegion: 1, Env: sm.Env{
		Knobs: &knobs, Rand: sm.NewRand(1), Codec: key.Codec{Mode: key.Raw}, Stores: smtest.Up(1), Txns: smtest.Txns{},
	}}
	c.Regions = []ports.Region{{
		ID: 1, Epoch: ports.Epoch{ConfVer: 1, Version: 1},
		Peers: []ports.Peer{{ID: 1, Store: 1}}, Leader: 1,
	}}
	for _, bound := range bounds {
		c.Split([]byte(bound))
	}
	return c
}

// Draw returns a random number from low to high.
func (c *Cluster) Draw(low, high int, label string) int {
	return rapid.IntRange(low, high).Draw(c.T, label)
}

// Flip returns a random boolean.
func (c *Cluster) Flip(label string) bool { return rapid.Bool().Draw(c.T, label) }

// Split makes a region start at a key of PD's key space, and returns the index of that region.
func (c *Cluster) Split(at []byte) int {
	i := slices.IndexFunc(c.Regions, func(r ports.Region) bool { return r.Range.Contains(at) })
	left := &c.Regions[i]
	if bytes.Equal(left.Range.Start, at) {
		return i
	}
	left.Epoch.Version++
	c.lastRegion++
	right := *left
	right.ID, right.Leader = c.lastRegion, ports.PeerID(c.lastRegion)
	right.Peers = []ports.Peer{{ID: right.Leader, Store: 1}}
	left.Range.End, right.Range.Start = at, at
	c.Regions = slices.Insert(c.Regions, i+1, right)
	return i + 1
}

// Merge merges the next region, if there is one, into the region with the index i.
func (c *Cluster) Merge(i int) {
	if i+1 < len(c.Regions) {
		left, right := &c.Regions[i], &c.Regions[i+1]
		left.Range.End, left.Epoch.Version = right.Range.End, max(left.Epoch.Version, right.Epoch.Version)+1
		c.Regions = slices.Delete(c.Regions, i+1, i+2)
	}
}

// LastRegion returns the highest region ID that has been in use.
func (c *Cluster) LastRegion() ports.RegionID { return c.lastRegion }

// RefreshCache gives the client the actual regions.
func (c *Cluster) RefreshCache() {
	view := make(smtest.Regions, len(c.Regions))
	for i, r := range c.Regions {
		view[i] = &sm.Region{Region: r, Expiry: ports.Never}
	}
	c.Env.Regions = view
}

// Timestamp allocates a timestamp. Its physical part is at least Now.
func (c *Cluster) Timestamp() ports.Timestamp {
	c.LastTS = max(c.LastTS+1, MS(time.Duration(c.Now).Milliseconds()))
	return c.LastTS
}

// Start starts a machine, and drops the effects of the previous one. The first machine starts with the actual regions
// in its cache.
func (c *Cluster) Start(m sm.Machine) {
	if c.Env.Regions == nil {
		c.RefreshCache()
	}
	c.Machine, c.Answers, c.Pending, c.past = m, 0, nil, nil
	c.Feed(ports.Event{Kind: ports.EventStart})
}

// Feed steps the machine and collects its effects.
func (c *Cluster) Feed(ev ports.Event) {
	ev.Now = c.Now
	c.out.Reset()
	c.Machine.Step(&c.Env, &ev, &c.out)
	for i := range c.out.List {
		e := &c.out.List[i]
		if c.Observe != nil {
			c.Observe(e)
		}
		if e.Kind == sm.EffectAnswer {
			c.Answers++
		}
		if e.Tok != (ports.Tok{}) {
			c.Pending = append(c.Pending, Copy(e))
		}
	}
}

// Copy copies an effect with its header and request, whose memory the machine reuses.
func Copy(e *sm.Effect) *sm.Effect {
	copied := *e
	if e.Kind == sm.EffectSend {
		header := *e.Header
		copied.Header = &header
		copied.Request = ports.MapKeys(e.Request, bytes.Clone, func(r ports.KeyRange) ports.KeyRange {
			return ports.KeyRange{Start: bytes.Clone(r.Start), End: bytes.Clone(r.End)}
		})
	}
	return &copied
}

// Take removes and returns pending effect i.
func (c *Cluster) Take(i int) *sm.Effect {
	e := c.Pending[i]
	c.Pending = slices.Delete(c.Pending, i, i+1)
	return e
}

// Pick removes and returns a random pending effect. It fails the test if there is none.
func (c *Cluster) Pick() *sm.Effect {
	if len(c.Pending) == 0 {
		c.T.Fatalf("no effect is pending: %s", c.Machine)
	}
	return c.Take(c.Draw(0, len(c.Pending)-1, "effect"))
}

// Perform performs an effect without a fault, and returns its response.
func (c *Cluster) Perform(e *sm.Effect) ports.Event {
	ev := ports.Event{Tok: e.Tok}
	switch e.Kind {
	case sm.EffectSend:
		ev.Kind, ev.Reply = ports.EventReply, c.Deliver(e)
	case sm.EffectTimestamp:
		ev.Kind, ev.TS = ports.EventTimestamp, c.Timestamp()
		c.Env.Clock = sm.Clock{TS: ev.TS, At: c.Now}
	case sm.EffectArm:
		if ev.Kind = ports.EventTimer; !c.Frozen {
			c.Now = max(c.Now, e.At)
		}
	case sm.EffectAsk:
		ev.Kind, c.Env.SafePoint.TS = ports.EventTell, c.SafePoint
		c.RefreshCache()
	default:
		c.T.Fatalf("unexpected effect %d: %s", e.Kind, c.Machine)
	}
	return ev
}

// Respond is like Perform, but may inject one of the Faults into a request.
func (c *Cluster) Respond(e *sm.Effect) ports.Event {
	if e.Kind == sm.EffectSend && c.FaultsLeft > 0 {
		if fault := c.Faults[c.Draw(0, len(c.Faults)-1, "fault")]; fault != nil {
			c.FaultsLeft--
			ev := fault(c, e)
			ev.Tok = e.Tok
			return ev
		}
	}
	return c.Perform(e)
}

// maxResponses is the number of responses after which a machine counts as never finishing.
const maxResponses = 20_000

// Complete steps the machine with a response. It then sometimes delivers that or an earlier response again, which the
// machine must ignore.
func (c *Cluster) Complete(ev ports.Event) {
	if c.past = append(c.past, ev); len(c.past) > maxResponses {
		c.T.Fatalf("no end: %s", c.Machine)
	}
	c.Feed(ev)
	if c.Draw(0, 3, "repeat") == 3 {
		c.Feed(c.past[len(c.past)-c.Draw(1, len(c.past), "age")])
	}
}

// Step responds to one random effect.
func (c *Cluster) Step() { c.Complete(c.Respond(c.Pick())) }

// Run starts a machine, and responds to its effects in random order until it is done.
func (c *Cluster) Run(m sm.Machine) {
	for c.Start(m); !m.Done(); {
		c.Step()
	}
}
