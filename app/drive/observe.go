package drive

import (
	"context"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Hooks receive what operations do. They must not panic.
type Hooks interface {
	ports.RequestHook
	ports.LockHook
	ports.PauseHook
	ports.BackgroundHook
	// OnHosted is called when a loop has ended an operation for which no call waits. trouble is the failure that its
	// machine met after it had answered, nil if there was none.
	OnHosted(ctx context.Context, job string, elapsed time.Duration, trouble *sm.Failure)
	// OnBroken is called when a machine has broken an invariant.
	OnBroken(ctx context.Context, err *BrokenError)
}

// observation is what an operation reports to the observer, the hooks and the meter of its call.
type observation struct {
	// watched: an observer, a hook or a meter receives reports.
	watched bool
	// ctx is that of the call.
	ctx   context.Context
	meter *Meter
	// parted: the call does not wait for the operation any more.
	parted bool
	// open are the requests, questions and pauses that have not ended.
	open []flight
	// since is when the operation has come to a loop.
	since ports.Instant
}

// flight is a request, a question to PD or a pause that has not ended.
type flight struct {
	gen  uint32
	kind flightKind
	at   ports.Instant

	verb   ports.Verb
	store  ports.StoreID
	region ports.RegionID
	txn    ports.Timestamp
	// otherZone: the store is in another zone than the client.
	otherZone bool
	// until is when the request times out.
	until ports.Instant
	ctx   context.Context

	// reason belongs to a pause, and holder to one for the lock of that transaction.
	reason string
	holder ports.Timestamp
}

type flightKind uint8

const (
	requestFlight flightKind = iota
	queryFlight
	pauseFlight
)

// observe prepares the reports of an operation that works for a call with this context.
func (o *operation) observe(ctx context.Context) {
	cfg := &o.driver.cfg
	if o.driver.metered.Load() {
		o.meter, _ = ctx.Value(MeterKey{}).(*Meter)
	}
	o.watched = o.meter != nil || cfg.Observer != nil || cfg.Hooks != nil
	o.env.NoteLocks, o.parted = o.watched, false
	if o.watched {
		o.ctx = ctx
	}
}

// sent notes a request that is about to be submitted.
func (o *operation) sent(e *sm.Effect) {
	l := flight{
		gen: e.Tok.Gen, verb: e.Request.Verb(), store: e.To.Store, region: e.Header.Region.ID, at: o.now, until: e.At,
		ctx: o.ctx, otherZone: o.otherZone(e.To.Store) || o.otherZone(e.Header.Via.Store),
	}
	if h := o.driver.cfg.Hooks; h != nil {
		l.txn = ports.TxnOf(e.Request)
		l.ctx = h.OnRequestStart(o.ctx, ports.RequestStart{
			Verb: l.verb, Store: l.store, Region: l.region, Txn: l.txn, Cleanup: o.parted,
		})
	}
	o.open = append(o.open, l)
}

// otherZone reports whether a store is known to be in another zone than the client.
func (o *operation) otherZone(id ports.StoreID) bool {
	own := o.driver.cfg.Zone
	if own == "" {
		return false
	}
	if s := o.env.Stores.Store(id); s != nil {
		for _, l := range s.Labels {
			if l.Key == "zone" {
				return l.Value != "" && l.Value != own
			}
		}
	}
	return false
}

// queried notes a question to PD.
func (o *operation) queried(e *sm.Effect) {
	o.open = append(o.open, flight{gen: e.Tok.Gen, kind: queryFlight, at: o.now})
}

// paused notes a pause.
func (o *operation) paused(e *sm.Effect) {
	if observer := o.driver.cfg.Observer; observer != nil {
		observer.OnBackoff(e.Pause, e.At.Sub(o.now))
	}
	l := flight{gen: e.Tok.Gen, kind: pauseFlight, at: o.now, reason: e.Pause}
	if e.Pause == backoff.TxnLock.String() || e.Pause == backoff.TxnLockFast.String() {
		l.holder = o.env.TakeHolder()
	}
	o.open = append(o.open, l)
}

// metLocks reports the locks that the machine has met in its last step, without those for which it pauses: they are
// reported when the pause has ended.
func (o *operation) metLocks() {
	if o.meter != nil {
		s := Spending{Locks: len(o.env.Locks)}
		for _, l := range o.env.Locks {
			if l.Ended {
				s.Resolved++
			}
		}
		o.meter.Add(s)
	}
	if h := o.driver.cfg.Hooks; h != nil {
		for _, l := range o.env.Locks {
			if l.Holder != 0 {
				h.OnLockMet(o.ctx, ports.LockMet{Holder: l.Holder, Resolved: l.Ended})
			}
		}
	}
}

// landed reports what an event ends. A second answer finds no flight.
func (o *operation) landed(ev *ports.Event) {
	switch ev.Kind {
	case ports.EventReply, ports.EventLost, ports.EventUnsent, ports.EventPlaced, ports.EventRefused, ports.EventTimer,
		ports.EventTell:
	default: // its token may be that of a request by chance
		return
	}
	i := slices.IndexFunc(o.open, func(l flight) bool { return l.gen == ev.Tok.Gen })
	if i < 0 {
		return
	}
	l := o.open[i]
	last := len(o.open) - 1
	o.open[i], o.open[last] = o.open[last], flight{}
	o.open = o.open[:last]
	switch l.kind {
	case requestFlight:
		r := ports.RequestEnd{Attempt: l.attempt(ev.Now, ev.Cause.Kind), OtherZone: l.otherZone}
		if ev.Kind == ports.EventReply {
			if fault := ports.FaultOf(ev.Reply); fault != nil {
				r.Attempt.Fault = fault.Kind
			}
			if m, ok := ev.Lease.(ports.Metered); ok {
				r.Expense = m.Expense()
			}
		}
		o.requested(&l, &r)
	case queryFlight:
		o.loaded(&l, ev)
	case pauseFlight:
		o.rested(&l, ev.Now)
	}
}

func (l *flight) attempt(now ports.Instant, cause ports.CauseKind) ports.Attempt {
	return ports.Attempt{Verb: l.verb, Store: l.store, Region: l.region, Cause: cause, Elapsed: now.Sub(l.at)}
}

// requested reports a request that has ended.
func (o *operation) requested(l *flight, r *ports.RequestEnd) {
	cfg := &o.driver.cfg
	if cfg.Observer != nil {
		a := r.Attempt
		if r.Abandoned {
			a.Cause = ports.CauseTimeout // observers know no other reason
		}
		cfg.Observer.OnAttempt(a)
	}
	if cfg.Hooks != nil {
		r.Txn = l.txn
		cfg.Hooks.OnRequestEnd(l.ctx, *r)
	}
	if o.meter != nil {
		o.meter.request(r)
	}
	if h := cfg.Hooks; h != nil && r.Expense.Locked > 0 {
		h.OnLockMet(o.ctx, ports.LockMet{Waited: r.Expense.Locked})
	}
}

// loaded reports regions that PD has returned.
func (o *operation) loaded(l *flight, ev *ports.Event) {
	cfg, elapsed := &o.driver.cfg, ev.Now.Sub(l.at)
	if len(ev.Regions) == 0 {
		return
	}
	if cfg.Observer != nil {
		cfg.Observer.OnRegionLoad(len(ev.Regions), elapsed)
	}
	if cfg.Hooks != nil {
		cfg.Hooks.OnBackground(o.ctx, ports.Background{Job: "load regions", Items: len(ev.Regions), Elapsed: elapsed})
	}
}

// rested reports a pause that has ended.
func (o *operation) rested(l *flight, now ports.Instant) {
	elapsed := now.Sub(l.at)
	if o.meter != nil {
		o.meter.Add(Pause(l.reason, elapsed))
	}
	if h := o.driver.cfg.Hooks; h != nil {
		h.OnPause(o.ctx, ports.Pause{Reason: l.reason, Elapsed: elapsed})
		if l.holder != 0 {
			h.OnLockMet(o.ctx, ports.LockMet{Holder: l.holder, Waited: elapsed})
		}
	}
}

// part ends what the call of an operation pays for, because it does not wait any longer. What goes on is counted until
// now.
func (o *operation) part() {
	if o.parted = true; o.meter == nil {
		return
	}
	now := o.driver.cfg.Timers.Now()
	for i := range o.open {
		switch l := &o.open[i]; l.kind {
		case requestFlight:
			o.meter.Add(Spending{Requests: 1, Network: now.Sub(l.at)})
		case pauseFlight:
			o.meter.Add(Pause(l.reason, now.Sub(l.at)))
		case queryFlight:
		}
	}
	o.meter = nil
}

// conclude reports what an operation leaves behind when it ends.
func (o *operation) conclude(hosted bool) {
	now := max(o.now, o.driver.cfg.Timers.Now())
	for i := range o.open {
		switch l := &o.open[i]; l.kind {
		case requestFlight:
			r := ports.RequestEnd{Attempt: l.attempt(now, ports.CauseNone), Abandoned: now < l.until, OtherZone: l.otherZone}
			if !r.Abandoned {
				r.Attempt.Cause = ports.CauseTimeout
			}
			o.requested(l, &r)
		case pauseFlight:
			o.rested(l, now)
		case queryFlight:
		}
	}
	if h := o.driver.cfg.Hooks; h != nil && hosted && o.job != "" {
		h.OnHosted(o.ctx, o.job, now.Sub(o.since), o.trouble())
	}
}

// forget removes references to the call that has ended.
func (o *observation) forget() {
	clear(o.open)
	*o = observation{open: o.open[:0]}
}
