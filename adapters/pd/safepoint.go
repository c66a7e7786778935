package pd

import (
	"context"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"

	"github.com/tikvx/tikvx/ports"
)

// SafePoint implements [ports.SafePointSource]. It returns the txn safe point of PD's GC states, or the GC safe point
// if PD has no GC states (before version 9.0).
func (c *Client) SafePoint(deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	c.calls.add(&unaryCall{deadline: deadline, tok: tok, sink: sink, invoke: c.calls.safePoint})
}

func (q *unaryCalls) safePoint(ctx context.Context, conn *grpc.ClientConn, ev *ports.Event) error {
	pd := pdpb.NewPDClient(conn)
	if !q.noGCStates.appliesTo(conn) {
		for _, keyspaceScope := range *q.scopes.Load() {
			r, err := pd.GetGCState(ctx, &pdpb.GetGCStateRequest{
				Header: q.header, KeyspaceScope: keyspaceScope, ExcludeGcBarriers: true,
			})
			if q.noGCStates.record(conn, err) {
				break
			}
			// Use the maximum, because only the GC safe point is set after an upgrade from a PD without GC states.
			point := max(r.GetGcState().GetTxnSafePoint(), r.GetGcState().GetGcSafePoint())
			ev.TS = max(ev.TS, ports.Timestamp(point))
			if err = responseError(err, r); err != nil {
				return err
			}
		}
		if !q.noGCStates.appliesTo(conn) {
			return nil
		}
	}
	r, err := pd.GetGCSafePoint(ctx, &pdpb.GetGCSafePointRequest{Header: q.header})
	ev.TS, ev.Collected = ports.Timestamp(r.GetSafePoint()), true
	return responseError(err, r)
}

// setBarrier sets a GC barrier, but rejects a barrier below the cluster's GC safe point. PD only compares barriers with
// the txn safe point (pkg/gc/gc_state_manager.go: setGCBarrierImpl). Between an upgrade and the next GC round, the txn
// safe point is lower than the GC safe point. The GC safe point does not move during that time, so reading it first is
// not a race.
func (a *adminCall) setBarrier(ctx context.Context, reply *ports.AdminReply) error {
	if ordered := &a.client.calls.orderedSafePoints; !ordered.Load() {
		r, err := a.pd.GetGCState(ctx, &pdpb.GetGCStateRequest{
			Header: a.header, KeyspaceScope: scopeOf(ports.NullKeyspace), ExcludeGcBarriers: true,
		})
		if err = responseError(err, r); err != nil {
			return err
		}
		switch state := convertGCState(r.GetGcState()); {
		case state.GCSafePoint <= state.TxnSafePoint:
			ordered.Store(true)
		case a.req.TS < state.GCSafePoint:
			reply.Refusal = ports.AdminRefusedBehindTxn
			return nil
		}
	}
	return a.sendGCRequest(ctx, reply)
}
