package wire

import (
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikvx/tikvx/ports"
)

// codec converts the requests and replies of one command. The client encodes requests and decodes replies, the server
// does the inverse.
type codec struct {
	encodeRequest func(e *Encoder, c *kvrpcpb.Context, req ports.Request) message
	decodeRequest func(body []byte) (*kvrpcpb.Context, ports.Request, error)
	encodeReply   func(fault *errorpb.Error, reply ports.Reply) message
	decodeReply   func(d *Decoder, body []byte) (ports.Reply, error)
}

// codecTable holds codecs, indexed by verb.
type codecTable [ports.Verbs]codec

// codecs has the codecs of all commands. Each partial table is in the file of its commands.
var codecs = mergeCodecTables(
	readCodecs, writeCodecs, lockCodecs, pipelinedCodecs, rawReadCodecs, rawWriteCodecs, adminCodecs, mvccCodecs,
	coprocessorCodecs,
)

func mergeCodecTables(tables ...codecTable) codecTable {
	var all codecTable
	for _, table := range tables {
		for v := range table {
			if table[v].encodeRequest != nil {
				all[v] = table[v]
			}
		}
	}
	return all
}

// codecOf returns the codec of a verb, or the zero codec for an invalid verb.
func codecOf(v ports.Verb) codec {
	if int(v) >= len(codecs) {
		return codec{}
	}
	return codecs[v]
}

// requestTo adapts a conversion function for the request type R to codec.encodeRequest. The result returns nil for any
// other request type.
func requestTo[R ports.Request](
	convert func(e *Encoder, c *kvrpcpb.Context, r R) message,
) func(*Encoder, *kvrpcpb.Context, ports.Request) message {
	return func(e *Encoder, c *kvrpcpb.Context, req ports.Request) message {
		if r, ok := req.(R); ok {
			return convert(e, c, r)
		}
		return nil
	}
}

// replyTo adapts a conversion function for the reply type R to codec.encodeReply. The result returns nil for any other
// reply type.
func replyTo[R ports.Reply](
	convert func(fault *errorpb.Error, r R) message,
) func(*errorpb.Error, ports.Reply) message {
	return func(fault *errorpb.Error, reply ports.Reply) message {
		if r, ok := reply.(R); ok {
			return convert(fault, r)
		}
		return nil
	}
}

// messagePointer constrains a type to *T, where *T is a kvproto message.
type messagePointer[T any] interface {
	*T
	message
}

// requestFrom returns a codec.decodeRequest function that unmarshals with kvproto's generated code and then calls
// convert.
func requestFrom[M messagePointer[T], T any](
	convert func(m M) ports.Request,
) func([]byte) (*kvrpcpb.Context, ports.Request, error) {
	return func(body []byte) (*kvrpcpb.Context, ports.Request, error) {
		m := M(new(T))
		if m.Unmarshal(body) != nil {
			return nil, nil, malformed("request")
		}
		var c *kvrpcpb.Context
		if m, ok := any(m).(interface{ GetContext() *kvrpcpb.Context }); ok {
			c = m.GetContext()
		}
		return c, convert(m), nil
	}
}

// replyFrom returns a codec.decodeReply function that unmarshals with kvproto's generated code and then calls convert.
// kind selects the fields whose lock nesting is checked. name describes the reply in errors.
func replyFrom[M messagePointer[T], T any](
	kind nestingKind, name string, convert func(m M) ports.Reply,
) func(*Decoder, []byte) (ports.Reply, error) {
	return func(_ *Decoder, body []byte) (ports.Reply, error) {
		m := M(new(T))
		if !unmarshalNested(m, kind, body) {
			return nil, malformed(name)
		}
		return convert(m), nil
	}
}
