package route

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// The leader's store fails, and another leader is elected later. Throughput must recover within a second of the
// election, however the store failed, whichever leader the followers name, and whether or not PD responds. Until then
// each worker may send only a few requests a second.
func TestThroughputRecoversAfterFailover(t *testing.T) {
	const workers = 8
	for _, lost := range []string{"killed", "hung", "hung and back"} {
		for _, pd := range []string{"late", "silent"} {
			for _, hints := range []bool{false, true} {
				for seed := range seeds(20) {
					c := newCluster(seed, workers)
					c.hintOldLeader, c.pdUnresponsive = hints, pd == "silent"
					name := fmt.Sprintf("%s, PD %s, followers name the lost leader: %v, seed %d", lost, pd, hints, seed)
					c.run(time.Second)
					before := c.served
					require.Greater(t, before, 500, name)
					c.stores[1] = lost
					c.run(12 * time.Second)
					require.Less(t, c.sends, 2*before+workers*12*10, "%s: requests without a leader", name)
					if lost == "hung and back" {
						c.stores[1] = ""
					}
					c.elect(2)
					c.run(time.Second)
					c.served = 0
					c.run(time.Second)
					require.InDelta(t, before, c.served, float64(before)/20, "%s: rate one second after the election", name)
				}
			}
		}
	}
}

// The leader's store hangs and later resumes, with no election in between. Calls in backoff must be woken, so that
// throughput recovers within 100 ms.
func TestThroughputRecoversWhenHungLeaderResumes(t *testing.T) {
	const workers = 8
	for _, frozen := range []time.Duration{300 * time.Millisecond, 5 * time.Second, 30 * time.Second} {
		for _, hints := range []bool{false, true} {
			for seed := range seeds(12) {
				c := newCluster(seed, workers)
				c.hintOldLeader = hints
				name := fmt.Sprintf("%v, followers name the leader: %v, seed %d", frozen, hints, seed)
				c.run(time.Second)
				before := c.served
				c.stores[1] = "hung"
				c.run(frozen + time.Duration(seed)*71*time.Millisecond)
				c.resume(1)
				c.run(100 * time.Millisecond)
				c.served = 0
				c.run(time.Second)
				require.InDelta(t, before, c.served, float64(before)/100, name)
			}
		}
	}
}

// Once one call has found the new leader, later calls go straight to it.
func TestNewLeaderIsCachedAfterFailover(t *testing.T) {
	c := newCluster(1, 1)
	c.run(10 * time.Millisecond)
	c.stores[1] = "killed"
	c.elect(3)
	c.run(2 * time.Second)
	require.Equal(t, sm.Unreachable, c.storeTable.View().Store(1).Liveness)
	r := c.regionTable.View().Find([]byte("k"), c.now)
	require.Equal(t, ports.StoreID(3), r.Peers[r.Leading].Store)
	sends, served := c.sends, c.served
	c.run(time.Second)
	require.InDelta(t, c.served-served, c.sends-sends, 1, "each request reaches the leader")
}

// seeds returns the number of seeds to run: all, or two in a short test.
func seeds(all uint64) uint64 {
	if testing.Short() {
		return 2
	}
	return all
}

// cluster is a small simulation of calls and both caches. It has one region on three stores, a message latency of 1 ms,
// and workers that repeatedly get one key.
type cluster struct {
	now    ports.Instant
	seq    int
	events []scheduledEvent

	regionTable RegionTable
	storeTable  StoreTable
	regionEnv   sm.Env
	storeEnv    sm.Env
	workers     []*worker

	leader   ports.StoreID
	pdLeader ports.StoreID
	// stores maps a store to its failure mode, or to "" while it is healthy.
	stores                        map[ports.StoreID]string
	hintOldLeader, pdUnresponsive bool
	// held are the responses that hung stores send when they resume.
	held []heldResponse

	sends, served int
}

// heldResponse is a hung store's delayed response to operation op.
type heldResponse struct {
	store ports.StoreID
	op    uint64
	ev    ports.Event
}

// resume resumes a hung store, which first responds to the requests that it received meanwhile.
func (c *cluster) resume(id ports.StoreID) {
	c.stores[id] = ""
	for _, h := range c.held {
		if h.store == id {
			c.post(latency, h.op, h.ev)
		}
	}
	c.held = nil
}

// worker is one operation that restarts whenever it finishes.
type worker struct {
	id  uint64
	env sm.Env
	parent
}

// scheduledEvent is an event for a worker or, if op is one of the constants below, for a cache or PD.
type scheduledEvent struct {
	at  ports.Instant
	seq int
	op  uint64
	ev  ports.Event
}

const (
	toRegions = 1000 + iota
	toStores
	toPD
)

const latency = time.Millisecond

func newCluster(seed uint64, workers int) *cluster {
	knobs := sm.DefaultKnobs()
	c := &cluster{leader: 1, pdLeader: 1, stores: map[ports.StoreID]string{}}
	c.regionEnv = sm.Env{Knobs: &knobs, Rand: sm.NewRand(seed)}
	c.storeEnv = sm.Env{Knobs: &knobs, Rand: sm.NewRand(seed + 1)}
	for i := range workers {
		w := &worker{id: uint64(i), env: sm.Env{Knobs: &knobs, Rand: sm.NewRand(seed + 2 + uint64(i))}}
		rawKeys(&w.env)
		w.get.Key = []byte("k")
		c.workers = append(c.workers, w)
		c.post(0, w.id, ports.Event{Kind: ports.EventStart})
	}
	return c
}

// elect moves the leader to a store. PD learns of it 200 ms later.
func (c *cluster) elect(id ports.StoreID) {
	c.leader = id
	c.post(200*time.Millisecond, toPD, ports.Event{})
}

func (c *cluster) post(in time.Duration, op uint64, ev ports.Event) {
	c.seq++
	h := scheduledEvent{at: c.now.Add(in), seq: c.seq, op: op, ev: ev}
	i, _ := slices.BinarySearchFunc(c.events, h, func(a, b scheduledEvent) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.seq, b.seq))
	})
	c.events = slices.Insert(c.events, i, h)
}

func (c *cluster) run(d time.Duration) {
	until := c.now.Add(d)
	for len(c.events) > 0 && c.events[0].at <= until {
		h := c.events[0]
		c.events = c.events[1:]
		c.now = h.at
		h.ev.Now = c.now
		c.step(h.op, &h.ev)
	}
	c.now = until
}

func (c *cluster) step(op uint64, ev *ports.Event) {
	var out sm.Effects
	switch op {
	case toPD:
		c.pdLeader = c.leader
	case toRegions:
		c.regionEnv.Stores = c.storeTable.View()
		c.regionTable.Step(&c.regionEnv, ev, &out)
	case toStores:
		c.storeTable.Step(&c.storeEnv, ev, &out)
	default:
		w := c.workers[op]
		w.env.Regions, w.env.Stores = c.regionTable.View(), c.storeTable.View()
		if ev.Kind == ports.EventStart {
			w.answered = false
			w.spec = Spec{Key: w.get.Key, Deadline: ev.Now.Add(40 * time.Second), Timeout: 30 * time.Second}
		}
		w.Step(&w.env, ev, &out)
	}
	for i := range out.List {
		c.perform(op, &out.List[i])
	}
}

func (c *cluster) perform(op uint64, e *sm.Effect) {
	switch e.Kind {
	case sm.EffectSend:
		c.sends++
		c.send(op, e)
	case sm.EffectArm:
		c.post(e.At.Sub(c.now), op, ports.Event{Kind: ports.EventTimer, Tok: e.Tok})
	case sm.EffectQuery:
		c.query(op, e)
	case sm.EffectProbe:
		switch c.stores[e.To.Store] {
		case "":
			c.post(2*latency, op, ports.Event{Kind: ports.EventProbed, Tok: e.Tok})
		case "killed":
			c.post(latency, op, failureEvent(ports.EventProbed, e.Tok, ports.CauseConnection))
		default:
			c.held = append(c.held, heldResponse{e.To.Store, op, ports.Event{Kind: ports.EventProbed, Tok: e.Tok}})
			c.post(e.At.Sub(c.now), op, failureEvent(ports.EventProbed, e.Tok, ports.CauseTimeout))
		}
	case sm.EffectAsk:
		ask := *e.Ask
		ask.Waiter = ports.Waiter{Op: op, Tok: e.Tok}
		table := uint64(toRegions)
		if c.storeTable.Answers(&ask) {
			table = toStores
		}
		c.post(0, table, ports.Event{Kind: ports.EventAsk, Ask: &ask})
	case sm.EffectLearn:
		c.post(0, toRegions, ports.Event{Kind: ports.EventLearn, Fact: e.Fact})
		c.post(0, toStores, ports.Event{Kind: ports.EventLearn, Fact: e.Fact})
	case sm.EffectTell:
		c.post(0, e.Waiter.Op, ports.Event{Kind: ports.EventTell, Tok: e.Waiter.Tok, Cause: e.Cause})
	case sm.EffectAnswer:
		if c.workers[op].call.Result().Kind == Replied {
			c.served++
		}
		c.post(latency, op, ports.Event{Kind: ports.EventStart})
	case sm.EffectTimestamp, sm.EffectForget:
	}
}

func failureEvent(kind ports.EventKind, tok ports.Tok, cause ports.CauseKind) ports.Event {
	return ports.Event{Kind: kind, Tok: tok, Cause: ports.Cause{Kind: cause}}
}

// send simulates the store's response, or the network's result for a failed store.
func (c *cluster) send(op uint64, e *sm.Effect) {
	switch c.stores[e.To.Store] {
	case "":
		reply := &ports.GetReply{}
		if e.To.Store != c.leader {
			reply.Fault = &ports.RegionFault{Kind: ports.FaultNotLeader}
			if c.hintOldLeader || c.stores[c.leader] == "" {
				reply.Fault.Leader = c.region().Peers[c.leader-1]
			}
		}
		c.post(2*latency, op, ports.Event{Kind: ports.EventReply, Tok: e.Tok, Reply: reply})
	case "killed":
		c.post(latency, op, failureEvent(ports.EventUnsent, e.Tok, ports.CauseConnection))
	default:
		c.held = append(c.held, heldResponse{
			e.To.Store, op, ports.Event{Kind: ports.EventReply, Tok: e.Tok, Reply: &ports.GetReply{}},
		})
		at, cause := c.now.Add(2*ports.SilenceLimit), ports.CauseHung
		if e.At < at {
			at, cause = e.At, ports.CauseTimeout
		}
		c.post(at.Sub(c.now), op, failureEvent(ports.EventLost, e.Tok, cause))
	}
}

func (c *cluster) query(op uint64, e *sm.Effect) {
	ev := ports.Event{Kind: ports.EventPlaced, Tok: e.Tok}
	switch {
	case e.Query.Kind == ports.QueryStore:
		ev.Stores = []ports.Store{storeMeta(e.Query.Store)}
	case c.pdUnresponsive && c.now > 0:
		c.post(e.At.Sub(c.now), op, failureEvent(ports.EventRefused, e.Tok, ports.CauseTimeout))
		return
	default:
		r := c.region()
		r.Leader = r.Peers[c.pdLeader-1].ID
		ev.Regions = []ports.Region{r}
	}
	c.post(2*latency, op, ev)
}

func (c *cluster) region() ports.Region {
	return ports.Region{
		ID: 2, Epoch: ports.Epoch{ConfVer: 1, Version: 1},
		Peers: []ports.Peer{{ID: 21, Store: 1}, {ID: 22, Store: 2}, {ID: 23, Store: 3}},
	}
}
