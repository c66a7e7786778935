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

// Flushed is what a pipelined transaction has locked on the stores.
type Flushed struct {
	// Primary is locked before all other keys. Range has all of them.
	Primary []byte         `fp:"shared"`
	Range   ports.KeyRange `fp:"shared"`
	// Stores are those that have peers of the regions.
	Stores []ports.StoreID `fp:"shared"`
	// Alive is the instant until which the lock of the primary lives at least.
	Alive ports.Instant
}

func (f *Flushed) fingerprint(h *sm.Hash) {
	h.Bytes(f.Primary)
	h.Range(f.Range)
	h.Int(len(f.Stores))
	for _, id := range f.Stores {
		h.Uint(uint64(id))
	}
	h.Instant(f.Alive)
}

// rangeSweep commits or rolls back all locks that a transaction has in a range of keys, region by region. It is for
// transactions that are too large to remember their keys, and tells the stores what became of them.
//
//	idle ──commit────────────────────────────────────▶ working ──every region is done──▶ finished
//	  └──rollback──▶ leading ──primary is──▶ led ──spread──▶ working
//	                    └──refused, or no time is left───────────────────────────────▶ finished
//
// As long as a store has not confirmed that the primary is rolled back, no other lock is touched. Locks that a sweep
// leaves behind are resolved by the reads and writes that meet them.
type rangeSweep struct {
	rangeSweeping
	parts fanout.Parts
	// workers has one element for each worker of parts. The first one also rolls back the primary.
	workers  []rangeWorker
	audience audience
}

// rangeSweeping is what a sweep is about: all but what has memory of its own.
type rangeSweeping struct {
	terms terms
	state rangeSweepState
	// commitTS is 0 for a rollback.
	commitTS ports.Timestamp
	failure  sm.FailureRef
	lead     ports.BatchRollbackRequest `fp:"-"`
}

// rangeWorker is one request, and the call that sends it.
type rangeWorker struct {
	call     route.Call
	progress lock.Progress
	request  ports.ResolveLockRequest `fp:"-"`
}

type rangeSweepState uint8

const (
	rangeSweepIdle rangeSweepState = iota
	rangeSweepLeading
	rangeSweepLed
	rangeSweepWorking
	rangeSweepFinished
)

var rangeSweepStates = [...]string{
	rangeSweepIdle: "idle", rangeSweepLeading: "leading", rangeSweepLed: "led", rangeSweepWorking: "working",
	rangeSweepFinished: "finished",
}

const (
	// rangeWorkers is the number of regions that are swept at a time (client-go: 8).
	rangeWorkers = 8
	// rangePatience is how long one region may take without [lock.Progress].
	rangePatience = 2 * time.Minute
)

// commit starts to commit the locks of a transaction whose primary is committed.
func (s *rangeSweep) commit(
	env *sm.Env, now ports.Instant, t terms, f *Flushed, commitTS ports.Timestamp, out *sm.Effects,
) {
	s.start(t, f, commitTS)
	s.audience.tell(env, now, &s.terms, ports.TxnStatus{CommitTS: commitTS}, out)
	s.spread(env, now, out)
}

// rollback starts to roll back the primary. The other locks follow when the parent calls spread.
func (s *rangeSweep) rollback(env *sm.Env, now ports.Instant, t terms, f *Flushed, out *sm.Effects) {
	s.start(t, f, 0)
	s.state, s.workers = rangeSweepLeading, append(s.workers[:0], rangeWorker{})
	env.Enter(1)
	s.workers[0].call.Start(env, now, route.Spec{
		Verb: ports.VerbBatchRollback, By: route.ByKey, Key: t.primary, Deadline: now.Add(rollbackTime),
		Timeout: rollbackTime / attempts, Attributes: t.attributes,
	}, out)
	env.Leave()
	s.follow(env, now, 0, out)
}

func (s *rangeSweep) start(t terms, f *Flushed, commitTS ports.Timestamp) {
	t.deadline, t.leaves = ports.Never, 0
	s.rangeSweeping = rangeSweeping{terms: t, commitTS: commitTS}
	s.parts.Start(f.Range)
	s.audience = audience{slices.Clone(f.Stores)}
}

// spread goes on to the locks of all keys.
func (s *rangeSweep) spread(env *sm.Env, now ports.Instant, out *sm.Effects) {
	s.state, s.workers = rangeSweepWorking, s.workers[:0]
	s.advance(env, now, out)
}

// Done reports that nothing is left to do, or that nothing more can be done.
func (s *rangeSweep) Done() bool { return s.state == rangeSweepFinished }

// Step moves the machine by one event.
func (s *rangeSweep) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("txn.rangeSweep", rangeSweepStates[s.state], ev.Kind)
	i := int(env.Hop(ev)) - 1
	if !(s.state == rangeSweepLeading && i == 0) && !(s.state == rangeSweepWorking && s.parts.Busy(i)) {
		return
	}
	s.workers[i].progress.Observe(ev)
	env.Enter(uint8(1 + i))
	s.workers[i].call.Step(env, ev, out)
	env.Leave()
	s.follow(env, ev.Now, i, out)
	s.advance(env, ev.Now, out)
}

// advance gives the next region to a free worker, and ends when nothing is left.
func (s *rangeSweep) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for s.state == rangeSweepWorking {
		i := s.parts.Next(rangeWorkers)
		if i < 0 {
			break
		}
		if i == len(s.workers) {
			s.workers = append(s.workers, rangeWorker{})
		}
		s.seek(env, now, i, out)
	}
	if s.state == rangeSweepWorking && !s.parts.More() && s.parts.Idle() {
		s.state = rangeSweepFinished
		if !s.failure.Failed() {
			s.tell(env, now, true, out)
		}
	}
}

func (s *rangeSweep) tell(env *sm.Env, now ports.Instant, completed bool, out *sm.Effects) {
	s.audience.tell(env, now, &s.terms, ports.TxnStatus{
		CommitTS: s.commitTS, RolledBack: s.commitTS == 0, Completed: completed,
	}, out)
}

// seek routes to the region at which a worker goes on.
func (s *rangeSweep) seek(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	env.Enter(uint8(1 + i))
	s.workers[i].call.Start(env, now, route.Spec{
		Verb: ports.VerbResolveLock, By: route.ByKey, Key: s.parts.From(i), Deadline: now.Add(rangePatience),
		Attributes: s.terms.attributes,
	}, out)
	env.Leave()
	s.follow(env, now, i, out)
}

// follow acts on the state of a worker's call.
func (s *rangeSweep) follow(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &s.workers[i]
	switch w.call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		var req ports.Request = &w.request
		if s.state == rangeSweepLeading {
			s.lead = ports.BatchRollbackRequest{Keys: [][]byte{s.terms.primary}, StartTS: s.terms.start}
			req = &s.lead
		} else {
			s.parts.Enter(env, i, w.call.Region().Range)
			// Without keys the request is about all locks that the transaction has in the region.
			w.request = ports.ResolveLockRequest{StartTS: s.terms.start, CommitTS: s.commitTS}
		}
		env.Enter(uint8(1 + i))
		w.call.Send(env, now, req, out)
		env.Leave()
	case route.Finished:
		s.onResult(env, now, i, out)
	}
}

func (s *rangeSweep) onResult(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &s.workers[i]
	result := w.call.Result()
	failure := result.Failure
	if result.Kind == route.Replied {
		failure = judge(result.Reply)
	}
	if w.progress.Extends(now, &failure) {
		s.seek(env, now, i, out)
		return
	}
	if failure.Failed() && !s.failure.Failed() {
		s.failure = sm.Refer(failure)
	}
	switch {
	case s.state == rangeSweepLeading:
		if s.state = rangeSweepLed; failure.Failed() {
			s.state = rangeSweepFinished
			return
		}
		s.audience.add(w.call.Region())
		s.tell(env, now, false, out)
	case result.Kind != route.Replied:
		// Nothing is known of the region. If it was the next one, those behind it are not reached either.
		s.parts.Drop(i)
	default:
		s.audience.add(w.call.Region())
		if s.parts.Leave(i) {
			s.seek(env, now, i, out)
		}
	}
}

// judge returns what is wrong with an answer.
func judge(reply ports.Reply) sm.Failure {
	var err *ports.KeyError
	switch r := reply.(type) {
	case *ports.BatchRollbackReply:
		err = r.Err
	case *ports.ResolveLockReply:
		err = r.Err
	default:
		return malformed()
	}
	if err != nil {
		return failureOf(err)
	}
	return sm.Failure{}
}

// CloneInto implements [sm.Cloneable].
func (s *rangeSweep) CloneInto(dst *rangeSweep) {
	workers := slices.Grow(dst.workers[:0], len(s.workers))[:len(s.workers)]
	for i := range s.workers {
		s.workers[i].call.CloneInto(&workers[i].call)
		workers[i].progress = s.workers[i].progress
	}
	s.parts.CloneInto(&dst.parts)
	dst.rangeSweeping, dst.workers, dst.audience = s.rangeSweeping, workers, s.audience.clone()
}

// Fingerprint implements [sm.Machine].
func (s *rangeSweep) Fingerprint(h *sm.Hash) {
	s.terms.fingerprint(h)
	h.Uint(uint64(s.state))
	h.TS(s.commitTS)
	s.parts.Fingerprint(h)
	s.failure.Fingerprint(h)
	h.Int(len(s.workers))
	for i := range s.workers {
		s.workers[i].call.Fingerprint(h)
		s.workers[i].progress.Fingerprint(h)
	}
	s.audience.fingerprint(h)
}

// String implements [sm.Machine].
func (s *rangeSweep) String() string {
	text := fmt.Sprintf("txn.rangeSweep %s", rangeSweepStates[s.state])
	for i := range s.workers {
		if s.state == rangeSweepLeading || s.parts.Busy(i) {
			return text + ": " + s.workers[i].call.String()
		}
	}
	return text
}
