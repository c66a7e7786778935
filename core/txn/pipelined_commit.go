package txn

import (
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// rangeFinisher is the state machine that commits or rolls back all of a transaction's locks in a key range, region by
// region, and broadcasts the outcome to the stores. It serves pipelined transactions, which are too large to remember
// their keys. Traces call it txn.rangeFinisher.
//
//	idle ──commit──────────────────────────────────────────────────────────▶ working ──every region is done──▶ finished
//	  └──rollback──▶ leading ──primary rolled back──▶ led ──finishSecondaries──▶ working
//	                    └──error, or deadline──▶ finished
//
// No secondary is touched until a store has confirmed the primary's rollback. Remaining locks are resolved by the reads
// and writes that meet them.
type rangeFinisher struct {
	rangeFinisherData
	parts fanout.Parts
	// workers has one element for each worker of parts. The first worker also rolls back the primary.
	workers   []rangeWorker
	broadcast statusBroadcast
}

// rangeFinisherData holds the fields of a rangeFinisher that a clone copies by value.
type rangeFinisherData struct {
	common commonParams
	state  rangeFinisherState
	// commitTS is 0 for a rollback.
	commitTS        ports.Timestamp
	failure         sm.FailureRef
	primaryRollback ports.BatchRollbackRequest `fp:"-"`
}

// rangeWorker holds one ResolveLock request and the call that sends it.
type rangeWorker struct {
	call     route.Call
	progress lock.Progress
	request  ports.ResolveLockRequest `fp:"-"`
}

type rangeFinisherState uint8

const (
	rangeIdle rangeFinisherState = iota
	rangeLeading
	rangeLed
	rangeWorking
	rangeFinished
)

var rangeFinisherStates = [...]string{
	rangeIdle: "idle", rangeLeading: "leading", rangeLed: "led", rangeWorking: "working",
	rangeFinished: "finished",
}

const (
	// rangeWorkers is the number of regions that are processed concurrently (client-go: 8). At a round trip of 30 ms it
	// allows 270 regions a second. That is enough: a store needs far longer to resolve the locks of a full region, and
	// the outcome is already decided.
	rangeWorkers = 8
	// regionTimeout is how long one region may take without [lock.Progress].
	regionTimeout = 2 * time.Minute
)

// commit starts to commit the locks of a transaction whose primary is committed.
func (s *rangeFinisher) commit(
	env *sm.Env, now ports.Instant, t commonParams, f *Flushed, commitTS ports.Timestamp, out *sm.Effects,
) {
	s.start(t, f, commitTS)
	s.broadcast.send(env, now, &s.common, ports.TxnStatus{CommitTS: commitTS}, out)
	s.finishSecondaries(env, now, out)
}

// rollback starts to roll back the primary. The secondaries follow when the parent calls finishSecondaries.
func (s *rangeFinisher) rollback(env *sm.Env, now ports.Instant, t commonParams, f *Flushed, out *sm.Effects) {
	s.start(t, f, 0)
	s.state, s.workers = rangeLeading, append(s.workers[:0], rangeWorker{})
	env.Enter(1)
	s.workers[0].call.Start(env, now, route.Spec{
		Verb: ports.VerbBatchRollback, By: route.ByKey, Key: t.primary, Deadline: now.Add(rollbackTimeout),
		MaxDeadline: now.Add(rollbackTimeout + slowStoreGrace), Timeout: rollbackTimeout / attemptsPerTimeout,
		Attributes: t.attributes,
	}, out)
	env.Leave()
	s.onCallState(env, now, 0, out)
}

func (s *rangeFinisher) start(t commonParams, f *Flushed, commitTS ports.Timestamp) {
	t.deadline, t.callerDeadline = ports.Never, 0
	s.rangeFinisherData = rangeFinisherData{common: t, commitTS: commitTS}
	s.parts.Start(f.Range)
	s.broadcast = statusBroadcast{slices.Clone(f.Stores)}
}

// finishSecondaries starts to commit or roll back the locks in the whole range.
func (s *rangeFinisher) finishSecondaries(env *sm.Env, now ports.Instant, out *sm.Effects) {
	s.state, s.workers = rangeWorking, s.workers[:0]
	s.advance(env, now, out)
}

// Done reports whether the machine has finished, with or without a failure.
func (s *rangeFinisher) Done() bool { return s.state == rangeFinished }

// Step implements [sm.Machine].
func (s *rangeFinisher) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("txn.rangeSweep", rangeFinisherStates[s.state], ev.Kind)
	i := int(env.Hop(ev)) - 1
	if !(s.state == rangeLeading && i == 0) && !(s.state == rangeWorking && s.parts.Busy(i)) {
		return
	}
	s.workers[i].progress.Observe(ev)
	env.Enter(uint8(1 + i))
	s.workers[i].call.Step(env, ev, out)
	env.Leave()
	s.onCallState(env, ev.Now, i, out)
	s.advance(env, ev.Now, out)
}

// advance assigns the next regions to free workers, and finishes when no region remains.
func (s *rangeFinisher) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for s.state == rangeWorking {
		i := s.parts.Next(rangeWorkers)
		if i < 0 {
			break
		}
		if i == len(s.workers) {
			s.workers = append(s.workers, rangeWorker{})
		}
		s.startCall(env, now, i, out)
	}
	if s.state == rangeWorking && !s.parts.More() && s.parts.Idle() {
		s.state = rangeFinished
		if !s.failure.Failed() {
			s.broadcastOutcome(env, now, true, out)
		}
	}
}

func (s *rangeFinisher) broadcastOutcome(env *sm.Env, now ports.Instant, completed bool, out *sm.Effects) {
	s.broadcast.send(env, now, &s.common, ports.TxnStatus{
		CommitTS: s.commitTS, RolledBack: s.commitTS == 0, Completed: completed,
	}, out)
}

// startCall starts worker i's call to the next region of its part of the range.
func (s *rangeFinisher) startCall(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	env.Enter(uint8(1 + i))
	s.workers[i].call.Start(env, now, route.Spec{
		Verb: ports.VerbResolveLock, By: route.ByKey, Key: s.parts.From(i), Deadline: now.Add(regionTimeout),
		MaxDeadline: now.Add(regionTimeout + slowStoreGrace), Attributes: s.common.attributes,
	}, out)
	env.Leave()
	s.onCallState(env, now, i, out)
}

// onCallState handles the state of worker i's call.
func (s *rangeFinisher) onCallState(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &s.workers[i]
	switch w.call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		var req ports.Request = &w.request
		if s.state == rangeLeading {
			s.primaryRollback = ports.BatchRollbackRequest{Keys: [][]byte{s.common.primary}, StartTS: s.common.startTS}
			req = &s.primaryRollback
		} else {
			s.parts.Enter(env, i, w.call.Region().Range)
			// A request without keys resolves all of the transaction's locks in the region.
			w.request = ports.ResolveLockRequest{StartTS: s.common.startTS, CommitTS: s.commitTS}
		}
		env.Enter(uint8(1 + i))
		w.call.Send(env, now, req, out)
		env.Leave()
	case route.Finished:
		s.onResult(env, now, i, out)
	}
}

func (s *rangeFinisher) onResult(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &s.workers[i]
	result := w.call.Result()
	failure := result.Failure
	if result.Kind == route.Replied {
		failure = replyFailure(result.Reply)
	}
	if w.progress.Extends(now, &failure) {
		s.startCall(env, now, i, out)
		return
	}
	if failure.Failed() && !s.failure.Failed() {
		s.failure = sm.Refer(failure)
	}
	switch {
	case s.state == rangeLeading:
		if s.state = rangeLed; failure.Failed() {
			s.state = rangeFinished
			return
		}
		s.broadcast.add(w.call.Region())
		s.broadcastOutcome(env, now, false, out)
	case result.Kind != route.Replied:
		// The region's bounds are unknown. If the worker was looking for the next region, later regions are skipped, too.
		s.parts.Drop(i)
	default:
		s.broadcast.add(w.call.Region())
		if s.parts.Leave(i) {
			s.startCall(env, now, i, out)
		}
	}
}

// replyFailure returns the failure in a BatchRollback or ResolveLock reply, or the zero failure.
func replyFailure(reply ports.Reply) sm.Failure {
	var err *ports.KeyError
	switch r := reply.(type) {
	case *ports.BatchRollbackReply:
		err = r.Err
	case *ports.ResolveLockReply:
		err = r.Err
	default:
		return wrongReplyType()
	}
	if err != nil {
		return failureOf(err)
	}
	return sm.Failure{}
}

// CloneInto implements [sm.Cloneable].
func (s *rangeFinisher) CloneInto(dst *rangeFinisher) {
	workers := slices.Grow(dst.workers[:0], len(s.workers))[:len(s.workers)]
	for i := range s.workers {
		s.workers[i].call.CloneInto(&workers[i].call)
		workers[i].progress = s.workers[i].progress
	}
	s.parts.CloneInto(&dst.parts)
	dst.rangeFinisherData, dst.workers, dst.broadcast = s.rangeFinisherData, workers, s.broadcast.clone()
}

// Fingerprint implements [sm.Machine].
func (s *rangeFinisher) Fingerprint(h *sm.Hash) {
	s.common.fingerprint(h)
	h.Uint(uint64(s.state))
	h.TS(s.commitTS)
	s.parts.Fingerprint(h)
	s.failure.Fingerprint(h)
	h.Int(len(s.workers))
	for i := range s.workers {
		s.workers[i].call.Fingerprint(h)
		s.workers[i].progress.Fingerprint(h)
	}
	s.broadcast.fingerprint(h)
}

// String implements [sm.Machine].
func (s *rangeFinisher) String() string {
	text := fmt.Sprintf("txn.rangeSweep %s", rangeFinisherStates[s.state])
	for i := range s.workers {
		if s.state == rangeLeading || s.parts.Busy(i) {
			return text + ": " + s.workers[i].call.String()
		}
	}
	return text
}

// Flushed describes the locks that a pipelined transaction has written.
type Flushed struct {
	// Primary is locked before all other keys. Range covers all keys.
	Primary []byte         `fp:"shared"`
	Range   ports.KeyRange `fp:"shared"`
	// Stores have peers of the regions with locks.
	Stores []ports.StoreID `fp:"shared"`
	// Alive is the earliest instant at which the primary's lock can expire.
	Alive ports.Instant
	// NeedsRollbackRecord is set if a flush may lock the primary again after a rollback, or may have done so, unless the
	// rollback record stops it. The commit then requires a GC safe point below start_ts.
	NeedsRollbackRecord bool
}

func (f *Flushed) fingerprint(h *sm.Hash) {
	h.Bytes(f.Primary)
	h.Range(f.Range)
	h.Int(len(f.Stores))
	for _, id := range f.Stores {
		h.Uint(uint64(id))
	}
	h.Instant(f.Alive)
	h.Bool(f.NeedsRollbackRecord)
}

// initPipelined prepares the commit of a transaction whose keys a [Load] has locked. The primary is the only key that
// the commit knows.
func (c *Commit) initPipelined(f *Flushed, after ports.Timestamp) {
	c.flushed = *f
	c.writes = writes{keys: [][]byte{f.Primary}, locked: [][]byte{f.Primary}}
	c.common.primary, c.common.pipelined = f.Primary, true
	c.common.needsRollbackRecord = c.common.needsRollbackRecord || f.NeedsRollbackRecord
	if after > c.common.startTS {
		c.minCommitTS = after + 1
	}
}

// startPipelined takes over the primary's heartbeat from the Load and fetches commit_ts.
func (c *Commit) startPipelined(env *sm.Env, now ports.Instant, out *sm.Effects) {
	env.Enter(hopHeartbeat)
	c.heartbeat.begin(env, now, &c.common, c.flushed.Alive.Add(-c.common.lockTTL(env)), out)
	env.Leave()
	c.fetchCommitTS(env, now, out)
}

// commitFlushed commits the secondaries of a pipelined transaction whose primary is committed.
func (c *Commit) commitFlushed(env *sm.Env, now ports.Instant, commitTS ports.Timestamp, out *sm.Effects) {
	c.state = commitSweeping
	env.Enter(hopFlushed)
	c.rangeFinisher.commit(env, now, c.common, &c.flushed, commitTS, out)
	env.Leave()
	c.afterRangeFinisher(env, now, out)
}

// rollBackFlushed rolls back the primary, then the secondaries. No flush may be in flight.
func (c *Commit) rollBackFlushed(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c.state = commitRollingBack
	env.Enter(hopFlushed)
	c.rangeFinisher.rollback(env, now, c.common, &c.flushed, out)
	env.Leave()
	c.afterRangeFinisher(env, now, out)
}

func (c *Commit) onRangeFinisher(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Enter(hopFlushed)
	c.rangeFinisher.Step(env, ev, out)
	env.Leave()
	c.afterRangeFinisher(env, ev.Now, out)
}

func (c *Commit) afterRangeFinisher(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if c.rangeFinisher.state == rangeLed {
		env.Enter(hopFlushed)
		c.rangeFinisher.finishSecondaries(env, now, out)
		env.Leave()
	}
	if c.rangeFinisher.Done() {
		c.cleanupFailure = c.rangeFinisher.failure
		c.finish()
	}
}
