package run

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// In this run a check of secondaries learns of a rollback and cancels its other requests. The EpochNotMatch for one of
// them arrives while the read goes on, and three other calls then send that epoch.
func TestRejectionOfACancelledCallIsNotHeldAgainstTheClient(t *testing.T) {
	r := &simulation{report: Report{Seed: 51370902}, workload: workloadOf(51370902)}
	require.NoError(t, r.prepare(nil, func(c sim.Chooser) sim.Chooser { return c }))
	defer r.world.Close()
	require.True(t, r.setUp())
	r.runFaultPhase()
	r.healAndCheck()
	require.Empty(t, r.observer.stores.Wrong())
}

// silentInspector ignores all steps.
type silentInspector struct{}

func (silentInspector) Visit(string, string, ports.EventKind)                  {}
func (silentInspector) Inspect(sm.Machine, *sm.Env, *ports.Event, *sm.Effects) {}

// oneRegion is a view of a cluster with one region on one store.
type oneRegion struct {
	sm.RegionView
	sm.StoreView
	region sm.Region
}

func (v *oneRegion) Find([]byte, ports.Instant) *sm.Region { return &v.region }

func (*oneRegion) Store(id ports.StoreID) *sm.Store {
	s := &sm.Store{Liveness: sm.Reachable}
	s.ID, s.Address = id, "a"
	return s
}

// Parents end their calls in different ways. Only the reply that a call is waiting for counts as seen.
func TestReplyTrackerReportsExactlyTheRepliesThatNoCallAwaits(t *testing.T) {
	for name, tt := range map[string]struct{ cancels, forgets, restarts, discards, ignored bool }{
		"a waiting call":                 {},
		"a cancelled call":               {cancels: true, ignored: true},
		"a call that was reset":          {forgets: true, ignored: true},
		"a call that was discarded":      {discards: true, ignored: true},
		"a new call at the same address": {cancels: true, restarts: true, ignored: true},
	} {
		ignored := false
		tracker := newReplyTracker(silentInspector{}, func(ports.Reply) { ignored = true })
		view := &oneRegion{}
		view.region.ID, view.region.Peers = 7, []ports.Peer{{ID: 11, Store: 1}}
		knobs := sm.DefaultKnobs()
		env := &sm.Env{Knobs: &knobs, Regions: view, Stores: view, Visitor: tracker}
		var call route.Call
		send := func() ports.Tok {
			var out sm.Effects
			call.Start(env, 1, route.Spec{Verb: ports.VerbGet, Key: []byte("k"), Deadline: 1e9}, &out)
			require.Equal(t, route.Ready, call.State())
			call.Send(env, 1, &ports.GetRequest{}, &out)
			tracker.Inspect(nil, env, &ports.Event{Kind: ports.EventStart}, &out)
			return out.List[len(out.List)-1].Tok
		}
		reply := &ports.Event{Kind: ports.EventReply, Tok: send(), Now: 2, Reply: &ports.GetReply{}}
		if tt.cancels {
			call.Step(env, &ports.Event{Kind: ports.EventCancel, Now: 1}, &sm.Effects{})
		}
		if tt.forgets {
			call.Forget()
		}
		if tt.restarts {
			send()
		}
		if !tt.discards {
			call.Step(env, reply, &sm.Effects{})
		}
		tracker.Inspect(nil, env, reply, &sm.Effects{})
		require.Equal(t, tt.ignored, ignored, name)
	}
}
