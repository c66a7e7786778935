package lock

import (
	"time"

	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// Inquiry is the root machine that determines the outcome of a transaction.
//
//	idle ──Start──▶ fetching ──timestamp──▶ asking ──committed───▶ finished
//	                   ▲                    │ └────rolled back──▶ verifying ──▶ finished
//	                   └───────waiting ◀────┘ may still be committed
//
// A commit record proves that the transaction committed. Without a commit record, the transaction was rolled back or GC
// has removed the record. The GC safe point, read after the status, distinguishes these two cases. The check is
// repeated while the transaction may still commit. If the primary is neither locked nor committed by the time a lock
// would have expired, the transaction is rolled back. An Inquiry is not safe for concurrent use.
type Inquiry struct {
	state    inquiryState
	startTS  ports.Timestamp
	primary  []byte `fp:"shared"`
	deadline ports.Instant
	// abort rolls the transaction back if it is still alive.
	abort bool
	// once finishes after the first status check, even if the transaction may still commit.
	once           bool
	fetch          ts.Fetch
	stall          clockStall
	check          statusCheck
	safePointCheck gc.Check
	// gen is the generation of the awaited timer.
	gen      uint32
	commitTS ports.Timestamp
	failure  sm.Failure
}

type inquiryState uint8

const (
	inquiryIdle inquiryState = iota
	inquiryFetching
	inquiryAsking
	inquiryWaiting
	inquiryVerifying
	inquiryFinished
)

var inquiryStates = [...]string{
	inquiryIdle: "idle", inquiryFetching: "fetching", inquiryAsking: "asking", inquiryWaiting: "waiting",
	inquiryVerifying: "verifying", inquiryFinished: "finished",
}

// maxInquiryInterval is the maximum time between two status checks.
const maxInquiryInterval = 200 * time.Millisecond

// The addresses of an Inquiry's children, in addition to hopFetch.
const (
	hopAsking    = 2
	hopSafePoint = 3
)

// Init prepares the machine, and EventStart starts it. primary is borrowed until the machine is Done.
func (q *Inquiry) Init(startTS ports.Timestamp, primary []byte, deadline ports.Instant) {
	*q = Inquiry{}
	q.startTS, q.primary, q.deadline = startTS, primary, deadline
}

// InitAbort is like Init, but the machine rolls back a live transaction instead of waiting for it.
func (q *Inquiry) InitAbort(startTS ports.Timestamp, primary []byte, deadline ports.Instant) {
	q.Init(startTS, primary, deadline)
	q.abort = true
}

// InitOnce is like Init, but the machine does not wait for a live transaction, and does not roll back a transaction
// whose primary has no lock. [Inquiry.Undecided] reports these cases.
func (q *Inquiry) InitOnce(startTS ports.Timestamp, primary []byte, deadline ports.Instant) {
	q.Init(startTS, primary, deadline)
	q.once = true
}

// Undecided reports whether a machine that has finished without a failure has found neither a commit nor a rollback.
// ttl is the remaining TTL of the primary lock, or 0 if there is no such lock.
func (q *Inquiry) Undecided() (ttl time.Duration, undecided bool) {
	return q.check.status.remainingTTL, !q.check.status.isFinal()
}

// CommitTS returns the commit timestamp; 0 if the transaction is not committed, or after a failure.
func (q *Inquiry) CommitTS() ports.Timestamp { return q.commitTS }

// Failure returns the reason why the outcome is unknown, or the zero Failure if it is known.
func (q *Inquiry) Failure() *sm.Failure { return &q.failure }

// Done implements [sm.Machine].
func (q *Inquiry) Done() bool { return q.state == inquiryFinished }

// Step implements [sm.Machine].
func (q *Inquiry) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("lock.Inquiry", inquiryStates[q.state], ev.Kind)
	hop, cancelled := env.Hop(ev), ev.Kind == ports.EventCancel
	switch q.state {
	case inquiryIdle:
		if ev.Kind == ports.EventStart {
			q.fetchCurrentTS(env, ev.Now, out)
		}
	case inquiryFetching:
		if cancelled || hop == hopFetch {
			env.Enter(hopFetch)
			q.fetch.Step(env, ev, out)
			env.Leave()
			q.afterFetch(env, ev.Now, out)
		}
	case inquiryAsking:
		if cancelled || hop == hopAsking {
			env.Enter(hopAsking)
			q.check.Step(env, ev, out)
			env.Leave()
			q.afterCheck(env, ev.Now, out)
		}
	case inquiryWaiting:
		switch {
		case cancelled:
			q.finish(q.undecidedFailure(sm.FailCancelled), out)
		case ev.Kind == ports.EventTimer && ev.Tok.Gen == q.gen && ev.Now >= q.deadline:
			q.finish(q.undecidedFailure(sm.FailDeadline), out)
		case ev.Kind == ports.EventTimer && ev.Tok.Gen == q.gen:
			q.fetchCurrentTS(env, ev.Now, out)
		}
	case inquiryVerifying:
		if cancelled || hop == hopSafePoint {
			env.Enter(hopSafePoint)
			q.safePointCheck.Step(env, ev, out)
			env.Leave()
			q.afterSafePoint(cancelled, out)
		}
	case inquiryFinished:
	}
}

// fetchCurrentTS requests the current timestamp, which determines whether locks have expired.
func (q *Inquiry) fetchCurrentTS(env *sm.Env, now ports.Instant, out *sm.Effects) {
	q.state = inquiryFetching
	env.Enter(hopFetch)
	q.fetch.Start(env, now, q.deadline, out)
	env.Leave()
	q.afterFetch(env, now, out)
}

func (q *Inquiry) afterFetch(env *sm.Env, now ports.Instant, out *sm.Effects) {
	switch f := q.fetch.Failure(); {
	case !q.fetch.Done():
	case f.Failed():
		q.finish(f.Get(), out)
	case q.startTS >= q.fetch.TS():
		q.finish(sm.Failure{
			Code: sm.FailMisuse, Text: "the transaction has not begun: its start timestamp is in the future; check the ID",
		}, out)
	default:
		q.state = inquiryAsking
		currentTS := q.fetch.TS()
		q.stall.observe(now, currentTS)
		if q.abort {
			currentTS = ports.MaxTimestamp // every lock has expired at this timestamp
		}
		env.Enter(hopAsking)
		q.check.Start(env, now, statusQuery{
			startTS: q.startTS, primary: q.primary, currentTS: currentTS, deadline: q.deadline,
			ttl: uint64(env.Knobs.LockTTL / time.Millisecond), followPrimary: true, keepMissing: q.once,
		}, out)
		env.Leave()
		q.afterCheck(env, now, out)
	}
}

func (q *Inquiry) afterCheck(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !q.check.Done() {
		return
	}
	switch v := &q.check.status; {
	case q.check.failure.Failed():
		q.check.handOver(out)
		q.finish(q.check.failure, out)
	case v.kind == statusCommitted:
		q.commitTS = v.commitTS
		q.finish(sm.Failure{}, out)
	case q.once && v.kind == statusAlive:
		q.finish(sm.Failure{}, out)
	case v.kind == statusRolledBack, q.once: // GC may have removed a commit record
		q.state = inquiryVerifying
		env.Enter(hopSafePoint)
		q.safePointCheck.StartAnew(env, q.highestSafePoint(), q.deadline, out)
		env.Leave()
		q.afterSafePoint(false, out)
	default:
		q.wait(env, now, q.stall.extend(v.remainingTTL), out)
	}
}

// highestSafePoint returns the highest GC safe point at which the status is reliable. At a safe point that equals
// start_ts, GC removes the rollback record, and the transaction can still lock its keys and commit.
func (q *Inquiry) highestSafePoint() ports.Timestamp {
	if q.check.status.kind == statusRolledBack {
		return q.startTS - 1
	}
	return q.startTS
}

// wait sleeps before the next check, for the lock's remaining TTL but at most maxInquiryInterval.
func (q *Inquiry) wait(env *sm.Env, now ports.Instant, remaining time.Duration, out *sm.Effects) {
	q.state = inquiryWaiting
	tok := env.Token()
	q.gen = tok.Gen
	out.Arm(tok, min(now.Add(min(remaining, maxInquiryInterval)), q.deadline), "undecided")
}

func (q *Inquiry) afterSafePoint(cancelled bool, out *sm.Effects) {
	if f := q.safePointCheck.Failure(); q.safePointCheck.Done() || cancelled {
		q.finish(f, out)
	}
}

// undecidedFailure returns the failure for a cancellation or timeout while the transaction is still alive.
func (q *Inquiry) undecidedFailure(code sm.FailureCode) sm.Failure {
	return sm.Failure{Code: code, Wait: sm.Wait{Holder: q.startTS, Seen: q.fetch.TS()}}
}

func (q *Inquiry) finish(f sm.Failure, out *sm.Effects) {
	q.state, q.failure = inquiryFinished, f
	out.Answer()
}

// CloneInto implements [sm.Cloneable].
func (q *Inquiry) CloneInto(dst *Inquiry) {
	check := dst.check
	q.check.CloneInto(&check)
	*dst = *q
	dst.check = check
}

// Fingerprint implements [sm.Machine].
func (q *Inquiry) Fingerprint(h *sm.Hash) {
	h.Uint(uint64(q.state))
	h.TS(q.startTS)
	h.Bytes(q.primary)
	h.Instant(q.deadline)
	h.Bool(q.abort)
	h.Bool(q.once)
	q.fetch.Fingerprint(h)
	q.stall.fingerprint(h)
	q.check.Fingerprint(h)
	q.safePointCheck.Fingerprint(h)
	h.Uint(uint64(q.gen))
	h.TS(q.commitTS)
	q.failure.Fingerprint(h)
}

// String implements [sm.Machine].
func (q *Inquiry) String() string {
	text := "lock.Inquiry " + inquiryStates[q.state]
	switch q.state {
	case inquiryAsking:
		text += ": " + q.check.String()
	case inquiryVerifying:
		text += ": " + q.safePointCheck.String()
	case inquiryIdle, inquiryFetching, inquiryWaiting, inquiryFinished:
	}
	return text
}
