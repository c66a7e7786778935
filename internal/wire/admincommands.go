package wire

import (
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikvx/tikvx/ports"
)

// adminCodecs are the codecs of the administrative commands. These are rare, so they use kvproto's generated code.
var adminCodecs = codecTable{
	ports.VerbDeleteRange: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.DeleteRangeRequest) message {
			return &kvrpcpb.DeleteRangeRequest{
				Context: c, StartKey: r.Range.Start, EndKey: r.Range.End, NotifyOnly: r.NotifyOnly,
			}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.DeleteRangeRequest) ports.Request {
			return &ports.DeleteRangeRequest{
				Range: ports.KeyRange{Start: m.StartKey, End: m.EndKey}, NotifyOnly: m.NotifyOnly,
			}
		}),
		encodeReply: replyTo(rangeReplyToProto),
		decodeReply: rangeReplyFrom(ports.VerbDeleteRange),
	},
	ports.VerbUnsafeDestroyRange: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.UnsafeDestroyRangeRequest) message {
			return &kvrpcpb.UnsafeDestroyRangeRequest{Context: c, StartKey: r.Range.Start, EndKey: r.Range.End}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.UnsafeDestroyRangeRequest) ports.Request {
			return &ports.UnsafeDestroyRangeRequest{Range: ports.KeyRange{Start: m.StartKey, End: m.EndKey}}
		}),
		encodeReply: replyTo(rangeReplyToProto),
		decodeReply: rangeReplyFrom(ports.VerbUnsafeDestroyRange),
	},
	ports.VerbPrepareFlashbackToVersion: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.PrepareFlashbackToVersionRequest) message {
			return &kvrpcpb.PrepareFlashbackToVersionRequest{
				Context: c, StartKey: r.Range.Start, EndKey: r.Range.End, StartTs: uint64(r.StartTS), Version: uint64(r.Version),
			}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.PrepareFlashbackToVersionRequest) ports.Request {
			return &ports.PrepareFlashbackToVersionRequest{
				Range: ports.KeyRange{Start: m.StartKey, End: m.EndKey}, StartTS: ports.Timestamp(m.StartTs),
				Version: ports.Timestamp(m.Version),
			}
		}),
		encodeReply: replyTo(rangeReplyToProto),
		decodeReply: rangeReplyFrom(ports.VerbPrepareFlashbackToVersion),
	},
	ports.VerbFlashbackToVersion: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.FlashbackToVersionRequest) message {
			return &kvrpcpb.FlashbackToVersionRequest{
				Context: c, StartKey: r.Range.Start, EndKey: r.Range.End, StartTs: uint64(r.StartTS),
				CommitTs: uint64(r.CommitTS), Version: uint64(r.Version),
			}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.FlashbackToVersionRequest) ports.Request {
			return &ports.FlashbackToVersionRequest{
				Range: ports.KeyRange{Start: m.StartKey, End: m.EndKey}, StartTS: ports.Timestamp(m.StartTs),
				CommitTS: ports.Timestamp(m.CommitTs), Version: ports.Timestamp(m.Version),
			}
		}),
		encodeReply: replyTo(rangeReplyToProto),
		decodeReply: rangeReplyFrom(ports.VerbFlashbackToVersion),
	},
	ports.VerbSplitRegion: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.SplitRegionRequest) message {
			return &kvrpcpb.SplitRegionRequest{Context: c, SplitKeys: r.Keys, IsRawKv: r.Raw}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.SplitRegionRequest) ports.Request {
			if len(m.SplitKey) > 0 { // the deprecated single key takes precedence in TiKV (server/service/kv.rs: split_region)
				return &ports.SplitRegionRequest{Keys: [][]byte{m.SplitKey}, Raw: m.IsRawKv}
			}
			return &ports.SplitRegionRequest{Keys: m.SplitKeys, Raw: m.IsRawKv}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.SplitRegionReply) message {
			m := &kvrpcpb.SplitRegionResponse{RegionError: fault}
			for i := range r.Regions {
				m.Regions = append(m.Regions, RegionMeta(&r.Regions[i]))
			}
			if len(m.Regions) == 2 {
				m.Left, m.Right = m.Regions[0], m.Regions[1]
			}
			return m
		}),
		decodeReply: replyFrom(nestedSplit, "split region reply", func(m *kvrpcpb.SplitRegionResponse) ports.Reply {
			r := &ports.SplitRegionReply{}
			r.Fault = regionErrorOrNil(m.RegionError)
			for _, region := range m.Regions {
				r.Regions = append(r.Regions, Region(region))
			}
			return r
		}),
	},
	ports.VerbLockWaitInfo: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, _ *ports.LockWaitInfoRequest) message {
			return &kvrpcpb.GetLockWaitInfoRequest{Context: c}
		}),
		decodeRequest: requestFrom(func(*kvrpcpb.GetLockWaitInfoRequest) ports.Request {
			return &ports.LockWaitInfoRequest{}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.LockWaitInfoReply) message {
			m := &kvrpcpb.GetLockWaitInfoResponse{RegionError: fault, Error: r.Text, Entries: waitsToProto(r.Waits)}
			return withLockModes(m, r.Waits)
		}),
		decodeReply: decodeLockWaits,
	},
	ports.VerbStoreSafeTS: {
		encodeRequest: requestTo(func(_ *Encoder, _ *kvrpcpb.Context, r *ports.StoreSafeTSRequest) message {
			return &kvrpcpb.StoreSafeTSRequest{ // this message has no Context
				KeyRange: &kvrpcpb.KeyRange{StartKey: r.Range.Start, EndKey: r.Range.End},
			}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.StoreSafeTSRequest) ports.Request {
			return &ports.StoreSafeTSRequest{
				Range: ports.KeyRange{Start: m.KeyRange.GetStartKey(), End: m.KeyRange.GetEndKey()},
			}
		}),
		encodeReply: replyTo(func(_ *errorpb.Error, r *ports.StoreSafeTSReply) message {
			return &kvrpcpb.StoreSafeTSResponse{SafeTs: uint64(r.SafeTS)}
		}),
		decodeReply: replyFrom(nestedNone, "store safe timestamp reply", func(m *kvrpcpb.StoreSafeTSResponse) ports.Reply {
			return &ports.StoreSafeTSReply{SafeTS: ports.Timestamp(m.SafeTs)}
		}),
	},
}

// rangeReplyToProto converts a RangeReply. The responses of all range commands have the same wire format.
func rangeReplyToProto(fault *errorpb.Error, r *ports.RangeReply) message {
	return &kvrpcpb.DeleteRangeResponse{RegionError: fault, Error: r.Text}
}

func rangeReplyFrom(verb ports.Verb) func(*Decoder, []byte) (ports.Reply, error) {
	return replyFrom(nestedNone, "range reply", func(m *kvrpcpb.DeleteRangeResponse) ports.Reply {
		r := &ports.RangeReply{Of: verb, Text: m.Error}
		r.Fault = regionErrorOrNil(m.RegionError)
		return r
	})
}

func decodeLockWaits(_ *Decoder, body []byte) (ports.Reply, error) {
	var m kvrpcpb.GetLockWaitInfoResponse
	if m.Unmarshal(body) != nil {
		return nil, malformed("lock wait info reply")
	}
	r := &ports.LockWaitInfoReply{Text: m.Error, Waits: waitsFromProto(m.Entries)}
	r.Fault = regionErrorOrNil(m.RegionError)
	readLockModes(r.Waits, body)
	return r, nil
}
