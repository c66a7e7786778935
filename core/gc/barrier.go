package gc

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
)

// BarrierPrefix starts the names of the GC barriers that clients create automatically.
const BarrierPrefix = "tikvx-"

const (
	// barrierTTL is the TTL of a GC barrier, and so the longest time that a crashed client holds back GC.
	barrierTTL = 5 * time.Minute
	// barrierMargin is the last part of the TTL. Holders do not count as protected during it, because the PD servers'
	// clocks differ.
	barrierMargin  = 30 * time.Second
	barrierRenewal = barrierTTL / 3
	// barrierLinger is how long a barrier may stay in place after its oldest holder is released, so that consecutive
	// transactions share one barrier.
	barrierLinger = time.Second
	// closeTimeout is how long a closing client tries to delete its barrier.
	closeTimeout = 5 * time.Second
)

// Need is the fact that registers a holder: a transaction or snapshot that needs the data at TS.
type Need struct {
	ID uint64
	TS ports.Timestamp
	// Below keeps the safe point below TS, unless it has reached TS already. GC then keeps the rollback records of the
	// transaction that started at TS.
	Below bool
}

// Leave is the fact that releases a holder. With Awaited, the machine reports [HolderLeft] once the barrier no longer
// holds back GC on this holder's behalf.
type Leave struct {
	ID      uint64
	TS      ports.Timestamp
	Awaited bool
}

// HolderState says whether the barrier protects a holder.
type HolderState uint8

const (
	// HolderHeld means that the barrier protects the holder's timestamp.
	HolderHeld HolderState = iota
	// HolderTooOld means that GC had already passed the holder's timestamp.
	HolderTooOld
	// HolderRefused means that the barrier could not be set; Cause says why.
	HolderRefused
	// HolderLost means that the barrier that protected the holder has expired, or may have.
	HolderLost
	// HolderLeft means that the barrier no longer holds back GC for a released holder.
	HolderLeft
)

// String implements [fmt.Stringer].
func (s HolderState) String() string {
	return enum.Name(s, "HolderState", []string{
		HolderHeld: "held", HolderTooOld: "too old", HolderRefused: "refused", HolderLost: "lost", HolderLeft: "left",
	})
}

// Verdict reports a change of a holder's state. Every state but HolderHeld is final.
type Verdict struct {
	ID    uint64
	State HolderState
	Cause ports.Cause
}

// Barrier is the root state machine that keeps GC from passing the timestamps of a client's holders. All holders share
// one GC barrier at the oldest timestamp, because PD can delete only about a hundred expired barriers at once. The
// machine does not block its caller, and runs until it is cancelled. Not safe for concurrent use.
//
//	idle ──Start──▶ resting ──new holder, oldest holder released, or renewal due──▶ asked
//	                   ▲ └─cancelled, and the barrier deleted──▶ ended               │
//	                   └──────────────────response, or timeout───────────────────────┘
//
// PD may execute a timed-out request late. If such a request could still move the barrier up, the machine does not move
// that barrier down: it creates a barrier with a new name and deletes the old barrier. For the same reason a deleted
// name is never reused.
type Barrier struct {
	// Label follows [BarrierPrefix] in the barrier's names. It must not change after the start.
	Label string `fp:"-"`

	state barrierState
	// gen is the generation of the request in flight, which was sent at sentAt.
	gen     uint32
	sentAt  ports.Instant
	pending barrierRequest
	request ports.AdminRequest `fp:"-"`
	// fallback executes the request if PD lacks the GC state API.
	fallback Fallback
	// timer is the generation of the timer that fires at timerAt. No timer is armed if timerAt is 0.
	timer   uint32
	timerAt ports.Instant
	backoff backoff.Backoff
	// backoffUntil is the earliest instant for the next request to PD.
	backoffUntil ports.Instant
	cause        ports.Cause

	// holders are sorted by timestamp. waiting counts the holders that are not protected yet.
	holders []holder
	waiting int
	// leaving are the released holders that wait for the barrier to be moved or deleted.
	leaving []holder
	// name is the barrier's name, and ts the timestamp that PD has confirmed for it, or 0. unconfirmedTS is the highest
	// timestamp to which an unanswered request may still move it.
	name              string
	ts, unconfirmedTS ports.Timestamp
	// protectedUntil is when the holders' protection expires. renewAt is when the barrier's TTL is renewed.
	protectedUntil, renewAt ports.Instant
	// adjustAt is when the barrier is moved to the oldest holder, or deleted if there is no holder.
	adjustAt ports.Instant
	// retired is the name of an earlier barrier that is to be deleted. Its TTL expires at retiredExpiry.
	retired       string
	retiredExpiry ports.Instant
	// closeDeadline is when a cancelled machine stops trying to delete its barrier. It is 0 before the cancellation.
	closeDeadline ports.Instant
	verdicts      []Verdict `fp:"-"`
}

type holder struct {
	id        uint64
	ts        ports.Timestamp
	protected bool
	// below is set while ts is one less than the timestamp that the holder needs; see [Need].Below.
	below bool
}

// barrierRequest is a request to PD that sets or deletes a barrier.
type barrierRequest struct {
	remove bool
	// inKeyspace is set if the request is for the client's keyspace. The same request for the cluster has succeeded.
	inKeyspace bool
	name       string
	ts         ports.Timestamp
}

type barrierState uint8

const (
	barrierIdle barrierState = iota
	barrierResting
	barrierAsked
	barrierEnded
)

var barrierStates = [...]string{"idle", "resting", "asked", "ended"}

// Verdicts returns the holders' state changes of the last step. The slice is valid until the next step.
func (b *Barrier) Verdicts() []Verdict { return b.verdicts }

// Cause returns the reason why the last request to PD failed.
func (b *Barrier) Cause() ports.Cause { return b.cause }

// Done implements [sm.Machine].
func (b *Barrier) Done() bool { return b.state == barrierEnded }

// Step implements [sm.Machine].
func (b *Barrier) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("gc.Barrier", barrierStates[b.state], ev.Kind)
	b.verdicts = b.verdicts[:0]
	switch {
	case b.state == barrierEnded:
		return
	case b.state == barrierIdle:
		if ev.Kind == ports.EventStart {
			b.state, b.adjustAt = barrierResting, ports.Never
			out.Answer()
		}
		return
	case ev.Kind == ports.EventLearn && ev.Fact != nil:
		b.onFact(env, ev)
	case ev.Kind == ports.EventCancel && b.closeDeadline == 0:
		b.onCancel(ev.Now)
	case ev.Kind == ports.EventTimer && b.timerAt != 0 && ev.Tok.Gen == b.timer:
		b.timerAt = 0
	case b.state != barrierAsked || !b.onResponse(env, ev, out):
		return
	}
	b.expire(ev.Now)
	b.reportHolders()
	if b.state == barrierResting {
		b.proceed(env, ev.Now, out)
	}
}

// onResponse reports whether an event has ended the request in flight.
func (b *Barrier) onResponse(env *sm.Env, ev *ports.Event, out *sm.Effects) bool {
	switch {
	case !b.fallback.Done():
		b.fallback.Step(env, ev, out)
		ev = b.fallback.Result()
	case ev.Tok.Gen != b.gen:
		return false
	case FallsBack(ports.AdminSetBarrier, ev):
		r := b.pending.request(env)
		b.fallback.Start(env, ev.Now, &r, b.deadline(), out)
		ev = b.fallback.Result()
	}
	switch {
	case !b.fallback.Done():
		return false
	case ev.Kind == ports.EventPlaced && ev.Admin != nil:
		if b.repeatInKeyspace(env, ev, out) {
			return false
		}
		b.onReply(env, ev)
	case ev.Kind == ports.EventRefused:
		b.onRefused(env, ev)
	default:
		return false
	}
	b.state = barrierResting
	return true
}

func (b *Barrier) onFact(env *sm.Env, ev *ports.Event) {
	switch fact := ev.Fact.Value.(type) {
	case *Need:
		if b.closeDeadline != 0 {
			b.report(fact.ID, HolderRefused, ports.Cause{Kind: ports.CauseClosed})
			return
		}
		h := holder{id: fact.ID, ts: fact.TS}
		if fact.Below && h.ts > max(env.SafePoint.TS, 1) {
			h.ts, h.below = h.ts-1, true
		}
		i, _ := slices.BinarySearchFunc(b.holders, h, compareHolders)
		b.holders = slices.Insert(b.holders, i, h)
		b.waiting++
	case *Leave:
		h := holder{id: fact.ID, ts: fact.TS}
		if i, found := b.find(h); found {
			if !b.holders[i].protected {
				b.waiting--
			}
			b.holders = slices.Delete(b.holders, i, i+1)
		}
		b.adjustAt = min(b.adjustAt, ev.Now.Add(barrierLinger))
		if fact.Awaited {
			b.adjustAt = ev.Now
			b.leaving = append(b.leaving, h)
		}
	}
}

// find returns the index of a holder, which may be registered below its timestamp.
func (b *Barrier) find(h holder) (int, bool) {
	if i, found := slices.BinarySearchFunc(b.holders, h, compareHolders); found {
		return i, true
	}
	h.ts--
	return slices.BinarySearchFunc(b.holders, h, compareHolders)
}

// raiseWaiting moves the waiting holders that have asked for ts with [Need].Below up to the timestamp that they need.
func (b *Barrier) raiseWaiting(ts ports.Timestamp) {
	for i := range b.holders {
		if h := &b.holders[i]; h.below && h.ts == ts && !h.protected {
			h.ts, h.below = ts+1, false
		}
	}
	slices.SortFunc(b.holders, compareHolders)
}

func compareHolders(a, b holder) int { return cmp.Or(cmp.Compare(a.ts, b.ts), cmp.Compare(a.id, b.id)) }

func (b *Barrier) report(id uint64, state HolderState, cause ports.Cause) {
	b.verdicts = append(b.verdicts, Verdict{id, state, cause})
}

func (b *Barrier) onCancel(now ports.Instant) {
	b.drop(now, func(holder) bool { return true }, HolderRefused, ports.Cause{Kind: ports.CauseClosed})
	b.closeDeadline, b.backoffUntil, b.adjustAt = now.Add(closeTimeout), 0, now
}

// drop removes the holders for which the predicate returns true. Waiting holders get the given state, and protected
// holders get HolderLost.
func (b *Barrier) drop(now ports.Instant, which func(holder) bool, waiting HolderState, cause ports.Cause) {
	b.holders = slices.DeleteFunc(b.holders, func(h holder) bool {
		switch {
		case !which(h):
			return false
		case h.protected:
			b.report(h.id, HolderLost, ports.Cause{})
		default:
			b.report(h.id, waiting, cause)
			b.waiting--
		}
		b.adjustAt = now
		return true
	})
}

func (b *Barrier) onReply(env *sm.Env, ev *ports.Event) {
	why := ev.Admin.Refusal
	if why == ports.AdminRefusedOther { // PD's storage has failed, and the change may have been applied
		b.onFailure(env, ev.Now, ports.Cause{Kind: ports.CauseRejected}, false)
		return
	}
	b.cause, b.backoff = ports.Cause{}, backoff.Backoff{}
	switch {
	case b.pending.remove:
		b.retired = ""
	case why == ports.AdminAccepted:
		if b.pending.name == b.name { // the barrier may have expired meanwhile
			b.ts = b.pending.ts
			b.protectedUntil, b.renewAt = b.sentAt.Add(barrierTTL-barrierMargin), b.sentAt.Add(barrierRenewal)
		}
	case why == ports.AdminRefusedBehindTxn:
		if b.ts != 0 && b.ts <= b.pending.ts { // GC has passed the barrier, so the barrier no longer exists
			b.loseProtection(ev.Now)
		}
		if ev.Admin.Found { // PD has moved the barrier down anyway; deleting it would expose the other holders
			b.renewAt = ev.Now
		}
		b.raiseWaiting(b.pending.ts)
		b.drop(ev.Now, func(h holder) bool { return h.ts <= b.pending.ts }, HolderTooOld, ports.Cause{})
	case why == ports.AdminRefusedNoEtcd:
		b.onFailure(env, ev.Now, ports.Cause{Kind: ports.CauseUnimplemented}, true)
	default:
		b.onFailure(env, ev.Now, ports.Cause{Kind: ports.CauseRejected}, true)
	}
}

func (b *Barrier) onRefused(env *sm.Env, ev *ports.Event) {
	final := false
	switch ev.Cause.Kind {
	case ports.CauseClosed, ports.CauseRejected, ports.CauseMalformed, ports.CauseUnimplemented,
		ports.CauseOtherCluster:
		final = true
	case ports.CauseNone, ports.CauseTimeout, ports.CauseConnection, ports.CauseNotFound, ports.CauseHung:
	}
	b.onFailure(env, ev.Now, ev.Cause, final)
}

// onFailure starts a backoff after a failed request, which may have been applied or may be applied later. The request
// is retried unless final is set.
func (b *Barrier) onFailure(env *sm.Env, now ports.Instant, cause ports.Cause, final bool) {
	b.cause = cause
	b.backoffUntil = now.Add(b.backoff.Next(backoff.PDRPC, &env.Rand, 0))
	switch {
	case b.pending.remove:
		if final || now >= b.retiredExpiry {
			b.retired = ""
		}
		return
	case b.pending.name == b.name:
		b.unconfirmedTS = max(b.unconfirmedTS, b.pending.ts)
	}
	if final {
		b.drop(now, func(h holder) bool { return !h.protected }, HolderRefused, cause)
	}
}

// expire drops the protected holders and retires the barrier once the protection has expired.
func (b *Barrier) expire(now ports.Instant) {
	if b.protectedUntil != 0 && now >= b.protectedUntil {
		b.loseProtection(now)
	}
}

func (b *Barrier) loseProtection(now ports.Instant) {
	b.drop(now, func(h holder) bool { return h.protected }, HolderLost, ports.Cause{})
	if b.ts != 0 {
		b.retire(now)
	}
	b.protectedUntil = 0
}

// retire gives up the current name and schedules the deletion of its barrier. If PD has not confirmed that barrier and
// another deletion is pending, the barrier is left to expire.
func (b *Barrier) retire(now ports.Instant) {
	if b.ts != 0 || b.retired == "" {
		b.retired, b.retiredExpiry = b.name, now.Add(barrierTTL)
	}
	b.name, b.ts, b.unconfirmedTS = "", 0, 0
}

// reportHolders reports the holders that have become protected, and the released holders that no longer hold back GC.
func (b *Barrier) reportHolders() {
	if b.waiting > 0 && b.ts != 0 {
		highest := max(b.ts, b.unconfirmedTS)
		if b.state == barrierAsked && !b.pending.remove {
			highest = max(highest, b.pending.ts)
		}
		for i := range b.holders {
			if h := &b.holders[i]; !h.protected && h.ts >= highest {
				h.protected = true
				b.waiting--
				b.report(h.id, HolderHeld, ports.Cause{})
			}
		}
	}
	b.leaving = slices.DeleteFunc(b.leaving, func(h holder) bool {
		needed := len(b.holders) > 0 && b.holders[0].ts <= h.ts
		away := b.retired == "" && (b.name == "" || b.ts > h.ts)
		if needed || away {
			b.report(h.id, HolderLeft, ports.Cause{})
		}
		return needed || away
	})
}

// proceed sends the next request, or waits until one is due.
func (b *Barrier) proceed(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if len(b.holders) == 0 && b.name != "" && now >= b.adjustAt {
		b.retire(now)
		b.adjustAt = ports.Never
	}
	switch {
	case b.closeDeadline != 0 && (b.retired == "" || now >= b.closeDeadline):
		b.state = barrierEnded
	case now < b.backoffUntil:
		b.armTimer(env, b.backoffUntil, out)
	case len(b.holders) > 0 && b.needsSet(now):
		if b.holders[0].ts < b.unconfirmedTS {
			if b.ts != 0 && b.retired != "" {
				b.remove(env, now, out)
				return
			}
			b.retire(now)
		}
		b.set(env, now, out)
	case b.retired != "":
		b.remove(env, now, out)
	default:
		if now >= b.adjustAt {
			b.adjustAt = ports.Never // the oldest holder is unchanged
		}
		b.armTimer(env, ports.Never, out)
	}
}

// needsSet reports whether the barrier has to be created, renewed or moved for the current holders.
func (b *Barrier) needsSet(now ports.Instant) bool {
	return b.waiting > 0 || b.ts == 0 || now >= b.renewAt || now >= b.adjustAt && b.holders[0].ts > b.ts
}

func (b *Barrier) set(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if b.name == "" {
		b.name = BarrierPrefix + b.Label + strconv.FormatUint(env.Rand.Uint64(), 16)
	}
	b.adjustAt = ports.Never
	b.send(env, now, barrierRequest{name: b.name, ts: b.holders[0].ts}, out)
}

func (b *Barrier) remove(env *sm.Env, now ports.Instant, out *sm.Effects) {
	b.send(env, now, barrierRequest{remove: true, name: b.retired}, out)
}

func (b *Barrier) send(env *sm.Env, now ports.Instant, r barrierRequest, out *sm.Effects) {
	b.state, b.sentAt, b.pending, b.request = barrierAsked, now, r, r.request(env)
	tok := env.Token()
	b.gen = tok.Gen
	out.Administer(tok, &b.request, min(now.Add(env.Knobs.PDTimeout), b.deadline()))
}

func (r *barrierRequest) request(env *sm.Env) ports.AdminRequest {
	request := ports.AdminRequest{Kind: ports.AdminDeleteBarrier, Keyspace: ports.NullKeyspace, Name: r.name}
	if !r.remove {
		request.Kind, request.TS, request.TTL = ports.AdminSetBarrier, r.ts, barrierTTL
	}
	if r.inKeyspace {
		request.Keyspace = env.Codec.Keyspace.ID
	}
	return request
}

// deadline returns the latest deadline of a request. The machine must run again at closeDeadline and at protectedUntil.
func (b *Barrier) deadline() ports.Instant {
	return min(cmp.Or(b.closeDeadline, ports.Never), cmp.Or(b.protectedUntil, ports.Never))
}

// repeatInKeyspace repeats a successful cluster-level request for a keyspace with its own GC, and reports whether it
// did. Stores drop data by the cluster's safe point, while reads are checked against both safe points.
func (b *Barrier) repeatInKeyspace(env *sm.Env, ev *ports.Event, out *sm.Effects) bool {
	k := env.Codec.Keyspace
	if k == nil || !k.OwnGC || b.pending.inKeyspace || ev.Admin.Refusal != ports.AdminAccepted || ev.Admin.NoGCStates {
		return false
	}
	first, r := b.sentAt, b.pending
	r.inKeyspace = true
	b.send(env, ev.Now, r, out)
	b.sentAt = first // the protection counts from the first of the two requests
	return true
}

// armTimer arms a timer for the next instant at which something is due, or for the instant until if that is earlier. A
// timer that fires early is harmless.
func (b *Barrier) armTimer(env *sm.Env, until ports.Instant, out *sm.Effects) {
	if len(b.holders) > 0 {
		until = min(until, max(b.renewAt, b.backoffUntil))
		if b.protectedUntil != 0 {
			until = min(until, b.protectedUntil)
		}
	}
	if b.name != "" {
		until = min(until, max(b.adjustAt, b.backoffUntil))
	}
	if b.closeDeadline != 0 {
		until = min(until, b.closeDeadline)
	}
	if until == ports.Never || b.timerAt != 0 && b.timerAt <= until {
		return
	}
	tok := env.Token()
	b.timer, b.timerAt = tok.Gen, until
	out.Arm(tok, until, "")
}

// CloneInto implements [sm.Cloneable].
func (b *Barrier) CloneInto(dst *Barrier) {
	holders, leaving := append(dst.holders[:0], b.holders...), append(dst.leaving[:0], b.leaving...)
	*dst = *b
	dst.holders, dst.leaving, dst.verdicts = holders, leaving, nil
	dst.request = ports.AdminRequest{}
	b.fallback.CloneInto(&dst.fallback)
}

// Fingerprint implements [sm.Machine].
func (b *Barrier) Fingerprint(h *sm.Hash) {
	h.Uint(uint64(b.state))
	h.Gen(b.gen)
	h.Gen(b.timer)
	for _, at := range [...]ports.Instant{
		b.sentAt, b.timerAt, b.backoffUntil, b.protectedUntil, b.renewAt, b.adjustAt, b.retiredExpiry, b.closeDeadline,
	} {
		h.Instant(at)
	}
	h.Bool(b.pending.remove)
	h.Bool(b.pending.inKeyspace)
	h.Text(b.pending.name)
	h.TS(b.pending.ts)
	b.fallback.Fingerprint(h)
	b.backoff.Fingerprint(h)
	h.Cause(b.cause)
	for _, list := range [...][]holder{b.holders, b.leaving} {
		h.Int(len(list))
		for _, holder := range list {
			h.Uint(holder.id)
			h.TS(holder.ts)
			h.Bool(holder.protected)
			h.Bool(holder.below)
		}
	}
	h.Int(b.waiting)
	h.Text(b.name)
	h.Text(b.retired)
	h.TS(b.ts)
	h.TS(b.unconfirmedTS)
}

// String implements [sm.Machine].
func (b *Barrier) String() string { return "gc.Barrier " + barrierStates[b.state] }
