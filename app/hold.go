package app

import (
	"context"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Hold keeps the garbage collector away from a snapshot. Safe for concurrent use.
type Hold struct {
	client *Client
	id     uint64
	ts     ports.Timestamp
	// lost is nil if the hold was not returned to the program.
	lost chan struct{}
	// nap is that of the call that waits for a verdict, until it is decided.
	nap     *drive.Nap
	verdict gc.Verdict
	decided bool
	// leaving: the hold ends, or has ended.
	leaving bool
	// late begins the hold when its transaction is old.
	late drive.Kept
}

// Hold keeps the garbage collector from passing the snapshot until [Hold.Release], or until the client is closed, so
// that it can be read for as long as that takes. Everything that was written since stays on the disks of the whole
// cluster meanwhile. It fails with [ErrTooOld] if the collector has passed the snapshot already, and with
// [ErrUnsupported] on a PD 8.5 whose etcd the client may not read.
//
// All holds of a client share one barrier; see [Admin.GCState]. When the program dies, it expires within five minutes.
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
	if err := c.reached(ctx, op, s.ts, deadline); err != nil {
		return nil, err
	}
	h := &Hold{client: c, ts: s.ts, lost: make(chan struct{})}
	if err := h.begin(ctx, op, deadline); err != nil {
		return nil, err
	}
	return h, nil
}

// Release lets the garbage collector pass the snapshot. It returns when nothing of this hold is in its way any more. On
// an error the client goes on to see to that, and the barrier expires within five minutes at the latest. Only the first
// call does something.
func (h *Hold) Release(ctx context.Context) (err error) {
	const op = "release"
	defer h.client.observe(&ctx, &err, op, 0, nil).end(&err)
	if ctx == nil {
		return misuse(op, "context", "nil")
	}
	c := h.client
	nap := c.holds.leave(h)
	if nap == nil {
		return nil
	}
	deadline := c.deadline(ctx)
	c.holds.kept.Learn(&gc.Leave{ID: h.id, TS: h.ts, Awaited: true})
	c.driver.Nap(ctx, nap, deadline)
	if v, decided := c.holds.verdictOf(h); !decided {
		return unheld(ctx, op, &v)
	}
	return nil
}

// Lost returns a channel that is closed when the snapshot is not protected any more, although the hold was not
// released: PD did not answer for minutes, or the client was closed. Reads go on, and fail with [ErrTooOld] once the
// garbage collector has passed the snapshot.
func (h *Hold) Lost() <-chan struct{} { return h.lost }

// HoldGC keeps the garbage collector from passing a transaction until that ends, as [Snapshot.Hold] does for a
// snapshot. Without it a collection rolls the transaction back when it is older than what is kept. Beginning such a
// transaction can cost a request to PD.
func HoldGC() TxnOption { return holdGC{} }

type holdGC struct{}

func (holdGC) applyTxn(t *Txn) { t.holds = true }

// begin returns when the garbage collector cannot pass the timestamp any more.
func (h *Hold) begin(ctx context.Context, op string, deadline ports.Instant) error {
	c := h.client
	if err := c.startBarrier(); err != nil {
		return broken(ctx, op, NotApplied, err)
	}
	nap := c.holds.enter(h)
	if nap == nil {
		return refused(op, ErrClosed, "", "")
	}
	c.holds.kept.Learn(&gc.Need{ID: h.id, TS: h.ts})
	c.driver.Nap(ctx, nap, deadline)
	v, decided := c.holds.verdictOf(h)
	if decided && v.State == gc.HolderHeld {
		return nil
	}
	if !decided {
		h.leave()
	}
	return unheld(ctx, op, &v)
}

// beginLate begins a hold without waiting for its protection.
func (h *Hold) beginLate() {
	if c := h.client; c.startBarrier() == nil && c.holds.enter(h) != nil {
		h.need()
	}
}

// need tells the machine of a registered hold, which can be left meanwhile.
func (h *Hold) need() {
	all := &h.client.holds
	all.kept.Learn(&gc.Need{ID: h.id, TS: h.ts})
	if all.left(h) { // perhaps before the machine knew of it
		all.kept.Learn(&gc.Leave{ID: h.id, TS: h.ts})
	}
}

// unheld is the error of a call whose holder got a verdict, or none in time.
func unheld(ctx context.Context, op string, v *gc.Verdict) error {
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

// leave ends a hold without waiting for the barrier to move. It does nothing if h is nil.
func (h *Hold) leave() {
	if h != nil {
		h.late.End()
		h.letGo()
	}
}

// letGo is leave for the machine that ends with the hold.
func (h *Hold) letGo() {
	if all := &h.client.holds; all.leave(h) != nil {
		all.forget(h)
		all.kept.Learn(&gc.Leave{ID: h.id, TS: h.ts})
	}
}
