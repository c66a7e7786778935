package app

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// StartGlobalBarrier sets a global GC barrier at a current timestamp, and returns it. Unlike a barrier of
// [Admin.SetBarrier], it also holds back every keyspace with keyspace-level GC; see [OwnKeyspace]. A backup of all
// keyspaces needs such a barrier, and can read at its TS at once. Renew or move the barrier with
// [Admin.SetGlobalBarrier], and remove it with [Admin.DeleteGlobalBarrier].
//
// PD chooses the earliest timestamp that it can protect. Unless a global barrier exists already, that timestamp lies up
// to five seconds in the future (PD: tso-save-interval), and the call waits for it.
//
// Global barriers have their own names, and one with the same name is replaced. If the call fails with the outcome
// [Unknown], the barrier may exist, so repeat the call or delete the barrier. It fails with [ErrUnsupported] on PD 8.5,
// where SetBarrier applies to the whole cluster.
func (a *Admin) StartGlobalBarrier(ctx context.Context, name string, ttl time.Duration) (_ Barrier, err error) {
	const op = "set global barrier"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	if err := checkBarrier(op, name, ttl); err != nil {
		return Barrier{}, err
	}
	bounded := *a
	bounded.deadline = a.capDeadline(a.client.deadline(ctx))
	// The timestamp 0 asks for PD's floor. This first barrier must outlast the wait for it.
	reply, err := bounded.callPD(ctx, op, ports.AdminRequest{
		Kind: ports.AdminSetGlobalBarrier, Name: name, TTL: max(ttl, minFloorBarrierTTL),
	})
	if err != nil {
		return Barrier{}, err
	}
	now, err := bounded.awaitMinTimestamp(ctx, op, reply.Barrier.TS)
	if err != nil {
		return Barrier{}, withUnknownOutcome(err)
	}
	// The floor can also be the timestamp of a barrier from days ago, at which the caller would miss recent commits.
	b := Barrier{Name: name, TS: now, TTL: ttl}
	if err := bounded.setBarrier(ctx, op, ports.AdminSetGlobalBarrier, b); err != nil {
		return Barrier{}, withUnknownOutcome(err)
	}
	return b, nil
}

const (
	// minFloorBarrierTTL is the shortest TTL of a barrier at PD's floor.
	minFloorBarrierTTL = time.Minute
	// tsoStep is the interval at which PD advances the physical part of timestamps (PD: tso-update-physical-interval).
	tsoStep = 50 * time.Millisecond
)

// awaitMinTimestamp waits until the minimum timestamp of all keyspace groups has reached ts, and returns it.
func (a *Admin) awaitMinTimestamp(ctx context.Context, op string, ts ports.Timestamp) (ports.Timestamp, error) {
	for {
		now, err := a.minTimestamp(ctx, op)
		if err != nil || now >= ts {
			return now, err
		}
		// After a pause of at most a second, the next request notices the deadline or a jump of PD's clock.
		pause := min(ts.Time().Sub(now.Time())+tsoStep, time.Second)
		if err := a.client.driver.Await(ctx, pause); err != nil {
			return 0, driverError(ctx, op, NotApplied, err)
		}
	}
}

// SetGlobalBarrier creates or replaces a global GC barrier at the timestamp b.TS. Use it to renew a barrier of
// [Admin.StartGlobalBarrier] before it expires, or to move it to a later timestamp.
//
// PD accepts no timestamp below its floor, which is the timestamp of the oldest unexpired global barrier. Without such
// a barrier, the floor is above every timestamp that PD has issued. The call then fails with [ErrRejected], and its
// error names the floor. If that happens to a renewal, the barrier has expired, and GC may have passed its timestamp.
// The call fails with [ErrUnsupported] on PD 8.5.
func (a *Admin) SetGlobalBarrier(ctx context.Context, b Barrier) (err error) {
	const op = "set global barrier"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	return a.setBarrier(ctx, op, ports.AdminSetGlobalBarrier, b)
}

// DeleteGlobalBarrier removes a global GC barrier. It succeeds if no global barrier has this name, and fails with
// [ErrUnsupported] on PD 8.5.
func (a *Admin) DeleteGlobalBarrier(ctx context.Context, name string) (err error) {
	const op = "delete global barrier"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	return a.deleteBarrier(ctx, op, ports.AdminDeleteGlobalBarrier, name)
}
