package wire

import (
	"encoding/binary"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
)

// The change feed's messages (cdcpb.proto) are encoded and decoded without kvproto's package cdcpb, so that programs do
// not link that package. The tests compare the results with those of cdcpb.

// The gRPC method of the change feed, and the metadata that lets one stream register a region several times.
const (
	ChangeFeed       = "/cdcpb.ChangeData/EventFeedV2"
	FeedFeatures     = "features"
	FeedMultiplexing = "stream-multiplexing"
)

// feedVersion is the version of TiCDC that the client states in its requests. From 5.3.0 on a store checks the cluster
// ID (tikv: components/cdc/src/service.rs, FeatureGate).
const feedVersion = "8.5.0"

// Field numbers of ChangeDataRequest.
const (
	feedHeader     = 1
	feedRegion     = 2
	feedEpoch      = 3
	feedCheckpoint = 4
	feedStart      = 5
	feedEnd        = 6
	feedRequest    = 7
	feedExtraOp    = 8
	feedRegister   = 9
	feedNotify     = 10
	feedAPI        = 11
	feedDeregister = 13
)

// readOldValue is the value of kvrpcpb.ExtraOp that asks for the previous values.
const readOldValue = 1

// AppendFeedRegistration appends the request that registers a region.
func AppendFeedRegistration(dst []byte, cluster uint64, r *ports.FeedRegistration) []byte {
	dst = appendFeedID(dst, cluster, r.FeedID)
	dst = appendBytes(dst, feedEpoch, appendNumber(appendNumber(nil, 1, r.Epoch.ConfVer), 2, r.Epoch.Version))
	dst = appendNumber(dst, feedCheckpoint, uint64(r.Checkpoint))
	dst = appendBytes(appendBytes(dst, feedStart, r.Range.Start), feedEnd, r.Range.End)
	return appendBytes(appendNumber(dst, feedExtraOp, readOldValue), feedRegister, nil)
}

// AppendFeedDeregistration appends the request that ends a registration.
func AppendFeedDeregistration(dst []byte, cluster uint64, id ports.FeedID) []byte {
	return appendBytes(appendFeedID(dst, cluster, id), feedDeregister, nil)
}

func appendFeedID(dst []byte, cluster uint64, id ports.FeedID) []byte {
	dst = appendBytes(dst, feedHeader, appendBytes(appendNumber(nil, 1, cluster), 2, []byte(feedVersion)))
	return appendNumber(appendNumber(dst, feedRegion, uint64(id.Region)), feedRequest, id.Request)
}

// appendNumber appends a varint field, unless its value is 0.
func appendNumber(dst []byte, number uint32, value uint64) []byte {
	if value == 0 {
		return dst
	}
	return binary.AppendUvarint(appendTag(dst, number, typeVarint), value)
}

// FeedAction is what a [FeedRequest] asks for.
type FeedAction uint8

// The actions of a feed's requests.
const (
	FeedRegister FeedAction = iota
	// FeedDeregister ends one registration. If Region is 0, it ends all registrations with the request ID.
	FeedDeregister
	// FeedNotifyTxnStatus makes TiKV panic (components/cdc/src/service.rs: handle_request). It cannot be encoded.
	FeedNotifyTxnStatus
)

// String implements [fmt.Stringer].
func (a FeedAction) String() string {
	return enum.Name(a, "FeedAction", []string{
		FeedRegister: "register", FeedDeregister: "deregister", FeedNotifyTxnStatus: "notify txn status",
	})
}

// FeedRequest is a decoded request of a change feed.
type FeedRequest struct {
	ports.FeedRegistration
	Action  FeedAction
	Cluster uint64
	// Version is the version of TiCDC that the client states.
	Version string
	// OtherAPI is true unless the request is for transactional keys (kv_api TiDB).
	OtherAPI bool
}

// DecodeFeedRequest decodes a request of a change feed. Its range aliases body. The error is [ErrMalformed].
func DecodeFeedRequest(body []byte) (r FeedRequest, _ error) {
	valid := eachField(body, func(f *field) bool {
		switch f.number {
		case feedHeader:
			return eachField(f.bytes, r.setHeader)
		case feedRegion:
			r.Region = ports.RegionID(f.value)
		case feedEpoch:
			var epoch metapb.RegionEpoch
			err := epoch.Unmarshal(f.bytes)
			r.Epoch = ports.Epoch{ConfVer: epoch.ConfVer, Version: epoch.Version}
			return err == nil
		case feedCheckpoint:
			r.Checkpoint = ports.Timestamp(f.value)
		case feedStart:
			r.Range.Start = f.bytes
		case feedEnd:
			r.Range.End = f.bytes
		case feedRequest:
			r.Request = f.value
		case feedRegister:
			r.Action = FeedRegister
		case feedNotify:
			r.Action = FeedNotifyTxnStatus
		case feedDeregister:
			r.Action = FeedDeregister
		case feedAPI:
			r.OtherAPI = f.value != 0
		}
		return true
	})
	if !valid {
		return FeedRequest{}, malformed("request of a change feed")
	}
	return r, nil
}

func (r *FeedRequest) setHeader(f *field) bool {
	switch f.number {
	case 1:
		r.Cluster = f.value
	case 2:
		r.Version = string(f.bytes)
	}
	return true
}

// eachField calls visit for each field of a message. It returns false if the message is malformed, or if visit does.
func eachField(body []byte, visit func(*field) bool) bool {
	var f field
	for ok := true; len(body) > 0; {
		if body, ok = f.next(body); !ok || !visit(&f) {
			return false
		}
	}
	return true
}
