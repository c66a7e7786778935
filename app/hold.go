package app

import (
	"context"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Hold is a GC barrier that keeps a snapshot readable: garbage collection cannot pass the snapshot's timestamp. Safe
// for concurrent use.
type Hold struct {
	client *Client
	id     uint64
	ts     ports.Timestamp
	// lost is the channel that Lost returns. It is nil for a transaction's hold, which the application never sees.
	lost chan struct{}
	// waiter wakes the call that waits for the barrier machine's verdict. verdict is valid once hasVerdict is set.
	waiter     *drive.Nap
	verdict    gc.Verdict
	hasVerdict bool
	// released is set as soon as the release of the hold begins.
	released bool
	// delayed is the lateHold machine of a pipelined transaction, which acquires the hold after gcHoldAge.
	delayed drive.Kept
}

// Hold sets a GC barrier at the snapshot's timestamp, so that the snapshot stays readable until [Hold.Release] is
// called or the client is closed. Meanwhile, all versions written since that timestamp stay on the disks of the whole
// cluster. Hold fails with [ErrTooOld] if garbage collection has already passed the snapshot, and with [ErrUnsupported]
// on a PD 8.5 whose etcd the client is not allowed to read.
//
// All holds of a client share one barrier; see [Admin.GCState]. If the process crashes, the barrier expires within five
// minutes.
func (s *Snapshot) Hold(ctx context.Context) (_ *Hold, err error) {
	const op = "hold"
	defer s.client.observe(&ctx, &err, op, 0, s.options.cost).end(&err)
	c := s.client
	if err := c.ready(ctx, op, txnKeys); err != nil {
		return nil, err
	}
	if !s.ts.Readable() || s.ts == ports.MaxTimestamp {
		return nil, misuse(op, "timestamp", "no snapshot has it")
	}
	deadline := c.deadline(ctx)
	if err := c.checkNotFuture(ctx, op, s.ts, deadline); err != nil {
		return nil, err
	}
	h := &Hold{client: c, ts: s.ts, lost: make(chan struct{})}
	if err := h.acquire(ctx, op, deadline); err != nil {
		return nil, err
	}
	return h, nil
}

// Release allows garbage collection to pass the snapshot. It returns once this hold no longer blocks garbage
// collection. After an error the client keeps trying in the background, and the barrier expires within five minutes at
// the latest. Further calls do nothing.
func (h *Hold) Release(ctx context.Context) (err error) {
	const op = "release"
	defer h.client.observe(&ctx, &err, op, 0, nil).end(&err)
	if ctx == nil {
		return misuse(op, "context", "nil")
	}
	c := h.client
	waiter := c.holds.beginRelease(h)
	if waiter == nil {
		return nil
	}
	deadline := c.deadline(ctx)
	c.holds.machine.Learn(&gc.Leave{ID: h.id, TS: h.ts, Awaited: true})
	c.driver.Nap(ctx, waiter, deadline)
	if v, decided := c.holds.verdictOf(h); !decided {
		return holdError(ctx, op, &v)
	}
	return nil
}

// Lost returns a channel that is closed if the snapshot loses its protection before Release: PD was unresponsive for
// minutes, or the client was closed. Reads continue to work, and fail with [ErrTooOld] once garbage collection has
// passed the snapshot.
func (h *Hold) Lost() <-chan struct{} { return h.lost }

// HoldGC keeps a GC barrier at a transaction's start timestamp until the transaction finishes, as [Snapshot.Hold] does
// for a snapshot. Without it, garbage collection rolls back a transaction that is older than the GC life time.
// Beginning such a transaction can cost a request to PD.
func HoldGC() TxnOption { return holdGC{} }

type holdGC struct{}

func (holdGC) applyTxn(t *Txn) { t.holdsGC = true }

// acquire registers the hold, and waits until the GC barrier protects its timestamp.
func (h *Hold) acquire(ctx context.Context, op string, deadline ports.Instant) error {
	c := h.client
	if err := c.startBarrier(); err != nil {
		return broken(ctx, op, NotApplied, err)
	}
	waiter := c.holds.register(h)
	if waiter == nil {
		return refused(op, ErrClosed, "", "")
	}
	c.holds.machine.Learn(&gc.Need{ID: h.id, TS: h.ts})
	c.driver.Nap(ctx, waiter, deadline)
	v, decided := c.holds.verdictOf(h)
	if decided && v.State == gc.HolderHeld {
		return nil
	}
	if !decided {
		h.releaseAsync()
	}
	return holdError(ctx, op, &v)
}

// acquireAsync registers the hold without waiting for the GC barrier.
func (h *Hold) acquireAsync() {
	if c := h.client; c.startBarrier() == nil && c.holds.register(h) != nil {
		h.notifyBarrier()
	}
}

// notifyBarrier notifies the barrier machine of a registered hold. The hold may be released concurrently.
func (h *Hold) notifyBarrier() {
	set := &h.client.holds
	set.machine.Learn(&gc.Need{ID: h.id, TS: h.ts})
	if set.isReleased(h) { // the release may have reached the machine first
		set.machine.Learn(&gc.Leave{ID: h.id, TS: h.ts})
	}
}

// holdError returns the error of a call that acquires or releases a hold, if its verdict is negative or did not arrive
// in time.
func holdError(ctx context.Context, op string, v *gc.Verdict) error {
	f := sm.Failure{Code: sm.FailRejected, Cause: v.Cause, Wait: sm.Wait{PD: sm.WaitAdmin}}
	switch {
	case v.State == gc.HolderTooOld:
		f = sm.Failure{Code: sm.FailTooOld}
	case v.State == gc.HolderRefused && v.Cause.Kind == ports.CauseClosed:
		return refused(op, ErrClosed, "", "")
	case v.State == gc.HolderRefused:
	case ctx.Err() != nil:
		f.Code = sm.FailCancelled
	default:
		f.Code = sm.FailDeadline
	}
	e := failed(ctx, op, NotApplied, nil, &f)
	if e.Code == ErrUnsupported {
		e.Text = noGCStates
	}
	return e
}

// releaseAsync releases the hold without waiting for the GC barrier to advance. It does nothing if h is nil.
func (h *Hold) releaseAsync() {
	if h != nil {
		h.delayed.End()
		h.unregister()
	}
}

// unregister removes the hold from the barrier machine. Unlike releaseAsync, it does not cancel the lateHold machine,
// which can therefore call it.
func (h *Hold) unregister() {
	if set := &h.client.holds; set.beginRelease(h) != nil {
		set.remove(h)
		set.machine.Learn(&gc.Leave{ID: h.id, TS: h.ts})
	}
}
