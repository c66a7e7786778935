// Package gc protects reads and commits from the garbage collector, which removes old versions and commit records below
// its safe point. [SafePoint] caches the safe point, [Check] compares the timestamp of one operation with it, [Barrier]
// holds the collector back, and [Fallback] serves a PD without GC states.
package gc

import (
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// refresh is the age at which a cached safe point is requested again. The rest of [ports.SafePointAge] is for retries.
const refresh = ports.SafePointAge / 3

// SafePoint is the hosted machine that caches PD's safe point for all operations. The zero value is ready. Not safe for
// concurrent use; its views are values.
//
//	idle ──Start──▶ asking ──an answer that may be cached──▶ storing ──Timer, Ask──▶ asking
//	                 │ │ └────any other answer────▶ resting ──Ask──▶ asking
//	                 │ └──only a GC safe point──▶ reading ──the saved safe point, or none──▶ storing, resting
//	                 └──Refused──▶ pausing ──Timer──▶ asking
//
// Operations that cannot use a cached safe point ask the table. All that arrive during a request to PD share the next
// one, since the safe point may have moved after the present one was sent.
//
// Only a txn safe point may be cached: collectors publish it, and wait before stores may drop anything. A PD without GC
// states returns the GC safe point, and has the txn safe point in a key of its etcd, which is read once in a refresh
// period. That key counts only while the GC safe point is not above it: otherwise some collector does not publish.
type SafePoint struct {
	state safePointState
	// gen is the request or the timer in progress; asked is when PD was last asked for its safe point.
	gen    uint32
	asked  ports.Instant
	pauses backoff.Backoff
	// served wait for the request in flight, waiting for the next.
	served, waiting []ports.Waiter
	view            sm.SafePoint
	saved           savedSafePoint
	// moved is when the safe point was first seen where it is. idle: that was long ago, and is still to be reported if
	// reported is not set.
	moved          ports.Instant `fp:"-"`
	idle, reported bool          `fp:"-"`
	// warning is logged with the next view; warned: the log has said why each read is checked.
	warning string `fp:"-"`
	warned  bool   `fp:"-"`
}

// savedSafePoint is the state of the key in etcd on a PD without GC states.
type savedSafePoint struct {
	// cluster is the key's value, valid up to until. It is read again from due on.
	cluster    ports.Timestamp
	until, due ports.Instant
	// collected is the GC safe point.
	collected ports.Timestamp
	// own: the request in flight is for the key of a keyspace with a GC of its own, which is read second.
	own     bool
	request ports.AdminRequest `fp:"-"`
}

// idleAge is how long the safe point may stand still before the client reports that no garbage is collected.
const idleAge = 24 * time.Hour

type safePointState uint8

const (
	safePointIdle safePointState = iota
	safePointAsking
	safePointStoring
	safePointResting
	safePointPausing
	safePointReading
)

var safePointStates = [...]string{"idle", "asking", "storing", "resting", "pausing", "reading"}

// View returns what is known of the safe point. Until the table has begun, every use needs a request.
func (s *SafePoint) View() sm.SafePoint {
	if s.state == safePointIdle {
		return sm.SafePoint{Checked: true}
	}
	return s.view
}

// Learns implements [sm.Table].
func (s *SafePoint) Learns(*sm.Env, ports.Instant, *ports.Fact) bool { return false }

// Answers implements [sm.Table].
func (s *SafePoint) Answers(ask *ports.Ask) bool { return ask.Kind == ports.AskSafePoint }

// Publish implements [sm.Table].
func (s *SafePoint) Publish(v *sm.Views) bool {
	view, idle := s.View(), s.idle && !s.reported
	if v.SafePoint == view && !idle && s.warning == "" {
		return false
	}
	if s.warning != "" {
		v.Warning, s.warning = s.warning, ""
	}
	if idle {
		s.reported = true
		v.Warning = "no garbage was collected for a day: disks fill up with old versions; does a collector run, or does " +
			"a barrier hold it back?"
	}
	if !view.Checked {
		v.Warning = "PD tells no safe point of the garbage collector: old snapshots are read without a check"
	}
	v.SafePoint = view
	return true
}

// Done implements [sm.Machine]: the table never ends.
func (s *SafePoint) Done() bool { return false }

// Step implements [sm.Machine].
func (s *SafePoint) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("gc.SafePoint", safePointStates[s.state], ev.Kind)
	switch {
	case ev.Kind == ports.EventAsk:
		s.waiting = append(s.waiting, ev.Ask.Waiter)
		if s.state == safePointStoring || s.state == safePointResting {
			s.query(env, ev.Now, out)
		}
		return
	case ev.Kind == ports.EventStart && s.state == safePointIdle:
		s.view.Checked = true
		s.query(env, ev.Now, out)
		return
	case ev.Tok.Gen != s.gen:
		return
	}
	switch s.state {
	case safePointAsking:
		if ev.Kind == ports.EventPlaced {
			s.onPlaced(env, ev, out)
		}
		if ev.Kind == ports.EventRefused {
			s.onRefused(env, ev, out)
		}
	case safePointReading:
		if ev.Kind == ports.EventPlaced && ev.Admin != nil || ev.Kind == ports.EventRefused {
			s.onSaved(env, ev, out)
		}
	case safePointStoring, safePointPausing:
		if ev.Kind == ports.EventTimer {
			s.query(env, ev.Now, out)
		}
	case safePointIdle, safePointResting:
	}
}

// query asks PD once for all that wait.
func (s *SafePoint) query(env *sm.Env, now ports.Instant, out *sm.Effects) {
	s.state, s.asked = safePointAsking, now
	s.served, s.waiting = s.waiting, s.served[:0]
	tok := env.Token()
	s.gen = tok.Gen
	out.SafePoint(tok, now.Add(env.Knobs.PDTimeout))
}

func (s *SafePoint) onPlaced(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	s.pauses = backoff.Backoff{}
	s.raise(ev.Now, ev.TS)
	if !ev.Collected {
		s.answer(env, ev.Now, s.asked.Add(ports.SafePointAge), s.asked.Add(refresh), out)
		return
	}
	if s.saved.collected = max(s.saved.collected, ev.TS); s.saved.collected > s.saved.cluster {
		s.view.Until = 0
	}
	if ev.Now < s.saved.due {
		s.answerSaved(env, ev.Now, out)
		return
	}
	s.saved.due = s.asked.Add(refresh)
	s.readSaved(env, ev.Now, ports.NullKeyspace, out)
}

// raise moves the safe point, which never goes back.
func (s *SafePoint) raise(now ports.Instant, ts ports.Timestamp) {
	if s.moved == 0 || ts > s.view.TS {
		s.moved, s.reported = now, false
	}
	s.view.Checked, s.view.TS = true, max(s.view.TS, ts)
	s.idle = now.Sub(s.moved) >= idleAge
}

func (s *SafePoint) readSaved(env *sm.Env, now ports.Instant, of ports.KeyspaceID, out *sm.Effects) {
	s.state, s.saved.own = safePointReading, of != ports.NullKeyspace
	s.saved.request = ports.AdminRequest{Kind: ports.AdminSavedSafePoint, Keyspace: of}
	tok := env.Token()
	s.gen = tok.Gen
	out.Administer(tok, &s.saved.request, now.Add(env.Knobs.PDTimeout))
}

// onSaved takes a key of etcd. If it cannot be read, the GC safe point still answers the operations that wait.
func (s *SafePoint) onSaved(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind == ports.EventRefused || ev.Admin.Refusal != ports.AdminAccepted {
		if ev.Now >= s.saved.until {
			s.warn(env, "the txn safe point cannot be read in PD's etcd")
		}
		s.answerSaved(env, ev.Now, out)
		return
	}
	s.raise(ev.Now, ev.Admin.New)
	if !s.saved.own {
		s.saved.cluster = ev.Admin.New
		if k := env.Codec.Keyspace; k != nil && k.OwnGC {
			s.readSaved(env, ev.Now, k.ID, out)
			return
		}
	}
	s.saved.until = s.asked.Add(ports.SafePointAge)
	if s.saved.collected > s.saved.cluster {
		s.warn(env, "a garbage collector does not publish its safe point")
	}
	s.answerSaved(env, ev.Now, out)
}

// warn logs once why reads are slower than they could be.
func (s *SafePoint) warn(env *sm.Env, reason string) {
	if !s.warned && !env.Knobs.CheckEachRead {
		s.warned, s.warning = true, reason+": each read at a timestamp waits for one more answer of PD"
	}
}

func (s *SafePoint) answerSaved(env *sm.Env, now ports.Instant, out *sm.Effects) {
	until := s.saved.until
	if s.saved.collected > s.saved.cluster || until <= now {
		until = 0
	}
	s.answer(env, now, until, s.saved.due, out)
}

// answer lets operations use the safe point up to an instant, 0 for those that wait only, and refreshes it at another.
func (s *SafePoint) answer(env *sm.Env, now, until, again ports.Instant, out *sm.Effects) {
	if env.Knobs.CheckEachRead {
		until = 0
	}
	s.view.Until = until
	s.tell(ports.Cause{}, out)
	switch {
	case len(s.waiting) > 0:
		s.query(env, now, out)
	case until == 0:
		s.state = safePointResting
	default:
		s.sleep(env, safePointStoring, max(now, again), "", out)
	}
}

// onRefused lets those that wait decide whether to ask again. A PD that has no safe
// points at all is no source.
func (s *SafePoint) onRefused(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Cause.Kind == ports.CauseUnimplemented {
		s.view = sm.SafePoint{}
		s.served = append(s.served, s.waiting...)
		s.waiting = s.waiting[:0]
		s.tell(ports.Cause{}, out)
		s.state = safePointResting
		return
	}
	s.tell(ev.Cause, out)
	pause := s.pauses.Next(backoff.PDRPC, &env.Rand, 0)
	s.sleep(env, safePointPausing, ev.Now.Add(pause), backoff.PDRPC.String(), out)
}

// sleep enters a state that ends with a timer.
func (s *SafePoint) sleep(env *sm.Env, state safePointState, until ports.Instant, pause string, out *sm.Effects) {
	s.state = state
	tok := env.Token()
	s.gen = tok.Gen
	out.Arm(tok, until, pause)
}

// tell answers the operations that the present request serves.
func (s *SafePoint) tell(cause ports.Cause, out *sm.Effects) {
	for _, w := range s.served {
		out.Tell(w, cause)
	}
	s.served = s.served[:0]
}

// CloneInto implements [sm.Cloneable].
func (s *SafePoint) CloneInto(dst *SafePoint) {
	served, waiting := append(dst.served[:0], s.served...), append(dst.waiting[:0], s.waiting...)
	*dst = *s
	dst.served, dst.waiting = served, waiting
}

// Fingerprint implements [sm.Machine].
func (s *SafePoint) Fingerprint(h *sm.Hash) {
	h.Uint(uint64(s.state))
	h.Gen(s.gen)
	h.Instant(s.asked)
	s.pauses.Fingerprint(h)
	for _, list := range [...][]ports.Waiter{s.served, s.waiting} {
		h.Int(len(list))
		for _, w := range list {
			h.Waiter(w)
		}
	}
	h.Bool(s.view.Checked)
	h.TS(s.view.TS)
	h.Instant(s.view.Until)
	h.TS(s.saved.cluster)
	h.Instant(s.saved.until)
	h.Instant(s.saved.due)
	h.TS(s.saved.collected)
	h.Bool(s.saved.own)
}

// String implements [sm.Machine].
func (s *SafePoint) String() string { return "gc.SafePoint " + safePointStates[s.state] }
