package wire

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func adminExchanges() []exchange {
	return []exchange{
		{
			verb: ports.VerbRawCoprocessor, request: &kvrpcpb.RawCoprocessorRequest{},
			response: &kvrpcpb.RawCoprocessorResponse{},
		},
		{verb: ports.VerbRawChecksum, request: &kvrpcpb.RawChecksumRequest{}, response: &kvrpcpb.RawChecksumResponse{}},
		{verb: ports.VerbRawBatchScan, request: &kvrpcpb.RawBatchScanRequest{}, response: &kvrpcpb.RawBatchScanResponse{}},
		{verb: ports.VerbDeleteRange, request: &kvrpcpb.DeleteRangeRequest{}, response: &kvrpcpb.DeleteRangeResponse{}},
		{
			verb: ports.VerbUnsafeDestroyRange, request: &kvrpcpb.UnsafeDestroyRangeRequest{},
			response: &kvrpcpb.UnsafeDestroyRangeResponse{},
		},
		{
			verb: ports.VerbPrepareFlashbackToVersion, request: &kvrpcpb.PrepareFlashbackToVersionRequest{},
			response: &kvrpcpb.PrepareFlashbackToVersionResponse{},
		},
		{
			verb: ports.VerbFlashbackToVersion, request: &kvrpcpb.FlashbackToVersionRequest{},
			response: &kvrpcpb.FlashbackToVersionResponse{},
		},
		{verb: ports.VerbSplitRegion, request: &kvrpcpb.SplitRegionRequest{}, response: &kvrpcpb.SplitRegionResponse{}},
		{
			verb: ports.VerbLockWaitInfo, request: &kvrpcpb.GetLockWaitInfoRequest{},
			response: &kvrpcpb.GetLockWaitInfoResponse{},
		},
	}
}

func TestMalformedAdminMessages(t *testing.T) {
	decoder := &Decoder{}
	for _, x := range adminExchanges() {
		_, err := DecodeRequest(x.verb, []byte{0xff})
		require.ErrorIs(t, err, ErrMalformed)
		_, err = decoder.Decode(x.verb, []byte{0xff})
		require.ErrorIs(t, err, ErrMalformed)
	}
}

// Older clients send a single split key in the deprecated field split_key, and read the resulting regions from the
// deprecated fields left and right.
func TestDeprecatedSplitFieldsWork(t *testing.T) {
	old := kvrpcpb.SplitRegionRequest{SplitKey: []byte("m")}
	body, err := old.Marshal()
	require.NoError(t, err)
	req, err := DecodeRequest(ports.VerbSplitRegion, body)
	require.NoError(t, err)
	require.Equal(t, [][]byte{[]byte("m")}, req.Request.(*ports.SplitRegionRequest).Keys)

	regions := []ports.Region{{Range: ports.KeyRange{End: []byte("m")}}, {Range: ports.KeyRange{Start: []byte("m")}}}
	var reply kvrpcpb.SplitRegionResponse
	require.NoError(t, reply.Unmarshal(AppendReply(nil, &ports.SplitRegionReply{Regions: regions})))
	require.Len(t, reply.Regions, 2)
	require.Equal(t, reply.Regions[0], reply.Left)
	require.Equal(t, reply.Regions[1], reply.Right)
}
