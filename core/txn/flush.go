package txn

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// flush locks the keys of one generation of a pipelined transaction.
//
//	idle ──begin──▶ working ──every key is locked──▶ finished
//	                   └──failure, cancel──▶ failing ──no request is under way──▶ finished
//
// The primary is locked before all other keys of the transaction: a client that meets one of their locks finds the
// transaction alive. All requests can be repeated: stores ignore what is not newer than the generation of a lock.
type flush struct {
	flushing
	fan locking[flushBatch]
	// stores are those of all flushes of the transaction.
	stores audience
}

// flushing is what a flush is about: all but what has memory that the next one uses again.
type flushing struct {
	terms      terms
	state      flushState
	mutations  []ports.Mutation `fp:"shared"`
	generation uint64
	// workers is the greatest number of requests that are under way.
	workers int
	// leads: the key with the index lead is the primary, and no other key is locked before it is. ledAt is the instant
	// at which the first request with it was sent.
	leads bool
	lead  int
	ledAt ports.Instant
	// held: a key is locked, or may be.
	held bool
	// strays is the number of requests that were under way when the flush failed and are not answered yet.
	strays  int
	failure sm.Failure
}

type flushState uint8

const (
	flushIdle flushState = iota
	flushWorking
	flushFailing
	flushFinished
)

var flushStates = [...]string{
	flushIdle: "idle", flushWorking: "working", flushFailing: "failing", flushFinished: "finished",
}

// flushBatch is what is known of a batch while its keys are locked.
type flushBatch struct {
	prewriteBatch
	// present is the refusal of a key that exists according to the store, while the client finds out whether the
	// transaction has deleted it in an earlier generation.
	present sm.Failure
	// mended are the mutations without checks of such keys.
	mended []ports.Mutation `fp:"shared"`
	// stray is the request that was in flight when the flush failed, until it is answered.
	stray route.Attempt
	flush ports.FlushRequest          `fp:"-"`
	read  ports.BufferBatchGetRequest `fp:"-"`
}

func (b flushBatch) fingerprint(h *sm.Hash) {
	b.prewriteBatch.fingerprint(h)
	b.present.Fingerprint(h)
	hashMutations(h, b.mended)
	b.stray.Fingerprint(h)
}

// flushBarTime is how long a flush waits for a lock that was taken before a prewrite. Its owner may wait for a key that
// this transaction has locked, and no store detects that circle. A load has more to lose than an ordinary commit
// ([barTime]), and most owners are done by then.
const flushBarTime = 5 * time.Second

// begin starts to lock. leads: w's primary is the transaction's, which is not locked yet.
func (f *flush) begin(
	env *sm.Env, now ports.Instant, t terms, w *writes, generation uint64, workers int, leads bool, out *sm.Effects,
) {
	f.reset()
	f.terms, f.state, f.mutations, f.generation, f.workers = t, flushWorking, w.mutations, generation, workers
	f.leads, f.lead = leads, w.primary
	f.fan.Start(w.keys, hopWorkers)
	f.fan.SetPace(t.pace)
	f.advance(env, now, out)
}

// reset forgets an earlier flush but for its memory.
func (f *flush) reset() {
	f.fan.Forget()
	f.flushing = flushing{}
}

// Done reports that every key is locked, or that failure says why not and nothing is under way.
func (f *flush) Done() bool { return f.state == flushFinished || f.state == flushIdle }

// Step moves the machine by one event.
func (f *flush) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("txn.flush", flushStates[f.state], ev.Kind)
	switch f.state {
	case flushWorking:
		if i := f.fan.step(env, ev, out); i >= 0 {
			f.onWorker(env, ev.Now, i, out)
		}
		f.advance(env, ev.Now, out)
	case flushFailing:
		f.onStray(env, ev)
	case flushIdle, flushFinished:
	}
}

// advance gives batches to free workers and finishes when nothing is left.
func (f *flush) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	rules := f.terms.rules(env, ports.VerbFlush)
	rules.Mutations, rules.Lead, rules.Workers = f.mutations, f.lead, f.workers
	if f.terms.patient {
		rules.Call.Patient = now
	}
	for f.state == flushWorking && !f.paying() {
		if rules.Leads = fanout.NoLead; f.leads {
			rules.Leads = fanout.Alone
		}
		i := f.fan.Next(env, now, &rules, out)
		if i < 0 {
			if e := f.fan.Failure(); e.Failed() {
				f.fail(e.Get())
			}
			break
		}
		f.onWorker(env, now, i, out)
	}
	if f.state == flushWorking && f.fan.Done() {
		f.state = flushFinished
	}
}

// paying reports whether a request waits for tokens of the resource group. No other one starts meanwhile: tokens are
// handed out in order, and the client's other calls would wait for all of them.
func (f *flush) paying() bool {
	if f.terms.attributes.ResourceGroup == "" {
		return false
	}
	busy := f.fan.Busy()
	for i := busy.Next(0); i >= 0; i = busy.Next(i + 1) {
		if f.fan.Worker(i).Call.Paying() {
			return true
		}
	}
	return false
}

// cancel ends the flush; its failure says what was tried.
func (f *flush) cancel(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if f.state == flushWorking {
		f.abandon()
		f.failure = f.fan.cancel(env, ev, out)
	}
}

func (f *flush) fail(e sm.Failure) {
	if f.state == flushWorking {
		f.failure = e
		f.abandon()
	}
}

// abandon sends nothing more and notes the requests that are under way.
func (f *flush) abandon() {
	f.state = flushFailing
	busy := f.fan.Busy()
	for i := busy.Next(0); i >= 0; i = busy.Next(i + 1) {
		w := f.fan.Worker(i)
		f.held = f.held || w.Doubtful()
		if w.Call.Sending() {
			w.Data.own.stray, f.held = w.Call.Attempt(), true
			f.strays++
		}
	}
	f.settle()
}

func (f *flush) onStray(env *sm.Env, ev *ports.Event) {
	i, hop := f.fan.Addressee(env, ev)
	if i < 0 || hop != 0 || !f.fan.Worker(i).Data.own.stray.Settle(ev) {
		return
	}
	f.strays--
	f.settle()
}

func (f *flush) settle() {
	if f.strays == 0 {
		f.state = flushFinished
	}
}

// onWorker acts on what has become of a worker's request, or of the locks that it has met.
func (f *flush) onWorker(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := f.fan.Worker(i)
	f.terms.deadline = max(f.terms.deadline, w.Call.Deadline()) // later if the call has waited for tokens
	if w.Data.resolving {
		f.onResolving(env, now, i, out)
		return
	}
	switch w.Call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		f.send(env, now, i, out)
	case route.Finished:
		switch r := w.Call.Result(); r.Kind {
		case route.Replied:
			f.onReply(env, now, i, r.Reply, out)
		case route.Regroup:
			f.held = f.held || w.Call.MayBeApplied()
			f.fan.Regroup(i)
		case route.Failed:
			f.onFailure(now, i, &r.Failure)
		}
	}
}

// onFailure fails the flush, unless a batch has only reached a deadline that other batches have moved since: then it is
// sent again.
func (f *flush) onFailure(now ports.Instant, i int, e *sm.Failure) {
	if e.Code != sm.FailDeadline || f.terms.timeout == 0 || now >= f.terms.deadline {
		f.fail(*e)
		return
	}
	w := f.fan.Worker(i)
	f.held = f.held || w.Call.MayBeApplied()
	w.Batch.Region = ports.RegionVersion{} // nothing is wrong with it
	f.fan.Regroup(i)
}

func (f *flush) send(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := f.fan.Worker(i)
	b := &w.Data.own
	if b.present.Failed() {
		b.read = ports.BufferBatchGetRequest{Keys: w.Batch.Keys, StartTS: f.terms.start}
		f.fan.Send(env, now, i, &b.read, out)
		return
	}
	hdr := w.Call.Header()
	hdr.IsRetry = hdr.IsRetry || w.Batch.Resent
	b.flush = ports.FlushRequest{
		Mutations: f.mutations[w.Batch.From:w.Batch.To()], Primary: f.terms.primary, StartTS: f.terms.start,
		MinCommitTS: f.terms.start + 1, Generation: f.generation, TTL: f.terms.ttl(env, now, f.terms.life(env)),
	}
	if b.mended != nil {
		b.flush.Mutations = b.mended
	}
	f.fan.Send(env, now, i, &b.flush, out)
	if f.ledAt == 0 && f.leads {
		f.ledAt = now
	}
}

func (f *flush) onReply(env *sm.Env, now ports.Instant, i int, reply ports.Reply, out *sm.Effects) {
	w := f.fan.Worker(i)
	switch r := reply.(type) {
	case *ports.FlushReply:
		if len(r.Errors) > 0 {
			f.onErrors(env, now, i, r.Errors, out)
			return
		}
		f.held = true
		f.terms.deadline = max(f.terms.deadline, now.Add(f.terms.timeout))
		f.stores.add(w.Call.Region())
		f.leads = f.leads && !w.Batch.Holds(f.lead)
		f.fan.Release(i)
	case *ports.BufferBatchGetReply:
		f.onRead(env, now, i, r, out)
	default:
		f.held = true
		f.fail(malformed())
	}
}

// onErrors fails with the first error that is not a lock, or has the locks resolved.
func (f *flush) onErrors(env *sm.Env, now ports.Instant, i int, errs []ports.KeyError, out *sm.Effects) {
	w := f.fan.Worker(i)
	b := &w.Data.own
	locks := make([]ports.Lock, 0, len(errs))
	// Locks are in the way of their keys only: the others are locked.
	f.held = f.held || errs[0].Kind == ports.KeyLocked
	for e := range errs {
		failure := f.terms.lockFailure(&errs[e], false)
		f.held = f.held || errs[e].MayBeApplied()
		switch {
		case failure.Code == sm.FailKeyExists && f.generation > 1 && b.mended == nil:
			b.present = failure
			f.fan.Again(env, now, i, out)
			f.onWorker(env, now, i, out)
			return
		case failure.Failed():
			f.fail(failure)
			return
		}
		locks = append(locks, errs[e].Lock)
	}
	f.leads = f.leads && slices.ContainsFunc(locks, func(l ports.Lock) bool {
		return len(l.Shared) > 0 || bytes.Equal(l.Key, f.terms.primary)
	})
	b.bars(now, &f.terms, locks, false)
	f.fan.resolve(env, now, i, lock.Spec{
		Purpose: lock.Write, CallerTS: f.terms.start, Attributes: f.terms.attributes, Deadline: f.terms.deadline,
		Lite: true, // a request for the whole region would have to scan the locks of this load, too
	}, locks, out)
	f.onResolving(env, now, i, out)
}

// onRead looks for keys that the transaction has deleted in an earlier generation. They are absent for it, but a store
// compares an insertion with the newest version (tikv: src/storage/txn/actions/prewrite.rs, check_for_newer_version).
// So they are written without the check.
func (f *flush) onRead(env *sm.Env, now ports.Instant, i int, r *ports.BufferBatchGetReply, out *sm.Effects) {
	w := f.fan.Worker(i)
	b := &w.Data.own
	if r.Err != nil {
		f.fail(failureOf(r.Err))
		return
	}
	mended, freed := slices.Clone(f.mutations[w.Batch.From:w.Batch.To()]), false
	for p := range r.Pairs {
		at, found := slices.BinarySearchFunc(w.Batch.Keys, r.Pairs[p].Key, bytes.Compare)
		if !found || r.Pairs[p].Err != nil || len(r.Pairs[p].Value) > 0 {
			continue
		}
		m := &mended[at]
		if m.Kind != ports.KindInsert && m.Kind != ports.KindCheckNotExists {
			continue
		}
		if m.Kind == ports.KindInsert {
			m.Kind = ports.KindPut
		} else {
			m.Kind = ports.KindDelete
		}
		freed = freed || bytes.Equal(r.Pairs[p].Key, b.present.KeyError.Key)
	}
	if !freed {
		f.fail(b.present)
		return
	}
	b.present, b.mended = sm.Failure{}, mended
	f.fan.Again(env, now, i, out)
	f.onWorker(env, now, i, out)
}

// onResolving sends the batch again as soon as its locks are gone, or after a pause if their owner is alive.
func (f *flush) onResolving(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	r, w := f.fan.resolved(i), f.fan.Worker(i)
	if r == nil {
		return
	}
	b := &w.Data.own
	patience := flushBarTime
	if f.terms.failOnLock {
		patience = 0
	}
	switch {
	case r.Failure.Failed():
		f.onFailure(now, i, &r.Failure)
		return
	case r.Wait > 0 && b.barred > 0 && now >= b.barred.Add(patience):
		f.fail(sm.Failure{Code: sm.FailConflict, KeyError: b.bar})
		return
	}
	if r.Wait > 0 {
		w.Call.Blocked(r.By)
		f.fan.Pause(env, now, i, backoff.TxnLock, lockPause(r), out)
	} else {
		f.fan.Again(env, now, i, out)
	}
	f.onWorker(env, now, i, out)
}

// CloneInto implements [sm.Cloneable].
func (f *flush) CloneInto(dst *flush) {
	f.fan.CloneInto(&dst.fan)
	dst.flushing, dst.stores = f.flushing, f.stores.clone()
}

// Fingerprint implements [sm.Machine].
func (f *flush) Fingerprint(h *sm.Hash) {
	f.terms.fingerprint(h)
	h.Uint(uint64(f.state))
	hashMutations(h, f.mutations)
	h.Uint(f.generation)
	h.Int(f.workers)
	h.Bool(f.leads)
	h.Int(f.lead)
	h.Instant(f.ledAt)
	h.Bool(f.held)
	h.Int(f.strays)
	f.failure.Fingerprint(h)
	f.fan.Fingerprint(h)
	f.stores.fingerprint(h)
}

// String implements [sm.Machine].
func (f *flush) String() string {
	return fmt.Sprintf("txn.flush %s: %d keys, generation %d%s", flushStates[f.state], len(f.mutations), f.generation,
		f.fan.String())
}
