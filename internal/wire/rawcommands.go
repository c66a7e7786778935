package wire

import (
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikvx/tikvx/ports"
)

// rawReadCodecs are the codecs of the commands that read raw data.
var rawReadCodecs = codecTable{
	ports.VerbRawGet: {
		encodeRequest: requestTo(func(e *Encoder, c *kvrpcpb.Context, r *ports.RawGetRequest) message {
			e.rawGet.Context, e.rawGet.Key, e.rawGet.Cf = c, r.Key, r.CF
			return &e.rawGet
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.RawGetRequest) ports.Request {
			return &ports.RawGetRequest{Key: m.Key, CF: m.Cf}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.RawGetReply) message {
			return &kvrpcpb.RawGetResponse{RegionError: fault, Error: r.Text, Value: r.Value, NotFound: r.NotFound}
		}),
		decodeReply: func(d *Decoder, body []byte) (ports.Reply, error) { return &d.rawGet, d.decodeRawGet(body) },
	},
	ports.VerbRawBatchGet: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.RawBatchGetRequest) message {
			return &kvrpcpb.RawBatchGetRequest{Context: c, Keys: r.Keys, Cf: r.CF}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.RawBatchGetRequest) ports.Request {
			return &ports.RawBatchGetRequest{Keys: m.Keys, CF: m.Cf}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.RawBatchGetReply) message {
			return &kvrpcpb.RawBatchGetResponse{RegionError: fault, Pairs: pairsToProto(r.Pairs)}
		}),
		decodeReply: func(d *Decoder, body []byte) (ports.Reply, error) {
			d.rawBatchGet = ports.RawBatchGetReply{}
			err := d.decodePairs(body, &d.rawBatchGet.ReplyHeader, nil, 0)
			d.rawBatchGet.Pairs = d.pairs
			return &d.rawBatchGet, err
		},
	},
	ports.VerbRawScan: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.RawScanRequest) message {
			start, end := scanBounds(r.Range, r.Reverse)
			return &kvrpcpb.RawScanRequest{
				Context: c, StartKey: start, EndKey: end, Limit: r.Limit, KeyOnly: r.KeyOnly, Reverse: r.Reverse, Cf: r.CF,
			}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.RawScanRequest) ports.Request {
			return &ports.RawScanRequest{
				Range: scanRange(m.StartKey, m.EndKey, m.Reverse), Limit: m.Limit, KeyOnly: m.KeyOnly,
				Reverse: m.Reverse, CF: m.Cf,
			}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.RawScanReply) message {
			return &kvrpcpb.RawScanResponse{RegionError: fault, Kvs: pairsToProto(r.Pairs)}
		}),
		decodeReply: func(d *Decoder, body []byte) (ports.Reply, error) {
			d.rawScan = ports.RawScanReply{}
			err := d.decodePairs(body, &d.rawScan.ReplyHeader, nil, 0)
			d.rawScan.Pairs = d.pairs
			return &d.rawScan, err
		},
	},
	ports.VerbRawBatchScan: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.RawBatchScanRequest) message {
			m := &kvrpcpb.RawBatchScanRequest{
				Context: c, EachLimit: r.EachLimit, KeyOnly: r.KeyOnly, Reverse: r.Reverse, Cf: r.CF,
			}
			for _, x := range r.Ranges {
				start, end := scanBounds(x, r.Reverse)
				m.Ranges = append(m.Ranges, &kvrpcpb.KeyRange{StartKey: start, EndKey: end})
			}
			return m
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.RawBatchScanRequest) ports.Request {
			r := &ports.RawBatchScanRequest{EachLimit: m.EachLimit, KeyOnly: m.KeyOnly, Reverse: m.Reverse, CF: m.Cf}
			for _, x := range m.Ranges {
				r.Ranges = append(r.Ranges, scanRange(x.GetStartKey(), x.GetEndKey(), m.Reverse))
			}
			return r
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.RawBatchScanReply) message {
			return &kvrpcpb.RawBatchScanResponse{RegionError: fault, Kvs: pairsToProto(r.Pairs)}
		}),
		decodeReply: func(_ *Decoder, body []byte) (ports.Reply, error) {
			var d Decoder
			r := &ports.RawBatchScanReply{}
			err := d.decodePairs(body, &r.ReplyHeader, nil, 0)
			r.Pairs = d.pairs
			return r, err
		},
	},
	ports.VerbRawGetKeyTTL: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.RawGetKeyTTLRequest) message {
			return &kvrpcpb.RawGetKeyTTLRequest{Context: c, Key: r.Key, Cf: r.CF}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.RawGetKeyTTLRequest) ports.Request {
			return &ports.RawGetKeyTTLRequest{Key: m.Key, CF: m.Cf}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.RawGetKeyTTLReply) message {
			return &kvrpcpb.RawGetKeyTTLResponse{RegionError: fault, Error: r.Text, Ttl: r.TTL, NotFound: r.NotFound}
		}),
		decodeReply: func(d *Decoder, body []byte) (ports.Reply, error) {
			r := &d.rawTTL
			*r = ports.RawGetKeyTTLReply{}
			var absent uint64
			err := decodeRawFields(body, &r.ReplyHeader, &r.Text, varints{{3, &r.TTL}, {4, &absent}}, nil)
			r.NotFound = absent != 0
			return r, err
		},
	},
	ports.VerbRawCoprocessor: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.RawCoprocessorRequest) message {
			return &kvrpcpb.RawCoprocessorRequest{
				Context: c, CoprName: r.Plugin, CoprVersionReq: r.Version, Ranges: rangesToProto(r.Ranges), Data: r.Data,
			}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.RawCoprocessorRequest) ports.Request {
			return &ports.RawCoprocessorRequest{
				Plugin: m.CoprName, Version: m.CoprVersionReq, Ranges: rangesFromProto(m.Ranges), Data: m.Data,
			}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.RawCoprocessorReply) message {
			return &kvrpcpb.RawCoprocessorResponse{RegionError: fault, Error: r.Text, Data: r.Data}
		}),
		decodeReply: replyFrom(nestedNone, "coprocessor reply", func(m *kvrpcpb.RawCoprocessorResponse) ports.Reply {
			r := &ports.RawCoprocessorReply{Text: m.Error, Data: m.Data}
			r.Fault = regionErrorOrNil(m.RegionError)
			return r
		}),
	},
	ports.VerbRawChecksum: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.RawChecksumRequest) message {
			return &kvrpcpb.RawChecksumRequest{
				Context: c, Algorithm: kvrpcpb.ChecksumAlgorithm_Crc64_Xor, Ranges: rangesToProto(r.Ranges),
			}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.RawChecksumRequest) ports.Request {
			return &ports.RawChecksumRequest{Ranges: rangesFromProto(m.Ranges)}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.RawChecksumReply) message {
			return &kvrpcpb.RawChecksumResponse{
				RegionError: fault, Error: r.Text, Checksum: r.Checksum, TotalKvs: r.Pairs, TotalBytes: r.Bytes,
			}
		}),
		decodeReply: replyFrom(nestedNone, "checksum reply", func(m *kvrpcpb.RawChecksumResponse) ports.Reply {
			r := &ports.RawChecksumReply{Text: m.Error, Checksum: m.Checksum, Pairs: m.TotalKvs, Bytes: m.TotalBytes}
			r.Fault = regionErrorOrNil(m.RegionError)
			return r
		}),
	},
}

func rangesToProto(ranges []ports.KeyRange) (list []*kvrpcpb.KeyRange) {
	for _, r := range ranges {
		list = append(list, &kvrpcpb.KeyRange{StartKey: r.Start, EndKey: r.End})
	}
	return list
}

func rangesFromProto(ranges []*kvrpcpb.KeyRange) (list []ports.KeyRange) {
	for _, r := range ranges {
		list = append(list, ports.KeyRange{Start: r.GetStartKey(), End: r.GetEndKey()})
	}
	return list
}

// rawWriteCodecs are the codecs of the commands that write raw data.
var rawWriteCodecs = codecTable{
	ports.VerbRawPut: {
		encodeRequest: requestTo(func(e *Encoder, c *kvrpcpb.Context, r *ports.RawPutRequest) message {
			p := &e.rawPut
			p.Context, p.Key, p.Value, p.Ttl, p.Cf, p.ForCas = c, r.Key, r.Value, r.TTL, r.CF, r.ForCAS
			return p
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.RawPutRequest) ports.Request {
			return &ports.RawPutRequest{Key: m.Key, Value: m.Value, TTL: m.Ttl, CF: m.Cf, ForCAS: m.ForCas}
		}),
		encodeReply: replyTo(rawWriteReplyToProto),
		decodeReply: rawWriteReplyFrom(ports.VerbRawPut),
	},
	ports.VerbRawBatchPut: {
		encodeRequest: requestTo(rawBatchPutToProto),
		decodeRequest: decodeRawBatchPut,
		encodeReply:   replyTo(rawWriteReplyToProto),
		decodeReply:   rawWriteReplyFrom(ports.VerbRawBatchPut),
	},
	ports.VerbRawDelete: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.RawDeleteRequest) message {
			return &kvrpcpb.RawDeleteRequest{Context: c, Key: r.Key, Cf: r.CF, ForCas: r.ForCAS}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.RawDeleteRequest) ports.Request {
			return &ports.RawDeleteRequest{Key: m.Key, CF: m.Cf, ForCAS: m.ForCas}
		}),
		encodeReply: replyTo(rawWriteReplyToProto),
		decodeReply: rawWriteReplyFrom(ports.VerbRawDelete),
	},
	ports.VerbRawBatchDelete: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.RawBatchDeleteRequest) message {
			return &kvrpcpb.RawBatchDeleteRequest{Context: c, Keys: r.Keys, Cf: r.CF, ForCas: r.ForCAS}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.RawBatchDeleteRequest) ports.Request {
			return &ports.RawBatchDeleteRequest{Keys: m.Keys, CF: m.Cf, ForCAS: m.ForCas}
		}),
		encodeReply: replyTo(rawWriteReplyToProto),
		decodeReply: rawWriteReplyFrom(ports.VerbRawBatchDelete),
	},
	ports.VerbRawDeleteRange: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.RawDeleteRangeRequest) message {
			return &kvrpcpb.RawDeleteRangeRequest{Context: c, StartKey: r.Range.Start, EndKey: r.Range.End, Cf: r.CF}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.RawDeleteRangeRequest) ports.Request {
			return &ports.RawDeleteRangeRequest{Range: scanRange(m.StartKey, m.EndKey, false), CF: m.Cf}
		}),
		encodeReply: replyTo(rawWriteReplyToProto),
		decodeReply: rawWriteReplyFrom(ports.VerbRawDeleteRange),
	},
	ports.VerbRawCompareAndSwap: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.RawCompareAndSwapRequest) message {
			return &kvrpcpb.RawCASRequest{
				Context: c, Key: r.Key, Value: r.Value, PreviousNotExist: r.PreviousAbsent, PreviousValue: r.Previous,
				Ttl: r.TTL, Cf: r.CF, Delete: r.Delete,
			}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.RawCASRequest) ports.Request {
			return &ports.RawCompareAndSwapRequest{
				Key: m.Key, Value: m.Value, Previous: m.PreviousValue, PreviousAbsent: m.PreviousNotExist,
				TTL: m.Ttl, CF: m.Cf, Delete: m.Delete,
			}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.RawCompareAndSwapReply) message {
			return &kvrpcpb.RawCASResponse{
				RegionError: fault, Error: r.Text, Succeed: r.Succeeded, PreviousNotExist: r.PreviousAbsent,
				PreviousValue: r.Previous,
			}
		}),
		decodeReply: func(d *Decoder, body []byte) (ports.Reply, error) {
			r := &d.rawCAS
			*r = ports.RawCompareAndSwapReply{}
			var succeeded, absent uint64
			err := decodeRawFields(body, &r.ReplyHeader, &r.Text, varints{{3, &succeeded}, {4, &absent}}, &r.Previous)
			r.Succeeded, r.PreviousAbsent = succeeded != 0, absent != 0
			return r, err
		},
	},
}

// rawWriteReplyToProto converts a RawWriteReply. The responses of all raw writes have the same wire format.
func rawWriteReplyToProto(fault *errorpb.Error, r *ports.RawWriteReply) message {
	return &kvrpcpb.RawPutResponse{RegionError: fault, Error: r.Text}
}

func rawWriteReplyFrom(verb ports.Verb) func(*Decoder, []byte) (ports.Reply, error) {
	return func(d *Decoder, body []byte) (ports.Reply, error) {
		r := &d.rawWrite
		*r = ports.RawWriteReply{Of: verb}
		return r, decodeRawFields(body, &r.ReplyHeader, &r.Text, varints{}, nil)
	}
}

// rawBatchPutToProto sends either one TTL per pair or no TTLs. TiKV rejects any other number of TTLs, except a single
// TTL, which it applies to every pair (src/server/service/kv.rs, future_raw_batch_put).
func rawBatchPutToProto(_ *Encoder, c *kvrpcpb.Context, r *ports.RawBatchPutRequest) message {
	m := &kvrpcpb.RawBatchPutRequest{Context: c, Cf: r.CF, ForCas: r.ForCAS}
	pairs := make([]kvrpcpb.KvPair, len(r.Pairs))
	m.Pairs = make([]*kvrpcpb.KvPair, len(r.Pairs))
	mortal := false
	for i := range r.Pairs {
		pairs[i].Key, pairs[i].Value = r.Pairs[i].Key, r.Pairs[i].Value
		m.Pairs[i] = &pairs[i]
		mortal = mortal || r.Pairs[i].TTL != 0
	}
	if mortal {
		m.Ttls = make([]uint64, len(r.Pairs))
		for i := range r.Pairs {
			m.Ttls[i] = r.Pairs[i].TTL
		}
	}
	return m
}

// decodeRawBatchPut decodes a RawBatchPut request. Like TiKV, it applies a single TTL to every pair.
func decodeRawBatchPut(body []byte) (*kvrpcpb.Context, ports.Request, error) {
	m := new(kvrpcpb.RawBatchPutRequest)
	if !unmarshalNested(m, nestedPairsToPut, body) {
		return nil, nil, malformed("raw batch put request")
	}
	r := &ports.RawBatchPutRequest{CF: m.Cf, ForCAS: m.ForCas, Pairs: make([]ports.KV, 0, len(m.Pairs))}
	if n := len(m.Ttls); n > 1 && n != len(m.Pairs) {
		return nil, nil, malformed("times to live in a raw batch put request")
	}
	for i, p := range m.Pairs {
		kv := ports.KV{Key: p.GetKey(), Value: p.GetValue()}
		if len(m.Ttls) > 0 {
			kv.TTL = m.Ttls[min(i, len(m.Ttls)-1)]
		}
		r.Pairs = append(r.Pairs, kv)
	}
	return m.Context, r, nil
}

func (d *Decoder) decodeRawGet(body []byte) error {
	r := &d.rawGet
	*r = ports.RawGetReply{}
	var f field
	var ok bool
	for len(body) > 0 {
		if body, ok = f.next(body); !ok {
			return malformed("raw get reply")
		}
		switch {
		case f.is(fieldRegionError):
			if err := setRegionError(&r.ReplyHeader, f.bytes); err != nil {
				return err
			}
		case f.is(fieldError):
			r.Text = string(f.bytes)
		case f.is(fieldValue):
			r.Value = f.bytes
		case f.number == fieldNotFound && f.kind == typeVarint:
			r.NotFound = f.value != 0
		case f.number <= fieldNotFound:
			return malformed("raw get reply")
		}
	}
	if r.Value == nil && !r.NotFound && r.Text == "" && r.Fault == nil {
		r.Value = []byte{}
	}
	return nil
}

// decodeRawFields decodes a reply that consists of a region error, an error message, varint fields, and a value in
// field 5.
func decodeRawFields(body []byte, hdr *ports.ReplyHeader, text *string, n varints, value *[]byte) error {
	var f field
	var ok bool
	for len(body) > 0 {
		if body, ok = f.next(body); !ok || !n.store(&f) {
			return malformed("raw reply")
		}
		switch {
		case f.is(fieldRegionError):
			if err := setRegionError(hdr, f.bytes); err != nil {
				return err
			}
		case f.is(fieldError):
			*text = string(f.bytes)
		case f.is(5) && value != nil:
			*value = f.bytes
		case f.number <= fieldError || f.number == 5 && value != nil:
			return malformed("raw reply")
		}
	}
	return nil
}
