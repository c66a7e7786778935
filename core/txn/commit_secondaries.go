package txn

import (
	"fmt"
	"time"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// keyFinisher is the state machine that commits or rolls back keys once the transaction's outcome is proven. It also
// removes pessimistic locks. Traces call it txn.sweep.
//
//	idle ──begin──▶ leading ──the first batch is done──▶ working ──all done──▶ finished
//	          │        └────── it failed ───────────────────────────────────▶ finished
//	          └─ commit ───────────────────────────────▶ working
//
// A rollback starts with the primary: no secondary is touched until TiKV has confirmed the primary's rollback.
// Remaining locks are resolved by the reads and writes that meet them.
type keyFinisher struct {
	finisherData
	fan fanout.Engine[finisherRequest]
}

// finisherData holds the fields that a reset clears. Reusable buffers are in keyFinisher.
type finisherData struct {
	common commonParams
	state  finisherState
	// verb is Commit, BatchRollback or PessimisticRollback.
	verb     ports.Verb
	keyCount int
	// commitTS is set for a commit. forUpdateTS is set for a release, which removes pessimistic locks up to that
	// for_update_ts.
	commitTS, forUpdateTS ports.Timestamp
	// primaryIndex is the index of the primary, with which a rollback starts.
	primaryIndex int
	// timeout is how long the machine continues without a response. Slow attempts postpone the deadline up to maxDeadline.
	timeout     time.Duration
	maxDeadline ports.Instant
	// failure is the first failure, even if the other batches continue after it.
	failure sm.FailureRef
	// lateRelease is set if a PessimisticRollback got no response, and so may still arrive at its store.
	lateRelease bool
}

type finisherState uint8

const (
	finisherIdle finisherState = iota
	finisherLeading
	finisherWorking
	finisherFinished
)

var finisherStates = [...]string{
	finisherIdle: "idle", finisherLeading: "leading", finisherWorking: "working", finisherFinished: "finished",
}

// finisherRequest holds a worker's request; only the field for the machine's command is used.
type finisherRequest struct {
	commit   ports.CommitRequest              `fp:"-"`
	rollback ports.BatchRollbackRequest       `fp:"-"`
	unlock   ports.PessimisticRollbackRequest `fp:"-"`
}

// A keyFinisher has its own timeouts, because no caller waits for it. They count from the last response.
const (
	commitTimeout   = 41 * time.Second
	rollbackTimeout = 20 * time.Second
	// slowStoreGrace is the most that slow attempts add. It is shorter than for a job, because Close waits for it.
	slowStoreGrace = 2 * time.Minute
)

// attemptsPerTimeout divides a keyFinisher's timeout into that of a batch's first attempt, which is short. Only a
// timeout reveals a message that is lost on a healthy connection, and all of the requests are idempotent.
const attemptsPerTimeout = 4

// reset clears the state of an earlier run and keeps its buffers.
func (s *keyFinisher) reset() {
	if s.state != finisherIdle {
		s.fan.Forget()
		s.finisherData = finisherData{}
	}
}

// forget drops the references that the buffers still hold after a reset.
func (s *keyFinisher) forget() { s.fan.Shrink() }

// commit starts to commit keys of a transaction whose primary is committed.
func (s *keyFinisher) commit(env *sm.Env, now ports.Instant, t *commonParams, keys [][]byte, commitTS ports.Timestamp,
	out *sm.Effects) {
	s.start(now, t, ports.VerbCommit, commitTimeout, keys)
	s.state, s.commitTS = finisherWorking, commitTS
	s.advance(env, now, out)
}

// rollback starts to roll back keys; primary is the index of the primary.
func (s *keyFinisher) rollback(
	env *sm.Env, now ports.Instant, t *commonParams, keys [][]byte, primary int, out *sm.Effects,
) {
	s.start(now, t, ports.VerbBatchRollback, rollbackTimeout, keys)
	s.state, s.primaryIndex = finisherLeading, primary
	s.advance(env, now, out)
}

// release starts to remove the pessimistic locks of keys that were not prewritten.
func (s *keyFinisher) release(
	env *sm.Env, now ports.Instant, t *commonParams, keys [][]byte, forUpdateTS ports.Timestamp, out *sm.Effects,
) {
	s.start(now, t, ports.VerbPessimisticRollback, rollbackTimeout, keys)
	s.state, s.forUpdateTS = finisherWorking, forUpdateTS
	s.advance(env, now, out)
}

func (s *keyFinisher) start(now ports.Instant, t *commonParams, verb ports.Verb, timeout time.Duration, keys [][]byte) {
	s.reset()
	s.common = *t
	s.common.callerDeadline = 0
	s.verb, s.keyCount, s.timeout = verb, len(keys), timeout
	s.renewDeadline(now)
	s.fan.Start(keys, hopWorkers)
	s.fan.SetPace(t.concurrency)
}

// renewDeadline gives the full timeout to the batches that start from now on.
func (s *keyFinisher) renewDeadline(now ports.Instant) {
	s.common.deadline = now.Add(s.timeout)
	s.maxDeadline = s.common.deadline.Add(slowStoreGrace)
}

// Done reports whether the machine has finished, with or without a failure.
func (s *keyFinisher) Done() bool { return s.state == finisherFinished }

// Step implements [sm.Machine].
func (s *keyFinisher) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("txn.sweep", finisherStates[s.state], ev.Kind)
	switch s.state {
	case finisherLeading, finisherWorking:
		s.onWorking(env, ev, out)
	case finisherIdle, finisherFinished:
	}
}

func (s *keyFinisher) onWorking(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if i := s.fan.Step(env, ev, out); i >= 0 {
		s.onCallState(env, ev.Now, i, out)
	}
	s.advance(env, ev.Now, out)
}

// advance assigns batches to free workers, and finishes when no batch remains.
func (s *keyFinisher) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for !s.fan.Distributed() {
		rules := s.common.fanoutRules(env, s.verb)
		rules.Call.Timeout, rules.Call.MaxDeadline = s.timeout/attemptsPerTimeout, s.maxDeadline
		rules.Call.Background, rules.Lead = true, s.primaryIndex
		if rules.Leads = fanout.NoLead; s.state == finisherLeading {
			rules.Leads = fanout.Alone
		}
		i := s.fan.Next(env, now, &rules, out)
		if i < 0 {
			break
		}
		s.onCallState(env, now, i, out)
	}
	if f := s.fan.Failure(); f.Failed() {
		s.recordFailure(f)
	}
	if s.fan.Done() {
		s.state = finisherFinished
	}
}

// onCallState handles the state of worker i's call.
func (s *keyFinisher) onCallState(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := s.fan.Worker(i)
	switch w.Call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		s.fan.Send(env, now, i, s.request(w), out)
	case route.Finished:
		s.lateRelease = s.lateRelease || s.verb == ports.VerbPessimisticRollback && w.Call.MayBeApplied()
		switch w.Call.ResultKind() {
		case route.Replied:
			s.renewDeadline(now)
			s.fan.Release(i)
			s.onReply(&w.Batch, w.Call.Reply())
		case route.Regroup:
			s.common.deadline = max(s.common.deadline, w.Call.Deadline())
			s.fan.Regroup(i)
		case route.Failed:
			s.fan.Release(i)
			s.fan.Fail(w.Call.Result().Failure)
		}
	}
}

func (s *keyFinisher) request(w *fanout.Worker[finisherRequest]) ports.Request {
	keys, r := w.Batch.Keys, &w.Data
	switch s.verb {
	case ports.VerbPessimisticRollback:
		r.unlock = ports.PessimisticRollbackRequest{Keys: keys, StartTS: s.common.startTS, ForUpdateTS: s.forUpdateTS}
		return &r.unlock
	case ports.VerbBatchRollback:
		r.rollback = ports.BatchRollbackRequest{Keys: keys, StartTS: s.common.startTS}
		return &r.rollback
	}
	r.commit = ports.CommitRequest{Keys: keys, Primary: s.common.primary, StartTS: s.common.startTS, CommitTS: s.commitTS}
	return &r.commit
}

func (s *keyFinisher) onReply(b *fanout.Batch, reply ports.Reply) {
	var err *ports.KeyError
	switch r := reply.(type) {
	case *ports.CommitReply:
		err = r.Err
	case *ports.BatchRollbackReply:
		err = r.Err
	case *ports.PessimisticRollbackReply:
		if len(r.Errors) > 0 {
			err = &r.Errors[0]
		}
	default:
		s.fan.Fail(wrongReplyType())
		return
	}
	switch {
	case err != nil && s.state == finisherLeading:
		s.fan.Fail(failureOf(err))
	case err != nil:
		// An error on one key must not leave the other keys locked, and must never lead to a different commit_ts.
		s.recordFailure(sm.Refer(failureOf(err)))
	case b.Holds(s.primaryIndex):
		s.state = finisherWorking
	}
}

func (s *keyFinisher) recordFailure(f sm.FailureRef) {
	if !s.failure.Failed() {
		s.failure = f
	}
}

// CloneInto implements [sm.Cloneable].
func (s *keyFinisher) CloneInto(dst *keyFinisher) {
	s.fan.CloneInto(&dst.fan)
	dst.finisherData = s.finisherData
}

// Fingerprint implements [sm.Machine].
func (s *keyFinisher) Fingerprint(h *sm.Hash) {
	s.common.fingerprint(h)
	h.Uint(uint64(s.state))
	h.Uint(uint64(s.verb))
	h.Int(s.keyCount)
	h.TS(s.commitTS)
	h.TS(s.forUpdateTS)
	h.Int(s.primaryIndex)
	h.Int(int(s.timeout))
	h.Instant(s.maxDeadline)
	s.fan.Fingerprint(h)
	s.failure.Fingerprint(h)
	h.Bool(s.lateRelease)
}

// String implements [sm.Machine].
func (s *keyFinisher) String() string {
	verb := "rollback"
	switch {
	case s.commitTS != 0:
		verb = "commit"
	case s.forUpdateTS != 0:
		verb = "release"
	}
	return fmt.Sprintf("txn.sweep %s: %s of %d keys%s", finisherStates[s.state], verb, s.keyCount, s.fan.String())
}
