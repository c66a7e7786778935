package wire

import (
	"errors"
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

var feedID = ports.FeedID{Request: 7, Region: 300}

func TestFeedRequestsMatchKvproto(t *testing.T) {
	header := &cdcpb.Header{ClusterId: 9, TicdcVersion: feedVersion}
	r := ports.FeedRegistration{
		FeedID: feedID, Epoch: ports.Epoch{ConfVer: 1, Version: 2}, Checkpoint: 3,
		Range: ports.KeyRange{Start: []byte("a"), End: []byte("b")},
	}
	for _, c := range []struct {
		encoded []byte
		message *cdcpb.ChangeDataRequest
		decoded FeedRequest
	}{
		{AppendFeedRegistration(nil, 9, &r), &cdcpb.ChangeDataRequest{
			Header: header, RegionId: 300, RequestId: 7, RegionEpoch: &metapb.RegionEpoch{ConfVer: 1, Version: 2},
			CheckpointTs: 3, StartKey: []byte("a"), EndKey: []byte("b"), ExtraOp: kvrpcpb.ExtraOp_ReadOldValue,
			Request: &cdcpb.ChangeDataRequest_Register_{Register: &cdcpb.ChangeDataRequest_Register{}},
		}, FeedRequest{FeedRegistration: r, Cluster: 9, Version: feedVersion}},
		{AppendFeedDeregistration(nil, 9, feedID), &cdcpb.ChangeDataRequest{
			Header: header, RegionId: 300, RequestId: 7,
			Request: &cdcpb.ChangeDataRequest_Deregister_{Deregister: &cdcpb.ChangeDataRequest_Deregister{}},
		}, FeedRequest{
			FeedID: feedID, Action: FeedDeregister, Cluster: 9, Version: feedVersion,
		}},
		{nil, &cdcpb.ChangeDataRequest{KvApi: cdcpb.ChangeDataRequest_RawKV}, FeedRequest{OtherAPI: true}},
		{nil, &cdcpb.ChangeDataRequest{
			Request: &cdcpb.ChangeDataRequest_NotifyTxnStatus_{NotifyTxnStatus: &cdcpb.ChangeDataRequest_NotifyTxnStatus{}},
		}, FeedRequest{Action: FeedNotifyTxnStatus}},
	} {
		if c.encoded != nil {
			var got cdcpb.ChangeDataRequest
			require.NoError(t, got.Unmarshal(c.encoded))
			require.Equal(t, c.message, &got)
		}
		got, err := DecodeFeedRequest(marshal(t, c.message))
		require.NoError(t, err)
		require.Equal(t, c.decoded, got)
	}
}

// feedCase is a message of a store of cluster 9, in both forms.
type feedCase struct {
	message *cdcpb.ChangeDataEvent
	events  []ports.FeedEvent
}

func feedCases() []feedCase {
	k, v, old := []byte("k"), []byte("v"), []byte("old")
	failed := func(e *cdcpb.Error, event ports.FeedEvent) feedCase {
		event.FeedID = feedID
		return feedCase{&cdcpb.ChangeDataEvent{
			Events: []*cdcpb.Event{{RegionId: 300, RequestId: 7, Event: &cdcpb.Event_Error{Error: e}}},
		}, []ports.FeedEvent{event}}
	}
	fault := func(f ports.RegionFault) ports.FeedEvent {
		return ports.FeedEvent{Kind: ports.FeedRegionError, Fault: &f}
	}
	rows := func(list ...*cdcpb.Event_Row) *cdcpb.Event {
		entries := &cdcpb.Event_Entries_{Entries: &cdcpb.Event_Entries{Entries: list}}
		return &cdcpb.Event{RegionId: 300, RequestId: 7, Event: entries}
	}
	region := ports.Region{ID: 4, Peers: []ports.Peer{{ID: 5, Store: 6}}}
	return []feedCase{
		{&cdcpb.ChangeDataEvent{Events: []*cdcpb.Event{
			rows(&cdcpb.Event_Row{Type: cdcpb.Event_PREWRITE, OpType: opPut, StartTs: 1, Key: k, Value: v, OldValue: old}),
			rows(&cdcpb.Event_Row{Type: cdcpb.Event_COMMIT, OpType: cdcpb.Event_Row_DELETE, StartTs: 1, CommitTs: 2, Key: k},
				&cdcpb.Event_Row{Type: cdcpb.Event_COMMITTED, OpType: cdcpb.Event_Row_PUT}, &cdcpb.Event_Row{},
				&cdcpb.Event_Row{Type: cdcpb.Event_ROLLBACK}, &cdcpb.Event_Row{Type: cdcpb.Event_INITIALIZED}),
		}}, []ports.FeedEvent{
			{FeedID: feedID, Rows: []ports.FeedRow{{Kind: ports.RowPrewrite, StartTS: 1, Key: k, Value: v, Previous: old}}},
			{FeedID: feedID, Rows: []ports.FeedRow{
				{Kind: ports.RowCommit, Deleted: true, StartTS: 1, CommitTS: 2, Key: k}, {Kind: ports.RowCommitted}, {},
				{Kind: ports.RowRollback}, {Kind: ports.RowInitialized},
			}},
		}},
		{&cdcpb.ChangeDataEvent{ResolvedTs: &cdcpb.ResolvedTs{Regions: []uint64{300, 4}, Ts: 5, RequestId: 7}},
			[]ports.FeedEvent{
				{FeedID: feedID, Kind: ports.FeedResolved, Resolved: 5},
				{Request: 7, Region: 4, Kind: ports.FeedResolved, Resolved: 5},
			}},
		failed(&cdcpb.Error{NotLeader: &errorpb.NotLeader{RegionId: 300, Leader: &metapb.Peer{Id: 5, StoreId: 6}}},
			fault(ports.RegionFault{Kind: ports.FaultNotLeader, Leader: region.Peers[0]})),
		failed(&cdcpb.Error{RegionNotFound: &errorpb.RegionNotFound{RegionId: 300}},
			fault(ports.RegionFault{Kind: ports.FaultRegionNotFound})),
		failed(&cdcpb.Error{EpochNotMatch: &errorpb.EpochNotMatch{CurrentRegions: []*metapb.Region{RegionMeta(&region)}}},
			fault(ports.RegionFault{Kind: ports.FaultEpochNotMatch, Regions: []ports.Region{region}})),
		failed(&cdcpb.Error{ServerIsBusy: &errorpb.ServerIsBusy{Reason: "scans"}},
			fault(ports.RegionFault{Kind: ports.FaultServerIsBusy, Text: "scans"})),
		failed(&cdcpb.Error{Congested: &cdcpb.Congested{RegionId: 300}}, ports.FeedEvent{Kind: ports.FeedCongested}),
		failed(&cdcpb.Error{DuplicateRequest: &cdcpb.DuplicateRequest{RegionId: 300}},
			ports.FeedEvent{Kind: ports.FeedDuplicate}),
		failed(&cdcpb.Error{Compatibility: &cdcpb.Compatibility{RequiredVersion: "6.2.0"}},
			ports.FeedEvent{Kind: ports.FeedIncompatible, Text: "the store requires version 6.2.0"}),
		failed(&cdcpb.Error{ClusterIdMismatch: &cdcpb.ClusterIDMismatch{Current: 9}},
			ports.FeedEvent{Kind: ports.FeedOtherCluster, Text: "the store belongs to cluster 9"}),
	}
}

func TestFeedEventsMatchKvproto(t *testing.T) {
	var d FeedDecoder
	var all, again []ports.FeedEvent
	for _, c := range feedCases() {
		reply, err := d.Decode(marshal(t, c.message))
		require.NoError(t, err)
		require.Equal(t, c.events, reply.Events)
		messages := slices.Collect(FeedMessages(9, c.events))
		require.Len(t, messages, 1)
		var got cdcpb.ChangeDataEvent
		require.NoError(t, got.Unmarshal(messages[0]))
		require.Equal(t, c.message, &got)
		all = append(all, c.events...)
	}
	for message := range FeedMessages(9, all) {
		reply, err := new(FeedDecoder).Decode(message)
		require.NoError(t, err)
		again = append(again, reply.Events...)
	}
	require.Equal(t, all, again, "resolved timestamps keep their place among other events")
}

func TestFeedEventsOfUnknownTypes(t *testing.T) {
	reply, err := new(FeedDecoder).Decode(marshal(t, &cdcpb.ChangeDataEvent{Events: []*cdcpb.Event{
		{Event: &cdcpb.Event_LongTxn_{LongTxn: &cdcpb.Event_LongTxn{}}}, {Event: &cdcpb.Event_Error{Error: &cdcpb.Error{}}},
	}}))
	require.NoError(t, err)
	require.Equal(t, []ports.FeedEvent{{Kind: ports.FeedRegionError, Fault: &ports.RegionFault{Kind: ports.FaultOther}}},
		reply.Events)
}

// A damaged message is rejected or decoded without a panic, and a truncated one never yields a part of an event.
func TestDamagedFeedMessages(t *testing.T) {
	var d FeedDecoder
	for _, c := range feedCases() {
		body := marshal(t, c.message)
		for i := 1; i < len(body); i++ {
			if reply, err := d.Decode(body[:i]); err == nil {
				require.Equal(t, c.events[:len(reply.Events)], reply.Events)
			}
			for bit := range 8 {
				damaged := slices.Clone(body)
				damaged[i] ^= 1 << bit
				_, err := d.Decode(damaged)
				require.True(t, err == nil || errors.Is(err, ErrMalformed))
				_, err = DecodeFeedRequest(damaged)
				require.True(t, err == nil || errors.Is(err, ErrMalformed))
			}
		}
	}
}
