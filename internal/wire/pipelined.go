package wire

import (
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikvx/tikvx/ports"
)

// pipelinedCodecs are the codecs of the commands that only pipelined transactions use.
var pipelinedCodecs = codecTable{
	ports.VerbFlush: {
		encodeRequest: requestTo(func(e *Encoder, c *kvrpcpb.Context, r *ports.FlushRequest) message {
			return &kvrpcpb.FlushRequest{
				Context: c, Mutations: e.fillMutations(r.Mutations), PrimaryKey: r.Primary, StartTs: uint64(r.StartTS),
				MinCommitTs: uint64(r.MinCommitTS), Generation: r.Generation, LockTtl: r.TTL,
				AssertionLevel: kvrpcpb.AssertionLevel(r.AssertionLevel),
			}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.FlushRequest) ports.Request {
			return &ports.FlushRequest{
				Mutations: mutationsFromProto(m.Mutations), Primary: m.PrimaryKey, StartTS: ports.Timestamp(m.StartTs),
				MinCommitTS: ports.Timestamp(m.MinCommitTs), Generation: m.Generation, TTL: m.LockTtl,
				AssertionLevel: ports.AssertionLevel(m.AssertionLevel),
			}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.FlushReply) message {
			return &kvrpcpb.FlushResponse{RegionError: fault, Errors: keyErrorsToProto(r.Errors)}
		}),
		decodeReply: func(_ *Decoder, body []byte) (ports.Reply, error) {
			r := &ports.FlushReply{}
			return r, decodeTxn(body, &r.ReplyHeader, nil, &r.Errors, varints{})
		},
	},
	ports.VerbBufferBatchGet: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.BufferBatchGetRequest) message {
			return &kvrpcpb.BufferBatchGetRequest{Context: c, Keys: r.Keys, Version: uint64(r.StartTS)}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.BufferBatchGetRequest) ports.Request {
			return &ports.BufferBatchGetRequest{Keys: m.Keys, StartTS: ports.Timestamp(m.Version)}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.BufferBatchGetReply) message {
			return &kvrpcpb.BufferBatchGetResponse{
				RegionError: fault, Pairs: pairsToProto(r.Pairs), Error: keyErrorPtrToProto(r.Err),
			}
		}),
		decodeReply: replyFrom(nestedFlushed, "buffer batch get reply", func(m *kvrpcpb.BufferBatchGetResponse) ports.Reply {
			r := &ports.BufferBatchGetReply{Err: keyErrorOrNil(m.Error)}
			r.Fault = regionErrorOrNil(m.RegionError)
			for _, p := range m.Pairs {
				pair := ports.Pair{
					Key: p.GetKey(), Value: p.GetValue(), Err: keyErrorOrNil(p.GetError()),
					CommitTS: ports.Timestamp(p.GetCommitTs()),
				}
				if pair.Value == nil && pair.Err == nil {
					pair.Value = []byte{}
				}
				r.Pairs = append(r.Pairs, pair)
			}
			return r
		}),
	},
	ports.VerbBroadcastTxnStatus: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.BroadcastTxnStatusRequest) message {
			m := &kvrpcpb.BroadcastTxnStatusRequest{Context: c}
			for _, s := range r.Statuses {
				m.TxnStatus = append(m.TxnStatus, &kvrpcpb.TxnStatus{
					StartTs: uint64(s.StartTS), MinCommitTs: uint64(s.MinCommitTS), CommitTs: uint64(s.CommitTS),
					RolledBack: s.RolledBack, IsCompleted: s.Completed,
				})
			}
			return m
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.BroadcastTxnStatusRequest) ports.Request {
			r := &ports.BroadcastTxnStatusRequest{}
			for _, s := range m.TxnStatus {
				r.Statuses = append(r.Statuses, ports.TxnStatus{
					StartTS: ports.Timestamp(s.GetStartTs()), MinCommitTS: ports.Timestamp(s.GetMinCommitTs()),
					CommitTS: ports.Timestamp(s.GetCommitTs()), RolledBack: s.GetRolledBack(), Completed: s.GetIsCompleted(),
				})
			}
			return r
		}),
		encodeReply: replyTo(func(*errorpb.Error, *ports.BroadcastTxnStatusReply) message {
			return &kvrpcpb.BroadcastTxnStatusResponse{} // this message has no error field
		}),
		decodeReply: replyFrom(
			nestedNone, "broadcast transaction status reply",
			func(*kvrpcpb.BroadcastTxnStatusResponse) ports.Reply { return &ports.BroadcastTxnStatusReply{} },
		),
	},
}
