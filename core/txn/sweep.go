package txn

import (
	"fmt"
	"time"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Sweeps have budgets of their own: no caller waits for them (client-go: 41 s and 20 s).
const (
	commitTime   = 41 * time.Second
	rollbackTime = 20 * time.Second
)

// attempts is how often a request of a sweep can be sent within its time, though every message is lost on a connection
// that goes on serving: nothing else shows the loss, and every request of a sweep can be repeated.
const attempts = 4

// sweep commits or rolls back keys once the fate of the transaction is proven.
//
//	idle ──begin──▶ leading ──the first batch is done──▶ working ──all done──▶ finished
//	          │        └────── it failed ───────────────────────────────────▶ finished
//	          └─ commit ───────────────────────────────▶ working
//
// A rollback leads with the primary: as long as TiKV has not confirmed that it is rolled back, no other lock is
// touched. Locks that a sweep leaves behind are resolved by the reads and writes that meet them.
type sweep struct {
	sweeping
	fan fanout.Engine[sweepRequest]
}

// sweeping is what a sweep is about: all but what has memory that the next one uses again.
type sweeping struct {
	terms terms
	state sweepState
	// verb is Commit, BatchRollback or PessimisticRollback.
	verb ports.Verb
	// keys is their number.
	keys int
	// commitTS is the timestamp of a commit, forUpdate that up to which pessimistic locks are removed.
	commitTS, forUpdate ports.Timestamp
	// lead is the index of the primary, with which a rollback begins.
	lead int
	// timeout is what one attempt may take.
	timeout time.Duration
	// failure is the first failure, also one that ends nothing.
	failure sm.FailureRef
}

type sweepState uint8

const (
	sweepIdle sweepState = iota
	sweepLeading
	sweepWorking
	sweepFinished
)

var sweepStates = [...]string{
	sweepIdle: "idle", sweepLeading: "leading", sweepWorking: "working", sweepFinished: "finished",
}

// sweepRequest is memory for the request of each verb.
type sweepRequest struct {
	commit   ports.CommitRequest              `fp:"-"`
	rollback ports.BatchRollbackRequest       `fp:"-"`
	unlock   ports.PessimisticRollbackRequest `fp:"-"`
}

// reset forgets an earlier sweep but for its memory.
func (s *sweep) reset() {
	if s.state != sweepIdle {
		s.fan.Forget()
		s.sweeping = sweeping{}
	}
}

// forget lets go of all that the memory refers to once the machine was reset.
func (s *sweep) forget() { s.fan.Shrink() }

// commit starts to commit keys of a transaction whose primary is committed.
func (s *sweep) commit(env *sm.Env, now ports.Instant, t *terms, keys [][]byte, commitTS ports.Timestamp,
	out *sm.Effects) {
	s.start(now, t, ports.VerbCommit, commitTime, keys)
	s.state, s.commitTS = sweepWorking, commitTS
	s.advance(env, now, out)
}

// rollback starts to roll back keys; primary is the index of the primary.
func (s *sweep) rollback(env *sm.Env, now ports.Instant, t *terms, keys [][]byte, primary int, out *sm.Effects) {
	s.start(now, t, ports.VerbBatchRollback, rollbackTime, keys)
	s.state, s.lead = sweepLeading, primary
	s.advance(env, now, out)
}

// release starts to remove the pessimistic locks of keys that were not prewritten.
func (s *sweep) release(env *sm.Env, now ports.Instant, t *terms, keys [][]byte, forUpdate ports.Timestamp,
	out *sm.Effects) {
	s.start(now, t, ports.VerbPessimisticRollback, rollbackTime, keys)
	s.state, s.forUpdate = sweepWorking, forUpdate
	s.advance(env, now, out)
}

func (s *sweep) start(now ports.Instant, t *terms, verb ports.Verb, budget time.Duration, keys [][]byte) {
	s.reset()
	s.terms = *t
	s.terms.deadline, s.terms.leaves = now.Add(budget), 0
	s.verb, s.keys, s.timeout = verb, len(keys), budget/attempts
	s.fan.Start(keys, hopWorkers)
	s.fan.SetPace(t.pace)
}

// Done reports that nothing is left to do, or that nothing more can be done.
func (s *sweep) Done() bool { return s.state == sweepFinished }

// Step moves the machine by one event.
func (s *sweep) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("txn.sweep", sweepStates[s.state], ev.Kind)
	switch s.state {
	case sweepLeading, sweepWorking:
		s.onSweeping(env, ev, out)
	case sweepIdle, sweepFinished:
	}
}

func (s *sweep) onSweeping(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if i := s.fan.Step(env, ev, out); i >= 0 {
		s.onCallState(env, ev.Now, i, out)
	}
	s.advance(env, ev.Now, out)
}

// advance gives batches to free workers and finishes when nothing is left.
func (s *sweep) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for !s.fan.Distributed() {
		rules := s.terms.rules(env, s.verb)
		rules.Call.Timeout, rules.Call.Background, rules.Lead = s.timeout, true, s.lead
		if rules.Leads = fanout.NoLead; s.state == sweepLeading {
			rules.Leads = fanout.Alone
		}
		i := s.fan.Next(env, now, &rules, out)
		if i < 0 {
			break
		}
		s.onCallState(env, now, i, out)
	}
	if f := s.fan.Failure(); f.Failed() {
		s.note(f)
	}
	if s.fan.Done() {
		s.state = sweepFinished
	}
}

// onCallState acts on the state of a worker's call.
func (s *sweep) onCallState(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := s.fan.Worker(i)
	switch w.Call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		s.fan.Send(env, now, i, s.request(w), out)
	case route.Finished:
		switch w.Call.ResultKind() {
		case route.Replied:
			s.fan.Release(i)
			s.onReply(&w.Batch, w.Call.Reply())
		case route.Regroup:
			s.fan.Regroup(i)
		case route.Failed:
			s.fan.Release(i)
			s.fan.Fail(w.Call.Result().Failure)
		}
	}
}

func (s *sweep) request(w *fanout.Worker[sweepRequest]) ports.Request {
	keys, r := w.Batch.Keys, &w.Data
	switch s.verb {
	case ports.VerbPessimisticRollback:
		r.unlock = ports.PessimisticRollbackRequest{Keys: keys, StartTS: s.terms.start, ForUpdateTS: s.forUpdate}
		return &r.unlock
	case ports.VerbBatchRollback:
		r.rollback = ports.BatchRollbackRequest{Keys: keys, StartTS: s.terms.start}
		return &r.rollback
	}
	r.commit = ports.CommitRequest{Keys: keys, Primary: s.terms.primary, StartTS: s.terms.start, CommitTS: s.commitTS}
	return &r.commit
}

func (s *sweep) onReply(b *fanout.Batch, reply ports.Reply) {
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
		s.fan.Fail(malformed())
		return
	}
	switch {
	case err != nil && s.state == sweepLeading:
		s.fan.Fail(failureOf(err))
	case err != nil:
		// One key's trouble is no reason to leave the others locked. Above all it is
		// none to commit them at another timestamp.
		s.note(sm.Refer(failureOf(err)))
	case b.Holds(s.lead):
		s.state = sweepWorking
	}
}

func (s *sweep) note(f sm.FailureRef) {
	if !s.failure.Failed() {
		s.failure = f
	}
}

// CloneInto implements [sm.Cloneable].
func (s *sweep) CloneInto(dst *sweep) {
	s.fan.CloneInto(&dst.fan)
	dst.sweeping = s.sweeping
}

// Fingerprint implements [sm.Machine].
func (s *sweep) Fingerprint(h *sm.Hash) {
	s.terms.fingerprint(h)
	h.Uint(uint64(s.state))
	h.Uint(uint64(s.verb))
	h.Int(s.keys)
	h.TS(s.commitTS)
	h.TS(s.forUpdate)
	h.Int(s.lead)
	h.Int(int(s.timeout))
	s.fan.Fingerprint(h)
	s.failure.Fingerprint(h)
}

// String implements [sm.Machine].
func (s *sweep) String() string {
	verb := "rollback"
	switch {
	case s.commitTS != 0:
		verb = "commit"
	case s.forUpdate != 0:
		verb = "release"
	}
	return fmt.Sprintf("txn.sweep %s: %s of %d keys%s", sweepStates[s.state], verb, s.keys, s.fan.String())
}
