package wire

import (
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikvx/tikvx/ports"
)

// CoprocessorStream is the streaming method of the coprocessor.
const CoprocessorStream = service + "CoprocessorStream"

// MethodOf returns the full gRPC method name for a request that is sent as a unary call, or opens a stream.
func MethodOf(req ports.Request, stream bool) string {
	if r, ok := req.(*ports.OpaqueRequest); ok {
		return r.Method
	}
	if stream && req.Verb() == ports.VerbCoprocessor {
		return CoprocessorStream
	}
	return Method(req.Verb())
}

// AppendOpaque appends an opaque request to dst, with the header merged into its context. Fields of the header that are
// not zero replace those of the request's own context, and lists are joined. The application reads the reply's locks,
// so only its own context can declare a transaction protocol version.
//
// The result has a single context field. A second one would not do: TiKV's decoder replaces a message field that occurs
// twice, instead of merging it (rust-protobuf: read_singular_message_into).
func (e *Encoder) AppendOpaque(dst []byte, cluster uint64, hdr *ports.Header, req *ports.OpaqueRequest) []byte {
	if req.HeaderField == 0 {
		return append(dst, req.Data...)
	}
	own, rest := cutField(req.Data, req.HeaderField)
	dst = appendBytes(dst, req.HeaderField, appendMessage(own, e.fillContext(cluster, hdr)))
	e.forget()
	return append(dst, rest...)
}

// cutField returns the joined contents of a message's length-delimited fields with a number, and the message without
// them. Both are copies. A malformed tail stays in rest, so that the server rejects it.
func cutField(message []byte, number uint32) (content, rest []byte) {
	var f field
	for len(message) > 0 {
		after, ok := f.next(message)
		switch {
		case !ok:
			return content, append(rest, message...)
		case f.is(number):
			content = append(content, f.bytes...)
		default:
			rest = append(rest, message[:len(message)-len(after)]...)
		}
		message = after
	}
	return content, rest
}

// DecodeOpaque returns the reply to an opaque request of a verb. It reads only the region error in the field
// faultField, unless that is 0. The reply's data is body. The error is [ErrMalformed].
func DecodeOpaque(verb ports.Verb, faultField uint32, body []byte) (*ports.OpaqueReply, error) {
	reply := &ports.OpaqueReply{Of: verb, Data: body}
	var f field
	for ok := true; faultField != 0 && len(body) > 0; {
		if body, ok = f.next(body); !ok || f.number == faultField && f.kind != typeBytes {
			return nil, malformed("opaque reply")
		}
		if f.is(faultField) {
			if err := setRegionError(&reply.ReplyHeader, f.bytes); err != nil {
				return nil, err
			}
			readIncompatible(reply.Fault, f.bytes)
		}
	}
	return reply, nil
}

// DecodeOpaqueRequest is the server's inverse of [Encoder.AppendOpaque]. method describes the request, and has no data.
// The data of the result is body without the context. The error is [ErrMalformed].
func DecodeOpaqueRequest(method ports.OpaqueRequest, body []byte) (Request, error) {
	if method.HeaderField == 0 {
		method.Data = body
		return Request{Request: &method}, nil
	}
	var c kvrpcpb.Context
	var encoded []byte
	if encoded, method.Data = cutField(body, method.HeaderField); c.Unmarshal(encoded) != nil {
		return Request{}, malformed("request")
	}
	return Request{Cluster: c.GetClusterId(), Header: headerFromProto(&c), Request: &method}, nil
}

// AppendOpaqueReply is the server's inverse of [DecodeOpaque].
func AppendOpaqueReply(dst []byte, faultField uint32, reply *ports.OpaqueReply) []byte {
	if reply.Fault != nil && faultField != 0 {
		encoded := appendBytes(dst, faultField, appendMessage(nil, faultToProto(reply.Fault)))
		return writeIncompatible(encoded, len(dst), faultField, reply.Fault)
	}
	return append(dst, reply.Data...)
}
