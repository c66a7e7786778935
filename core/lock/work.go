package lock

import (
	"slices"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// work is the part of a resolver that exists only once a lock was met: the jobs
// that wait for a worker, and the workers.
type work struct {
	// spec and result are those of the newest round.
	spec   Spec
	result Result
	// fetch obtains the present for the statuses of one round.
	fetch ts.Fetch
	// checks and cleans are the jobs that wait for a worker in that stage, oldest first.
	// No event looks at more than the first of each.
	checks, cleans []job
	workers        []worker
	// busy are the workers that have a job, pace bounds their number.
	busy fanout.Set
	pace fanout.Pace
}

// worker carries one job through one of its stages.
type worker struct {
	job   job
	began ports.Instant
	check check
	clean clean
}

// hopFetch and hopWorkers are the addresses below a resolver, the latter that of
// the first worker; hopCheck and hopClean are those below a worker.
const (
	hopFetch   = 1
	hopWorkers = 2
	hopCheck   = 1
	hopClean   = 2
)

// add lets a job wait for a worker.
func (w *work) add(j job) {
	if j.stage == needsCheck {
		w.checks = append(w.checks, j)
	} else {
		w.cleans = append(w.cleans, j)
	}
}

// next takes the oldest job for which there is a worker. Statuses can be asked for only
// when the present is known.
func (w *work) next(env *sm.Env, dated bool) (job, int, bool) {
	i := w.busy.Free(env.Knobs)
	switch {
	case i < 0, w.busy.Len() >= w.pace.Limit():
	case dated && len(w.checks) > 0:
		return first(&w.checks), i, true
	case len(w.cleans) > 0:
		return first(&w.cleans), i, true
	}
	return job{}, 0, false
}

// first takes the first job of a queue without moving the others.
func first(queue *[]job) job {
	j := (*queue)[0]
	(*queue)[0] = job{}
	*queue = (*queue)[1:]
	return j
}

// checking returns the first worker that asks for a status, -1 if none does.
func (w *work) checking() int {
	for i := w.busy.Next(0); i >= 0; i = w.busy.Next(i + 1) {
		if w.workers[i].job.stage == needsCheck {
			return i
		}
	}
	return -1
}

// idle reports whether there is no job at all.
func (w *work) idle() bool { return w.busy.Empty() && len(w.checks) == 0 && len(w.cleans) == 0 }

// begin gives a job to a free worker. Workers may move when one is added: no machine keeps a
// pointer into itself.
func (w *work) begin(i int, now ports.Instant, j job) *worker {
	if i == len(w.workers) {
		w.workers = append(w.workers, worker{})
	}
	w.busy.Add(i)
	w.workers[i].job, w.workers[i].began = j, now
	return &w.workers[i]
}

// abandon drops all jobs. It calls unfinished for each check in flight, and left for each job whose locks were to be
// removed. Responses that come for them are ignored.
func (w *work) abandon(unfinished func(*worker), left func(*job)) {
	for i := w.busy.Next(0); i >= 0; i = w.busy.Next(i + 1) {
		if x := &w.workers[i]; x.job.stage == needsClean {
			left(&x.job)
		} else {
			unfinished(x)
		}
	}
	for i := range w.cleans {
		left(&w.cleans[i])
	}
	w.busy, w.checks, w.cleans = fanout.Set{}, nil, nil
}

// step hands an event to the stage that the worker's job is in.
func (w *worker) step(env *sm.Env, ev *ports.Event, i int, out *sm.Effects) {
	env.Enter(hopWorkers + uint8(i))
	switch hop := env.Hop(ev); {
	case hop == hopCheck && w.job.stage == needsCheck:
		env.Enter(hopCheck)
		w.check.Step(env, ev, out)
		env.Leave()
	case hop == hopClean && w.job.stage == needsClean:
		env.Enter(hopClean)
		w.clean.Step(env, ev, out)
		env.Leave()
	}
	env.Leave()
}

// done reports whether the stage that the worker's job is in is over.
func (w *worker) done() bool {
	if w.job.stage == needsCheck {
		return w.check.Done()
	}
	return w.clean.Done()
}

func (w *worker) failure() *sm.Failure {
	if w.job.stage == needsCheck {
		return &w.check.failure
	}
	return &w.clean.failure
}

func (w *work) cloneInto(dst *work) {
	dst.spec, dst.result = w.spec, w.result
	dst.fetch, dst.busy, dst.pace = w.fetch, w.busy, w.pace
	dst.checks, dst.cleans = slices.Clone(w.checks), slices.Clone(w.cleans)
	dst.workers = make([]worker, len(w.workers))
	for i := range w.workers {
		from, to := &w.workers[i], &dst.workers[i]
		to.job, to.began = from.job, from.began
		from.check.CloneInto(&to.check)
		from.clean.CloneInto(&to.clean)
	}
}

func (w *work) fingerprint(h *sm.Hash) {
	w.spec.fingerprint(h)
	w.result.Failure.Fingerprint(h)
	h.Uint(uint64(w.result.Wait))
	h.Int(w.result.Living)
	w.result.By.Fingerprint(h)
	w.fetch.Fingerprint(h)
	hashJobs(h, w.checks)
	hashJobs(h, w.cleans)
	w.busy.Fingerprint(h)
	w.pace.Fingerprint(h)
	h.Int(len(w.workers))
	for i := range w.workers {
		x := &w.workers[i]
		x.job.fingerprint(h)
		h.Instant(x.began)
		x.check.Fingerprint(h)
		x.clean.Fingerprint(h)
	}
}

func hashJobs(h *sm.Hash, jobs []job) {
	h.Int(len(jobs))
	for i := range jobs {
		jobs[i].fingerprint(h)
	}
}
