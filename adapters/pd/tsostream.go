package pd

import (
	"context"
	"encoding/binary"
	"errors"
	"net/url"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/tsopb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"

	"github.com/tikvx/tikvx/ports"
)

// tsoStream is a gRPC stream for timestamp requests to the PD leader or to the TSO service. Requests to the two differ
// only in the header, which is the same for all requests on a stream.
type tsoStream struct {
	grpc grpc.ClientStream
	// fromService is true if the stream is connected to the TSO service.
	fromService bool
	// route is the way to PD's leader, unless fromService is set. reviewAt is the time at which to check whether it is
	// still the right way.
	route    route
	reviewAt ports.Instant
	// sending is true while a goroutine writes a request. ended is true once no more requests may be sent.
	sending, ended bool
	// header is the encoded header field, with which every request begins.
	header []byte
	// encoded caches the encoded requests for small timestamp counts, indexed by count.
	encoded  [32]mem.BufferSlice
	response tsoResponse
}

// tsoResponse is a response from PD or from the TSO service. The two differ only in the header.
type tsoResponse struct {
	pdpb.TsoResponse
	// fromService is true if the response comes from the TSO service.
	fromService bool
	// group is the keyspace group that allocated the timestamps. The TSO service uses the keyspace's current group, even
	// if the request names another group (PD: pkg/tso/keyspace_group_manager.go: getKeyspaceGroupMetaWithCheck).
	group uint32
}

// gRPC method names of the TSO stream on PD and on the TSO service.
const (
	methodPD      = "/pdpb.PD/Tso"
	methodService = "/tsopb.TSO/Tso"
)

// Protobuf tags of the TsoRequest fields.
const (
	tagHeader = 1<<3 | 2
	tagCount  = 2 << 3
)

// marshaler is implemented by the messages of kvproto.
type marshaler interface{ Marshal() ([]byte, error) }

func openStream(ctx context.Context, conn *grpc.ClientConn, method string, header marshaler) (*tsoStream, error) {
	desc := &grpc.StreamDesc{StreamName: "Tso", ServerStreams: true, ClientStreams: true}
	open, err := conn.NewStream(ctx, desc, method, grpc.ForceCodecV2(codec{}))
	if err != nil {
		return nil, err
	}
	encoded, err := header.Marshal()
	if err != nil {
		return nil, err
	}
	s := &tsoStream{grpc: open}
	s.header = append(binary.AppendUvarint([]byte{tagHeader}, uint64(len(encoded))), encoded...)
	return s, nil
}

// serviceHeader returns the header of requests to the TSO service. It contains the keyspace group that the keyspace
// belongs to.
func serviceHeader(cluster uint64, keyspace ports.KeyspaceID, group uint32, server string) marshaler {
	h := &tsopb.RequestHeader{
		ClusterId: cluster, KeyspaceGroupId: group,
		Keyspace: &tsopb.RequestHeader_KeyspaceId{KeyspaceId: uint32(keyspace)},
	}
	if u, err := url.Parse(server); err == nil {
		h.CalleeId = u.Host
	}
	return h
}

// send sends a request for count timestamps. It must not be called concurrently.
func (s *tsoStream) send(count int) error {
	if count >= len(s.encoded) {
		return s.grpc.SendMsg(s.request(count))
	}
	if s.encoded[count] == nil {
		s.encoded[count] = s.request(count)
	}
	return s.grpc.SendMsg(s.encoded[count])
}

func (s *tsoStream) request(count int) mem.BufferSlice {
	data := make([]byte, 0, len(s.header)+1+binary.MaxVarintLen32)
	data = append(append(data, s.header...), tagCount)
	return mem.BufferSlice{mem.SliceBuffer(binary.AppendUvarint(data, uint64(count)))}
}

// errTimestampCount reports a response whose timestamps do not match the request.
var errTimestampCount = errors.New("PD allocated a wrong number of timestamps")

// receive reads the next response, and returns its highest timestamp and the number of timestamps. It must not be
// called concurrently.
func (s *tsoStream) receive() (last ports.Timestamp, count int, err error) {
	s.response.fromService = s.fromService
	if err := s.grpc.RecvMsg(&s.response); err != nil {
		return 0, 0, err
	}
	if e := s.response.GetHeader().GetError(); e != nil {
		return 0, 0, headerError{e}
	}
	ts := s.response.GetTimestamp()
	count = int(s.response.GetCount())
	if ts.GetPhysical() <= 0 || ts.GetLogical() < int64(count)-1 || ts.GetLogical() >= 1<<ports.LogicalBits {
		return 0, 0, errTimestampCount
	}
	return ports.ComposeTimestamp(ts.GetPhysical(), ts.GetLogical()), count, nil
}

// codec passes encoded requests through gRPC unchanged, and decodes all responses into the same memory.
type codec struct{}

var errMessageType = errors.New("cannot encode or decode a gRPC message of an unexpected type")

// Marshal implements encoding.CodecV2.
func (codec) Marshal(v any) (mem.BufferSlice, error) {
	m, ok := v.(mem.BufferSlice)
	if !ok {
		return nil, errMessageType
	}
	return m, nil
}

// Unmarshal implements encoding.CodecV2.
func (codec) Unmarshal(data mem.BufferSlice, v any) error {
	a, ok := v.(*tsoResponse)
	if !ok {
		return errMessageType
	}
	m := &a.TsoResponse
	header, ts := m.Header, m.Timestamp
	if header == nil {
		header, ts = &pdpb.ResponseHeader{}, &pdpb.Timestamp{}
	}
	*header, *ts = pdpb.ResponseHeader{}, pdpb.Timestamp{}
	*m = pdpb.TsoResponse{Header: header, Timestamp: ts}
	buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buffer.Free()
	if a.fromService {
		var full tsopb.TsoResponse
		if err := full.Unmarshal(buffer.ReadOnlyData()); err != nil {
			return err
		}
		a.group = full.GetHeader().GetKeyspaceGroupId()
	}
	return m.Unmarshal(buffer.ReadOnlyData())
}

// Name implements encoding.CodecV2; it becomes the content type's suffix.
func (codec) Name() string { return "proto" }
