package serve_test

import (
	"io"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

// The tests of this file make the calls that only other clients use.

func connect(t *testing.T, address string) *grpc.ClientConn {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func TestTsoStreamEndsWithOKWhenTheClientClosesItsSide(t *testing.T) {
	c, _ := start(t, sim.Config{})
	pd := pdpb.NewPDClient(connect(t, c.PD()))
	stream, err := pd.Tso(t.Context())
	require.NoError(t, err)
	require.NoError(t, stream.Send(&pdpb.TsoRequest{Count: 1}))
	require.NoError(t, stream.CloseSend())
	first, err := stream.Recv()
	require.NoError(t, err)
	_, err = stream.Recv()
	require.Equal(t, io.EOF, err)

	second, err := pd.GetMinTS(t.Context(), &pdpb.GetMinTSRequest{})
	require.NoError(t, err)
	compose := func(ts *pdpb.Timestamp) ports.Timestamp { return ports.ComposeTimestamp(ts.Physical, ts.Logical) }
	require.Greater(t, compose(second.Timestamp), compose(first.Timestamp))
}

func TestScriptFindsThePrimaryOfACommitThatNamesNone(t *testing.T) {
	c, _ := start(t, sim.Config{Stores: 1})
	var region ports.Region
	var start uint64
	c.Do(func(w *sim.World) {
		region, start = w.Regions()[0], uint64(w.Reserve(2))-1
		require.NoError(t, w.Script("busy verb=Commit primary nth=2"))
	})
	header := &kvrpcpb.Context{
		RegionId: uint64(region.ID), Peer: &metapb.Peer{Id: uint64(region.Leader), StoreId: 1},
		RegionEpoch: &metapb.RegionEpoch{Version: region.Epoch.Version, ConfVer: region.Epoch.ConfVer},
	}
	store := tikvpb.NewTikvClient(connect(t, c.Store(1)))
	_, err := store.KvPrewrite(t.Context(), &kvrpcpb.PrewriteRequest{
		Context: header, StartVersion: start, PrimaryLock: []byte("a"), LockTtl: 3000,
		Mutations: []*kvrpcpb.Mutation{{Key: []byte("a"), Value: []byte("1")}, {Key: []byte("b"), Value: []byte("2")}},
	})
	require.NoError(t, err)
	for i, key := range []string{"a", "b", "a"} { // the last commit is a retry, and finds no lock
		resp, err := store.KvCommit(t.Context(), &kvrpcpb.CommitRequest{
			Context: header, StartVersion: start, CommitVersion: start + 1, Keys: [][]byte{[]byte(key)},
		})
		require.NoError(t, err)
		require.Nil(t, resp.Error)
		require.Equal(t, i == 2, resp.RegionError != nil, "commit %d: %v", i, resp)
	}
}

func TestLostResponseOfPDEndsAStreamWithoutDeadline(t *testing.T) {
	c, _ := start(t, sim.Config{})
	c.ShortenLostResponseTimeout()
	c.Do(func(w *sim.World) { w.SilencePD(ports.Forever) })
	stream, err := pdpb.NewPDClient(connect(t, c.PD())).Tso(t.Context())
	require.NoError(t, err)
	require.NoError(t, stream.Send(&pdpb.TsoRequest{Count: 1}))
	_, err = stream.Recv()
	require.Equal(t, codes.Unavailable, status.Code(err))
}

func TestQueryRegionMapsKeysAndIDsToRegions(t *testing.T) {
	c, _ := start(t, sim.Config{RawKeys: true, Splits: [][]byte{[]byte("f"), []byte("m")}})
	var ids []uint64
	c.Do(func(w *sim.World) {
		for _, r := range w.Regions() {
			ids = append(ids, uint64(r.ID))
		}
	})
	stream, err := pdpb.NewPDClient(connect(t, c.PD())).QueryRegion(t.Context())
	require.NoError(t, err)
	require.NoError(t, stream.Send(&pdpb.QueryRegionRequest{
		Keys: [][]byte{[]byte("f"), {}}, PrevKeys: [][]byte{[]byte("a"), []byte("g")}, Ids: []uint64{ids[2], 999},
	}))
	resp, err := stream.Recv()
	require.NoError(t, err)
	require.Equal(t, []uint64{ids[1], ids[0]}, resp.KeyIdMap)
	require.Equal(t, []uint64{0, ids[0]}, resp.PrevKeyIdMap)
	require.Len(t, resp.RegionsById, 3)
	require.Equal(t, "m", string(resp.RegionsById[ids[2]].Region.StartKey))
	require.NotNil(t, resp.RegionsById[ids[2]].Leader)
}

func TestSplitRegionsReturnsWhenPDHasTheNewRegions(t *testing.T) {
	c, _ := start(t, sim.Config{RawKeys: true})
	pd := pdpb.NewPDClient(connect(t, c.PD()))
	split, err := pd.SplitRegions(t.Context(), &pdpb.SplitRegionsRequest{SplitKeys: [][]byte{[]byte("m"), []byte("f")}})
	require.NoError(t, err)
	require.EqualValues(t, 100, split.FinishedPercentage)
	//lint:ignore SA1019 the clients of other languages still call it
	scan, err := pd.ScanRegions(t.Context(), &pdpb.ScanRegionsRequest{StartKey: []byte("f")})
	require.NoError(t, err)
	require.Len(t, scan.Regions, 2)
	require.ElementsMatch(t, split.RegionsId, []uint64{scan.Regions[0].Region.Id, scan.Regions[1].Region.Id})

	both, err := pd.SplitAndScatterRegions(t.Context(), &pdpb.SplitAndScatterRegionsRequest{
		SplitKeys: [][]byte{[]byte("m"), []byte("t")},
	})
	require.NoError(t, err)
	require.Len(t, both.RegionsId, 1)
	require.EqualValues(t, 50, both.SplitFinishedPercentage, "m already is a boundary")
	require.EqualValues(t, 100, both.ScatterFinishedPercentage)
}

func TestHealthOfPDFollowsItsOutages(t *testing.T) {
	c, _ := start(t, sim.Config{})
	client := health.NewHealthClient(connect(t, c.PD()))
	watch, err := client.Watch(t.Context(), &health.HealthCheckRequest{})
	require.NoError(t, err)
	for _, want := range []health.HealthCheckResponse_ServingStatus{
		health.HealthCheckResponse_SERVING, health.HealthCheckResponse_NOT_SERVING,
	} {
		checked, err := client.Check(t.Context(), &health.HealthCheckRequest{})
		require.NoError(t, err)
		watched, err := watch.Recv()
		require.NoError(t, err)
		require.Equal(t, []any{want, want}, []any{checked.Status, watched.Status})
		c.Do(func(w *sim.World) { w.RestartPD(ports.Forever) })
	}
	_, err = client.Check(t.Context(), &health.HealthCheckRequest{Service: "other"})
	require.Equal(t, codes.NotFound, status.Code(err))
}

func TestStoresGiveHealthFeedbackInCallsAndFrames(t *testing.T) {
	c, _ := start(t, sim.Config{})
	store := tikvpb.NewTikvClient(connect(t, c.Store(2)))
	first, err := store.GetHealthFeedback(t.Context(), &kvrpcpb.GetHealthFeedbackRequest{})
	require.NoError(t, err)
	stream, err := store.BatchCommands(t.Context())
	require.NoError(t, err)
	require.NoError(t, stream.Send(&tikvpb.BatchCommandsRequest{
		RequestIds: []uint64{7}, Requests: []*tikvpb.BatchCommandsRequest_Request{{
			Cmd: &tikvpb.BatchCommandsRequest_Request_GetHealthFeedback{GetHealthFeedback: &kvrpcpb.GetHealthFeedbackRequest{}},
		}},
	}))
	frame, err := stream.Recv()
	require.NoError(t, err)
	want := &kvrpcpb.HealthFeedback{StoreId: 2, SlowScore: 1, FeedbackSeqNo: first.HealthFeedback.FeedbackSeqNo + 1}
	require.Equal(t, []uint64{7}, frame.RequestIds)
	require.Equal(t, want, frame.HealthFeedback)
	require.Equal(t, want, frame.Responses[0].GetGetHealthFeedback().HealthFeedback)
	require.Empty(t, c.Unsupported())
}

// encoded is a gRPC codec for messages that are strings in protobuf's wire format.
type encoded struct{}

func (encoded) Marshal(v any) ([]byte, error) { return []byte(v.(string)), nil }
func (encoded) Name() string                  { return "proto" }
func (encoded) Unmarshal(data []byte, v any) error {
	*v.(*string) = string(data)
	return nil
}

// field encodes a short length-delimited field.
func field(number byte, value string) string {
	return string([]byte{number<<3 | 2, byte(len(value))}) + value
}

func TestEtcdListsTheMemberAndKeepsTheSavedSafePoint(t *testing.T) {
	c, err := startWith(t, sim.Config{NoGCStates: true}, serve.Config{})
	require.NoError(t, err)
	conn := connect(t, c.PD())
	call := func(method, request string) (response string, code codes.Code) {
		err := conn.Invoke(t.Context(), "/etcdserverpb."+method, request, &response, grpc.ForceCodec(encoded{}))
		return response, status.Code(err)
	}
	members, _ := call("Cluster/MemberList", "\x08\x01")
	require.Contains(t, members, field(2, "pd")+field(4, "http://"+c.PD()))

	key := field(1, wire.SavedSafePointKey)
	for _, put := range []struct {
		request string
		want    codes.Code
	}{
		{key + field(2, "42"), codes.OK}, {key + field(2, "41"), codes.FailedPrecondition},
		{key + field(2, "soon"), codes.InvalidArgument}, {field(1, "other") + field(2, "1"), codes.Unimplemented},
	} {
		_, code := call("KV/Put", put.request)
		require.Equal(t, put.want, code)
	}
	for request, want := range map[string]string{
		key:                    field(2, key+field(5, "42")) + "\x20\x01",
		key + field(2, "\x00"): field(2, key+field(5, "42")) + "\x20\x01",
		key + "\x40\x01":       field(2, key) + "\x20\x01", // keys_only
		key + "\x48\x01":       "\x20\x01",                 // count_only
		field(1, "/tiflash") + field(2, "/tiflasi"): "",
	} {
		response, code := call("KV/Range", request)
		require.Equal(t, codes.OK, code)
		require.Equal(t, want, response[2+response[1]:], "the fields after the header")
	}
}
