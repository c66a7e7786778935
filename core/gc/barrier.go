package gc

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// BarrierPrefix begins the names of the barriers that clients make by themselves.
const BarrierPrefix = "tikvx-"

const (
	// barrierTTL is how long the barrier of a client that has died holds garbage collection back.
	barrierTTL = 5 * time.Minute
	// barrierReserve is the end of that life, on which no holder relies: the clocks of PD's servers differ.
	barrierReserve = 30 * time.Second
	barrierRenewal = barrierTTL / 3
	// barrierLinger is how long a barrier may stay when its oldest holder has left. Transactions that follow each other
	// then share one.
	barrierLinger = time.Second
	// barrierEnd is how long a client that is closed tries to delete its barrier.
	barrierEnd = 5 * time.Second
)

// Need is the fact that a holder needs the data of a timestamp.
type Need struct {
	ID uint64
	TS ports.Timestamp
}

// Leave is the fact that it does not any more. With Awaited the machine reports [HolderLeft] when no barrier stands
// there for it.
type Leave struct {
	ID      uint64
	TS      ports.Timestamp
	Awaited bool
}

// HolderState is what has become of a holder.
type HolderState uint8

const (
	// HolderHeld: the barrier protects it.
	HolderHeld HolderState = iota
	// HolderTooOld: the collector had passed its timestamp.
	HolderTooOld
	// HolderRefused: PD sets no barrier; Cause says why.
	HolderRefused
	// HolderLost: the barrier that protected it has expired, or may have.
	HolderLost
	// HolderLeft: the barrier is not in the way for it any more.
	HolderLeft
)

// Verdict is news of a holder. After any state but the first there is no more.
type Verdict struct {
	ID    uint64
	State HolderState
	Cause ports.Cause
}

// Barrier is the root machine that keeps the garbage collector from passing what the holders of a client need. They
// share one barrier of PD at the oldest timestamp, since PD can delete only about a hundred expired barriers at once.
// The machine answers its caller at the start, and lives until it is cancelled. Not safe for concurrent use.
//
//	idle ──Start──▶ resting ──a holder comes, the oldest leaves, a third of the life is over─▶ asked
//	                   ▲ └─cancelled, and the barrier deleted──▶ ended                         │
//	                   └───────────────────────answer, or none───────────────────────────────┘
//
// A request to which no answer came may be executed late. So a name whose barrier may still move up by itself is not
// moved down: the machine takes a new name, and deletes the old one. For the same reason a deleted name never returns.
type Barrier struct {
	state barrierState
	// gen is the request in progress, which was sent at an instant.
	gen     uint32
	sent    ports.Instant
	asked   barrierRequest
	request ports.AdminRequest `fp:"-"`
	// fallback carries the request out if PD has no GC states.
	fallback Fallback
	// alarm is the timer that is armed for an instant, if that is not 0.
	alarm   uint32
	alarmed ports.Instant
	pauses  backoff.Backoff
	// pause: PD is not asked before.
	pause ports.Instant
	cause ports.Cause

	// holders are ordered by timestamp. Of these, waiting are not protected yet.
	holders []holder
	waiting int
	// leaving wait until the barrier is out of the way.
	leaving []holder
	// name is the barrier's. PD has confirmed it at ts, which is 0 before. A request without an answer may move it to
	// doubt.
	name      string
	ts, doubt ports.Timestamp
	// until is the end of the protection of those that are held, renewal when PD is asked to prolong it.
	until, renewal ports.Instant
	// adjust is when the barrier moves to the oldest holder, or is deleted without one.
	adjust ports.Instant
	// retired is a former name that is to be deleted, and gone when it has expired by itself.
	retired string
	gone    ports.Instant
	// end is when a cancelled machine gives up; 0 before.
	end      ports.Instant
	verdicts []Verdict `fp:"-"`
}

type holder struct {
	id   uint64
	ts   ports.Timestamp
	held bool
}

// barrierRequest is what PD was asked last: to set a barrier, or to remove it.
type barrierRequest struct {
	remove bool
	// own: it is about the keyspace of the client, and PD has done the same for the cluster.
	own  bool
	name string
	ts   ports.Timestamp
}

type barrierState uint8

const (
	barrierIdle barrierState = iota
	barrierResting
	barrierAsked
	barrierEnded
)

var barrierStates = [...]string{"idle", "resting", "asked", "ended"}

// Verdicts returns the news of the last step. They are valid until the next one.
func (b *Barrier) Verdicts() []Verdict { return b.verdicts }

// Cause returns why PD has not answered last.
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
			b.state, b.adjust = barrierResting, ports.Never
			out.Answer()
		}
		return
	case ev.Kind == ports.EventLearn && ev.Fact != nil:
		b.onLearn(ev)
	case ev.Kind == ports.EventCancel && b.end == 0:
		b.onCancel(ev.Now)
	case ev.Kind == ports.EventTimer && b.alarmed != 0 && ev.Tok.Gen == b.alarm:
		b.alarmed = 0
	case b.state != barrierAsked || !b.onResponse(env, ev, out):
		return
	}
	b.expire(ev.Now)
	b.settle()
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
		r := b.asked.request(env)
		b.fallback.Start(env, ev.Now, &r, b.limit(), out)
		ev = b.fallback.Result()
	}
	switch {
	case !b.fallback.Done():
		return false
	case ev.Kind == ports.EventPlaced && ev.Admin != nil:
		if b.also(env, ev, out) {
			return false
		}
		b.onPlaced(env, ev)
	case ev.Kind == ports.EventRefused:
		b.onRefused(env, ev)
	default:
		return false
	}
	b.state = barrierResting
	return true
}

func (b *Barrier) onLearn(ev *ports.Event) {
	switch fact := ev.Fact.Value.(type) {
	case *Need:
		if b.end != 0 {
			b.report(fact.ID, HolderRefused, ports.Cause{Kind: ports.CauseClosed})
			return
		}
		h := holder{id: fact.ID, ts: fact.TS}
		i, _ := slices.BinarySearchFunc(b.holders, h, compareHolders)
		b.holders = slices.Insert(b.holders, i, h)
		b.waiting++
	case *Leave:
		h := holder{id: fact.ID, ts: fact.TS}
		if i, found := slices.BinarySearchFunc(b.holders, h, compareHolders); found {
			if !b.holders[i].held {
				b.waiting--
			}
			b.holders = slices.Delete(b.holders, i, i+1)
		}
		b.adjust = min(b.adjust, ev.Now.Add(barrierLinger))
		if fact.Awaited {
			b.adjust = ev.Now
			b.leaving = append(b.leaving, h)
		}
	}
}

func compareHolders(a, b holder) int { return cmp.Or(cmp.Compare(a.ts, b.ts), cmp.Compare(a.id, b.id)) }

func (b *Barrier) report(id uint64, state HolderState, cause ports.Cause) {
	b.verdicts = append(b.verdicts, Verdict{id, state, cause})
}

func (b *Barrier) onCancel(now ports.Instant) {
	b.drop(now, func(holder) bool { return true }, HolderRefused, ports.Cause{Kind: ports.CauseClosed})
	b.end, b.pause, b.adjust = now.Add(barrierEnd), 0, now
}

// drop removes holders: those that wait with a verdict, those that were held as lost.
func (b *Barrier) drop(now ports.Instant, which func(holder) bool, waiting HolderState, cause ports.Cause) {
	b.holders = slices.DeleteFunc(b.holders, func(h holder) bool {
		switch {
		case !which(h):
			return false
		case h.held:
			b.report(h.id, HolderLost, ports.Cause{})
		default:
			b.report(h.id, waiting, cause)
			b.waiting--
		}
		b.adjust = now
		return true
	})
}

func (b *Barrier) onPlaced(env *sm.Env, ev *ports.Event) {
	why := ev.Admin.Refusal
	if why == ports.AdminRefusedOther { // PD's storage has failed, and may have made the change all the same
		b.onUnanswered(env, ev.Now, ports.Cause{Kind: ports.CauseRejected}, false)
		return
	}
	b.cause, b.pauses = ports.Cause{}, backoff.Backoff{}
	switch {
	case b.asked.remove:
		b.retired = ""
	case why == ports.AdminAccepted:
		if b.asked.name == b.name { // it may have expired meanwhile
			b.ts = b.asked.ts
			b.until, b.renewal = b.sent.Add(barrierTTL-barrierReserve), b.sent.Add(barrierRenewal)
		}
	case why == ports.AdminRefusedBehindTxn:
		if b.ts != 0 && b.ts <= b.asked.ts { // the collector has passed the barrier, which so does not exist any more
			b.lose(ev.Now)
		}
		if ev.Admin.Found { // PD has moved it down all the same; deleting it would expose the other holders
			b.renewal = ev.Now
		}
		b.drop(ev.Now, func(h holder) bool { return h.ts <= b.asked.ts }, HolderTooOld, ports.Cause{})
	case why == ports.AdminRefusedNoEtcd:
		b.onUnanswered(env, ev.Now, ports.Cause{Kind: ports.CauseUnimplemented}, true)
	default:
		b.onUnanswered(env, ev.Now, ports.Cause{Kind: ports.CauseRejected}, true)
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
	b.onUnanswered(env, ev.Now, ev.Cause, final)
}

// onUnanswered pauses after a request that may have been executed, or may be later. It is repeated unless that is of no
// use.
func (b *Barrier) onUnanswered(env *sm.Env, now ports.Instant, cause ports.Cause, final bool) {
	b.cause = cause
	b.pause = now.Add(b.pauses.Next(backoff.PDRPC, &env.Rand, 0))
	switch {
	case b.asked.remove:
		if final || now >= b.gone {
			b.retired = ""
		}
		return
	case b.asked.name == b.name:
		b.doubt = max(b.doubt, b.asked.ts)
	}
	if final {
		b.drop(now, func(h holder) bool { return !h.held }, HolderRefused, cause)
	}
}

// expire gives up the holders whose protection is over, and the name with it.
func (b *Barrier) expire(now ports.Instant) {
	if b.until != 0 && now >= b.until {
		b.lose(now)
	}
}

func (b *Barrier) lose(now ports.Instant) {
	b.drop(now, func(h holder) bool { return h.held }, HolderLost, ports.Cause{})
	if b.ts != 0 {
		b.retire(now)
	}
	b.until = 0
}

// retire takes the name away. Its barrier is deleted, unless PD has not confirmed it and another one is to be deleted
// already: then it expires.
func (b *Barrier) retire(now ports.Instant) {
	if b.ts != 0 || b.retired == "" {
		b.retired, b.gone = b.name, now.Add(barrierTTL)
	}
	b.name, b.ts, b.doubt = "", 0, 0
}

// settle reports who is protected, and who does not keep the barrier any more.
func (b *Barrier) settle() {
	if b.waiting > 0 && b.ts != 0 {
		highest := max(b.ts, b.doubt)
		if b.state == barrierAsked && !b.asked.remove {
			highest = max(highest, b.asked.ts)
		}
		for i := range b.holders {
			if h := &b.holders[i]; !h.held && h.ts >= highest {
				h.held = true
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

// proceed sends the next request, or rests until one is due.
func (b *Barrier) proceed(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if len(b.holders) == 0 && b.name != "" && now >= b.adjust {
		b.retire(now)
		b.adjust = ports.Never
	}
	switch {
	case b.end != 0 && (b.retired == "" || now >= b.end):
		b.state = barrierEnded
	case now < b.pause:
		b.rest(env, b.pause, out)
	case len(b.holders) > 0 && b.due(now):
		if b.holders[0].ts < b.doubt {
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
		if now >= b.adjust {
			b.adjust = ports.Never // the oldest holder has not left
		}
		b.rest(env, ports.Never, out)
	}
}

// due reports whether the barrier of the present holders has to be set.
func (b *Barrier) due(now ports.Instant) bool {
	return b.waiting > 0 || b.ts == 0 || now >= b.renewal || now >= b.adjust && b.holders[0].ts > b.ts
}

func (b *Barrier) set(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if b.name == "" {
		b.name = BarrierPrefix + strconv.FormatUint(env.Rand.Uint64(), 16)
	}
	b.adjust = ports.Never
	b.ask(env, now, barrierRequest{name: b.name, ts: b.holders[0].ts}, out)
}

func (b *Barrier) remove(env *sm.Env, now ports.Instant, out *sm.Effects) {
	b.ask(env, now, barrierRequest{remove: true, name: b.retired}, out)
}

func (b *Barrier) ask(env *sm.Env, now ports.Instant, r barrierRequest, out *sm.Effects) {
	b.state, b.sent, b.asked, b.request = barrierAsked, now, r, r.request(env)
	tok := env.Token()
	b.gen = tok.Gen
	out.Administer(tok, &b.request, min(now.Add(env.Knobs.PDTimeout), b.limit()))
}

func (r *barrierRequest) request(env *sm.Env) ports.AdminRequest {
	request := ports.AdminRequest{Kind: ports.AdminDeleteBarrier, Keyspace: ports.NullKeyspace, Name: r.name}
	if !r.remove {
		request.Kind, request.TS, request.TTL = ports.AdminSetBarrier, r.ts, barrierTTL
	}
	if r.own {
		request.Keyspace = env.Codec.Keyspace.ID
	}
	return request
}

// limit returns the latest deadline of a request: the machine must be stepped when it ends or its protection does.
func (b *Barrier) limit() ports.Instant {
	return min(cmp.Or(b.end, ports.Never), cmp.Or(b.until, ports.Never))
}

// also does in a keyspace with a garbage collection of its own what PD has done in the cluster, and reports whether it
// does. Stores drop data by the cluster's safe point, while reads heed both.
func (b *Barrier) also(env *sm.Env, ev *ports.Event, out *sm.Effects) bool {
	k := env.Codec.Keyspace
	if k == nil || !k.OwnGC || b.asked.own || ev.Admin.Refusal != ports.AdminAccepted || ev.Admin.NoGCStates {
		return false
	}
	first, r := b.sent, b.asked
	r.own = true
	b.ask(env, ev.Now, r, out)
	b.sent = first // from which on the life of the first barrier counts
	return true
}

// rest sees to it that the machine is stepped when something is due. A timer that fires too early does no harm.
func (b *Barrier) rest(env *sm.Env, until ports.Instant, out *sm.Effects) {
	if len(b.holders) > 0 {
		until = min(until, max(b.renewal, b.pause))
		if b.until != 0 {
			until = min(until, b.until)
		}
	}
	if b.name != "" {
		until = min(until, max(b.adjust, b.pause))
	}
	if b.end != 0 {
		until = min(until, b.end)
	}
	if until == ports.Never || b.alarmed != 0 && b.alarmed <= until {
		return
	}
	tok := env.Token()
	b.alarm, b.alarmed = tok.Gen, until
	out.Arm(tok, until, "")
}
