package txn

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// primaryCommit is the state machine of the commit point. It commits the primary and, in the same request, the keys
// that follow the primary in its region.
//
//	idle ──begin──▶ calling ──committed, rolled back, CommitTSExpired, or certainly not applied──▶ decided
//	                  ├──the deadline, or a permanent error──▶ decided
//	                  ├──an attempt may have been applied──▶ calling
//	                  ├──a retry that needs the rollback record──▶ verifying ──safe point──▶ calling, decided
//	                  └──TxnLockNotFound after such an attempt──▶ verifying ──safe point──▶ decided
//
// While an attempt may have been applied, the same request is resent, because its response shows the outcome. A missing
// lock and commit record prove nothing once GC has passed start_ts, since GC removes commit records, too. Verifying
// therefore fetches the GC safe point from PD after such a response.
//
// If only the rollback record keeps a late request from locking the primary again, a retry could commit that lock after
// GC has removed the record. Verifying therefore also checks the safe point before such a retry.
//
// A permanent error that says nothing about earlier attempts makes the outcome unknown at once, so that the caller has
// time to query the transaction's status.
type primaryCommit struct {
	common commonParams
	state  primaryState
	// locked holds the locked keys from the primary on. before holds the locked keys that sort before the primary.
	locked, before [][]byte `fp:"shared"`
	commitTS       ports.Timestamp
	// request is rebuilt for each attempt. Its keys are locked[:batchLen].
	request  ports.CommitRequest `fp:"-"`
	batchLen int
	// inFlight is set while a submitted attempt has no result.
	inFlight bool
	// needsCheck is set if an attempt that needs the rollback record was sent since the last check of the safe point.
	needsCheck bool
	outcome    knownOutcome
	// expiredErr is the CommitTSExpired error that ended the attempts at this commit_ts. The outcome is then impossible,
	// and a new commit_ts may be tried.
	expiredErr *ports.KeyError `fp:"shared"`
	// failure is final in the state decided.
	failure        sm.FailureRef
	safePointCheck gc.Check
	call           route.Call
}

// hopCall identifies a machine's only routed call in event tokens.
const hopCall = 1

type primaryState uint8

const (
	primaryIdle primaryState = iota
	primaryCalling
	primaryVerifying
	primaryDecided
)

var primaryStates = [...]string{
	primaryIdle: "idle", primaryCalling: "calling", primaryVerifying: "verifying", primaryDecided: "decided",
}

// reset clears the state of an earlier commit.
func (p *primaryCommit) reset() {
	if p.state != primaryIdle {
		*p = primaryCommit{}
	}
}

// begin starts to commit at commitTS. It must not be called while an attempt at another commit_ts may be applied.
func (p *primaryCommit) begin(env *sm.Env, now ports.Instant, t *commonParams, w *writes, commitTS ports.Timestamp,
	out *sm.Effects) {
	p.reset()
	p.common = *t
	p.state, p.commitTS = primaryCalling, commitTS
	p.locked, p.before = w.locked[w.primaryInLocked:], w.locked[:w.primaryInLocked]
	env.Enter(hopCall)
	p.call.Start(env, now, route.Spec{
		Verb: ports.VerbCommit, By: route.ByKey, Key: t.primary, Deadline: t.deadline, Leaves: t.callerDeadline,
		Attributes: t.attributes, Pessimistic: t.forUpdateTS != 0,
	}, out)
	env.Leave()
	p.onCallState(env, now, out)
}

// Done reports whether the attempts at this commit_ts have ended.
func (p *primaryCommit) Done() bool { return p.state == primaryDecided }

// Step implements [sm.Machine].
func (p *primaryCommit) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("txn.primary", primaryStates[p.state], ev.Kind)
	switch p.state {
	case primaryCalling:
		p.onCalling(env, ev, out)
	case primaryVerifying:
		p.onVerifying(env, ev, out)
	case primaryIdle, primaryDecided:
	}
}

func (p *primaryCommit) onCalling(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if env.Hop(ev) != hopCall {
		return
	}
	env.Enter(hopCall)
	p.call.Step(env, ev, out)
	env.Leave()
	p.onCallState(env, ev.Now, out)
}

func (p *primaryCommit) onVerifying(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if env.Hop(ev) != hopSafePoint {
		return
	}
	env.Enter(hopSafePoint)
	p.safePointCheck.Step(env, ev, out)
	env.Leave()
	if p.call.State() == route.Ready {
		p.afterRetryCheck(env, ev.Now, out)
		return
	}
	p.afterVerifying()
}

// checkBeforeRetry holds the next attempt back until the GC safe point is known to be below start_ts.
func (p *primaryCommit) checkBeforeRetry(env *sm.Env, now ports.Instant, out *sm.Effects) {
	p.state = primaryVerifying
	env.Enter(hopSafePoint)
	p.safePointCheck.Start(env, now, p.common.highestSafePoint(), p.common.deadline, out)
	env.Leave()
	p.afterRetryCheck(env, now, out)
}

func (p *primaryCommit) afterRetryCheck(env *sm.Env, now ports.Instant, out *sm.Effects) {
	switch f := p.safePointCheck.Failure(); {
	case !p.safePointCheck.Done():
	case f.Failed():
		p.fail(f)
	default:
		p.state, p.needsCheck = primaryCalling, false
		env.Enter(hopCall)
		p.call.Reroute(env, now, out)
		env.Leave()
		p.onCallState(env, now, out)
	}
}

// commitRecordCollected is the failure text for an outcome that is unknown because of GC.
const commitRecordCollected = "garbage collection may have removed the record of its commit"

// afterVerifying concludes that the transaction is rolled back if GC has not passed start_ts. If the check fails, the
// outcome stays unknown.
func (p *primaryCommit) afterVerifying() {
	switch f := p.safePointCheck.Failure(); {
	case !p.safePointCheck.Done():
	case f.Failed():
		f.Text = commitRecordCollected
		p.fail(f)
	default:
		p.outcome = p.outcome.fold(primaryRolledBack)
		p.state = primaryDecided
	}
}

// onCallState handles the call's state, and folds the result of a finished attempt into the outcome.
func (p *primaryCommit) onCallState(env *sm.Env, now ports.Instant, out *sm.Effects) {
	replied := p.call.State() == route.Finished && p.call.ResultKind() == route.Replied
	if p.inFlight && !p.call.Sending() {
		p.inFlight = false
		switch {
		case replied: // onReply folds the evidence
		case p.call.MayBeApplied():
			p.outcome = p.outcome.fold(attemptLost)
		default:
			p.outcome = p.outcome.fold(attemptUnapplied)
		}
	}
	switch p.call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		if p.needsCheck && p.common.mayLackRollbackRecord(env, now) {
			p.checkBeforeRetry(env, now, out)
			return
		}
		p.send(env, now, out)
	case route.Finished:
		if replied {
			p.onReply(env, now, p.call.Reply(), out)
			return
		}
		p.state, p.failure = primaryDecided, p.call.Failure()
	}
}

func (p *primaryCommit) send(env *sm.Env, now ports.Instant, out *sm.Effects) {
	p.batchLen = p.countBatchKeys(env)
	p.needsCheck = p.common.needsRollbackRecord
	p.request = ports.CommitRequest{
		Keys: p.locked[:p.batchLen], Primary: p.common.primary, StartTS: p.common.startTS, CommitTS: p.commitTS,
		IsPrimary: true,
	}
	p.inFlight, p.outcome = true, p.outcome.fold(attemptSubmitted)
	env.Enter(hopCall)
	p.call.Send(env, now, &p.request, out)
	env.Leave()
}

// countBatchKeys returns the number of keys in the request: the primary and the following keys in its region, up to the
// batch size.
func (p *primaryCommit) countBatchKeys(env *sm.Env) int {
	n, size, end := 1, len(p.locked[0]), p.call.Region().Range.End
	for n < len(p.locked) && size < env.Knobs.CommitBatchBytes {
		if len(end) > 0 && string(env.RegionKey(p.locked[n])) >= string(end) {
			break
		}
		size += len(p.locked[n])
		n++
	}
	return n
}

func (p *primaryCommit) onReply(env *sm.Env, now ports.Instant, reply ports.Reply, out *sm.Effects) {
	r, _ := reply.(*ports.CommitReply)
	if r == nil || r.Err != nil {
		p.onError(env, now, r, out)
		return
	}
	p.outcome = p.outcome.fold(attemptApplied)
	p.state, p.failure = primaryDecided, sm.FailureRef{}
}

// onError handles a reply with a key error. r is nil if the reply belongs to another command.
func (p *primaryCommit) onError(env *sm.Env, now ports.Instant, r *ports.CommitReply, out *sm.Effects) {
	var failure sm.Failure
	if r == nil {
		// The attempt reached a server, and its effect is unknown.
		p.outcome, failure = p.outcome.fold(attemptLost), wrongReplyType()
	} else {
		failure = failureOf(r.Err)
		e := p.evidenceOf(env, r.Err)
		if e == primaryRolledBack && p.outcome.mayBeApplied {
			p.state, p.failure = primaryVerifying, sm.Refer(failure)
			env.Enter(hopSafePoint)
			p.safePointCheck.StartAnew(env, p.common.highestSafePoint(), p.common.deadline, out)
			env.Leave()
			p.afterVerifying()
			return
		}
		p.outcome = p.outcome.fold(e)
		if e == attemptRejected && p.outcome.kind == outcomeMaybe && isPermanent(r.Err) {
			failure.Code, failure.Text = sm.FailRejected, "the repeated commit was rejected"
			p.fail(failure)
			return
		}
	}
	if p.outcome.kind == outcomeMaybe {
		env.Enter(hopCall)
		p.call.Pause(env, now, backoff.StaleCommand, 0, out)
		env.Leave()
		p.onCallState(env, now, out)
		return
	}
	p.fail(failure)
}

// evidenceOf classifies a key error of the commit. Only errors about the primary key say anything about earlier
// attempts.
func (p *primaryCommit) evidenceOf(env *sm.Env, e *ports.KeyError) evidence {
	if p.primaryLockMissing(env, e) {
		return primaryRolledBack
	}
	if e.Kind == ports.KeyCommitTSExpired && string(e.Key) == string(p.common.primary) {
		p.expiredErr = e.Clone()
		return commitTSExpired
	}
	if e.MayBeApplied() {
		return attemptLost
	}
	return attemptRejected
}

// primaryLockMissing reports whether e says that the primary has neither its lock nor a commit record.
func (p *primaryCommit) primaryLockMissing(env *sm.Env, e *ports.KeyError) bool {
	key, missing := e.MissingLock()
	if missing && e.Kind == ports.KeyRetryable { // the key comes from the text of TiKV 8.5
		key, missing = bytes.CutPrefix(key, env.Codec.Prefix())
	}
	return missing && bytes.Equal(key, p.common.primary)
}

// isPermanent reports whether a retry of the commit would fail again, because a lock is missing and cannot return.
func isPermanent(e *ports.KeyError) bool {
	return e.Kind == ports.KeyRetryable || e.Kind == ports.KeyTxnLockNotFound
}

func (p *primaryCommit) fail(f sm.Failure) { p.state, p.failure = primaryDecided, sm.Refer(f) }

// cancelFailure returns the failure with which a cancellation would end the call. The call itself continues, to find
// out whether an attempt was applied.
func (p *primaryCommit) cancelFailure(env *sm.Env, cancel *ports.Event, out *sm.Effects) sm.Failure {
	if p.state == primaryVerifying {
		return p.safePointCheck.Failure()
	}
	var call route.Call
	p.call.CloneInto(&call)
	call.Step(env, cancel, out)
	return call.Result().Failure
}

// remainingKeys returns the keys that were not committed with the primary.
func (p *primaryCommit) remainingKeys() [][]byte {
	if len(p.before) == 0 {
		return p.locked[p.batchLen:]
	}
	return slices.Concat(p.before, p.locked[p.batchLen:])
}

// CloneInto implements [sm.Cloneable].
func (p *primaryCommit) CloneInto(dst *primaryCommit) {
	call := dst.call
	p.call.CloneInto(&call)
	*dst = *p
	dst.call, dst.request = call, ports.CommitRequest{}
}

// Fingerprint implements [sm.Machine].
func (p *primaryCommit) Fingerprint(h *sm.Hash) {
	p.common.fingerprint(h)
	h.Uint(uint64(p.state))
	h.Keys(p.locked)
	h.Keys(p.before)
	h.TS(p.commitTS)
	p.call.Fingerprint(h)
	h.Int(p.batchLen)
	h.Bool(p.inFlight)
	h.Bool(p.needsCheck)
	p.outcome.fingerprint(h)
	h.KeyError(p.expiredErr)
	p.failure.Fingerprint(h)
	p.safePointCheck.Fingerprint(h)
}

// String implements [sm.Machine].
func (p *primaryCommit) String() string {
	return fmt.Sprintf("txn.primary %s, fate %s; %s", primaryStates[p.state],
		knownOutcomeKinds[p.outcome.kind], p.call.String())
}
