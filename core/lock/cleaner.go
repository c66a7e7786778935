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

// Cleaner is the hosted machine that removes the locks of ended transactions which calls
// have met. All calls of a client share it, so that a lock that cannot be removed at the
// moment costs the same however often it is read. It also finds the outcome of an expired
// async commit if a caller has left before all its regions had answered, reports it to the
// [Cache], and removes the locks. Each worker goes through these states:
//
//	idle ──locks left──▶ removing ──all removed, or given up──▶ idle
//	  │                     ▲
//	  └──survey left──▶ checking ──nothing to remove, or given up──▶ idle
//
// What waits is bounded by maxLeft, and what takes longer than cleanBudget without [Progress]
// is given up: the next call that meets such a lock reports it again. The zero value is
// ready. Not safe for concurrent use.
type Cleaner struct {
	// order has the starts of the transactions in waiting, oldest first.
	order   []ports.Timestamp
	waiting map[ports.Timestamp]leftover
	workers []cleaning
	// keys counts those of waiting.
	keys int
}

// leftover is what is to be removed of one transaction.
type leftover struct {
	plan plan
	keys [][]byte `fp:"shared"`
	// expiredAt is not 0 while the outcome is unknown; see [ports.LeftLocks].
	expiredAt ports.Timestamp
}

// cleaning is a worker of a cleaner.
type cleaning struct {
	leftover leftover
	check    check
	clean    clean
	progress Progress
}

const (
	// maxCleaning bounds the transactions whose locks are removed at once.
	maxCleaning = 64
	// maxLeft bounds the keys that wait for a worker.
	maxLeft = 16 << 10
	// cleanBudget is the time in which the locks of one transaction are removed. It is
	// short, so that a region that refuses writes does not keep the workers from others. A
	// survey has it for each region: unlike a removal, it loses its progress when it is given up.
	cleanBudget = 5 * time.Second
	// largeCleanBudget follows cleanBudget in a region where the store makes progress. Each attempt scans the region
	// from its start, so that short ones would get ever less done.
	largeCleanBudget = time.Minute
)

// Step moves the cleaner by one event.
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
			w.leftover = leftover{}
		}
	default:
		return
	}
	c.launch(env, ev.Now, out)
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

// Len returns the number of transactions whose locks are removed or wait for it.
func (c *Cleaner) Len() int {
	n := len(c.order)
	for i := range c.workers {
		if c.workers[i].busy() {
			n++
		}
	}
	return n
}

// add notes what a call has met, unless it is known.
func (c *Cleaner) add(env *sm.Env, f *ports.Fact) {
	left := f.Left
	for i := range c.workers {
		if w := &c.workers[i]; w.busy() && (w.leftover.covers(f) || w.coversRegion(env, f)) {
			return
		}
	}
	if c.keys >= maxLeft {
		return
	}
	known, found := c.waiting[f.StartTS]
	if found && left.ExpiredAt != 0 {
		return
	}
	if !found {
		c.order = append(c.order, f.StartTS)
	}
	if !found || known.expiredAt != 0 { // a known outcome replaces the survey
		c.keys -= len(known.keys)
		known = leftover{
			plan: plan{startTS: f.StartTS, commitTS: f.CommitTS, attributes: left.Attributes}, expiredAt: left.ExpiredAt,
		}
	}
	before := len(known.keys)
	known.plan.byRegion = known.plan.byRegion || left.ByRegion
	known.plan.txnFile = known.plan.txnFile || left.IsTxnFile
	known.keys = union(known.keys, left.Keys, maxLeft-c.keys)
	c.keys += len(known.keys) - before
	if c.waiting == nil {
		c.waiting = map[ports.Timestamp]leftover{}
	}
	c.waiting[f.StartTS] = known
}

// covers reports whether everything that a fact names is removed already.
func (l *leftover) covers(f *ports.Fact) bool {
	switch {
	case l.plan.startTS != f.StartTS:
		return false
	case f.Left.ExpiredAt != 0:
		return true
	case l.expiredAt != 0, f.Left.ByRegion && !l.plan.byRegion:
		return false
	}
	for _, k := range f.Left.Keys {
		if _, found := slices.BinarySearchFunc(l.keys, k, bytes.Compare); !found {
			return false
		}
	}
	return true
}

// coversRegion reports whether the worker is removing the transaction's locks from the region that has all keys of a
// fact. Concurrent requests for one region would only contend for the store's latches.
func (w *cleaning) coversRegion(env *sm.Env, f *ports.Fact) bool {
	l, region := &w.leftover, w.clean.walk.call.Region()
	if l.plan.startTS != f.StartTS || !l.plan.byRegion || l.expiredAt != 0 || region == nil {
		return false
	}
	return !slices.ContainsFunc(f.Left.Keys, func(k []byte) bool { return !region.Range.Contains(env.RegionKey(k)) })
}

// union returns sorted keys with those of more among them, at most room of these. The
// memory of keys may be used.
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

// launch gives what waits to free workers.
func (c *Cleaner) launch(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for len(c.order) > 0 {
		i := c.free()
		if i < 0 {
			if len(c.workers) >= min(maxCleaning, fanout.Limit(env.Knobs)) {
				return
			}
			i = len(c.workers)
			c.workers = append(c.workers, cleaning{})
		}
		start := c.order[0]
		c.order = c.order[1:]
		w := &c.workers[i]
		w.leftover = c.waiting[start]
		delete(c.waiting, start)
		c.keys -= len(w.leftover.keys)
		env.Enter(uint8(i + 1))
		w.start(env, now, out)
		env.Leave()
	}
}

// free returns a worker that has nothing to do, -1 if there is none.
func (c *Cleaner) free() int {
	for i := range c.workers {
		if !c.workers[i].busy() {
			return i
		}
	}
	return -1
}

// start begins with the survey if the outcome is unknown, and else with the removal.
func (w *cleaning) start(env *sm.Env, now ports.Instant, out *sm.Effects) {
	l := &w.leftover
	l.plan.deadline = now.Add(cleanBudget)
	if l.expiredAt == 0 {
		w.clean.Start(env, now, l.plan, l.keys, out)
		return
	}
	w.check.Start(env, now, question{
		startTS: l.plan.startTS, primary: l.keys[0], txnFile: l.plan.txnFile, currentTS: l.expiredAt,
		attributes: l.plan.attributes, deadline: l.plan.deadline,
	}, out)
	w.afterCheck(env, now, out)
}

// step passes an event to the check or the removal. They share an address, since only one runs at a time.
func (w *cleaning) step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if w.leftover.expiredAt == 0 {
		w.stepClean(env, ev, out)
		return
	}
	w.check.question.deadline = ev.Now.Add(cleanBudget) // of the next region's request
	w.check.Step(env, ev, out)
	w.afterCheck(env, ev.Now, out)
}

// stepClean passes an event to the removal, which goes on after its deadline if the store makes progress.
func (w *cleaning) stepClean(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	l := &w.leftover
	if l.plan.byRegion {
		w.progress.Observe(ev)
	}
	w.clean.Step(env, ev, out)
	if w.clean.Done() && w.progress.Extends(ev.Now, &w.clean.failure) {
		l.plan.deadline = ev.Now.Add(largeCleanBudget)
		w.clean.Start(env, ev.Now, l.plan, w.clean.walk.rest, out)
	}
}

// afterCheck reports the outcome that the check has found, and removes the locks that the survey has listed.
func (w *cleaning) afterCheck(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !w.check.Done() {
		return
	}
	l, v := &w.leftover, &w.check.verdict
	l.expiredAt = 0
	if v.ended() {
		out.Learn(&ports.Fact{Kind: ports.FactTxn, StartTS: l.plan.startTS, CommitTS: v.commitTS})
		l.plan.commitTS, l.keys = v.commitTS, w.check.secondaries.locked
		w.start(env, now, out)
	}
}

func (w *cleaning) busy() bool { return w.leftover.expiredAt != 0 || w.clean.state == cleanRemoving }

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
	*dst = Cleaner{order: slices.Clone(c.order), keys: c.keys, workers: make([]cleaning, len(c.workers))}
	if c.waiting != nil {
		dst.waiting = make(map[ports.Timestamp]leftover, len(c.waiting))
	}
	for _, start := range c.order {
		l := c.waiting[start]
		l.keys = slices.Clone(l.keys)
		dst.waiting[start] = l
	}
	for i := range c.workers {
		dst.workers[i].leftover, dst.workers[i].progress = c.workers[i].leftover, c.workers[i].progress
		c.workers[i].check.CloneInto(&dst.workers[i].check)
		c.workers[i].clean.CloneInto(&dst.workers[i].clean)
	}
}

// Fingerprint implements [sm.Machine].
func (c *Cleaner) Fingerprint(h *sm.Hash) {
	h.Timestamps(c.order)
	h.Int(len(c.waiting))
	for _, start := range c.order {
		l := c.waiting[start]
		l.fingerprint(h)
	}
	h.Int(c.keys)
	h.Int(len(c.workers))
	for i := range c.workers {
		c.workers[i].leftover.fingerprint(h)
		c.workers[i].check.Fingerprint(h)
		c.workers[i].clean.Fingerprint(h)
		c.workers[i].progress.Fingerprint(h)
	}
}

func (l *leftover) fingerprint(h *sm.Hash) {
	l.plan.fingerprint(h)
	h.Keys(l.keys)
	h.TS(l.expiredAt)
}

// String implements [sm.Machine].
func (c *Cleaner) String() string {
	return fmt.Sprintf("lock.Cleaner %s: %d transactions, %d wait", c.stateName(), c.Len(), len(c.order))
}
