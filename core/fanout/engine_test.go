package fanout

import (
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// situations are scripts that bring a command into each state, and the events that change that state.
var situations = map[string]coretest.Transitions{
	"idle":     {State: "idle", Moves: coretest.Moves{ports.EventStart: "working"}},
	"two sent": {Script: "start", State: "working", Moves: coretest.InFlight("working", "working")},
	"one sent": {Script: "start\nserved #1", State: "working", Moves: coretest.InFlight("finished", "working")},
	"grouping": {Script: "start\nserved #2\nmoved #1", State: "working", Moves: coretest.Moves{
		ports.EventTell: "finished", ports.EventCancel: "finished",
	}},
	"failed": {Script: "start\nmoved #1\ntold #3 closed", State: "working", Moves: coretest.Moves{
		ports.EventCancel: "finished",
	}},
	"done": {Script: "start\nserved #1\nserved #2", State: "finished"},
}

// The test feeds every kind of event in every situation, with the awaited token and with an unknown token.
func TestTransitions(t *testing.T) {
	for name, tr := range situations {
		tr.New = func() *coretest.Runner { return newRunner(newCommand(Rules{}, "a", "b", "z")) }
		tr.Event = ports.Event{Reply: &ports.RawBatchGetReply{}, Cause: ports.Cause{Kind: ports.CauseConnection}}
		tr.Tell = ports.CauseClosed
		tr.Check(t, name)
	}
}

func TestContracts(t *testing.T) {
	for _, s := range situations {
		m := newCommand(Rules{}, "a", "b", "z")
		newRunner(m).Play(s.Script)
		smtest.Contract(t, m)
	}
	m := newCommand(Rules{Keys: 1}, "a", "b", "c", "y", "z")
	r := newRunner(m)
	r.Env.Knobs.Workers = 2
	r.Play("start\nmoved #1\nmoved #2")
	require.NotEmpty(t, m.engine.stale)
	require.NotEmpty(t, m.engine.queue)
	smtest.Contract(t, m)
}

func TestEventsForOtherAddressesAreIgnored(t *testing.T) {
	m := newCommand(Rules{}, "a", "z")
	r := newRunner(m)
	r.Play("start\nserved #1")
	sent, _ := r.Sent(2)
	before := coretest.Fingerprint(m)
	for hop := range 256 {
		if addr := ports.Addr(0).With(0, uint8(hop)); addr != sent.Tok.Addr {
			r.Feed(ports.Event{Kind: ports.EventReply, Tok: ports.Tok{Addr: addr, Gen: sent.Tok.Gen}})
			require.Equal(t, before, coretest.Fingerprint(m))
		}
	}
}

// The number of workers is capped at MaxWorkers, however many the knobs allow, so that each worker has its own address.
func TestMoreWorkersThanAddresses(t *testing.T) {
	view, keys := coretest.ManyRegions(MaxWorkers + 22)
	m := newCommand(Rules{})
	m.keys = keys
	r := newRunner(m)
	r.Env.Regions, r.Env.Knobs.Workers = view, 1000
	r.Play("start")
	require.Equal(t, MaxWorkers, r.Pending())
	for n := 1; n <= r.Pending(); n++ {
		r.Play(fmt.Sprintf("served #%d", n))
	}
	require.True(t, m.Done())
	require.Len(t, m.served, len(keys))
}

// A reused engine does not allocate. Forget leaves no reference to earlier keys, even beyond the lengths of the slices.
func TestReusedEngineDoesNotAllocate(t *testing.T) {
	view, keys := coretest.ManyRegions(100)
	knobs := sm.DefaultKnobs()
	env := sm.Env{Codec: key.Codec{Mode: key.Raw}, Knobs: &knobs, Regions: view, Stores: smtest.Up(1)}
	m := newCommand(Rules{})
	m.keys = keys
	var out sm.Effects
	start := ports.Event{Kind: ports.EventStart}
	served := ports.Event{Kind: ports.EventReply, Reply: &ports.RawBatchGetReply{}}
	toks := make([]ports.Tok, len(keys))
	run := func() {
		m.state, m.served = "idle", m.served[:0]
		out.Reset()
		m.Step(&env, &start, &out)
		for i := range toks {
			toks[i] = out.List[i].Tok
		}
		for i := range toks {
			served.Tok = toks[i]
			out.Reset()
			m.Step(&env, &served, &out)
		}
		if !m.Done() || len(m.served) != len(keys) {
			t.Fatalf("%d keys served", len(m.served))
		}
	}
	run()
	require.Zero(t, testing.AllocsPerRun(10, run))

	e := &m.engine
	e.Forget()
	require.GreaterOrEqual(t, cap(e.workers), len(keys))
	for _, w := range e.workers[:cap(e.workers)] {
		require.Equal(t, Worker[request]{}, w)
	}
	for _, b := range append(e.stale[:cap(e.stale)], e.queue[:cap(e.queue)]...) {
		require.Equal(t, Batch{}, b)
	}
	e.groups, e.stale, e.queue, e.workers = Engine[int]{}.groups, nil, nil, nil
	require.Equal(t, Engine[request]{}, *e)
}

func TestShrinkKeepsOnlySmallBuffers(t *testing.T) {
	for n, kept := range map[int]bool{keepWorkers / 2: true, keepBatches + 1: false} {
		view, keys := coretest.ManyRegions(n)
		m := newCommand(Rules{})
		m.keys = keys
		r := newRunner(m)
		r.Env.Regions = view
		r.Play("start")
		e := &m.engine
		e.Shrink()
		require.Zero(t, e.Workers())
		require.Equal(t, kept, cap(e.workers) > 0, "%d workers", n)
		require.Equal(t, kept, cap(e.queue) > 0, "%d groups", n)
		require.True(t, e.Done())
	}
}

func TestBatchFlagsSurviveRegrouping(t *testing.T) {
	m := newCommand(Rules{Keys: 1}, "a", "b", "z")
	r := newRunner(m)
	r.Env.Knobs.Workers = 1
	e := &m.engine
	r.Play("start")
	require.Equal(t, uint64(2), e.Worker(0).Batch.Share)
	require.True(t, e.Untried())

	r.Play("moved #1") // the request was sent and got EpochNotMatch
	require.Equal(t, uint64(math.MaxUint64), e.grouping.Share)
	require.True(t, e.grouping.Resent)
	require.False(t, e.grouping.Doubt)
	require.True(t, e.Untried())

	m = newCommand(Rules{}, "a", "b")
	r, e = newRunner(m), &m.engine
	r.Play("start")
	require.False(t, e.Untried(), "a worker has all keys")
	e.Worker(0).Batch.Doubt = true
	r.Play("moved #1")
	require.False(t, e.Untried())
	r.Play("told #2 closed")
	require.True(t, m.Done())
	require.False(t, e.Untried(), "keys that could not be grouped")
	require.Len(t, e.stale, 1)
}

func TestStringListsOnlyUnfinishedCalls(t *testing.T) {
	m := newCommand(Rules{}, "a", "z")
	r := newRunner(m)
	r.Play("start\nserved #1")
	require.Equal(t, "fanout.command working; route.Call sending, region 2:1.1, attempt 1 at store 2", m.String())
}

func TestSet(t *testing.T) {
	var s Set
	require.True(t, s.Empty())
	require.Equal(t, -1, s.Next(0))
	for _, i := range []int{0, 1, 63, 64, 127} {
		s.Add(i)
	}
	var members []int
	for i := s.Next(0); i >= 0; i = s.Next(i + 1) {
		members = append(members, i)
	}
	require.Equal(t, []int{0, 1, 63, 64, 127}, members)
	knobs := sm.Knobs{Workers: 1000}
	require.Equal(t, 2, s.Free(&knobs))
	knobs.Workers = 2
	require.Equal(t, -1, s.Free(&knobs))
	knobs.Workers = 1000
	require.False(t, s.Has(-1) || s.Has(2) || s.Has(MaxWorkers))
	for i := range MaxWorkers {
		s.Add(i)
	}
	require.Equal(t, -1, s.Free(&knobs))
	s.Remove(100)
	require.Equal(t, 100, s.Free(&knobs))
	require.False(t, s.Has(100) || s.Empty())
}
