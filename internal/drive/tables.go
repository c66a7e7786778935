package drive

import (
	"context"
	"slices"
	"sync"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// tableSet has the tables: the state machines that all operations share, such as the region cache. One loop steps all
// of them. The driver accesses them only through [sm.Table].
type tableSet struct {
	list []*table
	// views is the state that the tables have published. Operations read copies of it.
	views sm.Views
	sweep operation
}

// table is an [sm.Table] with the operation that runs it.
type table struct {
	sm.Table
	op operation
}

// views is an immutable snapshot of the tables' published state, which operations read.
type views struct {
	sm.Views
	regions trackingView
}

// start starts the tables and the sweeper on the given loop.
func (t *tableSet) start(d *Driver, on *loop, list []sm.Table) {
	host := func(o *operation, m sm.Machine, after func()) {
		o.init(d, m, d.cfg.TxnCodec)
		o.loop, o.afterStep, o.alwaysReadsWall = on, after, true
	}
	for _, machine := range list {
		h := &table{Table: machine}
		host(&h.op, d.withRetryLog(machine), func() { t.publish(d, h) })
		_, h.op.unseeded = machine.(interface{ Unseeded() })
		machine.Publish(&t.views)
		t.list = append(t.list, h)
	}
	t.storeViews(d)
	sweep := new(sweeper)
	host(&t.sweep, sweep, func() { sweep.postSweep(d) })
	for _, h := range t.list {
		h.op.startHosted()
	}
	t.sweep.startHosted()
}

// startHosted starts an operation directly on its loop.
func (o *operation) startHosted() {
	o.startObserving(context.Background())
	o.begin(hosted)
	o.queued = true
	o.loop.add(o)
}

// publish makes a table's changes visible to operations. Only the tables' loop calls it.
func (t *tableSet) publish(d *Driver, h *table) {
	if h.Publish(&t.views) {
		t.storeViews(d)
	}
}

// storeViews replaces the driver's snapshot of the views, and logs a table's warning if there is one.
func (t *tableSet) storeViews(d *Driver) {
	if log := d.cfg.Logger; log != nil && t.views.Warning != "" {
		log.Warn(t.views.Warning)
	}
	t.views.Warning = ""
	v := &views{Views: t.views, regions: trackingView{t.views.Regions, &d.accessBits}}
	v.Regions = &v.regions
	d.recordTimestamp(v.Clock.TS)
	d.views.Store(v)
}

// postFact posts a copy of a fact to every table that needs it. One response can update both the region cache and the
// store cache.
func (d *Driver) postFact(env *sm.Env, fact *ports.Fact, now ports.Instant) {
	for _, t := range d.tables.list {
		if t.Learns(env, now, fact) {
			n := d.messages.get()
			n.fact = *fact
			t.op.Post(ports.Event{Kind: ports.EventLearn, Now: now, Fact: &n.fact, Lease: n})
		}
	}
}

// postLookup posts a copy of a lookup to the table that handles it. If there is no such table, the lookup fails as
// unimplemented.
func (d *Driver) postLookup(ask *ports.Ask, from ports.Waiter, now ports.Instant) {
	for _, t := range d.tables.list {
		if t.Answers(ask) {
			n := d.messages.get()
			n.ask = *ask
			n.ask.Key, n.ask.Until, n.ask.Waiter = slices.Clone(ask.Key), slices.Clone(ask.Until), from
			t.op.Post(ports.Event{Kind: ports.EventAsk, Now: now, Ask: &n.ask, Lease: n})
			return
		}
	}
	d.postLookupResult(from, ports.Cause{Kind: ports.CauseUnimplemented}, now)
}

// notifyDeparture notifies the tables that the operation has finished, if it has waited for a table. This is needed
// because the operation may have stopped waiting without telling the table, after a cancellation or after another
// request failed.
func (o *operation) notifyDeparture() {
	o.waitedForTable = false
	o.driver.postFact(&o.env, &ports.Fact{Kind: ports.FactValue, Value: &sm.Departure{Op: o.id}}, o.now)
}

// postLookupResult posts a table's response to the operation that sent the lookup, if it is still registered.
func (d *Driver) postLookupResult(to ports.Waiter, cause ports.Cause, now ports.Instant) {
	if o := d.registry.find(to.Op); o != nil {
		o.Post(ports.Event{Kind: ports.EventTell, Tok: to.Tok, Now: now, Cause: cause})
	}
}

// networkSink receives the facts that the network reports on its own, and posts them to the tables.
type networkSink struct{ driver *Driver }

// Post implements [ports.Sink].
func (w *networkSink) Post(ev ports.Event) {
	if ev.Fact == nil {
		return
	}
	if ev.Now == 0 {
		ev.Now = w.driver.cfg.Timers.Now()
	}
	env := sm.Env{Knobs: &w.driver.cfg.Knobs}
	env.SetViews(&w.driver.views.Load().Views)
	w.driver.postFact(&env, ev.Fact, ev.Now)
}

// tableMessage holds a copy of a fact or lookup on its way to a table. The message is the [ports.Lease] of its event,
// and is recycled after the table's step.
type tableMessage struct {
	fact ports.Fact
	ask  ports.Ask
	pool *messagePool
}

// Release implements [ports.Lease].
func (n *tableMessage) Release() {
	n.fact, n.ask = ports.Fact{}, ports.Ask{}
	n.pool.put(n)
}

// messagePool is a free list. Its size is bounded by the peak number of messages in flight.
type messagePool struct {
	mu   sync.Mutex
	free []*tableMessage
}

func (l *messagePool) get() *tableMessage {
	l.mu.Lock()
	defer l.mu.Unlock()
	if last := len(l.free) - 1; last >= 0 {
		n := l.free[last]
		l.free = l.free[:last]
		return n
	}
	return &tableMessage{pool: l}
}

func (l *messagePool) put(n *tableMessage) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.free = append(l.free, n)
}
