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

// Time is not modelled, so there are only three instants: the current time, every operation's deadline, and a time
// after the deadline.
const (
	currentTime   ports.Instant = 1
	deadline      ports.Instant = 100_000_000_000
	afterDeadline               = deadline + 1
)

// maxEvents limits the events that one step may cause inside a client. A machine that needs more is reported as
// spinning.
const maxEvents = 64

// edge is the memoized result of a client's step.
type edge struct {
	to *client
	// readRegions is set if the client looked up the current regions.
	readRegions bool
	// statuses lists the transaction statuses that the client added to its cache.
	statuses []ports.Fact
	// leftover has the fingerprints of the facts for the client's cleaner. cache is the client's region cache.
	leftover []uint64
	cache    *layout
	// heartbeats lists, in order, the fingerprints of the parameters with which to start the heartbeat. 0 stops it.
	heartbeats []uint64
	// relocks is set if the heartbeat is locking the primary again.
	relocks bool
	// aborted is set if a call failed because the transaction was rolled back or lost a lock.
	aborted bool
	// tooOld is the transaction's start_ts if a call failed because of its time limit, and otherwise 0.
	tooOld ports.Timestamp
	// conflict is not 0 if a call has ended with a write conflict: see [view.horizon].
	conflict ports.Timestamp
	// gaveWayTo is the start_ts of the live transaction whose lock has made a commit give up, or 0.
	gaveWayTo ports.Timestamp
	// failsOnLock is set if that commit gives way to any live lock.
	failsOnLock bool
	// claimedAbsent lists the keys whose unchanged entries say that they are absent, and which the failed call has
	// compared with the stores. [Touch] adds such an entry for a key that the program has not read, so it may be wrong.
	claimedAbsent []string
	// violation describes the violation in this step, if there is one.
	violation string
}

// edgeKey identifies a client's step. arg is the timestamp that the client receives, the ID of a reply, or the
// fingerprint of a fact.
type edgeKey struct {
	arg    uint64
	client uint32
	layout uint32
	item   uint32
	kind   edgeKind
}

type edgeKind uint8

const (
	edgeBegin edgeKind = iota
	// edgeFindTarget starts an operator.
	edgeFindTarget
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
	// edgeClean passes locks to a cleaner. edgeStartBeat and edgeStopBeat start and stop a heartbeat. edgeStop stops a
	// cleaner or heartbeat whose client crashes.
	edgeClean
	edgeStartBeat
	edgeStopBeat
	edgeStop
	// edgeRelock notifies a client that its heartbeat is locking the primary again.
	edgeRelock
)

// edge returns the result of a client's step with the given regions.
func (x *Explorer) edge(c *client, world *layout, kind edgeKind, item int, arg uint64) *edge {
	k := edgeKey{arg: arg, client: c.id, layout: world.id, kind: kind, item: uint32(item)}
	if e := x.edges[k]; e != nil && !x.config.noMemo {
		return e
	}
	t := transition{x: x, c: c.clone(), world: world, edge: &edge{}}
	t.runRecovering(kind, item, arg)
	t.edge.to = x.internClient(t.c, t.stepped)
	x.edges[k] = t.edge
	return t.edge
}

// transition computes one step of a client.
type transition struct {
	x     *Explorer
	c     *client
	world *layout
	edge  *edge
	queue []queuedEvent
	out   sm.Effects
	// stepped is set once the client's machines have been cloned for this step, and ownsSession is set once the client's
	// session has been cloned.
	stepped, ownsSession bool
	// claimTok is the token of the latest claim, which its timer shares.
	claimTok ports.Tok
}

// queuedEvent is an event for the state machine of a job or of the current call.
type queuedEvent struct {
	event ports.Event
	job   int
}

func (t *transition) runRecovering(kind edgeKind, item int, arg uint64) {
	defer func() {
		if r := recover(); r != nil {
			t.edge.violation = fmt.Sprintf("panic: %v", r)
		}
	}()
	t.applyEdge(kind, item, arg)
	t.run()
}

// applyEdge applies the step's direct changes to the client, and posts the event for its state machine.
func (t *transition) applyEdge(kind edgeKind, i int, arg uint64) {
	c := t.c
	switch kind {
	case edgeBegin:
		t.begin(ports.Timestamp(arg))
	case edgeFindTarget:
		c.target = t.x.targets[arg]
		t.begin(0)
	case edgeTick:
		t.deliver(c.removeItem(i), ports.Event{Kind: ports.EventTimestamp, TS: ports.Timestamp(arg)})
	case edgeExecuted:
		c.items[i].kind, c.items[i].reply = replyItem, t.x.replyList[arg]
	case edgeDuplicated:
		c.items = append(c.items, item{kind: lateItem, request: c.items[i].request})
		c.items[i].kind, c.items[i].reply = replyItem, t.x.replyList[arg]
	case edgeSpent:
		c.removeItem(i)
	case edgeArrive:
		it := c.removeItem(i)
		t.deliver(it, ports.Event{Kind: ports.EventReply, Reply: it.reply.body})
	case edgeFire:
		t.fire(c.removeItem(i))
	case edgeLose:
		it := c.removeItem(i)
		if it.kind == requestItem {
			c.items = append(c.items, item{kind: lateItem, request: it.request})
		}
		c.mayBeUnknown = true
		t.deliver(it, ports.Event{Kind: ports.EventLost, Cause: ports.Cause{Kind: ports.CauseHung}})
	case edgeCrash:
		c.phase, c.machine, c.jobs, c.awaited = crashed, nil, nil, 0
		c.session, c.action, c.primaries, c.statement = nil, pessimistic.Done, 0, statement{}
		if c.program.Pessimistic {
			c.history.close()
		}
	case edgeStop:
		c.stop()
	case edgeCancel:
		c.canceled, c.mayBeUnknown = true, true
		if c.machine != nil {
			t.post(ports.Event{Kind: ports.EventCancel})
		}
		t.wake()
	case edgeLate:
		c.late = true
		for j := range c.jobs {
			t.ownMachines()
			c.jobs[j].late = c.jobs[j].machine != nil
		}
		t.wake()
	case edgeClean:
		t.clean(t.x.leftLocks[arg])
	case edgeStartBeat:
		t.runHeartbeat(t.x.heartbeatParams[arg])
	case edgeRelock:
		c.relocked = c.session != nil
	case edgeStopBeat:
		t.post(ports.Event{Kind: ports.EventCancel})
	}
}

// fire ends the wait for a timer.
func (t *transition) fire(it item) {
	c := t.c
	switch {
	case it.timer == pollBackoff && c.polls < t.x.config.Polls:
		c.polls++
	case it.timer == heartbeatTimer:
		c.beats++
	case it.timer == ambiguousBackoff:
		c.late, c.retriedAmbiguous = c.late || c.retriedAmbiguous, true
	case it.timer == claimTimer:
		t.stepStatusCache(ports.Event{Kind: ports.EventTimer})
	}
	t.deliver(it, ports.Event{Kind: ports.EventTimer})
}

// env returns the environment for a new state machine.
func (x *Explorer) env(knobs *sm.Knobs) sm.Env {
	return sm.Env{Codec: key.Codec{Mode: key.Txn}, Knobs: knobs, Stores: x.stores, Txns: noStatuses{}}
}

// post queues an event for the machine of the current call.
func (t *transition) post(ev ports.Event) { t.queue = append(t.queue, queuedEvent{event: ev}) }

// deliver queues the event that completes an item.
func (t *transition) deliver(it item, ev ports.Event) {
	ev.Tok = it.tok
	t.queue = append(t.queue, queuedEvent{ev, it.job})
}

// ownMachines clones the client's state machines once, so that stepping them does not affect other states.
func (t *transition) ownMachines() {
	if t.stepped {
		return
	}
	c := t.c
	t.stepped, c.machine = true, cloneMachine(c.machine)
	for i := range c.jobs {
		c.jobs[i].machine = cloneMachine(c.jobs[i].machine)
	}
}

// run delivers the queued events until all state machines wait, and starts the calls that follow.
func (t *transition) run() {
	for n := 0; len(t.queue) > 0; n++ {
		p := t.queue[0]
		t.queue = t.queue[1:]
		switch m := t.c.machineOf(p.job); {
		case m == nil:
		case n >= maxEvents:
			t.report("a machine spins: " + m.String())
			return
		default:
			t.step(p.job, &p.event)
		}
	}
}

func (t *transition) step(job int, ev *ports.Event) {
	c := t.c
	t.ownMachines()
	ev.Now = currentTime
	if job == 0 && c.late || job != 0 && c.jobs[job-1].late {
		ev.Now = afterDeadline
	}
	if t.x.config.event != nil {
		t.x.config.event(ev)
	}
	c.env.Regions, c.env.Rand = c.layout, sm.NewRand(0)
	if c.statuses != nil {
		c.env.Txns = c.statuses.view
	}
	t.out.Reset()
	m := c.machineOf(job)
	m.Step(&c.env, ev, &t.out)
	for i := range t.out.List {
		t.perform(job, &t.out.List[i])
	}
	switch {
	case job == 0:
		t.afterStep(m)
	case m.Done():
		t.retire(job)
		t.wake()
		t.resume()
	}
}

// afterStep acts on the state of the current call's machine after a step.
func (t *transition) afterStep(m sm.Machine) {
	c := t.c
	switch m := m.(type) {
	case *lock.Cleaner:
		if m.Len() == 0 {
			c.stop() // a cleaner is never done
		}
		return
	case *txn.KeepAlive:
		if t.edge.relocks = t.edge.relocks || m.Relocking(); m.Done() {
			c.stop()
		}
		return
	case *txn.Commit:
		t.grantBound(m)
		t.recordOutcome(m)
	case *txn.Load:
		t.advanceLoad(m)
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

func (t *transition) report(text string) {
	if t.edge.violation == "" {
		t.edge.violation = text
	}
}

// perform executes an effect of a state machine.
func (t *transition) perform(job int, e *sm.Effect) {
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
		if e.Pause != "release" { // this timer only unblocks the caller of a Release, and the Release continues
			it.kind, it.timer = timerItem, timerKindOf(e.Pause)
			if e.Tok == t.claimTok {
				it.timer = claimTimer
			} else if e.At == abortAt {
				it.timer = abortTimer
			}
			c.items = append(c.items, it)
		}
	case sm.EffectAsk:
		if !t.claim(job, *e.Ask) {
			t.deliver(it, t.lookUp(e.Ask))
		}
	case sm.EffectLearn:
		t.learn(e.Fact)
	case sm.EffectAnswer, sm.EffectForget:
	case sm.EffectTell, sm.EffectProbe, sm.EffectQuery, sm.EffectSafePoint, sm.EffectAdminister:
		t.report("an operation does what only tables do")
	case sm.EffectOpen, sm.EffectMore, sm.EffectCancel, sm.EffectOpenFeed, sm.EffectRegister, sm.EffectDeregister:
		t.report("streams are not modelled")
	}
}

// lookUp responds to a region cache lookup immediately, from the current regions. Other shared caches are not modelled,
// so their lookups fail.
func (t *transition) lookUp(ask *ports.Ask) ports.Event {
	ev := ports.Event{Kind: ports.EventTell}
	if ask.Kind == ports.AskValue {
		ev.Cause = ports.Cause{Kind: ports.CauseUnimplemented}
		return ev
	}
	t.edge.readRegions, t.c.layout = true, t.world
	if ask.Kind == ports.AskRegion && ask.Newer != (ports.RegionVersion{}) && !t.world.newer(ask.Key, ask.Newer) {
		ev.Cause = ports.Cause{Kind: ports.CauseTimeout}
	}
	return ev
}

func (t *transition) learn(f *ports.Fact) {
	if f.Kind == ports.FactTxn || f.Kind == ports.FactValue {
		t.stepStatusCache(ports.Event{Kind: ports.EventLearn, Fact: f})
	}
	switch f.Kind {
	case ports.FactEpoch, ports.FactLeader:
		// A store's report is always correct, so the region cache adopts the current regions.
		t.edge.readRegions, t.c.layout = true, t.world
	case ports.FactTxn:
		t.edge.statuses = append(t.edge.statuses, *f)
	case ports.FactLocksLeft:
		t.queueCleanup(f)
	case ports.FactRegionGone, ports.FactStoreFailed, ports.FactStoreAlive, ports.FactStoreMismatch,
		ports.FactStoreBusy, ports.FactTimestamp, ports.FactStoreScore, ports.FactUnserved, ports.FactSilent,
		ports.FactValue:
	}
}
