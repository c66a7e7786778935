package lock

import (
	"time"

	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// Inquiry is the root machine that finds out what became of a transaction.
//
//	idle ──Start──▶ fetching ──timestamp──▶ asking ──committed───▶ finished
//	                   ▲                    │ └────rolled back──▶ verifying ──▶ finished
//	                   └───────waiting ◀────┘ may still be committed
//
// A commit record is proof. A transaction that has none was rolled back, or its record was collected as garbage; the
// safe point decides which, if it is read after the answer. While the transaction may still be committed it is asked
// for again. One whose primary is neither locked nor committed when a lock would have expired is rolled back for good.
// Not safe for concurrent use.
type Inquiry struct {
	state    inquiryState
	startTS  ports.Timestamp
	primary  []byte `fp:"shared"`
	deadline ports.Instant
	// abort: a transaction that can still be rolled back is.
	abort     bool
	fetch     ts.Fetch
	check     check
	safePoint gc.Check
	// gen is the timer that is awaited.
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

// inquiryPause is the longest time between two questions.
const inquiryPause = 200 * time.Millisecond

// The addresses of its children, beside hopFetch.
const (
	hopAsking    = 2
	hopSafePoint = 3
)

// Init prepares the machine; EventStart begins it. The memory of the primary is borrowed until it is Done.
func (q *Inquiry) Init(startTS ports.Timestamp, primary []byte, deadline ports.Instant) {
	*q = Inquiry{startTS: startTS, primary: primary, deadline: deadline}
}

// InitAbort prepares the machine as Init does, but a transaction that is alive is rolled back instead of waited for.
func (q *Inquiry) InitAbort(startTS ports.Timestamp, primary []byte, deadline ports.Instant) {
	q.Init(startTS, primary, deadline)
	q.abort = true
}

// CommitTS returns the commit timestamp; 0 if the transaction was rolled back, or after a failure.
func (q *Inquiry) CommitTS() ports.Timestamp { return q.commitTS }

// Failure returns why it is not known what became of the transaction; no failure if it is.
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
			q.date(env, ev.Now, out)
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
			q.end(q.undecided(sm.FailCancelled), out)
		case ev.Kind == ports.EventTimer && ev.Tok.Gen == q.gen && ev.Now >= q.deadline:
			q.end(q.undecided(sm.FailDeadline), out)
		case ev.Kind == ports.EventTimer && ev.Tok.Gen == q.gen:
			q.date(env, ev.Now, out)
		}
	case inquiryVerifying:
		if cancelled || hop == hopSafePoint {
			env.Enter(hopSafePoint)
			q.safePoint.Step(env, ev, out)
			env.Leave()
			q.afterSafePoint(cancelled, out)
		}
	case inquiryFinished:
	}
}

// date asks for the present timestamp, which decides whether locks have expired.
func (q *Inquiry) date(env *sm.Env, now ports.Instant, out *sm.Effects) {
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
		q.end(f.Get(), out)
	case q.startTS >= q.fetch.TS():
		q.end(sm.Failure{Code: sm.FailMisuse, Text: "the transaction has not begun"}, out)
	default:
		q.state = inquiryAsking
		present := q.fetch.TS()
		if q.abort {
			present = ports.MaxTimestamp // at which every lock has expired
		}
		env.Enter(hopAsking)
		q.check.Start(env, now, question{
			startTS: q.startTS, primary: q.primary, currentTS: present, deadline: q.deadline,
			ttl: uint64(env.Knobs.LockTTL / time.Millisecond), follow: true,
		}, out)
		env.Leave()
		q.afterCheck(env, now, out)
	}
}

func (q *Inquiry) afterCheck(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !q.check.Done() {
		return
	}
	switch v := &q.check.verdict; {
	case q.check.failure.Failed():
		q.check.handOver(out)
		q.end(q.check.failure, out)
	case v.kind == committed:
		q.commitTS = v.commitTS
		q.end(sm.Failure{}, out)
	case v.kind == rolledBack:
		q.state = inquiryVerifying
		env.Enter(hopSafePoint)
		q.safePoint.StartAnew(env, q.startTS, q.deadline, out)
		env.Leave()
		q.afterSafePoint(false, out)
	default:
		q.wait(env, now, v.left, out)
	}
}

// wait pauses before the transaction is asked for again, for as long as a lock lives if that is not long.
func (q *Inquiry) wait(env *sm.Env, now ports.Instant, left time.Duration, out *sm.Effects) {
	q.state = inquiryWaiting
	tok := env.Token()
	q.gen = tok.Gen
	out.Arm(tok, min(now.Add(min(left, inquiryPause)), q.deadline), "undecided")
}

func (q *Inquiry) afterSafePoint(cancelled bool, out *sm.Effects) {
	if f := q.safePoint.Failure(); q.safePoint.Done() || cancelled {
		q.end(f, out)
	}
}

// undecided is the failure of a caller that leaves before the transaction has ended.
func (q *Inquiry) undecided(code sm.FailureCode) sm.Failure {
	return sm.Failure{Code: code, Wait: sm.Wait{Holder: q.startTS, Seen: q.fetch.TS()}}
}

func (q *Inquiry) end(f sm.Failure, out *sm.Effects) {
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
	q.fetch.Fingerprint(h)
	q.check.Fingerprint(h)
	q.safePoint.Fingerprint(h)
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
		text += ": " + q.safePoint.String()
	case inquiryIdle, inquiryFetching, inquiryWaiting, inquiryFinished:
	}
	return text
}
