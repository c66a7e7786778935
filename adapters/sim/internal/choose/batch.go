package choose

import "slices"

// A search can make its runs in batches, in place of calling [Exhaustive.Next]. A scout makes each run with what was
// known before the batch, and the runs are then merged in the order of their jobs. The search therefore does not depend
// on which process makes a run, or when.

// Job defines a run of a batch. It has the position, value, number of alternatives and site of each deviation.
type Job [][4]int

func (j Job) run() (r run) {
	for _, d := range j {
		r.deviations = append(r.deviations, deviation{position: d[0], value: d[1], n: d[2], site: Site(d[3])})
	}
	return r
}

// Call is a decision of a scout, with the preceding arguments of [Exhaustive.Visit] and [Exhaustive.CountApart].
type Call struct {
	Site     Site
	N, Value int
	State    uint64
	Apart    bool
}

// Offers maps each decision in a known state to its next untried alternative. It is all that a scout knows of a search.
type Offers map[uint64]int

// Apply applies the changes that [Exhaustive.Plan] has returned.
func (o Offers) Apply(changes Offers) {
	for key, value := range changes {
		o[key] = value
		if value == 0 {
			delete(o, key)
		}
	}
}

// scout is the state of a chooser that makes the run of one job.
type scout struct {
	offers Offers
	// accepted has the decisions whose offers the run has taken.
	accepted []uint64
	calls    []Call
}

// accept returns the alternative to take at a decision. A run that returns to the decision does not take it again.
func (s *scout) accept(key uint64) int {
	if s.offers[key] == 0 || slices.Contains(s.accepted, key) {
		return 0
	}
	s.accepted = append(s.accepted, key)
	return s.offers[key]
}

// offer notes the next alternative of a fork for the next batch, or 0 if it has none.
func (e *Exhaustive) offer(f *fork) {
	if e.changes != nil && f.key != 0 {
		e.changes[f.key] = (f.value + 1) % f.n
	}
}

// Plan begins a batch. It returns up to n jobs, and the changes of the offers since the last batch. Each job must be
// passed to [Exhaustive.Merge] before the next call. The search is complete once Plan returns no job.
func (e *Exhaustive) Plan(n int) (jobs []Job, changes Offers) {
	if e.changes == nil {
		jobs = []Job{nil} // the first run has no deviation
	}
	for len(jobs) < n && e.coverage.Untried > 0 {
		var job Job
		for _, d := range e.nextPath() {
			job = append(job, [4]int{d.position, d.value, d.n, int(d.site)})
		}
		jobs = append(jobs, job)
	}
	changes, e.changes = e.changes, Offers{}
	return jobs, changes
}

// Scout returns the chooser of a job's run. It uses only the bounds of e.
func (e *Exhaustive) Scout(job Job, offers Offers) *Exhaustive {
	return &Exhaustive{bounds: e.bounds, budgets: e.budgets, run: job.run(), scout: &scout{offers: offers}}
}

// Calls returns the decisions that a chooser from [Exhaustive.Scout] has made, and nil for any other chooser.
func (e *Exhaustive) Calls() []Call {
	if e.scout == nil {
		return nil
	}
	return e.scout.calls
}

// Merge adds the run of a job to the search.
func (e *Exhaustive) Merge(job Job, calls []Call) {
	e.run = job.run()
	for i, c := range calls {
		e.run.state, e.run.countsApart, e.run.merged = c.State, c.Apart, &calls[i]
		e.Choose(c.Site, c.N)
	}
	e.count()
}
