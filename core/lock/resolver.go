package lock

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// Resolver is a child machine that resolves the locks that one request has met.
// Each Start begins a round, which ends when the resolver is Resolved. The zero value is
// ready and Resolved. Not safe for concurrent use.
//
//	resolved ──Start──▶ fetching ──timestamp──▶ settling ──nothing to wait for──▶ resolved
//	    │                  └──no timestamp──────────┼────────────────────────────▶
//	    └──Start, every status is known─────────────┘
//
// Each transaction whose locks were met is a job: first its primary is asked for
// its status, unless that is known to be final, then its locks are removed if it
// has ended. Jobs wait in a queue for a worker. A reader does not wait until locks are
// removed that it may pass: it leaves them to the client's [Cleaner].
//
// A reader puts [Resolver.ResolvedLocks] and [Resolver.CommittedLocks] into the
// header of each attempt, whenever its call is ready:
//
//	hdr.ResolvedLocks, hdr.CommittedLocks = r.ResolvedLocks(), r.CommittedLocks()
type Resolver struct {
	state resolverState
	// passable and readable are the transactions that a read may ignore or read
	// through.
	passable, readable passes
	// work is made when the first lock is met.
	work *work
}

type resolverState uint8

const (
	resolverResolved resolverState = iota
	// resolverFetching: the present is asked for; statuses cannot be had without it.
	resolverFetching
	// resolverSettling: statuses are asked for and locks removed.
	resolverSettling
)

var resolverStates = [...]string{
	resolverResolved: "resolved", resolverFetching: "fetching", resolverSettling: "settling",
}

// Start begins a round. locks are copied; sets of shared locks are expanded. The
// resolver must be Resolved or new.
func (r *Resolver) Start(env *sm.Env, now ports.Instant, spec Spec, locks []ports.Lock, out *sm.Effects) {
	if r.work == nil {
		r.work = &work{}
	}
	if spec.CallerTS != r.work.spec.CallerTS {
		// Which locks may be passed is a function of both timestamps (tikv#10570).
		r.passable, r.readable = passes{}, passes{}
	}
	r.work.spec, r.work.result, r.state = spec, Result{}, resolverSettling
	jobs, ok := collect(locks)
	if !ok {
		r.fail(protocol("a lock names no transaction"), out)
		return
	}
	for _, j := range jobs {
		if spec.Purpose == Write && j.pessimistic && j.startTS == spec.CallerTS {
			// A call of the writer that has failed has left it. Its primary would say that it is alive.
			r.onVerdict(env, j, verdict{kind: ownerless}, out)
			continue
		}
		if status, known := env.Txns.Status(j.startTS); known {
			r.onVerdict(env, j, final(status), out)
			continue
		}
		r.work.add(j)
		r.state = resolverFetching
	}
	if r.state == resolverFetching {
		env.Enter(hopFetch)
		r.work.fetch.Start(env, now, spec.Deadline, out)
		env.Leave()
		r.followFetch(env, out)
	}
	r.advance(env, now, out)
}

// Step moves the resolver by one event. A cancel ends the round like Cancel, with a
// failure that says what was tried.
func (r *Resolver) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("lock.Resolver", resolverStates[r.state], ev.Kind)
	switch {
	case ev.Kind == ports.EventCancel:
		r.onCancel(env, ev, out)
	case r.work == nil:
		return
	case env.Hop(ev) == hopFetch:
		r.onFetch(env, ev, out)
	case env.Hop(ev) >= hopWorkers:
		r.onWorker(env, ev, int(env.Hop(ev)-hopWorkers), out)
	default:
		return
	}
	r.advance(env, ev.Now, out)
}

// onCancel lets the first child that the round waits for say what it has tried.
func (r *Resolver) onCancel(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch r.state {
	case resolverResolved:
	case resolverFetching:
		env.Enter(hopFetch)
		r.work.fetch.Step(env, ev, out)
		env.Leave()
		r.failFor(env, &r.work.checks[0], r.work.fetch.Failure().Get(), out)
	case resolverSettling:
		i := r.work.checking()
		if i < 0 {
			r.fail(sm.Failure{Code: sm.FailCancelled}, out)
			return
		}
		w := &r.work.workers[i]
		env.Enter(hopWorkers + uint8(i))
		env.Enter(hopCheck)
		w.check.Step(env, ev, out)
		env.Leave()
		env.Leave()
		r.failFor(env, &w.job, w.check.failure, out)
	}
}

func (r *Resolver) onFetch(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if r.state != resolverFetching {
		return
	}
	env.Enter(hopFetch)
	r.work.fetch.Step(env, ev, out)
	env.Leave()
	r.followFetch(env, out)
}

func (r *Resolver) followFetch(env *sm.Env, out *sm.Effects) {
	if !r.work.fetch.Done() {
		return
	}
	if f := r.work.fetch.Failure(); f.Failed() {
		r.failFor(env, &r.work.checks[0], f.Get(), out)
		return
	}
	r.state = resolverSettling
}

func (r *Resolver) onWorker(env *sm.Env, ev *ports.Event, i int, out *sm.Effects) {
	if !r.work.busy.Has(i) {
		return
	}
	r.work.workers[i].step(env, ev, i, out)
	r.followWorker(env, ev.Now, i, out)
}

// advance gives jobs to workers and ends the round when it waits for nothing.
func (r *Resolver) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if r.work == nil {
		return
	}
	for {
		j, i, ok := r.work.next(env, r.state != resolverFetching)
		if !ok {
			break
		}
		if j.stage == needsCheck && j.startTS > r.work.fetch.TS() {
			// A store that is asked about a timestamp from the future ends its process.
			r.wait(&j, max(ts.Sub(j.startTS, r.work.fetch.TS()), time.Millisecond))
			continue
		}
		r.launch(env, now, j, i, out)
		r.followWorker(env, now, i, out)
	}
	if r.state == resolverSettling && r.work.idle() {
		r.state = resolverResolved
	}
}

// launch starts a job's next stage in a free worker.
func (r *Resolver) launch(env *sm.Env, now ports.Instant, j job, i int, out *sm.Effects) {
	w := r.work.begin(i, now, j)
	env.Enter(hopWorkers + uint8(i))
	switch j.stage {
	case needsCheck:
		env.Enter(hopCheck)
		w.check.Start(env, now, r.question(&j), out)
		env.Leave()
	case needsClean:
		env.Enter(hopClean)
		w.clean.Start(env, now, r.plan(&j), j.keys, out)
		env.Leave()
	}
	env.Leave()
}

func (r *Resolver) question(j *job) question {
	q := question{
		startTS: j.startTS, primary: j.primary, pessimistic: j.pessimistic, txnFile: j.txnFile, ttl: j.ttl,
		currentTS: r.work.fetch.TS(), attributes: r.work.spec.Attributes, deadline: r.work.spec.Deadline,
	}
	switch r.work.spec.Purpose {
	case Read:
		q.callerTS = r.work.spec.CallerTS
	case Write:
		// Writers do not push the other's commit timestamp: they have to wait for its end in any case.
	case Collect:
		q.currentTS = ports.MaxTimestamp // at which every lock has expired
	}
	return q
}

func (r *Resolver) plan(j *job) plan {
	return plan{
		startTS: j.startTS, commitTS: j.verdict.commitTS, pessimistic: j.pessimistic, forUpdateTS: j.forUpdateTS,
		byRegion: j.byRegion, txnFile: j.txnFile, attributes: r.work.spec.Attributes, deadline: r.work.spec.Deadline,
	}
}

// byRegion reports whether all that a transaction left in a region is removed with
// one of its locks.
func (r *Resolver) byRegion(env *sm.Env, j *job) bool {
	return !r.work.spec.Lite && j.size >= env.Knobs.ResolveLiteKeys
}

// followWorker takes the result of a worker that is done.
func (r *Resolver) followWorker(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &r.work.workers[i]
	if !w.done() {
		return
	}
	r.work.pace.Answered(w.began, now, false, r.work.busy.Len())
	r.work.busy.Remove(i)
	switch f := w.failure(); {
	case f.Failed():
		r.handOver(w, out)
		r.failFor(env, &w.job, *f, out)
	case w.job.stage == needsCheck:
		j := w.job
		j.asked = true
		if locked := w.check.secondaries.locked; len(locked) > 0 {
			j.surveyed, j.keys = true, union(locked, j.keys, len(j.keys))
		}
		r.onVerdict(env, j, w.check.verdict, out)
	}
}

// onVerdict decides what a verdict means for the caller, and whether there are
// locks to be removed.
func (r *Resolver) onVerdict(env *sm.Env, j job, v verdict, out *sm.Effects) {
	if v.ended() && j.asked && !j.pessimistic {
		// A status that was found through a pessimistic lock is not shared: its primary need not be that of the
		// transaction (pingcap/tidb#42937).
		out.Learn(&ports.Fact{Kind: ports.FactTxn, StartTS: j.startTS, CommitTS: v.commitTS})
	}
	env.MetLock(j.startTS, v.ended() || v.kind == ownerless)
	switch v.kind {
	case alive, unknown:
		r.wait(&j, v.left)
		return
	case pushed:
		if !r.passable.add(j.startTS) {
			// The server does not take it for passable: the reader waits.
			r.wait(&j, v.left)
		}
		return
	case committed, rolledBack, ownerless:
	}
	// A lock that a read meets although it may pass it is removed first.
	passed := v.ended() && r.work.spec.Purpose == Read && !j.pessimistic && r.passes(&v, j.startTS)
	j.stage, j.verdict, j.byRegion = needsClean, v, r.byRegion(env, &j)
	switch {
	case j.asked && !j.surveyed && !j.pessimistic && j.onlyPrimary() && !j.byRegion:
		// TiKV removed the primary's lock when it was asked.
	case passed:
		r.leave(&j, out)
	case j.byRegion && !j.pessimistic && (r.work.spec.KeysFirst || r.work.spec.Purpose == Read):
		// A region can have millions of these locks, which take minutes. The caller removes only those that it has met.
		r.leave(&j, out)
		j.byRegion = false
		r.work.add(j)
	default:
		r.work.add(j)
	}
}

// passes notes that a read may pass the locks of a transaction that has ended, and returns false if it cannot.
func (r *Resolver) passes(v *verdict, start ports.Timestamp) bool {
	list := r.listFor(v)
	return !(r.work.spec.Records && list == &r.readable) && list.add(start)
}

// leave lets the client's [Cleaner] remove the locks of a job.
func (r *Resolver) leave(j *job, out *sm.Effects) {
	out.Learn(&ports.Fact{
		Kind: ports.FactLocksLeft, StartTS: j.startTS, CommitTS: j.verdict.commitTS, Left: &ports.LeftLocks{
			Keys: j.keys, ByRegion: j.byRegion, IsTxnFile: j.txnFile, Attributes: r.work.spec.Attributes,
		},
	})
}

// handOver leaves a worker's survey to the client's [Cleaner]. The garbage collector keeps its own: its keys include
// the keyspace prefix, which the cleaner would add again, and its next round has time for them.
func (r *Resolver) handOver(w *worker, out *sm.Effects) {
	if w.job.stage == needsCheck && r.work.spec.Purpose != Collect {
		w.check.handOver(out)
	}
}

// listFor returns the list to which a final verdict puts a transaction.
func (r *Resolver) listFor(v *verdict) *passes {
	if v.kind == committed && v.commitTS <= r.work.spec.CallerTS {
		return &r.readable
	}
	return &r.passable
}

// wait notes that the transaction of a job is alive.
func (r *Resolver) wait(j *job, left time.Duration) {
	r.work.result.Living += len(j.keys)
	if r.work.result.Wait == 0 || left < r.work.result.Wait {
		r.work.result.Wait = left
	}
	if r.work.result.By.Holder == 0 || j.startTS < r.work.result.By.Holder {
		r.work.result.By = r.holder(j)
	}
}

// holder names the transaction of a job as what its caller waits for.
func (r *Resolver) holder(j *job) sm.Wait { return sm.Wait{Holder: j.startTS, Seen: r.work.fetch.TS()} }

// failFor ends the round with a failure that it met while it dealt with a job.
func (r *Resolver) failFor(env *sm.Env, j *job, f sm.Failure, out *sm.Effects) {
	by := r.holder(j)
	if by.Seen == 0 { // the round has no timestamp of its own: the client's newest timestamp shows the age at least
		by.Seen = env.Clock.TS
	}
	f.Wait.Holder, f.Wait.Seen = by.Holder, by.Seen
	r.fail(f, out)
}

// fail ends the round with a failure.
func (r *Resolver) fail(f sm.Failure, out *sm.Effects) {
	r.Cancel(out)
	r.work.result = Result{Failure: f}
}

// Postpone ends the round of a writer if all that it waits for are stores that have too much to do to tell the status
// of a transaction. That counts as alive for a second: a store can let the writer wait for the lock meanwhile.
func (r *Resolver) Postpone(out *sm.Effects) {
	if r.state != resolverSettling || r.work.spec.Purpose != Write {
		return
	}
	first := r.work.checking()
	for i := r.work.busy.Next(0); i >= 0; i = r.work.busy.Next(i + 1) {
		if w := &r.work.workers[i]; w.job.stage != needsCheck || !w.check.walk.call.AwaitsBusyStore() {
			return
		}
	}
	if first >= 0 {
		j := r.work.workers[first].job
		r.Cancel(out)
		r.work.result = Result{}
		r.wait(&j, time.Second)
	}
}

// Cancel ends the round without a result, because its caller has gone. A reader leaves the
// locks of transactions that are known to have ended to the client's [Cleaner]; readers and writers leave it the
// surveys of async commits that they have begun.
func (r *Resolver) Cancel(out *sm.Effects) {
	if r.state == resolverResolved {
		return
	}
	r.state = resolverResolved
	r.work.result = Result{Failure: sm.Failure{Code: sm.FailCancelled}}
	r.work.abandon(func(w *worker) { r.handOver(w, out) }, func(j *job) {
		if r.work.spec.Purpose == Read && !j.pessimistic {
			r.leave(j, out)
		}
	})
}
