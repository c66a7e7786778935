package gc

import (
	"slices"
	"strconv"
	"strings"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Fallback is the child machine that carries out a request about GC states on a PD that has none, with the calls of
// [ports.ServiceGC]. The parent always tries the request itself first, so that an upgrade of PD takes effect at once.
// The zero value is done. Not safe for concurrent use.
//
//	GC state        GC safe point ▶ saved safe point ▶ (with barriers) timestamp ▶ services
//	txn safe point  TiDB's start timestamps ▶ service gc_worker ▶ (behind a barrier) gc_worker back to it ▶ publish
//	GC safe point   update
//	set barrier     service ▶ saved safe point ▶ GC safe point
//	delete barrier  delete in etcd ▶ (without etcd) service with TTL 0
//
// Invariant: the published txn safe point is at or below every service safe point. The lowest service safe point never
// decreases, since PD accepts none below it and gc_worker does not expire; and a collector publishes no more than the
// lowest one that PD returned after gc_worker was advanced. So a barrier that PD accepts between the two steps is safe.
// Collectors that disregard services, as client-go's, are the reason why a barrier is compared with both safe points
// after it was set.
//
// gc_worker does not stay ahead of a barrier that is in its way. Once that one is deleted, PD would refuse barriers for
// snapshots that can still be read. PD ignores the step back if the lowest service safe point has risen meanwhile.
//
// No call is repeated here: one without an answer ends the machine, and the parent may start it again.
type Fallback struct {
	state fallbackState
	gen   uint32
	// deadline bounds all calls together.
	deadline ports.Instant
	// kind, barrier and list are the request. The timestamp of barrier is also the target of a safe point.
	kind    ports.AdminKind
	barrier ports.Barrier
	list    bool
	// txn and collected are the txn and the GC safe point as far as they are known; blocker names what lowered the
	// target.
	txn, collected ports.Timestamp
	blocker        string
	call           ports.AdminRequest `fp:"-"`
	result         ports.Event        `fp:"-"`
}

type fallbackState uint8

// The states name the awaited call.
const (
	fallbackDone fallbackState = iota
	fallbackGCSafePoint
	fallbackSaved
	fallbackTimestamp
	fallbackServices
	fallbackMinStartTS
	fallbackWorker
	fallbackRetreat
	fallbackPublish
	fallbackUpdate
	fallbackService
	fallbackDelete
	fallbackExpire
)

var fallbackStates = [...]string{
	"done", "GC safe point", "saved safe point", "timestamp", "services", "min start_ts", "gc_worker", "retreat",
	"publish", "update", "service", "delete", "expire",
}

// FallsBack reports whether an event says that PD does not know a request that [Fallback] can carry out.
func FallsBack(kind ports.AdminKind, ev *ports.Event) bool {
	return ev.Kind == ports.EventRefused && ev.Cause.Kind == ports.CauseUnimplemented &&
		slices.Contains([]ports.AdminKind{
			ports.AdminGCState, ports.AdminAdvanceTxnSafePoint, ports.AdminAdvanceGCSafePoint, ports.AdminSetBarrier,
			ports.AdminDeleteBarrier,
		}, kind)
}

// Start begins a request for which [FallsBack] holds. It is made for the cluster whatever keyspace it names: TiKV 8.5
// reads no other safe point. The machine can be done at once.
func (f *Fallback) Start(
	env *sm.Env, now ports.Instant, r *ports.AdminRequest, deadline ports.Instant, out *sm.Effects,
) {
	*f = Fallback{
		deadline: deadline, kind: r.Kind, barrier: ports.Barrier{Name: r.Name, TS: r.TS, TTL: r.TTL}, list: r.Barriers,
	}
	switch {
	case r.Kind == ports.AdminGCState:
		f.ask(env, now, fallbackGCSafePoint, out)
	case r.Kind == ports.AdminAdvanceTxnSafePoint:
		f.ask(env, now, fallbackMinStartTS, out)
	case r.Kind == ports.AdminAdvanceGCSafePoint:
		f.ask(env, now, fallbackUpdate, out)
	case r.Name == ports.GCWorker:
		f.finish(now, ports.AdminReply{Refusal: ports.AdminRefusedReserved})
	case !plainName(r.Name) || r.Kind == ports.AdminSetBarrier && r.TTL <= 0:
		f.finish(now, ports.AdminReply{Refusal: ports.AdminRefusedArgument})
	case r.Kind == ports.AdminSetBarrier:
		f.ask(env, now, fallbackService, out)
	default:
		f.ask(env, now, fallbackDelete, out)
	}
}

// plainName reports whether PD stores a service under its own name. PD joins the name to a path in etcd and cleans the
// result, so that ".." would overwrite the GC safe point (pkg/utils/keypath/key_path.go: GCSafePointServicePath).
func plainName(name string) bool {
	return !slices.ContainsFunc(strings.Split(name, "/"), func(s string) bool { return s == "" || s == "." || s == ".." })
}

// Done reports that there is a result.
func (f *Fallback) Done() bool { return f.state == fallbackDone }

// Result returns the event that a PD with GC states would have answered with. A barrier that is refused can have been
// stored: Found is set then. It has replaced the former one of its name, and the caller has to delete or move it.
func (f *Fallback) Result() *ports.Event { return &f.result }

// Step moves the machine by one event. A parent that is cancelled need not hand that on.
func (f *Fallback) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("gc.Fallback", fallbackStates[f.state], ev.Kind)
	switch {
	case f.state == fallbackDone || ev.Tok.Gen != f.gen:
	case ev.Kind == ports.EventRefused:
		f.onRefused(env, ev, out)
	case f.state == fallbackTimestamp:
		if ev.Kind == ports.EventTimestamp {
			f.barrier.TS = ev.TS
			f.ask(env, ev.Now, fallbackServices, out)
		}
	case ev.Kind != ports.EventPlaced || ev.Admin == nil:
	case ev.Admin.Refusal != ports.AdminAccepted:
		f.finish(ev.Now, ports.AdminReply{Refusal: ev.Admin.Refusal})
	case f.kind == ports.AdminGCState:
		f.onState(env, ev.Now, ev.Admin, out)
	case f.kind == ports.AdminAdvanceTxnSafePoint:
		f.onAdvance(env, ev.Now, ev.Admin, out)
	case f.kind == ports.AdminSetBarrier:
		f.onBarrier(env, ev.Now, ev.Admin, out)
	default:
		// PD does not say whether a TTL of 0 has deleted anything, so it may have.
		f.finish(ev.Now, ports.AdminReply{New: ev.Admin.New, Found: ev.Admin.Found || f.state == fallbackExpire})
	}
}

func (f *Fallback) onState(env *sm.Env, now ports.Instant, reply *ports.AdminReply, out *sm.Effects) {
	if f.state == fallbackGCSafePoint {
		f.collected = reply.New
		f.ask(env, now, fallbackSaved, out)
		return
	}
	if f.state == fallbackSaved {
		if f.txn = reply.New; f.list {
			f.ask(env, now, fallbackTimestamp, out)
			return
		}
	}
	f.finish(now, ports.AdminReply{GC: ports.GCState{
		Keyspace: ports.NullKeyspace, TxnSafePoint: f.txn, GCSafePoint: f.collected, Barriers: reply.GC.Barriers,
	}})
}

func (f *Fallback) onAdvance(env *sm.Env, now ports.Instant, reply *ports.AdminReply, out *sm.Effects) {
	switch f.state {
	case fallbackMinStartTS:
		if reply.Found {
			f.lower(&reply.Barrier, "the oldest transaction of TiDB ")
		}
		f.ask(env, now, fallbackWorker, out)
	case fallbackWorker:
		next := fallbackPublish
		if reply.Barrier.TS < f.barrier.TS {
			next = fallbackRetreat
		}
		f.lower(&reply.Barrier, "the barrier ")
		f.ask(env, now, next, out)
	case fallbackRetreat:
		f.ask(env, now, fallbackPublish, out)
	case fallbackPublish:
		f.finish(now, ports.AdminReply{New: reply.New, Blocker: f.blocker})
	case fallbackDone, fallbackGCSafePoint, fallbackSaved, fallbackTimestamp, fallbackServices, fallbackUpdate,
		fallbackService, fallbackDelete, fallbackExpire: // of other requests
	}
}

// lower lowers the target of the txn safe point to a barrier that is in its way.
func (f *Fallback) lower(b *ports.Barrier, what string) {
	if b.TS < f.barrier.TS {
		f.barrier.TS = b.TS
		f.blocker = what + strconv.Quote(b.Name) + " at " + strconv.FormatUint(uint64(b.TS), 10)
	}
}

func (f *Fallback) onBarrier(env *sm.Env, now ports.Instant, reply *ports.AdminReply, out *sm.Effects) {
	switch {
	case f.state == fallbackService && reply.Barrier.TS > f.barrier.TS: // PD has changed nothing
		f.finish(now, ports.AdminReply{Refusal: ports.AdminRefusedBehindTxn})
	case f.state == fallbackService:
		f.ask(env, now, fallbackSaved, out)
	case reply.New > f.barrier.TS:
		f.finish(now, ports.AdminReply{Refusal: ports.AdminRefusedBehindTxn, Found: true})
	case f.state == fallbackSaved:
		f.ask(env, now, fallbackGCSafePoint, out)
	default:
		f.finish(now, ports.AdminReply{Barrier: f.barrier, Found: true})
	}
}

func (f *Fallback) onRefused(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	denied := ev.Cause.Kind == ports.CauseUnimplemented || ev.Cause.Kind == ports.CauseRejected
	switch f.state {
	case fallbackDelete:
		if denied {
			f.ask(env, ev.Now, fallbackExpire, out)
			return
		}
	case fallbackSaved, fallbackServices, fallbackMinStartTS, fallbackPublish:
		if denied {
			f.finish(ev.Now, ports.AdminReply{Refusal: ports.AdminRefusedNoEtcd, Found: f.kind == ports.AdminSetBarrier})
			return
		}
	case fallbackDone, fallbackGCSafePoint, fallbackTimestamp, fallbackWorker, fallbackRetreat, fallbackUpdate,
		fallbackService, fallbackExpire: // PD's own calls
	}
	f.state, f.result = fallbackDone, ports.Event{Kind: ports.EventRefused, Now: ev.Now, Cause: ev.Cause}
}

// ask makes the call that a state awaits.
func (f *Fallback) ask(env *sm.Env, now ports.Instant, state fallbackState, out *sm.Effects) {
	tok, deadline := env.Token(), min(f.deadline, now.Add(env.Knobs.PDTimeout))
	f.state, f.gen = state, tok.Gen
	f.call = ports.AdminRequest{Keyspace: ports.NullKeyspace, Name: f.barrier.Name, TS: f.barrier.TS}
	switch state {
	case fallbackDone, fallbackTimestamp:
		out.Timestamp(tok, deadline)
		return
	case fallbackGCSafePoint:
		f.call.Kind = ports.AdminGetGCSafePoint
	case fallbackSaved:
		f.call.Kind = ports.AdminSavedSafePoint
	case fallbackServices:
		f.call.Kind = ports.AdminServices
	case fallbackMinStartTS:
		f.call.Kind = ports.AdminTiDBMinStartTS
	case fallbackWorker, fallbackRetreat:
		f.call.Kind, f.call.Name, f.call.TTL = ports.AdminUpdateService, ports.GCWorker, ports.Forever
	case fallbackPublish:
		f.call.Kind = ports.AdminPublishSafePoint
	case fallbackUpdate:
		f.call.Kind = ports.AdminUpdateGCSafePoint
	case fallbackService:
		f.call.Kind, f.call.TTL = ports.AdminUpdateService, f.barrier.TTL
	case fallbackDelete:
		f.call.Kind = ports.AdminDeleteService
	case fallbackExpire:
		f.call.Kind = ports.AdminUpdateService
	}
	out.Administer(tok, &f.call, deadline)
}

func (f *Fallback) finish(now ports.Instant, reply ports.AdminReply) {
	reply.NoGCStates = true
	f.state, f.result = fallbackDone, ports.Event{Kind: ports.EventPlaced, Now: now, Admin: &reply}
}

// CloneInto implements [sm.Cloneable].
func (f *Fallback) CloneInto(dst *Fallback) {
	*dst = *f
	dst.call, dst.result = ports.AdminRequest{}, ports.Event{}
}

// Fingerprint implements [sm.Machine].
func (f *Fallback) Fingerprint(h *sm.Hash) {
	h.Uint(uint64(f.state))
	h.Gen(f.gen)
	h.Instant(f.deadline)
	h.Uint(uint64(f.kind))
	h.Text(f.barrier.Name)
	h.TS(f.barrier.TS)
	h.Uint(uint64(f.barrier.TTL))
	h.Bool(f.list)
	h.TS(f.txn)
	h.TS(f.collected)
	h.Text(f.blocker)
}

// String implements [sm.Machine].
func (f *Fallback) String() string { return "gc.Fallback " + fallbackStates[f.state] }
