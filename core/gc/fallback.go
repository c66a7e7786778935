package gc

import (
	"slices"
	"strconv"
	"strings"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Fallback is the child state machine that emulates a request of the GC state API on a PD that lacks it, with the calls
// of [ports.ServiceGC]. The parent always tries the real request first, so that an upgrade of PD takes effect at once.
// The zero value is done. Not safe for concurrent use.
//
//	GC state        GC safe point ▶ saved safe point ▶ (with barriers) timestamp ▶ services
//	txn safe point  TiDB's start timestamps ▶ service gc_worker ▶ (behind a barrier) gc_worker back to it ▶ publish
//	GC safe point   update
//	set barrier     service ▶ saved safe point ▶ GC safe point
//	delete barrier  delete in etcd ▶ (without etcd) service with TTL 0
//
// Invariant: the published txn safe point is at or below every service safe point. The minimum service safe point never
// decreases, since PD accepts none below it and gc_worker does not expire. A collector publishes at most the minimum
// that PD returned after gc_worker was advanced. A barrier that PD accepts between the two steps is therefore safe.
// Some collectors, such as client-go's, ignore service safe points, so a barrier is compared with both safe points
// after it was set.
//
// If a barrier blocks the advance, gc_worker is moved back to it. Otherwise, once that barrier is deleted, PD would
// reject barriers for snapshots that are still readable. PD ignores this step back if the minimum service safe point
// has risen meanwhile.
//
// No call is retried here. A call without a response ends the machine, and the parent may start it again.
type Fallback struct {
	state fallbackState
	gen   uint32
	// deadline bounds all calls together.
	deadline ports.Instant
	// kind, barrier and listBarriers describe the request. barrier.TS is also the target when a safe point is advanced.
	kind         ports.AdminKind
	barrier      ports.Barrier
	listBarriers bool
	// txnSafePoint and gcSafePoint are the values read so far. blocker describes the barrier or transaction that lowered
	// the target.
	txnSafePoint, gcSafePoint ports.Timestamp
	blocker                   string
	call                      ports.AdminRequest `fp:"-"`
	result                    ports.Event        `fp:"-"`
}

type fallbackState uint8

// Each state is named after the call in flight.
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

// FallsBack reports whether ev says that PD does not implement a request that [Fallback] can emulate.
func FallsBack(kind ports.AdminKind, ev *ports.Event) bool {
	return ev.Kind == ports.EventRefused && ev.Cause.Kind == ports.CauseUnimplemented &&
		slices.Contains([]ports.AdminKind{
			ports.AdminGCState, ports.AdminAdvanceTxnSafePoint, ports.AdminAdvanceGCSafePoint, ports.AdminSetBarrier,
			ports.AdminDeleteBarrier,
		}, kind)
}

// Start starts a request for which [FallsBack] is true. The request applies to the cluster even if it names a keyspace,
// because TiKV 8.5 reads no other safe point. The machine may be done immediately.
func (f *Fallback) Start(
	env *sm.Env, now ports.Instant, r *ports.AdminRequest, deadline ports.Instant, out *sm.Effects,
) {
	*f = Fallback{
		deadline: deadline, kind: r.Kind, barrier: ports.Barrier{Name: r.Name, TS: r.TS, TTL: r.TTL},
		listBarriers: r.Barriers,
	}
	switch {
	case r.Kind == ports.AdminGCState:
		f.enter(env, now, fallbackGCSafePoint, out)
	case r.Kind == ports.AdminAdvanceTxnSafePoint:
		f.enter(env, now, fallbackMinStartTS, out)
	case r.Kind == ports.AdminAdvanceGCSafePoint:
		f.enter(env, now, fallbackUpdate, out)
	case r.Name == ports.GCWorker:
		f.finish(now, ports.AdminReply{Refusal: ports.AdminRefusedReserved})
	case !isPlainName(r.Name) || r.Kind == ports.AdminSetBarrier && r.TTL <= 0:
		f.finish(now, ports.AdminReply{Refusal: ports.AdminRefusedArgument})
	case r.Kind == ports.AdminSetBarrier:
		f.enter(env, now, fallbackService, out)
	default:
		f.enter(env, now, fallbackDelete, out)
	}
}

// isPlainName reports whether PD stores a service safe point under exactly this name. PD appends the name to an etcd
// path and cleans the result, so ".." would overwrite the GC safe point (pkg/utils/keypath/key_path.go:
// GCSafePointServicePath).
func isPlainName(name string) bool {
	return !slices.ContainsFunc(strings.Split(name, "/"), func(s string) bool { return s == "" || s == "." || s == ".." })
}

// Done reports whether the machine has a result.
func (f *Fallback) Done() bool { return f.state == fallbackDone }

// Result returns the event that a PD with the GC state API would have produced. A rejected barrier may have been stored
// anyway, which Found indicates. It has then replaced the earlier barrier of its name, and the caller must delete or
// move it.
func (f *Fallback) Result() *ports.Event { return &f.result }

// Step implements [sm.Machine]. A cancelled parent need not forward the cancellation.
func (f *Fallback) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("gc.Fallback", fallbackStates[f.state], ev.Kind)
	switch {
	case f.state == fallbackDone || ev.Tok.Gen != f.gen:
	case ev.Kind == ports.EventRefused:
		f.onRefused(env, ev, out)
	case f.state == fallbackTimestamp:
		if ev.Kind == ports.EventTimestamp {
			f.barrier.TS = ev.TS
			f.enter(env, ev.Now, fallbackServices, out)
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
		// PD does not report whether a TTL of 0 has deleted a service safe point, so assume that it has.
		f.finish(ev.Now, ports.AdminReply{New: ev.Admin.New, Found: ev.Admin.Found || f.state == fallbackExpire})
	}
}

func (f *Fallback) onState(env *sm.Env, now ports.Instant, reply *ports.AdminReply, out *sm.Effects) {
	if f.state == fallbackGCSafePoint {
		f.gcSafePoint = reply.New
		f.enter(env, now, fallbackSaved, out)
		return
	}
	if f.state == fallbackSaved {
		if f.txnSafePoint = reply.New; f.listBarriers {
			f.enter(env, now, fallbackTimestamp, out)
			return
		}
	}
	f.finish(now, ports.AdminReply{GC: ports.GCState{
		Keyspace: ports.NullKeyspace, TxnSafePoint: f.txnSafePoint, GCSafePoint: f.gcSafePoint, Barriers: reply.GC.Barriers,
	}})
}

func (f *Fallback) onAdvance(env *sm.Env, now ports.Instant, reply *ports.AdminReply, out *sm.Effects) {
	switch f.state {
	case fallbackMinStartTS:
		if reply.Found {
			f.lowerTarget(&reply.Barrier, "the oldest transaction of TiDB ")
		}
		f.enter(env, now, fallbackWorker, out)
	case fallbackWorker:
		next := fallbackPublish
		if reply.Barrier.TS < f.barrier.TS {
			next = fallbackRetreat
		}
		f.lowerTarget(&reply.Barrier, "the barrier ")
		f.enter(env, now, next, out)
	case fallbackRetreat:
		f.enter(env, now, fallbackPublish, out)
	case fallbackPublish:
		f.finish(now, ports.AdminReply{New: reply.New, Blocker: f.blocker})
	case fallbackDone, fallbackGCSafePoint, fallbackSaved, fallbackTimestamp, fallbackServices, fallbackUpdate,
		fallbackService, fallbackDelete, fallbackExpire: // states of other requests
	}
}

// lowerTarget lowers the target of the txn safe point to a barrier that blocks it.
func (f *Fallback) lowerTarget(b *ports.Barrier, label string) {
	if b.TS < f.barrier.TS {
		f.barrier.TS = b.TS
		f.blocker = label + strconv.Quote(b.Name) + " at " + strconv.FormatUint(uint64(b.TS), 10)
	}
}

func (f *Fallback) onBarrier(env *sm.Env, now ports.Instant, reply *ports.AdminReply, out *sm.Effects) {
	switch {
	case f.state == fallbackService && reply.Barrier.TS > f.barrier.TS: // PD has changed nothing
		f.finish(now, ports.AdminReply{Refusal: ports.AdminRefusedBehindTxn})
	case f.state == fallbackService:
		f.enter(env, now, fallbackSaved, out)
	case reply.New > f.barrier.TS:
		f.finish(now, ports.AdminReply{Refusal: ports.AdminRefusedBehindTxn, Found: true})
	case f.state == fallbackSaved:
		f.enter(env, now, fallbackGCSafePoint, out)
	default:
		f.finish(now, ports.AdminReply{Barrier: f.barrier, Found: true})
	}
}

func (f *Fallback) onRefused(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	denied := ev.Cause.Kind == ports.CauseUnimplemented || ev.Cause.Kind == ports.CauseRejected
	switch f.state {
	case fallbackDelete:
		if denied {
			f.enter(env, ev.Now, fallbackExpire, out)
			return
		}
	case fallbackSaved, fallbackServices, fallbackMinStartTS, fallbackPublish:
		if denied {
			f.finish(ev.Now, ports.AdminReply{Refusal: ports.AdminRefusedNoEtcd, Found: f.kind == ports.AdminSetBarrier})
			return
		}
	case fallbackDone, fallbackGCSafePoint, fallbackTimestamp, fallbackWorker, fallbackRetreat, fallbackUpdate,
		fallbackService, fallbackExpire: // calls to PD itself, not to its etcd
	}
	f.state, f.result = fallbackDone, ports.Event{Kind: ports.EventRefused, Now: ev.Now, Cause: ev.Cause}
}

// enter moves to a state and sends its call.
func (f *Fallback) enter(env *sm.Env, now ports.Instant, state fallbackState, out *sm.Effects) {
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
	h.Bool(f.listBarriers)
	h.TS(f.txnSafePoint)
	h.TS(f.gcSafePoint)
	h.Text(f.blocker)
}

// String implements [sm.Machine].
func (f *Fallback) String() string { return "gc.Fallback " + fallbackStates[f.state] }
