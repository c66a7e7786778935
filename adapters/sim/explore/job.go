package explore

import (
	"slices"

	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
)

// job is a machine that releases locks in the background while the program makes its next calls: a Release, or an
// Acquire that has failed. Jobs are numbered from 1, which is also their ID in the session; 0 is the current call.
type job struct {
	// machine is nil when it is done, and cleanup then says what it has left behind.
	machine sm.Machine
	cleanup pessimistic.Cleanup
	// late: its deadline has passed.
	late bool
}

func (j *job) fingerprint(h *sm.Hash) {
	if h.Bool(j.machine != nil); j.machine != nil {
		j.machine.Fingerprint(h)
	}
	h.Bool(j.cleanup.Locked)
	h.Bool(j.cleanup.Orphans)
	h.Bool(j.late)
}

// machineOf returns the machine of a job, or that of the current call.
func (c *client) machineOf(job int) sm.Machine {
	if job == 0 {
		return c.machine
	}
	return c.jobs[job-1].machine
}

// detach turns the machine of the current call into a job, with all that it has in flight, and returns its number.
func (t *turn) detach() int {
	c := t.c
	c.jobs, c.machine = append(c.jobs, job{machine: c.machine, late: c.late}), nil
	for i := range c.items {
		if it := &c.items[i]; it.job == 0 && it.kind != lateItem {
			it.job = len(c.jobs)
		}
	}
	for i := range t.queue {
		if t.queue[i].job == 0 {
			t.queue[i].job = len(c.jobs)
		}
	}
	return len(c.jobs)
}

// retire removes a machine that is done. Its requests may still reach their stores.
func (t *turn) retire(number int) {
	c := t.c
	if number == 0 {
		c.machine = nil
	} else {
		c.jobs[number-1] = job{cleanup: cleanupOf(c.machineOf(number))}
	}
	c.abandon(func(it *item) bool { return it.job != number })
	t.queue = slices.DeleteFunc(t.queue, func(p posted) bool { return p.job == number })
}

func cleanupOf(m sm.Machine) pessimistic.Cleanup {
	if m, ok := m.(*txn.Acquire); ok {
		return pessimistic.AcquireResult(m).Cleanup
	}
	return pessimistic.Cleanup{Locked: true, Orphans: m.(*txn.Release).Trouble() != nil}
}

// endWait ends the wait of a call for a job if the job is done, or if the call's context or deadline has ended.
func (c *client) endWait() pessimistic.Result {
	j := &c.jobs[c.awaited-1]
	if j.machine == nil || c.left || c.late {
		c.awaited = 0
	}
	return pessimistic.Result{Failed: j.machine != nil, Cleanup: j.cleanup}
}

// wake lets a call go on whose wait for a job is over.
func (t *turn) wake() {
	if t.c.awaited == 0 {
		return
	}
	if r := t.c.endWait(); t.c.awaited == 0 {
		t.own()
		t.drive(t.session().Next(&r))
		t.resume()
	}
}
