package serve_test

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

func TestFeedContract(t *testing.T) {
	porttest.Feeder(t, func(t *testing.T) *porttest.FeedRig {
		t.Parallel()
		c, _ := start(t, sim.Config{TiFlash: 1, FeedInterval: 10 * time.Millisecond})
		var region ports.Region
		c.Do(func(w *sim.World) { region = w.Regions()[0] })
		timers, oracle := newClock(t), c.Wall().Client("oracle")
		t.Cleanup(oracle.Close)
		n := newNetwork(t, timers)
		store := func(id ports.StoreID) ports.Endpoint { return ports.Endpoint{Store: id, Address: c.Store(id)} }
		return &porttest.FeedRig{
			Clock: timers, Network: n, Oracle: oracle,
			Endpoint: store(1), Follower: store(2), Unserved: store(4),
			Nowhere: ports.Endpoint{Store: 99, Address: porttest.Refusing(t)},
			Header:  ports.Header{Region: region.RegionVersion, Peer: region.Peers[0]},
			Split:   func() { c.Do(func(w *sim.World) { w.Split(w.Boundary([]byte("a"))) }) },
			Crash:   func() { c.Do(func(w *sim.World) { w.Crash(1) }) },
			Close:   n.Close,
		}
	})
}

func TestFeedChecksTheRequestsOfOtherClients(t *testing.T) {
	c, _ := start(t, sim.Config{FeedInterval: time.Hour})
	var region ports.Region
	c.Do(func(w *sim.World) { region = w.Regions()[0] })
	open := func(features string) cdcpb.ChangeData_EventFeedV2Client {
		ctx := metadata.AppendToOutgoingContext(t.Context(), "features", features)
		stream, err := cdcpb.NewChangeDataClient(connect(t, c.Store(1))).EventFeedV2(ctx)
		require.NoError(t, err)
		return stream
	}
	exchange := func(stream cdcpb.ChangeData_EventFeedV2Client, r cdcpb.ChangeDataRequest) *cdcpb.Event {
		require.NoError(t, stream.Send(&r))
		message, err := stream.Recv()
		require.NoError(t, err)
		return message.Events[0]
	}
	_, err := open("stream-multiplexing, telepathy").Recv()
	require.Equal(t, codes.Unimplemented, status.Code(err))

	stream, r := open("stream-multiplexing"), cdcpb.ChangeDataRequest{
		Header: &cdcpb.Header{ClusterId: serve.ClusterID + 1, TicdcVersion: "5.3.0"}, RequestId: 1,
		RegionId: uint64(region.ID), RegionEpoch: &metapb.RegionEpoch{Version: region.Epoch.Version},
	}
	require.EqualValues(t, serve.ClusterID, exchange(stream, r).GetError().GetClusterIdMismatch().GetCurrent())
	require.NoError(t, stream.CloseSend())
	_, err = stream.Recv()
	require.ErrorIs(t, err, io.EOF)

	stream, r.Header.TicdcVersion = open("stream-multiplexing"), "5.2.0" // too old for the check of the cluster
	require.Equal(t, cdcpb.Event_INITIALIZED, exchange(stream, r).GetEntries().Entries[0].Type)
	r.KvApi = cdcpb.ChangeDataRequest_TxnKV
	require.NotNil(t, exchange(stream, r).GetError().GetCompatibility())
	all := cdcpb.ChangeDataRequest{RequestId: 1, Request: &cdcpb.ChangeDataRequest_Deregister_{
		Deregister: &cdcpb.ChangeDataRequest_Deregister{},
	}}
	require.EqualValues(t, region.ID, exchange(stream, all).GetError().GetRegionNotFound().GetRegionId())

	r.Request = &cdcpb.ChangeDataRequest_NotifyTxnStatus_{NotifyTxnStatus: &cdcpb.ChangeDataRequest_NotifyTxnStatus{}}
	require.NoError(t, stream.Send(&r))
	_, err = stream.Recv()
	require.ErrorContains(t, err, "makes a real TiKV panic")
	require.Contains(t, c.Unsupported(), "/cdcpb.ChangeData/EventFeedV2, NotifyTxnStatus")
}

// The position is from a cluster that has run before this one, or from before all keys were deleted.
func TestPositionFromBeforeTheClustersDataIsTooOld(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	world, err := sim.New(sim.Config{Chooser: sim.Boring{}, FeedInterval: 10 * time.Millisecond})
	require.NoError(t, err)
	earlier := world.Origin() - 1
	cluster, err := serve.Start(world, serve.Config{})
	require.NoError(t, err)
	defer cluster.Close()
	db, err := tikvx.Open(ctx, []string{cluster.PD()})
	require.NoError(t, err)
	defer db.Close(ctx)
	users := tikvx.PrefixRange([]byte("user/"))

	for _, err := range db.Watch(ctx, users, earlier) {
		require.ErrorIs(t, err, tikvx.ErrTooOld)
	}
	_, err = db.SnapshotAt(earlier).Get(ctx, []byte("user/1"))
	require.ErrorIs(t, err, tikvx.ErrNotFound, "reads stay as they are")
	batches := 0
	for _, err = range db.Watch(ctx, users, 0) {
		batches++
		cluster.Do((*sim.World).DeleteAll)
	}
	require.ErrorIs(t, err, tikvx.ErrTooOld)
	require.Greater(t, batches, 1)
}
