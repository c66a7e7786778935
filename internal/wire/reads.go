package wire

import (
	"bytes"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikvx/tikvx/ports"
)

// readCodecs are the codecs of the snapshot reads.
var readCodecs = codecTable{
	ports.VerbGet: {
		encodeRequest: requestTo(func(e *Encoder, c *kvrpcpb.Context, r *ports.GetRequest) message {
			e.get.Context, e.get.Key, e.get.Version, e.get.NeedCommitTs = c, r.Key, uint64(r.TS), r.NeedCommitTS
			return &e.get
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.GetRequest) ports.Request {
			return &ports.GetRequest{Key: m.Key, TS: ports.Timestamp(m.Version), NeedCommitTS: m.NeedCommitTs}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.GetReply) message {
			return &kvrpcpb.GetResponse{
				RegionError: fault, Error: keyErrorPtrToProto(r.Err),
				Value: r.Value, NotFound: r.NotFound, CommitTs: uint64(r.CommitTS),
			}
		}),
		decodeReply: func(d *Decoder, body []byte) (ports.Reply, error) { return &d.get, d.decodeGet(body) },
	},
	ports.VerbBatchGet: {
		encodeRequest: requestTo(func(e *Encoder, c *kvrpcpb.Context, r *ports.BatchGetRequest) message {
			e.batchGet.Context, e.batchGet.Keys, e.batchGet.Version = c, r.Keys, uint64(r.TS)
			e.batchGet.NeedCommitTs = r.NeedCommitTS
			return &e.batchGet
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.BatchGetRequest) ports.Request {
			return &ports.BatchGetRequest{Keys: m.Keys, TS: ports.Timestamp(m.Version), NeedCommitTS: m.NeedCommitTs}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.BatchGetReply) message {
			return &kvrpcpb.BatchGetResponse{
				RegionError: fault, Pairs: pairsToProto(r.Pairs), Error: keyErrorPtrToProto(r.Err),
			}
		}),
		decodeReply: func(d *Decoder, body []byte) (ports.Reply, error) {
			const errorField = 5
			d.batchGet = ports.BatchGetReply{}
			err := d.decodePairs(body, &d.batchGet.ReplyHeader, &d.batchGet.Err, errorField)
			d.batchGet.Pairs = d.pairs
			return &d.batchGet, err
		},
	},
	ports.VerbScan: {
		encodeRequest: requestTo(func(e *Encoder, c *kvrpcpb.Context, r *ports.ScanRequest) message {
			s := &e.scan
			s.Context, s.Limit, s.Version, s.KeyOnly, s.Reverse = c, r.Limit, uint64(r.TS), r.KeyOnly, r.Reverse
			s.StartKey, s.EndKey = scanBounds(r.Range, r.Reverse)
			s.SampleStep = r.SampleStep
			return s
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.ScanRequest) ports.Request {
			return &ports.ScanRequest{
				Range: scanRange(m.StartKey, m.EndKey, m.Reverse), Limit: m.Limit, TS: ports.Timestamp(m.Version),
				KeyOnly: m.KeyOnly, Reverse: m.Reverse, SampleStep: m.SampleStep,
			}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.ScanReply) message {
			return &kvrpcpb.ScanResponse{
				RegionError: fault, Pairs: pairsToProto(r.Pairs), Error: keyErrorPtrToProto(r.Err),
			}
		}),
		decodeReply: func(d *Decoder, body []byte) (ports.Reply, error) {
			const errorField = 3
			d.scan = ports.ScanReply{}
			err := d.decodePairs(body, &d.scan.ReplyHeader, &d.scan.Err, errorField)
			d.scan.Pairs = d.pairs
			return &d.scan, err
		},
	},
}

// aboveAllKeys returns a key that is greater than start and than every key that TiKV accepts (storage.max-key-size,
// 8 KiB). It replaces the empty upper bound of a reverse scan, because TiKV finds nothing if that bound is empty
// (src/server/service/kv.rs, future_scan).
func aboveAllKeys(start []byte) []byte { return bytes.Repeat([]byte{0xFF}, aboveAllLen(start)) }

func aboveAllLen(start []byte) int { return max(8<<10, len(start)) + 1 }

// scanBounds returns the bounds of a scan in the order of the protocol: a reverse scan starts at its upper bound.
func scanBounds(r ports.KeyRange, reverse bool) (start, end []byte) {
	switch {
	case !reverse:
		return r.Start, r.End
	case len(r.End) == 0:
		return aboveAllKeys(r.Start), r.Start
	}
	return r.End, r.Start
}

// scanRange is the inverse of scanBounds. Bounds that contain no key, such as those of a reverse scan with an empty
// upper bound, become an empty range.
func scanRange(start, end []byte, reverse bool) ports.KeyRange {
	switch {
	case !reverse:
		return ports.KeyRange{Start: start, End: end}
	case len(start) == aboveAllLen(end) && bytes.Equal(start, aboveAllKeys(end)):
		return ports.KeyRange{Start: end}
	case len(start) == 0:
		end = append(end, 0)
		return ports.KeyRange{Start: end, End: end}
	}
	return ports.KeyRange{Start: end, End: start}
}

// fieldCommitTS is the field number of commit_ts in GetResponse.
const fieldCommitTS = 7

func (d *Decoder) decodeGet(body []byte) error {
	r := &d.get
	*r = ports.GetReply{}
	var f field
	var ok bool
	for len(body) > 0 {
		if body, ok = f.next(body); !ok {
			return malformed("get reply")
		}
		switch {
		case f.is(fieldRegionError):
			if err := setRegionError(&r.ReplyHeader, f.bytes); err != nil {
				return err
			}
		case f.is(fieldError):
			if err := setKeyError(&r.Err, f.bytes); err != nil {
				return err
			}
		case f.is(fieldValue):
			r.Value = f.bytes
		case f.number == fieldNotFound && f.kind == typeVarint:
			r.NotFound = f.value != 0
		case f.number == fieldCommitTS && f.kind == typeVarint:
			r.CommitTS = ports.Timestamp(f.value)
		case f.number <= fieldNotFound || f.number == fieldCommitTS:
			return malformed("get reply")
		}
	}
	if r.Value == nil && !r.NotFound && r.Err == nil && r.Fault == nil {
		r.Value = []byte{}
	}
	return nil
}
