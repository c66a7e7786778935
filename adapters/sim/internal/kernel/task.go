package kernel

import (
	"errors"
	"iter"
	"time"
)

// Task runs ordinary blocking code on a coroutine inside the simulation. When the code has to wait, the task parks and
// the simulation continues. Only one task runs at a time, in an order that the kernel determines, so runs are
// reproducible.
type Task struct {
	kernel *Kernel
	name   string
	index  int
	next   func() (struct{}, bool)
	stop   func()
	yield  func(struct{}) bool
	// wakePending is set if a resume event is scheduled, or if the task was unparked while running.
	wakePending, parked, abandoned, done bool
}

// errStopped is the panic value that unwinds a task when the simulation is closed.
var errStopped = errors.New("sim: the world was closed")

// Go schedules f to start as a task at the current time. The name appears in traces.
func (k *Kernel) Go(name string, f func(t *Task)) *Task {
	t := &Task{kernel: k, name: name, index: len(k.tasks), parked: true}
	k.tasks = append(k.tasks, t)
	t.next, t.stop = iter.Pull(func(yield func(struct{}) bool) {
		t.yield = yield
		defer func() {
			if r := recover(); r != nil && r != errStopped {
				panic(r)
			}
		}()
		f(t)
	})
	t.Unpark()
	return t
}

// resumeEvent is the event that resumes a task.
type resumeEvent struct{ task *Task }

// Happen implements [Event].
func (r resumeEvent) Happen() { r.task.kernel.resume(r.task) }

// resume runs a task until it parks or returns.
func (k *Kernel) resume(t *Task) {
	if t.done || t.abandoned {
		return
	}
	k.Note(NoteTask, uint64(t.index), 0, 0)
	t.wakePending, t.parked = false, false
	before := k.running
	k.running = t
	_, alive := t.next()
	k.running = before
	if !alive {
		t.finish()
	}
}

// finish marks the task as done and removes it from the kernel's task list.
func (t *Task) finish() {
	t.done = true
	tasks := t.kernel.tasks
	last := len(tasks) - 1
	tasks[t.index] = tasks[last]
	tasks[t.index].index = t.index
	tasks[last] = nil
	t.kernel.tasks = tasks[:last]
}

// Current returns the running task, or nil if no task is running.
func (k *Kernel) Current() *Task { return k.running }

// Park suspends the task until Unpark is called. Only the task itself may call Park. If the simulation is closed in the
// meantime, Park does not return: it unwinds the task with a panic that [Kernel.Go] recovers.
func (t *Task) Park() {
	if t.wakePending {
		t.wakePending = false
		return
	}
	t.parked = true
	if !t.yield(struct{}{}) {
		panic(errStopped)
	}
}

// Unpark schedules a parked task to resume at the current time. If the task is running, its next Park returns
// immediately. Repeated calls have the same effect as one.
func (t *Task) Unpark() {
	if t.wakePending || t.done {
		return
	}
	t.wakePending = true
	if t.parked {
		t.kernel.queue.add(t.kernel.now, resumeEvent{t})
	}
}

// Sleep parks the task for d of virtual time.
func (t *Task) Sleep(d time.Duration) {
	elapsed := false
	t.kernel.After(t.kernel.now.Add(d), func() {
		elapsed = true
		t.Unpark()
	})
	for !elapsed {
		t.Park()
	}
}

// Abandon prevents the task from resuming, as if its process had crashed. The task is unwound when the simulation is
// closed.
func (t *Task) Abandon() { t.abandoned = true }

// Done reports whether the task has returned.
func (t *Task) Done() bool { return t.done }

// Name returns the task's name.
func (t *Task) Name() string { return t.name }

// Close unwinds all tasks. No event may run afterwards.
func (k *Kernel) Close() {
	for len(k.tasks) > 0 {
		t := k.tasks[len(k.tasks)-1]
		before := k.running
		k.running = t
		t.stop()
		k.running = before
		t.finish()
	}
}
