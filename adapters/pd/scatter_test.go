package pd_test

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// operators holds the fake PD's operators, by region ID.
var operators = map[uint64]*pdpb.GetOperatorResponse{
	1: {Desc: []byte("scatter-region"), Status: pdpb.OperatorStatus_RUNNING},
	2: {Desc: []byte("scatter-region"), Status: pdpb.OperatorStatus_SUCCESS},
	3: {Desc: []byte("scatter-region"), Status: pdpb.OperatorStatus_CANCEL},
	4: {Desc: []byte("balance-region"), Status: pdpb.OperatorStatus_RUNNING},
}

// needsNoMove is a region that is scattered without an operator.
const needsNoMove = 6

// overRateLimit is a region whose operator cannot be queried, because PD's rate limit rejects the request.
const overRateLimit = 7

// schedulingHeader returns the response header of ScatterRegion and GetOperator. A follower does not forward them.
func (p *fakePD) schedulingHeader() *pdpb.ResponseHeader {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.header()
	if p.allMembers != nil && p.leader != p.address {
		h.Error = &pdpb.Error{Type: pdpb.ErrorType_NOT_BOOTSTRAPPED, Message: "cluster is not bootstrapped"}
	}
	return h
}

// ScatterRegion responds like PD before 8.5.5: with the finished percentage, and without the failed regions.
func (p *fakePD) ScatterRegion(_ context.Context, req *pdpb.ScatterRegionRequest) (*pdpb.ScatterRegionResponse, error) {
	if h := p.schedulingHeader(); h.Error != nil {
		return &pdpb.ScatterRegionResponse{Header: h}, nil
	}
	failed := 0
	for _, id := range req.GetRegionsId() {
		if id > 2 && id != needsNoMove {
			failed++
		}
	}
	return &pdpb.ScatterRegionResponse{
		Header: p.header(), FinishedPercentage: uint64(100 - 100*failed/len(req.GetRegionsId())),
	}, nil
}

// GetOperator returns the current or the last operator of a region.
func (p *fakePD) GetOperator(_ context.Context, req *pdpb.GetOperatorRequest) (*pdpb.GetOperatorResponse, error) {
	if h := p.schedulingHeader(); h.Error != nil {
		return &pdpb.GetOperatorResponse{Header: h}, nil
	}
	if req.GetRegionId() == overRateLimit {
		return &pdpb.GetOperatorResponse{Header: &pdpb.ResponseHeader{
			ClusterId: p.cluster, Error: &pdpb.Error{Type: pdpb.ErrorType_UNKNOWN, Message: "rate limit exceeded"},
		}}, nil
	}
	op := operators[req.GetRegionId()]
	r := &pdpb.GetOperatorResponse{Header: p.header(), Desc: op.GetDesc(), Status: op.GetStatus()}
	if op == nil {
		r.Header.Error = &pdpb.Error{Type: pdpb.ErrorType_REGION_NOT_FOUND, Message: "Not Found"}
	}
	return r, nil
}

// Regions that PD has not scattered are reported, even if PD's response does not list them.
func TestScatterFindsFailedRegionsOnOldPD(t *testing.T) {
	r := newFixture(t)
	failed := func(ids ...ports.RegionID) []ports.RegionID {
		return r.administer(ports.AdminRequest{Kind: ports.AdminScatter, Regions: ids, Group: "g"}).Failed
	}
	require.Equal(t, []ports.RegionID{3, 4, 5}, failed(1, 2, 3, 4, 5))
	require.Empty(t, failed(1, 2, needsNoMove))
}

// Only a missing operator or its status proves that a region has stopped moving. Other errors must be retried.
func TestScatteringIsUnknownIfPDCannotTell(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		r := newTrio(t, n, pd.Config{Forwarding: true})
		requireRetryable := func(req ports.AdminRequest, text string) {
			box := make(porttest.Mailbox, 1)
			r.client.Administer(&req, r.clock.Now().Add(time.Minute), ports.Tok{}, box)
			ev := box.Next(t)
			require.Equal(t, ports.CauseConnection, ev.Cause.Kind, "%+v", ev.Admin)
			require.Contains(t, ev.Cause.Text, text)
		}
		for id, want := range map[ports.RegionID]bool{1: true, 2: false, 4: false, needsNoMove: false} {
			require.Equal(t, want, r.administer(ports.AdminRequest{Kind: ports.AdminScattering, Region: id}).Scattering)
		}
		requireRetryable(ports.AdminRequest{Kind: ports.AdminScattering, Region: overRateLimit}, "rate limit")
		r.cutLeader(true)
		requireRetryable(ports.AdminRequest{Kind: ports.AdminScattering, Region: 1}, "not the leader")
		requireRetryable(ports.AdminRequest{Kind: ports.AdminScatter, Regions: []ports.RegionID{1}}, "not the leader")
	})
}
