package read

import (
	"strings"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// The children of a read. A batch get has no call of its own: its fanout.Engine uses hop 1
// and those from hopWorkers on.
const (
	hopCall      = 1
	hopLocks     = 2
	hopSafePoint = 3
	hopWorkers   = 4
)

// reader is what [Get] and [ScanPage] share: one request at a time, and the locks
// that it meets. They differ in what they ask for and in what they keep.
type reader struct {
	ts       ports.Timestamp
	options  Options
	deadline ports.Instant
	state    readerState
	call     route.Call
	locks    lock.Resolver
	// safePoint finds out in the end whether garbage collection has left holes.
	safePoint gc.Check
	failure   sm.Failure
}

type readerState uint8

const (
	readerIdle readerState = iota
	readerReading
	readerResolving
	readerChecking
	readerFinished
)

var readerStates = [...]string{"idle", "reading", "resolving", "checking", "finished"}

// readVerb is what reads of one key and of a range differ in.
type readVerb interface {
	// start routes the first request, or answers.
	start(env *sm.Env, now ports.Instant, out *sm.Effects)
	// onReady sends the request for which the call is ready, or answers.
	onReady(env *sm.Env, now ports.Instant, out *sm.Effects)
	// onAnswer takes what the region has answered.
	onAnswer(env *sm.Env, now ports.Instant, reply ports.Reply, out *sm.Effects)
}

// run moves a read by one event.
func (r *reader) run(a readVerb, env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch r.state {
	case readerIdle:
		if ev.Kind == ports.EventStart {
			a.start(env, ev.Now, out)
			r.onCallState(a, env, ev.Now, out)
		}
	case readerReading:
		r.onReading(a, env, ev, out)
	case readerResolving:
		r.onResolving(a, env, ev, out)
	case readerChecking:
		r.onChecking(env, ev, out)
	case readerFinished:
	}
}

func (r *reader) onReading(a readVerb, env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind == ports.EventCancel {
		r.cancel(env, ev, out)
		return
	}
	r.step(env, ev, out)
	r.onCallState(a, env, ev.Now, out)
}

func (r *reader) onResolving(a readVerb, env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind == ports.EventCancel {
		r.cancel(env, ev, out)
		return
	}
	r.step(env, ev, out)
	r.resume(env, ev.Now, out)
	r.onCallState(a, env, ev.Now, out)
}

func (r *reader) onChecking(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind == ports.EventCancel {
		r.answer(r.safePoint.Failure(), out)
		return
	}
	r.step(env, ev, out)
	if r.safePoint.Done() {
		r.answer(r.safePoint.Failure(), out)
	}
}

// onCallState acts on the state of the call. An answer can lead to another request at once.
func (r *reader) onCallState(a readVerb, env *sm.Env, now ports.Instant, out *sm.Effects) {
	for r.state == readerReading {
		switch r.call.State() {
		case route.Idle, route.Waiting:
			return
		case route.Ready:
			a.onReady(env, now, out)
		case route.Finished:
			switch r.call.ResultKind() {
			case route.Replied:
				a.onAnswer(env, now, r.call.Reply(), out)
			case route.Regroup:
				r.answer(malformed("a read by key lost its region"), out)
			case route.Failed:
				r.answer(r.call.Result().Failure, out)
			}
		}
	}
}

// route routes the next request.
func (r *reader) route(env *sm.Env, now ports.Instant, verb ports.Verb, by route.By, key []byte, out *sm.Effects) {
	r.state = readerReading
	env.Enter(hopCall)
	r.call.Start(env, now, route.Spec{
		Verb: verb, By: by, Key: key, Deadline: r.deadline, Attributes: r.options.Attributes,
	}, out)
	env.Leave()
}

// send submits the request for which the call is ready and whose header is filled.
func (r *reader) send(env *sm.Env, now ports.Instant, req ports.Request, out *sm.Effects) {
	env.Enter(hopCall)
	r.call.Send(env, now, req, out)
	env.Leave()
}

// step hands an event to the child that it is meant for.
func (r *reader) step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch hop := env.Hop(ev); {
	case hop == hopCall && r.state == readerReading:
		env.Enter(hopCall)
		r.call.Step(env, ev, out)
		env.Leave()
	case hop == hopLocks:
		env.Enter(hopLocks)
		r.locks.Step(env, ev, out)
		env.Leave()
	case hop == hopSafePoint:
		env.Enter(hopSafePoint)
		r.safePoint.Step(env, ev, out)
		env.Leave()
	}
}

// resolve begins a round for the locks that the request has met. When everything
// is known already, the request is on its way again afterwards.
func (r *reader) resolve(env *sm.Env, now ports.Instant, met []ports.Lock, lite bool, out *sm.Effects) {
	r.state = readerResolving
	env.Enter(hopLocks)
	r.locks.Start(env, now, r.spec(lite), met, out)
	env.Leave()
	r.resume(env, now, out)
}

func (r *reader) spec(lite bool) lock.Spec {
	return lock.Spec{
		Purpose: lock.Read, CallerTS: r.ts, Lite: lite, Records: r.options.CommitTS, Attributes: r.options.Attributes,
		Deadline: r.deadline,
	}
}

// resume sends the request again once the round has ended.
func (r *reader) resume(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !r.locks.Resolved() {
		return
	}
	result := r.locks.Result()
	if result.Failure.Failed() {
		r.answer(result.Failure, out)
		return
	}
	r.state = readerReading
	env.Enter(hopCall)
	repeat(env, now, &r.call, result, out)
	env.Leave()
}

// cancel answers because the caller has gone. The failure says what was tried: a cancel is how a caller's own deadline
// comes.
func (r *reader) cancel(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if r.state == readerReading {
		env.Enter(hopCall)
		r.call.Step(env, ev, out)
		env.Leave()
		r.answer(r.call.Result().Failure, out)
		return
	}
	env.Enter(hopLocks)
	r.locks.Step(env, ev, out)
	env.Leave()
	r.answer(r.locks.Result().Failure, out)
}

// succeed answers with what was read, if the garbage collector has not passed the
// timestamp of the read. Every successful answer of a region leads here.
func (r *reader) succeed(env *sm.Env, now ports.Instant, out *sm.Effects) {
	r.state = readerChecking
	env.Enter(hopSafePoint)
	r.safePoint.Start(env, now, r.ts, r.deadline, out)
	env.Leave()
	switch {
	case r.safePoint.Passed():
		r.finish(out)
	case r.safePoint.Done():
		r.answer(r.safePoint.Failure(), out)
	}
}

// answer releases the caller, which ends the read.
func (r *reader) answer(f sm.Failure, out *sm.Effects) {
	r.failure = f
	r.finish(out)
}

// finish is answer with the failure that is recorded, if any.
func (r *reader) finish(out *sm.Effects) {
	if !r.locks.Resolved() {
		r.locks.Cancel(out)
	}
	r.state = readerFinished
	out.Answer()
}

// label fills in what a read's header holds beside the routing.
func (o *Options) label(hdr *ports.Header, locks *lock.Resolver) {
	hdr.NotFillCache, hdr.Isolation = o.NotFillCache, o.Isolation
	hdr.ResolvedLocks, hdr.CommittedLocks = locks.ResolvedLocks(), locks.CommittedLocks()
}

// repeat sends the request of a finished call again, after a pause when the owner of
// a lock is alive.
func repeat(env *sm.Env, now ports.Instant, call *route.Call, locks *lock.Result, out *sm.Effects) {
	if locks.Wait > 0 {
		call.Blocked(locks.By)
		call.Pause(env, now, backoff.TxnLockFast, locks.Wait, out)
		return
	}
	call.Again(env, now, out)
}

// malformed is the failure of an answer that the protocol does not allow.
func malformed(text string) sm.Failure { return sm.Failure{Code: sm.FailProtocol, Text: text} }

// cloneInto copies the reader for [sm.Cloneable].
func (r *reader) cloneInto(dst *reader) {
	call, locks := dst.call, dst.locks
	r.call.CloneInto(&call)
	r.locks.CloneInto(&locks)
	*dst = *r
	dst.call, dst.locks = call, locks
}

func (r *reader) fingerprint(h *sm.Hash) {
	h.TS(r.ts)
	r.options.fingerprint(h)
	h.Instant(r.deadline)
	h.Uint(uint64(r.state))
	r.call.Fingerprint(h)
	r.locks.Fingerprint(h)
	r.safePoint.Fingerprint(h)
	r.failure.Fingerprint(h)
}

func (o *Options) fingerprint(h *sm.Hash) {
	h.Attributes(&o.Attributes)
	h.Bool(o.NotFillCache)
	h.Uint(uint64(o.Isolation))
	h.Bool(o.CommitTS)
}

// describe names the state and what is awaited.
func (r *reader) describe(name string) string {
	var b strings.Builder
	b.WriteString(name + " " + readerStates[r.state])
	switch r.state {
	case readerReading:
		b.WriteString(": " + r.call.String())
	case readerResolving:
		b.WriteString(": " + r.locks.String())
	case readerChecking:
		b.WriteString(": " + r.safePoint.String())
	case readerIdle, readerFinished:
	}
	return b.String()
}
