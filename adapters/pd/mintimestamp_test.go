package pd_test

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// GetMinTS returns the PD's current timestamp, with gcError in the header.
func (p *fakePD) GetMinTS(context.Context, *pdpb.GetMinTSRequest) (*pdpb.GetMinTSResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return &pdpb.GetMinTSResponse{
		Header:    &pdpb.ResponseHeader{ClusterId: p.cluster, Error: p.gcError},
		Timestamp: &pdpb.Timestamp{Physical: p.physical, Logical: p.logical},
	}, nil
}

func TestMinTimestampIsNeverZeroAndItsErrorsAreTransient(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		r := n.open(t, n.pd(t))
		request := func(change func()) ports.Event {
			r.pd.do(change)
			box := make(porttest.Mailbox, 1)
			req := &ports.AdminRequest{Kind: ports.AdminMinTimestamp}
			r.client.Administer(req, r.clock.Now().Add(time.Second), ports.Tok{}, box)
			return box.Next(t)
		}
		require.Equal(t, ports.ComposeTimestamp(5, 7), request(func() { r.pd.physical, r.pd.logical = 5, 7 }).Admin.New)
		require.Equal(t, ports.CauseConnection, request(func() { r.pd.physical, r.pd.logical = 0, 0 }).Cause.Kind)
		ev := request(func() { r.pd.gcError = &pdpb.Error{Message: "the tso service is not ready"} })
		require.Equal(t, ports.Cause{Kind: ports.CauseConnection, Text: "PD: the tso service is not ready"}, ev.Cause)
	})
}
