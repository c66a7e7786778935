package app

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// holdAge is the age at which a pessimistic or pipelined transaction sets a GC barrier.
const holdAge = time.Minute

// heartbeat is what a transaction shares with the machine that keeps its primary alive. A garbage collection resolves
// the locks of all transactions below its safe point, also of live ones. So a transaction that lasts sets a GC barrier
// at its start_ts, until it has no locks any more or is too old to be committed.
type heartbeat struct {
	locks *txnLocks
	kept  drive.Kept
	// hold is the barrier, and due when it is set.
	hold *Hold
	due  ports.Instant
	// stopped: the machine is told to end. stepping: it is in a step, in which it may lock the primary again.
	stopped, stepping atomic.Bool
}

// heartbeater is the machine of a heartbeat.
type heartbeater struct {
	txn.KeepAlive
	shared *heartbeat
}

// Step implements [sm.Machine].
func (m *heartbeater) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	// The cancel arrives some time after the stop. A commit that has begun by then must either know that the primary
	// may be locked again, or be sure that it will not.
	h := m.shared
	h.stepping.Store(true)
	defer h.stepping.Store(false)
	if h.stopped.Load() && !m.Relocking() && ev.Kind != ports.EventStart && ev.Kind != ports.EventCancel {
		return
	}
	m.KeepAlive.Step(env, ev, out)
	if m.Relocking() {
		h.locks.unverified.Store(true)
		h.locks.late.Store(true) // the commit does not wait for the response
	}
	if h.stopped.Load() || ev.Kind == ports.EventCancel {
		return
	}
	if f := m.Lost(); f != nil {
		failure := *f // the machine is used again
		h.locks.lost.Store(&failure)
	}
	switch {
	case m.Done():
		h.hold.releaseAsync()
	case ev.Now >= h.due:
		h.due = ports.Never
		h.hold.acquireAsync()
	}
}

// stop ends the machine.
func (h *heartbeat) stop() {
	if h.stopped.Store(true); h.stepping.Load() {
		h.locks.late.Store(true)
	}
	h.kept.End()
}

// startHeartbeat keeps a primary alive that was locked after an instant, and registers the transaction with its client.
func (t *Txn) startHeartbeat(ctx context.Context, primary []byte, forUpdateTS ports.Timestamp, locked ports.Instant) {
	c, l := t.snapshot.client, t.locks
	h := &heartbeat{locks: l, hold: t.hold, due: ports.Never}
	if !t.holds {
		h.hold, h.due = l.lateHold(c, t.start), t.began.Add(holdAge)
	}
	o := poolsOf(c).heartbeats.Op()
	o.Machine.shared = h
	o.Machine.Init(txn.KeepAliveParams{
		StartTS: t.start, Began: t.began, Locked: locked, Primary: primary, ForUpdateTS: forUpdateTS,
		Attributes: t.snapshot.options.attributes,
	})
	if o.Run(context.WithoutCancel(ctx)) == nil {
		h.kept = o.Keep()
	} else {
		o.Release() // the client is being closed: the locks expire
	}
	c.watch(t)
	l.mu.Lock()
	l.heartbeat = h
	c.holders.add(t)
	ended := l.ended
	l.mu.Unlock()
	if ended {
		t.stopHeartbeat()
		l.leaveHold()
	}
}

// stopHeartbeat undoes startHeartbeat, but for the GC barrier, which a commit needs until it is decided.
func (t *Txn) stopHeartbeat() {
	l := t.locks
	l.mu.Lock()
	h := l.heartbeat
	l.heartbeat = nil
	t.snapshot.client.holders.take(t)
	l.mu.Unlock()
	if h != nil {
		h.stop()
	}
}

// lateHold returns the GC barrier of the locks, which need not be set yet.
func (l *txnLocks) lateHold(c *Client, start ports.Timestamp) *Hold {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.hold == nil {
		l.hold = &Hold{client: c, ts: start}
	}
	return l.hold
}

// leaveHold deletes the GC barrier of the locks.
func (l *txnLocks) leaveHold() {
	l.mu.Lock()
	hold := l.hold
	l.hold = nil
	l.mu.Unlock()
	hold.releaseAsync()
}
