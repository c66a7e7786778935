package txn

import (
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// AcquireParams say which keys a pessimistic transaction locks, and how.
type AcquireParams struct {
	StartTS ports.Timestamp
	// Began is the instant at which the oracle gave StartTS.
	Began ports.Instant
	// Primary is the transaction's, one of Keys if it holds no lock yet.
	Primary []byte `fp:"shared"`
	// Keys are sorted and distinct, and not locked yet.
	Keys [][]byte `fp:"shared"`
	// First: the transaction holds no lock yet.
	First bool
	// ForUpdateTS is the timestamp at which the locked versions are read; 0 asks the oracle. Move allows a later one
	// for a key that was written since.
	ForUpdateTS ports.Timestamp
	Move        bool
	// Force locks the newest version whatever ForUpdateTS is, and lets a store that has made the request wait lock the
	// key when its turn comes. It needs a single key, and Move.
	Force bool
	// Ended is what the machine of the transaction's last call has returned under this name.
	Ended ports.Timestamp
	// Values asks for the values of the keys.
	Values bool
	// Absent says by index which keys must have no value, else the call fails. It may end early.
	Absent []bool `fp:"shared"`
	// OnlyIfExists leaves absent keys unlocked. It needs Values, and for the first lock of a transaction a single key.
	OnlyIfExists bool
	// Shared lets other transactions lock the keys in the same way. The transaction holds an exclusive lock already: no
	// shared one is a primary. A store that gets such a request twice knows no values, so that it is not asked for
	// them.
	Shared bool
	// Brief waits for one lock TTL at most, and hardly at all for a later transaction that is committing. Then the call
	// fails with a write conflict. A commit needs it that has prewritten other keys (see [Contention]): reads and
	// prewrites may wait for those, and no store detects a deadlock through such a wait.
	Brief bool
	// Patience is until when to wait for the locks of others; 0 does not wait.
	Patience ports.Instant
	// Leaves is when the caller leaves at the latest. Requests that are under way then may be answered until Deadline.
	Leaves     ports.Instant
	Deadline   ports.Instant
	Attributes ports.Attributes
}

// Held is what is known of the version that was locked.
type Held struct {
	Value  []byte
	Exists bool
	// TS is the for_update_ts of the lock. The key has no newer record.
	TS ports.Timestamp
}

// Acquire is the root machine that locks keys for a pessimistic transaction.
//
//	idle ──Start──▶ fetching ──▶ locking ──every key is locked──▶ finished
//	                   ▲            │ └─────────failure─────────▶ releasing ──▶ finished
//	                   └─ a newer version, which may be locked
//
// A key that was written after ForUpdateTS is a conflict, or, with Move, is locked at a later timestamp that the oracle
// gives; what is locked by then stays as it is, since no other transaction can change it any more. The first call of a
// transaction locks the primary before all other keys, and keeps it alive while it waits for them. After a failure the
// caller is answered, and the keys of this call are unlocked in the background. Not safe for concurrent use.
type Acquire struct {
	acquiring
	fetch   ts.Fetch
	fan     locking[acquireBatch]
	beat    heartbeat
	release sweep
}

// acquiring is what an Acquire is about: all but what has memory of its own.
type acquiring struct {
	params    AcquireParams
	terms     terms
	state     acquireState
	mutations []ports.Mutation `fp:"shared"`
	// forUpdate is the timestamp of the next requests.
	forUpdate ports.Timestamp
	// newer: a key has a version above forUpdate.
	newer bool
	// taken: a request that is not in flight any more has locked its keys, or may have.
	taken bool
	// unanswered: a request may be executed later than it was given up.
	unanswered bool
	// firstLocked: the first key is locked at firstTS, since before firstLockedAt.
	firstLocked   bool
	firstLockedAt ports.Instant
	firstTS       ports.Timestamp
	// ended is a transaction that has ended and left locks.
	ended ports.Timestamp
	// strays is the number of requests that were under way when the call failed. late: one of them may have locked its
	// keys since then.
	strays  int
	late    bool
	found   []Held `fp:"shared"`
	failure sm.Failure
}

type acquireState uint8

const (
	acquireIdle acquireState = iota
	acquireFetching
	acquireLocking
	acquireReleasing
	acquireFinished
)

var acquireStates = [...]string{
	acquireIdle: "idle", acquireFetching: "fetching", acquireLocking: "locking", acquireReleasing: "releasing",
	acquireFinished: "finished",
}

// hopRelease and hopStamp are the addresses of the children beside the workers.
const (
	hopRelease = hopWorkers + fanout.MaxWorkers
	hopStamp   = hopRelease + 1
	hopBeat    = hopRelease + 2
)

// Init prepares the machine; EventStart begins it. Keys must not be empty; all memory is borrowed until it is Done.
func (a *Acquire) Init(p AcquireParams) {
	*a = Acquire{acquiring: acquiring{
		params: p, forUpdate: p.ForUpdateTS, ended: p.Ended, found: make([]Held, len(p.Keys)),
	}}
	a.terms = terms{
		start: p.StartTS, began: p.Began, deadline: p.Deadline, leaves: p.Leaves, primary: p.Primary,
		attributes: p.Attributes,
	}
	kind := ports.KindPessimisticLock
	if p.Shared {
		kind = ports.KindSharedPessimisticLock
	}
	a.mutations = make([]ports.Mutation, len(p.Keys))
	for i, k := range p.Keys {
		a.mutations[i] = ports.Mutation{Kind: kind, Key: k}
		if i < len(p.Absent) && p.Absent[i] {
			a.mutations[i].Assertion = ports.AssertNotExist
		}
	}
}

// Failure returns why the keys are not locked; no failure if they are.
func (a *Acquire) Failure() *sm.Failure { return &a.failure }

// ForUpdateTS returns the timestamp at which the last key was locked.
func (a *Acquire) ForUpdateTS() ports.Timestamp { return a.forUpdate }

// FirstTS returns the timestamp at which the first key was locked, 0 if it is not.
func (a *Acquire) FirstTS() ports.Timestamp { return a.firstTS }

// Ended returns a transaction that has ended and left locks; 0 if none was met.
func (a *Acquire) Ended() ports.Timestamp { return a.ended }

// Unanswered reports whether a request of the call may still lock keys, also if the call has succeeded.
func (a *Acquire) Unanswered() bool { return a.unanswered || a.strays > 0 }

// MayHaveLocked reports whether a store may have had a lock of the call, or may still get one. Once the machine is
// Done, that does not change.
func (a *Acquire) MayHaveLocked() bool { return a.taken || a.strays > 0 }

// Found returns what was asked for about the keys, one for one. The values are the caller's.
func (a *Acquire) Found() []Held { return a.found }

// Done implements [sm.Machine].
func (a *Acquire) Done() bool { return a.state == acquireFinished }

// Step implements [sm.Machine].
func (a *Acquire) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("txn.Acquire", acquireStates[a.state], ev.Kind)
	hop := env.Hop(ev)
	if hop == hopBeat {
		env.Enter(hopBeat)
		a.beat.Step(env, ev, out)
		env.Leave()
		return
	}
	switch a.state {
	case acquireIdle:
		if ev.Kind == ports.EventStart {
			a.onStart(env, ev.Now, out)
		}
	case acquireFetching:
		if ev.Kind == ports.EventCancel || hop == hopStamp {
			a.onFetching(env, ev, out)
		}
	case acquireLocking:
		if ev.Kind == ports.EventCancel {
			a.cancel(env, ev, out)
			return
		}
		a.onLocking(env, ev, out)
	case acquireReleasing:
		a.onReleasing(env, ev, hop, out)
	case acquireFinished:
	}
}

func (a *Acquire) onStart(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if f := admit(env, now, &a.terms); f.Failed() {
		a.fail(env, now, f, out)
		return
	}
	if a.params.Brief {
		a.params.Patience = min(a.params.Patience, now.Add(env.Knobs.LockTTL))
	}
	a.fan.Start(a.params.Keys, hopWorkers)
	if a.forUpdate == 0 {
		a.date(env, now, out)
		return
	}
	a.state = acquireLocking
	a.advance(env, now, out)
}

// date asks for a timestamp above all that was committed by now.
func (a *Acquire) date(env *sm.Env, now ports.Instant, out *sm.Effects) {
	a.state, a.newer = acquireFetching, false
	env.Enter(hopStamp)
	a.fetch.Start(env, now, a.params.Deadline, out)
	env.Leave()
	a.afterFetch(env, now, out)
}

func (a *Acquire) onFetching(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Enter(hopStamp)
	a.fetch.Step(env, ev, out)
	env.Leave()
	a.afterFetch(env, ev.Now, out)
}

func (a *Acquire) afterFetch(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !a.fetch.Done() {
		return
	}
	if f := a.fetch.Failure(); f.Failed() {
		a.fail(env, now, f.Get(), out)
		return
	}
	a.state, a.forUpdate = acquireLocking, a.fetch.TS()
	a.advance(env, now, out)
}

func (a *Acquire) onLocking(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if i := a.fan.step(env, ev, out); i >= 0 {
		a.onWorker(env, ev.Now, i, out)
	}
	a.advance(env, ev.Now, out)
}

// advance gives batches to free workers. Those that met a newer version wait until no request is under way, and go on
// together at a later timestamp.
func (a *Acquire) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	rules := a.terms.rules(env, ports.VerbPessimisticLock)
	for !a.failure.Failed() && !a.newer {
		if rules.Leads = fanout.NoLead; a.params.First && !a.firstLocked {
			rules.Leads = fanout.Alone
		}
		i := a.fan.Next(env, now, &rules, out)
		if i < 0 {
			a.failure = a.fan.Failure().Get()
			break
		}
		a.fan.Worker(i).Data.own.noWait = a.ended != 0
		a.onWorker(env, now, i, out)
	}
	a.keepAlive(env, now, out)
	switch {
	case a.failure.Failed():
		a.fail(env, now, a.failure, out)
	case !a.fan.Idle():
	case a.newer:
		a.date(env, now, out)
	case a.fan.Done():
		a.beat.stop()
		a.state = acquireFinished
		out.Answer()
	}
}

// keepAlive renews the primary's lock as soon as it is taken, while there are other keys to lock.
func (a *Acquire) keepAlive(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !a.params.First || !a.firstLocked || a.beat.state != heartbeatIdle || a.fan.Done() {
		return
	}
	t := a.terms
	t.deadline = ports.Never
	env.Enter(hopBeat)
	a.beat.begin(env, now, &t, a.firstLockedAt, out)
	env.Leave()
}

// cancel ends the locking; the failure says what was tried.
func (a *Acquire) cancel(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	a.abandon()
	a.end(env, ev.Now, a.fan.cancel(env, ev, out), out)
}

// fail ends the locking with a failure of one of its requests.
func (a *Acquire) fail(env *sm.Env, now ports.Instant, f sm.Failure, out *sm.Effects) {
	a.abandon()
	a.end(env, now, f, out)
}

// abandon notes what the workers may have locked, and which of their requests are under way.
func (a *Acquire) abandon() {
	busy := a.fan.Busy()
	for i := busy.Next(0); i >= 0; i = busy.Next(i + 1) {
		w := a.fan.Worker(i)
		a.taken = a.taken || w.Call.MayBeApplied()
		a.unanswered = a.unanswered || w.Call.MayBeApplied()
		if w.Data.own.stray = w.Call.Attempt(); w.Data.own.stray.InFlight() {
			a.strays++
		}
	}
}

// end answers. Locks that were taken are released at once, and once more when the requests that are under way have been
// answered: a store may execute the release before them.
func (a *Acquire) end(env *sm.Env, now ports.Instant, f sm.Failure, out *sm.Effects) {
	a.failure, a.state = f, acquireReleasing
	a.beat.stop()
	out.Answer()
	a.late = a.taken
	a.unlock(env, now, out)
}

func (a *Acquire) onReleasing(env *sm.Env, ev *ports.Event, hop uint8, out *sm.Effects) {
	switch {
	case hop == hopRelease:
		env.Enter(hopRelease)
		a.release.Step(env, ev, out)
		env.Leave()
	case !a.strayed(env, ev):
		return
	case ev.Kind == ports.EventReply:
		reply, ok := ev.Reply.(*ports.PessimisticLockReply)
		a.strays, a.late = a.strays-1, a.late || !ok || len(reply.Errors) == 0
	case ev.Kind == ports.EventLost, ev.Kind == ports.EventUnsent:
		a.strays, a.late = a.strays-1, a.late || ev.Kind == ports.EventLost
		a.unanswered = a.unanswered || ev.Kind == ports.EventLost
	}
	a.taken = a.taken || a.late
	a.unlock(env, ev.Now, out)
}

// strayed reports whether an event answers a request for locks that was under way when the call failed, and notes that
// it is answered.
func (a *Acquire) strayed(env *sm.Env, ev *ports.Event) bool {
	i, hop := a.fan.Addressee(env, ev)
	return i >= 0 && hop == 0 && a.fan.Worker(i).Data.own.stray.Settle(ev)
}

// unlock releases the keys of this call if one may be locked, and finishes when nothing is left to wait for.
func (a *Acquire) unlock(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for a.release.Done() || a.release.state == sweepIdle {
		if !a.late {
			if a.strays == 0 {
				a.state = acquireFinished
			}
			return
		}
		a.late = false
		env.Enter(hopRelease)
		a.release.release(env, now, &a.terms, a.params.Keys, a.releaseTS(), out)
		env.Leave()
	}
}

// Trouble returns why keys of a failed call may still be locked; nil if none are.
func (a *Acquire) Trouble() *sm.Failure {
	return a.release.failure.OrNil()
}

// CloneInto implements [sm.Cloneable].
func (a *Acquire) CloneInto(dst *Acquire) {
	a.fan.CloneInto(&dst.fan)
	a.release.CloneInto(&dst.release)
	a.beat.CloneInto(&dst.beat)
	dst.acquiring, dst.fetch = a.acquiring, a.fetch
	dst.found = slices.Clone(a.found)
}

// Fingerprint implements [sm.Machine].
func (a *Acquire) Fingerprint(h *sm.Hash) {
	a.params.fingerprint(h)
	a.terms.fingerprint(h)
	h.Uint(uint64(a.state))
	hashMutations(h, a.mutations)
	h.TS(a.forUpdate)
	h.Bool(a.newer)
	h.Bool(a.taken)
	h.Bool(a.unanswered)
	h.Bool(a.firstLocked)
	h.Instant(a.firstLockedAt)
	h.TS(a.firstTS)
	h.TS(a.ended)
	h.Int(a.strays)
	h.Bool(a.late)
	for i := range a.found {
		h.Bytes(a.found[i].Value)
		h.Bool(a.found[i].Exists)
		h.TS(a.found[i].TS)
	}
	a.failure.Fingerprint(h)
	a.fetch.Fingerprint(h)
	a.fan.Fingerprint(h)
	a.beat.Fingerprint(h)
	a.release.Fingerprint(h)
}

func (p *AcquireParams) fingerprint(h *sm.Hash) {
	h.TS(p.StartTS)
	h.Instant(p.Began)
	h.Bytes(p.Primary)
	h.Keys(p.Keys)
	h.Bool(p.First)
	h.TS(p.ForUpdateTS)
	h.Bool(p.Move)
	h.Bool(p.Force)
	h.TS(p.Ended)
	h.Bool(p.Values)
	h.Int(len(p.Absent))
	for _, absent := range p.Absent {
		h.Bool(absent)
	}
	h.Bool(p.OnlyIfExists)
	h.Bool(p.Shared)
	h.Bool(p.Brief)
	h.Instant(p.Patience)
	h.Instant(p.Leaves)
	h.Instant(p.Deadline)
	h.Attributes(&p.Attributes)
}

// String implements [sm.Machine].
func (a *Acquire) String() string {
	return fmt.Sprintf("txn.Acquire %s: %d keys%s", acquireStates[a.state], len(a.params.Keys), a.fan.String())
}
