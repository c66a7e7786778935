package serve_test

import (
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

func TestQueryRegionReportsDownAndPendingPeers(t *testing.T) {
	c, _ := start(t, sim.Config{RawKeys: true})
	var peers []ports.Peer
	c.Do(func(w *sim.World) {
		peers = slices.Clone(w.Regions()[0].Peers)
		peers[2].Pending = true
		w.InterceptPD(func(x *sim.PDExchange) {
			x.OnReply(func(r *sim.PDReply) {
				for i := range r.Regions {
					r.Regions[i].Peers, r.Regions[i].Down = peers, []ports.PeerID{peers[1].ID}
				}
			})
		})
	})
	stream, err := pdpb.NewPDClient(connect(t, c.PD())).QueryRegion(t.Context())
	require.NoError(t, err)
	require.NoError(t, stream.Send(&pdpb.QueryRegionRequest{Keys: [][]byte{[]byte("k")}}))
	resp, err := stream.Recv()
	require.NoError(t, err)
	region := resp.RegionsById[resp.KeyIdMap[0]]
	require.Len(t, region.DownPeers, 1)
	require.EqualValues(t, peers[1].ID, region.DownPeers[0].Peer.Id)
	require.Len(t, region.PendingPeers, 1)
	require.EqualValues(t, peers[2].ID, region.PendingPeers[0].Id)
}
