package lock

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Cleaner is the shared machine that removes locks in the background, after requests have met them and their
// transactions have finished. All operations of a client share the Cleaner, so a lock that currently cannot be removed
// costs the same however often it is read. If a caller stops before the check of an expired async commit transaction's
// secondaries is complete, the Cleaner repeats the check, reports the outcome to the [Cache], and removes the locks.
// Each worker has these states:
//
//	idle ──locks left──▶ removing ──all removed, or given up──▶ idle
//	  │                     ▲
//	  └──check left───▶ checking ──nothing to remove, or given up──▶ idle
//
// The queue holds at most maxQueuedKeys keys. A task that runs longer than cleanupTimeout without [Progress] is
// dropped; the next request that meets the lock reports it again. The zero value is ready to use. A Cleaner is not safe
// for concurrent use.
type Cleaner struct {
	// order holds the start timestamps of the queued tasks, oldest first.
	order   []ports.Timestamp
	queued  map[ports.Timestamp]cleanupTask
	workers []cleanupWorker
	// queuedKeys is the total number of keys in the queued tasks.
	queuedKeys int
}

// cleanupTask describes the locks of one transaction that must be removed.
type cleanupTask struct {
	params removalParams
	keys   [][]byte `fp:"shared"`
	// expiredAt is non-zero while the transaction's outcome is unknown; see [ports.LeftLocks].
	expiredAt ports.Timestamp
}

// cleanupWorker runs one cleanupTask at a time.
type cleanupWorker struct {
	task     cleanupTask
	check    statusCheck
	removal  lockRemoval
	progress Progress
}

const (
	// maxCleanupWorkers limits the number of transactions that are cleaned up concurrently: 2,100 a second at a round
	// trip of 30 ms. No caller waits for them, and a lock that stays is resolved by the next call that meets it.
	maxCleanupWorkers = 64
	// maxQueuedKeys limits the number of keys that wait for a worker.
	maxQueuedKeys = 16 << 10
	// cleanupTimeout limits the removal of one transaction's locks. It is short so that a region that rejects writes does
	// not tie up the workers. A check of secondaries gets this time per region, and more at a slow store, because a
	// dropped check loses its progress, whereas a dropped removal does not. Its requests are sequential, so that it adds
	// little to the load of that store.
	cleanupTimeout = 5 * time.Second
	// extendedCleanupTimeout applies after cleanupTimeout if the store is making progress. Each attempt scans the region
	// from its start, so short attempts would resolve fewer and fewer locks.
	extendedCleanupTimeout = time.Minute
)

// Step processes one event.
func (c *Cleaner) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("lock.Cleaner", c.stateName(), ev.Kind)
	hop := int(env.Hop(ev))
	switch {
	case ev.Kind == ports.EventLearn:
		if f := ev.Fact; f != nil && f.Kind == ports.FactLocksLeft && f.Left != nil && len(f.Left.Keys) > 0 {
			c.add(env, f)
		}
	case hop >= 1 && hop <= len(c.workers):
		w := &c.workers[hop-1]
		env.Enter(uint8(hop))
		w.step(env, ev, out)
		env.Leave()
		if !w.busy() {
			w.task = cleanupTask{}
		}
	default:
		return
	}
	c.dispatch(env, ev.Now, out)
}

// Learns implements [sm.Table].
func (c *Cleaner) Learns(_ *sm.Env, _ ports.Instant, fact *ports.Fact) bool {
	return fact.Kind == ports.FactLocksLeft
}

// Answers implements [sm.Table].
func (c *Cleaner) Answers(*ports.Ask) bool { return false }

// Publish implements [sm.Table].
func (c *Cleaner) Publish(v *sm.Views) bool {
	if v.Cleaning == c.Len() {
		return false
	}
	v.Cleaning = c.Len()
	return true
}

// Len returns the number of transactions that are queued or being cleaned up.
func (c *Cleaner) Len() int {
	n := len(c.order)
	for i := range c.workers {
		if c.workers[i].busy() {
			n++
		}
	}
	return n
}

// add queues the locks that f reports, unless a worker is already handling them or the queue is full.
func (c *Cleaner) add(env *sm.Env, f *ports.Fact) {
	left := f.Left
	for i := range c.workers {
		if w := &c.workers[i]; w.busy() && (w.task.covers(f) || w.coversRegion(env, f)) {
			return
		}
	}
	if c.queuedKeys >= maxQueuedKeys {
		return
	}
	known, found := c.queued[f.StartTS]
	if found && left.ExpiredAt != 0 {
		return
	}
	if !found {
		c.order = append(c.order, f.StartTS)
	}
	if !found || known.expiredAt != 0 { // a known outcome replaces a queued status check
		c.queuedKeys -= len(known.keys)
		known = cleanupTask{
			params:    removalParams{startTS: f.StartTS, commitTS: f.CommitTS},
			expiredAt: left.ExpiredAt,
		}
		known.params.attributes = left.Attributes
	}
	before := len(known.keys)
	known.params.byRegion = known.params.byRegion || left.ByRegion
	known.params.txnFile = known.params.txnFile || left.IsTxnFile
	known.keys = union(known.keys, left.Keys, maxQueuedKeys-c.queuedKeys)
	c.queuedKeys += len(known.keys) - before
	if c.queued == nil {
		c.queued = map[ports.Timestamp]cleanupTask{}
	}
	c.queued[f.StartTS] = known
}

// covers reports whether the task already includes all the work that f reports.
func (l *cleanupTask) covers(f *ports.Fact) bool {
	switch {
	case l.params.startTS != f.StartTS:
		return false
	case f.Left.ExpiredAt != 0:
		return true
	case l.expiredAt != 0, f.Left.ByRegion && !l.params.byRegion:
		return false
	}
	for _, k := range f.Left.Keys {
		if _, found := slices.BinarySearchFunc(l.keys, k, bytes.Compare); !found {
			return false
		}
	}
	return true
}

// coversRegion reports whether the worker is removing the transaction's locks from a region that contains all keys of
// f. Concurrent requests for one region would only contend for the store's latches. If the region splits meanwhile, f's
// locks can stay until the next call meets them.
func (w *cleanupWorker) coversRegion(env *sm.Env, f *ports.Fact) bool {
	l, region := &w.task, w.removal.keyWalk.call.Region()
	if l.params.startTS != f.StartTS || !l.params.byRegion || l.expiredAt != 0 || region == nil {
		return false
	}
	return !slices.ContainsFunc(f.Left.Keys, func(k []byte) bool { return !region.Range.Contains(env.RegionKey(k)) })
}

// union merges at most room keys from more into the sorted keys. It may reuse the memory of keys.
func union(keys, more [][]byte, room int) [][]byte {
	if len(keys) == 0 {
		return slices.Clone(more[:min(len(more), room)])
	}
	for _, k := range more {
		if i, found := slices.BinarySearchFunc(keys, k, bytes.Compare); !found && room > 0 {
			keys = slices.Insert(keys, i, k)
			room--
		}
	}
	return keys
}

// dispatch assigns queued tasks to idle workers.
func (c *Cleaner) dispatch(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for len(c.order) > 0 {
		i := c.idleWorker()
		if i < 0 {
			if len(c.workers) >= min(maxCleanupWorkers, fanout.Limit(env.Knobs)) {
				return
			}
			i = len(c.workers)
			c.workers = append(c.workers, cleanupWorker{})
		}
		start := c.order[0]
		c.order = c.order[1:]
		w := &c.workers[i]
		w.task = c.queued[start]
		delete(c.queued, start)
		c.queuedKeys -= len(w.task.keys)
		env.Enter(uint8(i + 1))
		w.start(env, now, out)
		env.Leave()
	}
}

// idleWorker returns the index of an idle worker, or -1.
func (c *Cleaner) idleWorker() int {
	for i := range c.workers {
		if !c.workers[i].busy() {
			return i
		}
	}
	return -1
}

// start begins the task: with a status check if the outcome is unknown, otherwise with the removal.
func (w *cleanupWorker) start(env *sm.Env, now ports.Instant, out *sm.Effects) {
	l := &w.task
	l.params.deadline = now.Add(cleanupTimeout)
	if l.expiredAt == 0 {
		w.removal.Start(env, now, l.params, l.keys, out)
		return
	}
	w.check.Start(env, now, statusQuery{
		startTS: l.params.startTS, primary: l.keys[0], txnFile: l.params.txnFile, currentTS: l.expiredAt,
		attributes: l.params.attributes, deadline: ports.Never, timeout: cleanupTimeout,
		sequential: true,
	}, out)
	w.afterCheck(env, now, out)
}

// step passes an event to the check or the removal. They share an address, since only one runs at a time.
func (w *cleanupWorker) step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if w.task.expiredAt == 0 {
		w.stepRemoval(env, ev, out)
		return
	}
	w.check.Step(env, ev, out)
	w.afterCheck(env, ev.Now, out)
}

// stepRemoval passes an event to the removal. If the removal times out while the store is making progress, it is
// restarted with a longer deadline.
func (w *cleanupWorker) stepRemoval(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	l := &w.task
	if l.params.byRegion {
		w.progress.Observe(ev)
	}
	w.removal.Step(env, ev, out)
	if w.removal.Done() && w.progress.Extends(ev.Now, &w.removal.failure) {
		l.params.deadline = ev.Now.Add(extendedCleanupTimeout)
		w.removal.Start(env, ev.Now, l.params, w.removal.keyWalk.remaining, out)
	}
}

// afterCheck reports the outcome that a finished check found, and starts to remove the transaction's locks.
func (w *cleanupWorker) afterCheck(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !w.check.Done() {
		return
	}
	l, v := &w.task, &w.check.status
	l.expiredAt = 0
	if v.isFinal() {
		out.Learn(&ports.Fact{Kind: ports.FactTxn, StartTS: l.params.startTS, CommitTS: v.commitTS})
		l.params.commitTS, l.keys = v.commitTS, w.check.secondaries.locked
		w.start(env, now, out)
	}
}

func (w *cleanupWorker) busy() bool {
	return w.task.expiredAt != 0 || w.removal.state == removalRemoving
}

// Done implements [sm.Machine]: the cleaner never ends.
func (c *Cleaner) Done() bool { return false }

func (c *Cleaner) stateName() string {
	for i := range c.workers {
		if c.workers[i].busy() {
			return "removing"
		}
	}
	return "idle"
}

// CloneInto implements [sm.Cloneable].
func (c *Cleaner) CloneInto(dst *Cleaner) {
	*dst = Cleaner{order: slices.Clone(c.order), queuedKeys: c.queuedKeys, workers: make([]cleanupWorker, len(c.workers))}
	if c.queued != nil {
		dst.queued = make(map[ports.Timestamp]cleanupTask, len(c.queued))
	}
	for _, start := range c.order {
		l := c.queued[start]
		l.keys = slices.Clone(l.keys)
		dst.queued[start] = l
	}
	for i := range c.workers {
		dst.workers[i].task, dst.workers[i].progress = c.workers[i].task, c.workers[i].progress
		c.workers[i].check.CloneInto(&dst.workers[i].check)
		c.workers[i].removal.CloneInto(&dst.workers[i].removal)
	}
}

// Fingerprint implements [sm.Machine].
func (c *Cleaner) Fingerprint(h *sm.Hash) {
	h.Timestamps(c.order)
	h.Int(len(c.queued))
	for _, start := range c.order {
		l := c.queued[start]
		l.fingerprint(h)
	}
	h.Int(c.queuedKeys)
	h.Int(len(c.workers))
	for i := range c.workers {
		c.workers[i].task.fingerprint(h)
		c.workers[i].check.Fingerprint(h)
		c.workers[i].removal.Fingerprint(h)
		c.workers[i].progress.Fingerprint(h)
	}
}

func (l *cleanupTask) fingerprint(h *sm.Hash) {
	l.params.fingerprint(h)
	h.Keys(l.keys)
	h.TS(l.expiredAt)
}

// String implements [sm.Machine].
func (c *Cleaner) String() string {
	return fmt.Sprintf("lock.Cleaner %s: %d transactions, %d wait", c.stateName(), c.Len(), len(c.order))
}
