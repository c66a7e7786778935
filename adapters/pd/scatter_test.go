package pd_test

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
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

// ScatterRegion responds like PD before 8.5.5: with the finished percentage, and without the failed regions.
func (p *fakePD) ScatterRegion(_ context.Context, req *pdpb.ScatterRegionRequest) (*pdpb.ScatterRegionResponse, error) {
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
