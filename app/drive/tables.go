package drive

import (
	"context"
	"slices"
	"sync"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// shared are the tables: the machines that all operations share. One loop steps all of them. The driver treats them
// alike: see [sm.Table].
type shared struct {
	list []*table
	// views are what the tables have published. Operations see copies.
	views sm.Views
	sweep operation
}

// table is an operation whose machine is a table.
type table struct {
	sm.Table
	op operation
}

// views are what operations see of the tables, immutable.
type views struct {
	sm.Views
	regions marked
}

// open begins the tables.
func (t *shared) open(d *Driver, on *loop, list []sm.Table) {
	host := func(o *operation, m sm.Machine, after func()) {
		o.prepare(d, m, d.cfg.TxnCodec)
		o.loop, o.after = on, after
	}
	for _, machine := range list {
		h := &table{Table: machine}
		host(&h.op, machine, func() { t.publish(d, h) })
		_, h.op.unseeded = machine.(interface{ Unseeded() })
		machine.Publish(&t.views)
		t.list = append(t.list, h)
	}
	t.show(d)
	sweep := new(sweeper)
	host(&t.sweep, sweep, func() { sweep.forward(d) })
	for _, h := range t.list {
		h.op.host()
	}
	t.sweep.host()
}

// host begins an operation that a loop runs from the start.
func (o *operation) host() {
	o.observe(context.Background())
	o.begin(hosted)
	o.queued = true
	o.loop.add(o)
}

// publish shows operations what a table has changed. Only the loop of the tables calls it.
func (t *shared) publish(d *Driver, h *table) {
	if h.Publish(&t.views) {
		t.show(d)
	}
}

// show replaces the views.
func (t *shared) show(d *Driver) {
	if log := d.cfg.Logger; log != nil && t.views.Warning != "" {
		log.Warn(t.views.Warning)
	}
	t.views.Warning = ""
	v := &views{Views: t.views, regions: marked{t.views.Regions, &d.marks}}
	v.Regions = &v.regions
	d.reach(v.Clock.TS)
	d.views.Store(v)
}

// learn brings a fact to the tables that learn it. What a read proves can concern both its region and its store.
func (d *Driver) learn(env *sm.Env, fact *ports.Fact, now ports.Instant) {
	for _, t := range d.tables.list {
		if t.Learns(env, now, fact) {
			n := d.notes.get()
			n.fact = *fact
			t.op.Post(ports.Event{Kind: ports.EventLearn, Now: now, Fact: &n.fact, Lease: n})
		}
	}
}

// ask brings a question to the table that answers it.
func (d *Driver) ask(ask *ports.Ask, from ports.Waiter, now ports.Instant) {
	for _, t := range d.tables.list {
		if t.Answers(ask) {
			n := d.notes.get()
			n.ask = *ask
			n.ask.Key, n.ask.Until, n.ask.Waiter = slices.Clone(ask.Key), slices.Clone(ask.Until), from
			t.op.Post(ports.Event{Kind: ports.EventAsk, Now: now, Ask: &n.ask, Lease: n})
			return
		}
	}
	d.tell(from, ports.Cause{Kind: ports.CauseUnimplemented}, now)
}

// depart tells the tables that an operation which has waited for one of them has ended. Its machine may have given up
// the wait without a message: on a cancel, or after a failure of another request.
func (o *operation) depart() {
	o.awaited = false
	o.driver.learn(&o.env, &ports.Fact{Kind: ports.FactValue, Value: &sm.Departure{Op: o.id}}, o.now)
}

// tell posts a table's answer to the operation that asked, if that is still registered.
func (d *Driver) tell(to ports.Waiter, cause ports.Cause, now ports.Instant) {
	if o := d.registry.find(to.Op); o != nil {
		o.Post(ports.Event{Kind: ports.EventTell, Tok: to.Tok, Now: now, Cause: cause})
	}
}

// watcher takes the facts that no operation asked for.
type watcher struct{ driver *Driver }

// Post implements [ports.Sink].
func (w *watcher) Post(ev ports.Event) {
	if ev.Fact == nil {
		return
	}
	if ev.Now == 0 {
		ev.Now = w.driver.cfg.Timers.Now()
	}
	env := sm.Env{Knobs: &w.driver.cfg.Knobs}
	env.SetViews(&w.driver.views.Load().Views)
	w.driver.learn(&env, ev.Fact, ev.Now)
}

// note is the memory of a fact or a question between two machines. The event that
// carries it lends it to the table.
type note struct {
	fact ports.Fact
	ask  ports.Ask
	home *notes
}

// Release implements [ports.Lease].
func (n *note) Release() {
	n.fact, n.ask = ports.Fact{}, ports.Ask{}
	n.home.put(n)
}

// notes is a free list. It never holds more than were under way at once.
type notes struct {
	mu   sync.Mutex
	free []*note
}

func (l *notes) get() *note {
	l.mu.Lock()
	defer l.mu.Unlock()
	if last := len(l.free) - 1; last >= 0 {
		n := l.free[last]
		l.free = l.free[:last]
		return n
	}
	return &note{home: l}
}

func (l *notes) put(n *note) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.free = append(l.free, n)
}
