package explore

import (
	"slices"

	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
)

// job is a state machine that releases locks in the background while the program continues: a Release, or a failed
// Acquire. Jobs are numbered from 1, and the number is also the job's ID in the session. Number 0 is the current call.
type job struct {
	// machine is nil once the job has finished. cleanup then describes its leftover locks.
	machine sm.Machine
	cleanup pessimistic.Cleanup
	// late is set once the job's deadline has passed.
	late bool
}

func (j *job) fingerprint(h *sm.Hash) {
	if h.Bool(j.machine != nil); j.machine != nil {
		j.machine.Fingerprint(h)
	}
	h.Bool(j.cleanup.Locked)
	h.Bool(j.cleanup.Orphans)
	h.Bool(j.cleanup.LateRelease)
	h.Bool(j.late)
}

// machineOf returns the state machine of a job, or of the current call if job is 0.
func (c *client) machineOf(job int) sm.Machine {
	if job == 0 {
		return c.machine
	}
	return c.jobs[job-1].machine
}

// detach turns the current call's state machine and its in-flight items into a job, and returns the job's number.
func (t *transition) detach() int {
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

// retire removes a finished state machine. Its requests may still reach their stores.
func (t *transition) retire(number int) {
	c := t.c
	if number == 0 {
		c.machine = nil
	} else {
		c.jobs[number-1] = job{cleanup: cleanupOf(c.machineOf(number))}
	}
	c.abandon(func(it *item) bool { return it.job != number })
	t.queue = slices.DeleteFunc(t.queue, func(p queuedEvent) bool { return p.job == number })
}

func cleanupOf(m sm.Machine) pessimistic.Cleanup {
	if m, ok := m.(*txn.Acquire); ok {
		return pessimistic.AcquireResult(m).Cleanup
	}
	return pessimistic.ReleaseResult(m.(*txn.Release))
}

// endWait ends a call's wait for a job if the job has finished, the call is cancelled, or its deadline has passed.
func (c *client) endWait() pessimistic.Result {
	j := &c.jobs[c.awaited-1]
	if j.machine == nil || c.canceled || c.late {
		c.awaited = 0
	}
	return pessimistic.Result{Failed: j.machine != nil, Cleanup: j.cleanup}
}

// wake resumes a call whose wait for a job has ended.
func (t *transition) wake() {
	if t.c.awaited == 0 {
		return
	}
	if r := t.c.endWait(); t.c.awaited == 0 {
		t.ownMachines()
		t.drive(t.session().Next(&r))
		t.resume()
	}
}
