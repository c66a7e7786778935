package explore

import (
	"fmt"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// The instants of a world without time: the present, the deadline of every operation, and after it.
const (
	present  ports.Instant = 1
	deadline ports.Instant = 100_000_000_000
	tooLate                = deadline + 1
)

// maxEvents bounds the events that one step leads to inside a client. A machine that needs more spins.
const maxEvents = 64

// edge is what a step makes of a client.
type edge struct {
	to *client
	// asked: the client looked at the regions as they are.
	asked bool
	// learnt are the statuses of transactions that it added to its cache.
	learnt []ports.Fact
	// left are the fingerprints of the facts that it has for its cleaner, table the regions in its table.
	left  []uint64
	table *layout
	// heartbeats are the fingerprints of what the client's keeper begins to do, in order; 0 stops it.
	heartbeats []uint64
	// relocks: a keeper is locking the primary again.
	relocks bool
	// died: a call has failed because the transaction has ended, or because it has lost a lock.
	died bool
	// conflict is not 0 if a call has ended with a write conflict: see [view.horizon].
	conflict ports.Timestamp
	// wrong says what must not be.
	wrong string
}

// edgeKey says which step a client takes: arg is the timestamp that it gets, the id of the reply, or the
// fingerprint of the fact.
type edgeKey struct {
	arg    uint64
	client uint32
	layout uint32
	kind   edgeKind
	item   uint8
}

type edgeKind uint8

const (
	edgeBegin edgeKind = iota
	// edgeSight: an operator begins.
	edgeSight
	edgeTick
	edgeExecuted
	edgeDuplicated
	edgeSpent
	edgeArrive
	edgeFire
	edgeLose
	edgeCrash
	edgeCancel
	edgeLate
	// edgeClean: a cleaner gets locks to resolve. edgeKeep, edgeLeave: a keeper begins, or is to end. edgeStop: a
	// cleaner or a keeper ends with its client.
	edgeClean
	edgeKeep
	edgeLeave
	edgeStop
	// edgeRelock: the keeper of a client is locking the primary again.
	edgeRelock
)

// edge returns what a step makes of a client in a world with the given regions.
func (x *Explorer) edge(c *client, world *layout, kind edgeKind, item int, arg uint64) *edge {
	k := edgeKey{arg: arg, client: c.id, layout: world.id, kind: kind, item: uint8(item)}
	if e := x.edges[k]; e != nil && !x.config.forgetful {
		return e
	}
	t := turn{x: x, c: c.clone(), world: world, edge: &edge{}}
	t.guarded(kind, item, arg)
	t.edge.to = x.settle(t.c, t.stepped)
	x.edges[k] = t.edge
	return t.edge
}

// turn is one step of a client in the making.
type turn struct {
	x     *Explorer
	c     *client
	world *layout
	edge  *edge
	queue []posted
	out   sm.Effects
	// stepped: the client has machines of its own. ownsSession: and a session.
	stepped, ownsSession bool
}

// posted is an event for the machine of a job, or of the current call.
type posted struct {
	event ports.Event
	job   int
}

func (t *turn) guarded(kind edgeKind, item int, arg uint64) {
	defer func() {
		if r := recover(); r != nil {
			t.edge.wrong = fmt.Sprintf("panic: %v", r)
		}
	}()
	t.take(kind, item, arg)
	t.run()
}

// take changes what the step changes by itself, and posts the event to the machine.
func (t *turn) take(kind edgeKind, i int, arg uint64) {
	c := t.c
	switch kind {
	case edgeBegin:
		t.begin(ports.Timestamp(arg))
	case edgeSight:
		c.target = t.x.targets[arg]
		t.begin(0)
	case edgeTick:
		t.deliver(c.take(i), ports.Event{Kind: ports.EventTimestamp, TS: ports.Timestamp(arg)})
	case edgeExecuted:
		c.items[i].kind, c.items[i].reply = replyItem, t.x.replyList[arg]
	case edgeDuplicated:
		c.items = append(c.items, item{kind: lateItem, request: c.items[i].request})
		c.items[i].kind, c.items[i].reply = replyItem, t.x.replyList[arg]
	case edgeSpent:
		c.take(i)
	case edgeArrive:
		it := c.take(i)
		t.deliver(it, ports.Event{Kind: ports.EventReply, Reply: it.reply.body})
	case edgeFire:
		it := c.take(i)
		switch {
		case it.pause == pollPause && c.polls < t.x.config.Polls:
			c.polls++
		case it.pause == beatPause:
			c.beats++
		case it.pause == doubtPause:
			c.late, c.repeated = c.late || c.repeated, true
		}
		t.deliver(it, ports.Event{Kind: ports.EventTimer})
	case edgeLose:
		it := c.take(i)
		if it.kind == requestItem {
			c.items = append(c.items, item{kind: lateItem, request: it.request})
		}
		c.doubted = true
		t.deliver(it, ports.Event{Kind: ports.EventLost, Cause: ports.Cause{Kind: ports.CauseHung}})
	case edgeCrash:
		c.phase, c.machine, c.jobs, c.awaited = crashed, nil, nil, 0
		c.session, c.action, c.primaries, c.statement = nil, pessimistic.Done, 0, statement{}
		if c.program.Pessimistic {
			c.history.close()
		}
	case edgeStop:
		c.rest()
	case edgeCancel:
		c.left, c.doubted = true, true
		if c.machine != nil {
			t.post(ports.Event{Kind: ports.EventCancel})
		}
		t.wake()
	case edgeLate:
		c.late = true
		for j := range c.jobs {
			t.own()
			c.jobs[j].late = c.jobs[j].machine != nil
		}
		t.wake()
	case edgeClean:
		t.clean(t.x.leftLocks[arg])
	case edgeKeep:
		t.watch(t.x.keptLocks[arg])
	case edgeRelock:
		c.relocked = c.session != nil
	case edgeLeave:
		t.post(ports.Event{Kind: ports.EventCancel})
	}
}

// env is what surrounds a machine that begins.
func (x *Explorer) env(knobs *sm.Knobs) sm.Env {
	return sm.Env{Codec: key.Codec{Mode: key.Txn}, Knobs: knobs, Stores: x.stores, Txns: noStatuses{}}
}

// post queues an event for the machine of the current call.
func (t *turn) post(ev ports.Event) { t.queue = append(t.queue, posted{event: ev}) }

// deliver queues the event that ends an item.
func (t *turn) deliver(it item, ev ports.Event) {
	ev.Tok = it.tok
	t.queue = append(t.queue, posted{ev, it.job})
}

// own gives the client machines of its own, which may be stepped.
func (t *turn) own() {
	if t.stepped {
		return
	}
	c := t.c
	t.stepped, c.machine = true, cloneMachine(c.machine)
	for i := range c.jobs {
		c.jobs[i].machine = cloneMachine(c.jobs[i].machine)
	}
}

// run steps the machines until they wait, and makes the calls that follow.
func (t *turn) run() {
	for n := 0; len(t.queue) > 0; n++ {
		p := t.queue[0]
		t.queue = t.queue[1:]
		switch m := t.c.machineOf(p.job); {
		case m == nil:
		case n >= maxEvents:
			t.wrong("a machine spins: " + m.String())
			return
		default:
			t.step(p.job, &p.event)
		}
	}
}

func (t *turn) step(job int, ev *ports.Event) {
	c := t.c
	t.own()
	ev.Now = present
	if job == 0 && c.late || job != 0 && c.jobs[job-1].late {
		ev.Now = tooLate
	}
	if t.x.config.event != nil {
		t.x.config.event(ev)
	}
	c.env.Regions, c.env.Rand = c.layout, sm.NewRand(0)
	t.out.Reset()
	m := c.machineOf(job)
	m.Step(&c.env, ev, &t.out)
	for i := range t.out.List {
		t.perform(job, &t.out.List[i])
	}
	switch {
	case job == 0:
		t.follow(m)
	case m.Done():
		t.retire(job)
		t.wake()
		t.resume()
	}
}

// follow acts on what the machine of the current call has come to.
func (t *turn) follow(m sm.Machine) {
	c := t.c
	switch m := m.(type) {
	case *lock.Cleaner:
		if m.Len() == 0 {
			c.rest() // a cleaner is never done
		}
		return
	case *txn.KeepAlive:
		if t.edge.relocks = t.edge.relocks || m.Relocking(); m.Done() {
			c.rest()
		}
		return
	case *txn.Commit:
		t.answer(m)
	case *txn.Load:
		t.followLoad(m)
	case *txn.Acquire:
		if c.program.GoesOn && m.Failure().Failed() && !m.Done() {
			r := t.result(m)
			r.Cleanup.ID = t.detach()
			t.drive(t.session().Next(&r))
			t.resume()
		}
	}
	if m.Done() {
		t.retire(0)
		t.collect(m)
		t.resume()
	}
}

func (t *turn) wrong(text string) {
	if t.edge.wrong == "" {
		t.edge.wrong = text
	}
}

// perform does what a machine wants.
func (t *turn) perform(job int, e *sm.Effect) {
	c := t.c
	it := item{tok: e.Tok, job: job}
	switch e.Kind {
	case sm.EffectSend:
		if e.Request.Verb() != ports.VerbBroadcastTxnStatus { // only the stores' resolved timestamps depend on it
			it.kind, it.request = requestItem, t.x.request(e.To, e.Header, e.Request)
			c.items = append(c.items, it)
		}
	case sm.EffectTimestamp:
		it.kind = oracleItem
		c.items = append(c.items, it)
	case sm.EffectArm:
		if e.Pause != "release" { // that timer only answers the caller of a Release, which goes on
			it.kind, it.pause = timerItem, pauseOf(e.Pause)
			c.items = append(c.items, it)
		}
	case sm.EffectAsk:
		t.deliver(it, t.tell(e.Ask))
	case sm.EffectLearn:
		t.learn(e.Fact)
	case sm.EffectAnswer, sm.EffectForget:
	case sm.EffectTell, sm.EffectProbe, sm.EffectQuery, sm.EffectSafePoint, sm.EffectAdminister:
		t.wrong("an operation does what only tables do")
	}
}

// tell answers a question to the region table at once, from the regions as they are. Tables with questions of their own
// are missing.
func (t *turn) tell(ask *ports.Ask) ports.Event {
	ev := ports.Event{Kind: ports.EventTell}
	if ask.Kind == ports.AskValue {
		ev.Cause = ports.Cause{Kind: ports.CauseUnimplemented}
		return ev
	}
	t.edge.asked, t.c.layout = true, t.world
	if ask.Kind == ports.AskRegion && ask.Newer != (ports.RegionVersion{}) && !t.world.newer(ask.Key, ask.Newer) {
		ev.Cause = ports.Cause{Kind: ports.CauseTimeout}
	}
	return ev
}

func (t *turn) learn(f *ports.Fact) {
	switch f.Kind {
	case ports.FactEpoch, ports.FactLeader:
		// Reports of stores are true: the table takes over the regions as they are.
		t.edge.asked, t.c.layout = true, t.world
	case ports.FactTxn:
		t.edge.learnt = append(t.edge.learnt, *f)
	case ports.FactLocksLeft:
		t.leave(f)
	case ports.FactRegionGone, ports.FactStoreFailed, ports.FactStoreAlive, ports.FactStoreMismatch,
		ports.FactStoreBusy, ports.FactTimestamp, ports.FactStoreScore, ports.FactUnserved, ports.FactSilent,
		ports.FactValue:
	}
}
