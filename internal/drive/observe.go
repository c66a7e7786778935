package drive

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Hooks receives the events of operations. It may also implement [ports.PDHook]. Its methods must not panic.
type Hooks interface {
	ports.RequestHook
	ports.LockHook
	ports.PauseHook
	ports.BackgroundHook
	// OnHosted is called when a background operation finishes. trouble is the failure that occurred after the operation
	// had returned its result, or nil.
	OnHosted(ctx context.Context, job string, elapsed time.Duration, trouble *sm.Failure)
	// OnBroken is called when a state machine has violated an invariant.
	OnBroken(ctx context.Context, err *BrokenError)
}

// HooksKey is the context key for a call's own [Hooks], which replace Config.Hooks in the operations of Driver. It is
// ignored until [Driver.UseMeters] has been called.
type HooksKey struct{ Driver *Driver }

// observation is the state that an operation needs to report to the observer, the hooks and the call's meter.
type observation struct {
	// observed is set if there is an observer, a hook or a meter to report to.
	observed bool
	// ctx is the call's context.
	ctx   context.Context
	meter *Meter
	// hooks are the call's hooks, or nil.
	hooks Hooks
	// phase is the phase that the machine has been in since phaseStart. It is tracked only with a meter.
	phase      sm.Phase
	phaseStart ports.Instant
	// detached is set once the caller no longer waits for the operation.
	detached bool
	// inFlight has the requests, waits for PD and backoffs that have not finished.
	inFlight []activity
	// hostedAt is the time at which the operation moved to a background loop.
	hostedAt ports.Instant
}

// activity is an unfinished request, wait for PD or backoff.
type activity struct {
	gen       uint32
	kind      activityKind
	startedAt ports.Instant

	verb   ports.Verb
	store  ports.StoreID
	region ports.RegionID
	txn    ports.Timestamp
	// otherZone is set if the store is not in the client's zone.
	otherZone bool
	replica   ports.ReplicaAttempt
	// deadline is the time at which the request or the wait for PD times out.
	deadline ports.Instant
	// lockKeys is the number of keys of a pessimistic lock request. onlyIfExists is set if the request skips absent keys.
	lockKeys     int
	onlyIfExists bool
	ctx          context.Context

	// reason is the reason for a backoff, or the kind of a wait for PD. If the backoff waits for a lock, holder is the
	// start_ts of the lock's transaction.
	reason string
	holder ports.Timestamp
	// admission is set if the wait is for an [Admitter].
	admission *admission
}

type activityKind uint8

const (
	requestActivity activityKind = iota
	// queryActivity is a query for regions or stores, and pdActivity any other wait for PD.
	queryActivity
	pdActivity
	backoffActivity
)

// startObserving sets up reporting for the call with the context ctx.
func (o *operation) startObserving(ctx context.Context) {
	cfg := &o.driver.cfg
	o.hooks = cfg.Hooks
	if o.driver.metered.Load() {
		o.meter, _ = ctx.Value(MeterKey{}).(*Meter)
		if own, ok := ctx.Value(HooksKey{o.driver}).(Hooks); ok {
			o.hooks = own
		}
	}
	o.observed = o.meter != nil || cfg.Observer != nil || o.hooks != nil
	o.env.NoteLocks, o.env.Admits, o.detached = o.observed, false, false
	if o.observed {
		admitter, ok := o.hooks.(Admitter)
		o.ctx, o.env.Admits = ctx, ok && admitter.Admits()
	}
}

// onSend records a request that is about to be sent.
func (o *operation) onSend(e *sm.Effect) {
	act := o.addActivity(requestActivity, e)
	act.verb = e.Request.Verb()
	act.store = e.To.Store
	act.region = e.Header.Region.ID
	act.otherZone = o.otherZone(e.To.Store) || o.otherZone(e.Header.Via.Store)
	act.replica = e.Replica
	act.ctx = o.ctx
	if o.hooks != nil || o.meter != nil {
		act.txn = ports.TxnOf(e.Request)
	}
	if lock, ok := e.Request.(*ports.PessimisticLockRequest); ok {
		act.lockKeys, act.onlyIfExists = len(lock.Mutations), lock.LockOnlyIfExists
	}
	if o.hooks != nil {
		r := o.requestStart(act.verb, e.To, act.region)
		r.Txn = act.txn
		act.ctx = o.hooks.OnRequestStart(o.ctx, r)
	}
}

// addActivity records the start of the activity that an effect causes. The caller completes the record in place.
func (o *operation) addActivity(kind activityKind, e *sm.Effect) *activity {
	o.inFlight = append(o.inFlight, activity{})
	act := &o.inFlight[len(o.inFlight)-1]
	act.gen = e.Tok.Gen
	act.kind = kind
	act.startedAt = o.now
	act.deadline = e.At
	return act
}

// requestStart describes a request of the operation, except for its transaction.
func (o *operation) requestStart(verb ports.Verb, to ports.Endpoint, region ports.RegionID) ports.RequestStart {
	r := ports.RequestStart{Verb: verb, Store: to.Store, Region: region, Cleanup: o.detached, Address: to.Address}
	if k := o.env.Codec.Keyspace; k != nil {
		r.Keyspace = k.Name
	}
	return r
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

// onQuery records the start of a PD query.
func (o *operation) onQuery(e *sm.Effect) {
	act := o.addActivity(queryActivity, e)
	if o.reportsPDWaits() {
		act.reason = pdKindOfQuery(e.Query.Kind)
	}
}

// onBackoffStart records the start of a backoff.
func (o *operation) onBackoffStart(e *sm.Effect) {
	if observer := o.driver.cfg.Observer; observer != nil {
		observer.OnBackoff(e.Pause, e.At.Sub(o.now))
	}
	act := o.addActivity(backoffActivity, e)
	act.reason = e.Pause
	if e.Pause == backoff.TxnLock.String() || e.Pause == backoff.TxnLockFast.String() {
		act.holder = o.env.TakeHolder()
	}
}

// reportLocks reports the locks that the state machine met in its last step. Locks that cause a backoff are reported to
// the hooks when the backoff ends.
func (o *operation) reportLocks() {
	if o.meter != nil {
		o.chargeLocks()
	}
	if h := o.hooks; h != nil {
		for _, l := range o.env.Locks {
			if l.Holder != 0 {
				h.OnLockMet(o.ctx, ports.LockMet{Holder: l.Holder, Resolved: l.Ended})
			}
		}
	}
}

// finishActivity reports the request, wait for PD or backoff that ev completes. It ignores duplicate responses.
func (o *operation) finishActivity(ev *ports.Event) {
	switch ev.Kind {
	case ports.EventReply, ports.EventLost, ports.EventUnsent, ports.EventPlaced, ports.EventRefused, ports.EventTimer,
		ports.EventTell, ports.EventTimestamp:
	case ports.EventCancel:
		o.abandonPDWaits(ev.Now)
		return
	default: // ignore other kinds of events, whose tokens may match a request's token by coincidence
		return
	}
	i := o.activityIndex(ev.Tok.Gen)
	if i < 0 {
		return
	}
	act := o.inFlight[i]
	last := len(o.inFlight) - 1
	o.inFlight[i] = o.inFlight[last]
	o.inFlight[last] = activity{}
	o.inFlight = o.inFlight[:last]
	switch act.kind {
	case requestActivity:
		var r ports.RequestEnd
		act.describeEnd(&r, ev)
		if lock, ok := ev.Reply.(*ports.PessimisticLockReply); ok && ev.Kind == ports.EventReply && o.meter != nil {
			o.chargeLockReply(lock, &act)
		}
		o.reportRequest(&act, &r)
	case queryActivity:
		o.reportRegionLoad(&act, ev)
		o.finishPDWait(&act, ev)
	case pdActivity:
		o.finishPDWait(&act, ev)
	case backoffActivity:
		o.reportBackoff(&act, ev.Now)
	}
}

// activityIndex returns the index in inFlight of the activity with a token generation, or -1.
func (o *operation) activityIndex(gen uint32) int {
	for i := range o.inFlight {
		if o.inFlight[i].gen == gen {
			return i
		}
	}
	return -1
}

// describeEnd fills r, which must be zero, for the request that ev completes.
func (a *activity) describeEnd(r *ports.RequestEnd, ev *ports.Event) {
	r.Attempt = a.attempt(ev.Now, ev.Cause.Kind)
	r.OtherZone = a.otherZone
	if ev.Kind != ports.EventReply {
		return
	}
	if fault := ports.FaultOf(ev.Reply); fault != nil {
		r.Attempt.Fault = fault.Kind
	}
	if m, ok := ev.Lease.(ports.Metered); ok {
		r.Expense = m.Expense()
	}
}

func (a *activity) attempt(now ports.Instant, cause ports.CauseKind) ports.Attempt {
	return ports.Attempt{Verb: a.verb, Store: a.store, Region: a.region, Cause: cause, Elapsed: now.Sub(a.startedAt)}
}

// reportRequest reports a finished request.
func (o *operation) reportRequest(act *activity, r *ports.RequestEnd) {
	cfg := &o.driver.cfg
	if cfg.Observer != nil {
		a := r.Attempt
		if r.Abandoned {
			a.Cause = ports.CauseTimeout // the Observer interface has no cause for abandoned requests
		}
		cfg.Observer.OnAttempt(a)
	}
	r.Txn, r.Replica = act.txn, act.replica
	if o.hooks != nil {
		o.hooks.OnRequestEnd(act.ctx, *r)
	}
	if o.meter != nil {
		o.chargeRequest(r)
	}
	if h := o.hooks; h != nil && r.Expense.Locked > 0 {
		h.OnLockMet(o.ctx, ports.LockMet{Waited: r.Expense.Locked})
	}
}

// reportRegionLoad reports the regions that a PD query has returned.
func (o *operation) reportRegionLoad(act *activity, ev *ports.Event) {
	cfg, elapsed := &o.driver.cfg, ev.Now.Sub(act.startedAt)
	if len(ev.Regions) == 0 {
		return
	}
	if cfg.Observer != nil {
		cfg.Observer.OnRegionLoad(len(ev.Regions), elapsed)
	}
	if o.hooks != nil {
		o.hooks.OnBackground(o.ctx, ports.Background{Job: "load regions", Items: len(ev.Regions), Elapsed: elapsed})
	}
}

// reportBackoff reports a finished backoff.
func (o *operation) reportBackoff(act *activity, now ports.Instant) {
	elapsed := max(now.Sub(act.startedAt), 0) // a resumed wait for a store slot may end with an event posted earlier
	if o.meter != nil {
		o.driver.ChargePause(o.meter, act.reason, elapsed)
	}
	if h := o.hooks; h != nil {
		h.OnPause(o.ctx, ports.Pause{Reason: act.reason, Elapsed: elapsed})
		if act.holder != 0 {
			h.OnLockMet(o.ctx, ports.LockMet{Holder: act.holder, Waited: elapsed})
		}
	}
}

// detach stops charging the call's meter, because the caller no longer waits for the operation. Unfinished requests and
// waits are charged up to now. The remaining work finishes or cleans up after the call, so it needs no admission.
func (o *operation) detach() {
	o.cancelAdmissions()
	o.detached, o.env.Admits = true, false
	if o.meter == nil {
		return
	}
	now := o.driver.cfg.Timers.Now()
	o.enterPhase(sm.PhaseNone, now)
	for i := range o.inFlight {
		switch act := &o.inFlight[i]; act.kind {
		case requestActivity:
			o.chargeUnfinished(&ports.RequestEnd{
				Attempt: act.attempt(now, ports.CauseNone), Txn: act.txn, Abandoned: true, OtherZone: act.otherZone,
				Replica: act.replica,
			})
		case backoffActivity:
			o.driver.ChargePause(o.meter, act.reason, now.Sub(act.startedAt))
		case queryActivity, pdActivity:
			if act.reason != "" {
				o.chargePD(max(now.Sub(act.startedAt), 0))
			}
		}
	}
	o.meter = nil
}

// reportEnd reports the requests and waits that are unfinished when the operation ends. For a background operation
// it also calls OnHosted.
func (o *operation) reportEnd(hosted bool) {
	if !hosted && len(o.inFlight) == 0 && o.phase == sm.PhaseNone {
		return
	}
	now := max(o.now, o.driver.cfg.Timers.Now())
	o.cancelAdmissions()
	o.enterPhase(sm.PhaseNone, now)
	for i := range o.inFlight {
		switch a := &o.inFlight[i]; a.kind {
		case requestActivity:
			r := ports.RequestEnd{Attempt: a.attempt(now, ports.CauseNone), Abandoned: now < a.deadline, OtherZone: a.otherZone}
			if !r.Abandoned {
				r.Attempt.Cause = ports.CauseTimeout
			}
			o.reportRequest(a, &r)
		case backoffActivity:
			o.reportBackoff(a, now)
		case queryActivity, pdActivity:
			o.abandonPDWait(a, now)
		}
	}
	if h := o.hooks; h != nil && hosted && o.job != "" {
		h.OnHosted(o.ctx, o.job, now.Sub(o.hostedAt), o.jobFailure())
	}
}

// jobFailure returns the failure of a background operation, or nil. Cleanup that Close has abandoned fails with
// [sm.FailCancelled], because its locks may remain.
func (o *operation) jobFailure() *sm.Failure {
	failure := o.lateFailure()
	if _, ok := o.machine.(cleaner); ok && failure == nil && o.closed && o.broken == nil && !o.machine.Done() {
		return &sm.Failure{Code: sm.FailCancelled}
	}
	return failure
}

// resetObservation drops the references to the finished call.
func (o *observation) resetObservation() {
	clear(o.inFlight)
	*o = observation{inFlight: o.inFlight[:0]}
}
