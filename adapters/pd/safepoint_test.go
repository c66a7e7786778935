package pd_test

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// GetGCState returns the txn safe point, or the error that the test has set.
func (p *fakePD) GetGCState(context.Context, *pdpb.GetGCStateRequest) (*pdpb.GetGCStateResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.gcStates {
		return nil, status.Error(codes.Unimplemented, "unknown method GetGCState")
	}
	if err := p.admit(); err != nil {
		return nil, err
	}
	p.stateReads++
	h := p.header()
	h.Error = p.gcError
	state := &pdpb.GCState{TxnSafePoint: p.safePoint}
	if p.upgraded {
		state = &pdpb.GCState{GcSafePoint: p.safePoint}
	}
	return &pdpb.GetGCStateResponse{Header: h, GcState: state}, nil
}

// GetGCSafePoint returns the GC safe point. It is 1 if the PD has GC states, so that tests notice when it is used.
func (p *fakePD) GetGCSafePoint(
	context.Context, *pdpb.GetGCSafePointRequest,
) (*pdpb.GetGCSafePointResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.admit(); err != nil {
		return nil, err
	}
	r := &pdpb.GetGCSafePointResponse{Header: p.header(), SafePoint: 1}
	if !p.gcStates {
		r.SafePoint = p.safePoint
	}
	return r, nil
}

// SetGCBarrier compares the barrier with the txn safe point only, as PD does.
func (p *fakePD) SetGCBarrier(_ context.Context, req *pdpb.SetGCBarrierRequest) (*pdpb.SetGCBarrierResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := &pdpb.SetGCBarrierResponse{Header: p.header()}
	if !p.upgraded && req.GetBarrierTs() < p.safePoint {
		r.Header.Error = &pdpb.Error{Type: pdpb.ErrorType_UNKNOWN, Message: "[PD:gc:ErrGCBarrierTSBehindTxnSafePoint]"}
		return r, nil
	}
	p.barriers = append(p.barriers, req.GetBarrierTs())
	return r, nil
}

// After an upgrade to a PD with GC states, a GC barrier below the old GC safe point is rejected.
func TestBarrierBelowOldGCSafePointIsRejected(t *testing.T) {
	r := newFixture(t)
	set := func(ts ports.Timestamp) ports.AdminRefusal {
		return r.administer(ports.AdminRequest{
			Kind: ports.AdminSetBarrier, Keyspace: ports.NullKeyspace, Name: "b", TS: ts, TTL: time.Hour,
		}).Refusal
	}
	r.pd.do(func() { r.pd.upgraded, r.pd.safePoint = true, 100 })
	require.Equal(t, ports.AdminAccepted, set(100))
	require.Equal(t, ports.AdminRefusedBehindTxn, set(99))

	r.pd.do(func() { r.pd.upgraded, r.pd.safePoint, r.pd.stateReads = false, 200, 0 })
	require.Equal(t, ports.AdminRefusedBehindTxn, set(199))
	require.Equal(t, ports.AdminAccepted, set(200))
	r.pd.do(func() {
		require.Equal(t, []uint64{100, 200}, r.pd.barriers)
		require.Equal(t, 1, r.pd.stateReads, "PD's own comparison suffices once it has a txn safe point")
	})
}

func TestSafePointContract(t *testing.T) {
	for name, c := range map[string]struct{ states, upgraded bool }{
		"GC states": {true, false}, "a PD before 9.0": {false, false}, "a PD that was upgraded": {true, true},
	} {
		states := c.states
		t.Run(name, func(t *testing.T) {
			porttest.SafePoints(t, func(t *testing.T) *porttest.SafePointRig {
				r := newFixture(t)
				r.pd.do(func() { r.pd.gcStates, r.pd.upgraded = states, c.upgraded })
				return &porttest.SafePointRig{
					Host: r.host(), Source: r.client, Collected: !states,
					Advance: func(to ports.Timestamp) { r.pd.do(func() { r.pd.safePoint = uint64(to) }) },
					Silence: r.pd.silence, Continue: r.pd.resume, Close: r.close,
				}
			})
		})
	}
}
