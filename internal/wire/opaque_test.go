package wire

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/coprocessor"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestHeaderIsMergedIntoTheOnlyContextOfOpaqueRequest(t *testing.T) {
	own := &kvrpcpb.GetRequest{
		Context: &kvrpcpb.Context{RegionId: 1, ResolvedLocks: []uint64{5}, RecordTimeStat: true}, Key: []byte("k"),
	}
	req := ports.OpaqueRequest{Of: ports.VerbOpaqueRead, HeaderField: 1, Data: appendMessage(nil, own)}
	hdr := &ports.Header{Region: ports.RegionVersion{ID: 7}, API: ports.API2, Keyspace: 3}
	body := new(Encoder).AppendOpaque(nil, 9, hdr, &req)

	var got kvrpcpb.GetRequest
	require.NoError(t, got.Unmarshal(body))
	require.Equal(t, own.Key, got.Key)
	var first kvrpcpb.Context // a decoder that does not merge fields sees the same
	require.NoError(t, first.Unmarshal(submessage(body, 1)))
	require.Equal(t, got.Context, &first)
	require.Equal(t, []uint64{7, 9, 3, 5},
		[]uint64{first.RegionId, first.ClusterId, uint64(first.GetKeyspaceId()), first.ResolvedLocks[0]})
	require.True(t, first.RecordTimeStat)

	received, err := DecodeOpaqueRequest(ports.OpaqueRequest{HeaderField: 1}, body)
	require.NoError(t, err)
	require.Equal(t, hdr.Region, received.Header.Region)
	require.Equal(t, appendMessage(nil, &kvrpcpb.GetRequest{Key: own.Key}), received.Request.(*ports.OpaqueRequest).Data)
}

func TestMalformedOpaqueRequestStaysMalformed(t *testing.T) {
	req := ports.OpaqueRequest{Of: ports.VerbOpaqueRead, HeaderField: 1, Data: []byte{0x12, 9, 'k'}}
	require.Error(t, new(kvrpcpb.GetRequest).Unmarshal(new(Encoder).AppendOpaque(nil, 9, &ports.Header{}, &req)))
}

func TestOpaqueReplyIsReadOnlyAtItsFaultField(t *testing.T) {
	data := appendMessage(nil, &coprocessor.Response{Data: []byte{0xff}})
	reply, err := DecodeOpaque(ports.VerbOpaqueRead, 2, data)
	require.NoError(t, err)
	require.Equal(t, &ports.OpaqueReply{Of: ports.VerbOpaqueRead, Data: data}, reply)

	moved := appendMessage(nil, &coprocessor.Response{RegionError: &errorpb.Error{NotLeader: &errorpb.NotLeader{}}})
	reply, err = DecodeOpaque(ports.VerbOpaqueRead, 2, moved)
	require.NoError(t, err)
	again, err := DecodeOpaque(ports.VerbOpaqueRead, 2, AppendOpaqueReply(nil, 2, reply))
	require.NoError(t, err)
	require.Equal(t, ports.FaultNotLeader, again.Fault.Kind)

	for _, body := range [][]byte{data, {0x80}, {0x08, 1}} {
		_, err := DecodeOpaque(ports.VerbOpaqueRead, 1, body)
		require.ErrorIs(t, err, ErrMalformed)
	}
}
