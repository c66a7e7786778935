package lock

import (
	"cmp"
	"slices"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// workerPool holds a resolver's job queues and workers. It is allocated only when a lock is met.
type workerPool struct {
	// spec and result belong to the latest round.
	spec   Spec
	result Result
	// fetch gets the current timestamp for a round's status checks.
	fetch ts.Fetch
	// stall follows the timestamps of all rounds.
	stall clockStall
	// checks and removals are the FIFO queues of the two job stages. Handling an event never scans a queue.
	checks, removals []job
	workers          []worker
	// busy is the set of workers that have a job. limiter bounds its size.
	busy    fanout.Set
	limiter fanout.Pace
	// finished holds the outcomes that the latest round has found, if it has [Spec].Unlisted.
	finished []finishedTxn
	// leftOver holds the transactions whose status was cached when a read first met their locks.
	leftOver txnSet
	removed  removedLocks
}

// finishedTxn is the outcome of a transaction. commitTS is 0 if it was rolled back.
type finishedTxn struct{ startTS, commitTS ports.Timestamp }

func compareFinished(a, b finishedTxn) int { return cmp.Compare(a.startTS, b.startTS) }

// worker runs one stage of one job.
type worker struct {
	job       job
	startedAt ports.Instant
	check     statusCheck
	removal   lockRemoval
}

// hopFetch and hopWorkers are child addresses of a resolver; worker i has hopWorkers+i. hopCheck and hopRemoval are
// child addresses of a worker.
const (
	hopFetch   = 1
	hopWorkers = 2
	hopCheck   = 1
	hopRemoval = 2
)

// takeFinished removes the outcomes of the latest round, and returns them in order.
func (w *workerPool) takeFinished() []finishedTxn {
	finished := w.finished
	w.finished = nil
	slices.SortFunc(finished, compareFinished)
	return finished
}

// add queues a job for its next stage.
func (w *workerPool) add(j job) {
	if j.stage == needsCheck {
		w.checks = append(w.checks, j)
	} else {
		w.removals = append(w.removals, j)
	}
}

// next dequeues a job if a worker is available, and returns it with the worker's index. Status checks can start only
// when the current timestamp is known.
func (w *workerPool) next(env *sm.Env, haveCurrentTS bool) (job, int, bool) {
	i := w.busy.Free(env.Knobs)
	switch {
	case i < 0, w.busy.Len() >= w.limiter.Limit():
	case haveCurrentTS && len(w.checks) > 0:
		return popJob(&w.checks), i, true
	case len(w.removals) > 0:
		return popJob(&w.removals), i, true
	}
	return job{}, 0, false
}

// popJob removes and returns the first job of a queue without moving the others.
func popJob(queue *[]job) job {
	j := (*queue)[0]
	(*queue)[0] = job{}
	*queue = (*queue)[1:]
	return j
}

// firstChecking returns the index of the first worker that is checking a status, or -1.
func (w *workerPool) firstChecking() int {
	for i := w.busy.Next(0); i >= 0; i = w.busy.Next(i + 1) {
		if w.workers[i].job.stage == needsCheck {
			return i
		}
	}
	return -1
}

// idle reports whether no job is queued or running.
func (w *workerPool) idle() bool { return w.busy.Empty() && len(w.checks) == 0 && len(w.removals) == 0 }

// assign gives a job to the idle worker i. Growing the slice may move the workers, which is safe because no machine
// keeps a pointer into itself.
func (w *workerPool) assign(i int, now ports.Instant, j job) *worker {
	if i == len(w.workers) {
		w.workers = append(w.workers, worker{})
	}
	w.busy.Add(i)
	w.workers[i].job, w.workers[i].startedAt = j, now
	return &w.workers[i]
}

// abandon drops all jobs. It calls onCheck for each status check in flight, and onRemoval for each running or queued
// removal. Late responses for them are ignored.
func (w *workerPool) abandon(onCheck func(*worker), onRemoval func(*job)) {
	for i := w.busy.Next(0); i >= 0; i = w.busy.Next(i + 1) {
		if x := &w.workers[i]; x.job.stage == needsRemoval {
			onRemoval(&x.job)
		} else {
			onCheck(x)
		}
	}
	for i := range w.removals {
		onRemoval(&w.removals[i])
	}
	w.busy, w.checks, w.removals = fanout.Set{}, nil, nil
}

// step passes an event to the child machine of the job's current stage.
func (w *worker) step(env *sm.Env, ev *ports.Event, i int, out *sm.Effects) {
	env.Enter(hopWorkers + uint8(i))
	switch hop := env.Hop(ev); {
	case hop == hopCheck && w.job.stage == needsCheck:
		env.Enter(hopCheck)
		w.check.Step(env, ev, out)
		env.Leave()
	case hop == hopRemoval && w.job.stage == needsRemoval:
		env.Enter(hopRemoval)
		w.removal.Step(env, ev, out)
		env.Leave()
	}
	env.Leave()
}

// done reports whether the job's current stage has finished.
func (w *worker) done() bool {
	if w.job.stage == needsCheck {
		return w.check.Done()
	}
	return w.removal.Done()
}

func (w *worker) failure() *sm.Failure {
	if w.job.stage == needsCheck {
		return &w.check.failure
	}
	return &w.removal.failure
}

func (w *workerPool) cloneInto(dst *workerPool) {
	dst.spec, dst.result, dst.stall = w.spec, w.result, w.stall
	dst.fetch, dst.busy, dst.limiter = w.fetch, w.busy, w.limiter
	dst.checks, dst.removals = slices.Clone(w.checks), slices.Clone(w.removals)
	dst.finished, dst.leftOver = slices.Clone(w.finished), w.leftOver.clone()
	dst.removed = slices.Clone(w.removed)
	dst.workers = make([]worker, len(w.workers))
	for i := range w.workers {
		from, to := &w.workers[i], &dst.workers[i]
		to.job, to.startedAt = from.job, from.startedAt
		from.check.CloneInto(&to.check)
		from.removal.CloneInto(&to.removal)
	}
}

func (w *workerPool) fingerprint(h *sm.Hash) {
	w.spec.fingerprint(h)
	w.result.Failure.Fingerprint(h)
	h.Uint(uint64(w.result.Wait))
	h.Int(w.result.Living)
	w.result.By.Fingerprint(h)
	h.Uint(w.result.HolderTTL)
	h.Bool(w.result.NoPrimary)
	w.fetch.Fingerprint(h)
	w.stall.fingerprint(h)
	w.leftOver.fingerprint(h)
	w.removed.fingerprint(h)
	hashJobs(h, w.checks)
	hashJobs(h, w.removals)
	w.busy.Fingerprint(h)
	w.limiter.Fingerprint(h)
	h.Int(len(w.finished))
	for _, txn := range w.finished {
		h.TS(txn.startTS)
		h.TS(txn.commitTS)
	}
	h.Int(len(w.workers))
	for i := range w.workers {
		x := &w.workers[i]
		x.job.fingerprint(h)
		h.Instant(x.startedAt)
		x.check.Fingerprint(h)
		x.removal.Fingerprint(h)
	}
}

func hashJobs(h *sm.Hash, jobs []job) {
	h.Int(len(jobs))
	for i := range jobs {
		jobs[i].fingerprint(h)
	}
}
