package wire

import (
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikvx/tikvx/ports"
)

// Request is a request that a server has received.
type Request struct {
	Cluster uint64
	Header  ports.Header
	Request ports.Request
}

// DecodeRequest decodes the request of a verb. The result shares no memory with body. The error is [ErrMalformed].
func DecodeRequest(verb ports.Verb, body []byte) (Request, error) {
	decode := codecOf(verb).decodeRequest
	if decode == nil {
		return Request{}, malformed("request for an unknown command")
	}
	c, req, err := decode(body)
	if err != nil {
		return Request{}, err
	}
	return Request{Cluster: c.GetClusterId(), Header: headerFromProto(c), Request: req}, nil
}

func headerFromProto(c *kvrpcpb.Context) ports.Header {
	h := ports.Header{
		Region: ports.RegionVersion{
			ID:    ports.RegionID(c.GetRegionId()),
			Epoch: ports.Epoch{ConfVer: c.GetRegionEpoch().GetConfVer(), Version: c.GetRegionEpoch().GetVersion()},
		},
		Peer:         peerFromProto(c.GetPeer()),
		MaxExecution: time.Duration(min(c.GetMaxExecutionDurationMs(), 1<<40)) * time.Millisecond,
		IsRetry:      c.GetIsRetryRequest(), NotFillCache: c.GetNotFillCache(),
		ReplicaRead: c.GetReplicaRead(), StaleRead: c.GetStaleRead(),
		BusyThreshold:       time.Duration(c.GetBusyThresholdMs()) * time.Millisecond,
		AllowedOnAlmostFull: c.GetDiskFullOpt() >= kvrpcpb.DiskFullOpt_AllowedOnAlmostFull,
		FromTiDB:            c.GetRequestOrigin() == kvrpcpb.RequestOrigin_RequestOriginTiDB,
		TxnSource:           c.GetTxnSource(),
		RequestSource:       c.GetRequestSource(), Isolation: ports.Isolation(c.GetIsolationLevel()),
		ResourceGroupTag: c.GetResourceGroupTag(), API: ports.APIVersion(c.GetApiVersion()),
		ResourceGroup: c.GetResourceControlContext().GetResourceGroupName(),
	}
	if control := c.GetResourceControlContext(); control != nil {
		h.GroupPriority = uint32(control.GetOverridePriority())
		h.Penalty = ports.Penalty{
			CPU:        time.Duration(roundAmount(control.GetPenalty().GetTotalCpuTimeMs() * float64(time.Millisecond))),
			WriteBytes: roundAmount(control.GetPenalty().GetWriteBytes()),
		}
	}
	if task, trace, flags := c.GetTaskId(), c.GetTraceId(), c.GetTraceControlFlags(); task|flags != 0 || len(trace) > 0 {
		h.IDs = &ports.RequestIDs{Task: task, Trace: string(trace), TraceFlags: flags}
	}
	if h.API == ports.API2 {
		h.Keyspace = ports.KeyspaceID(c.GetKeyspaceId())
	}
	switch c.GetPriority() {
	case kvrpcpb.CommandPri_Normal:
		h.Priority = ports.PriorityNormal
	case kvrpcpb.CommandPri_Low:
		h.Priority = ports.PriorityLow
	case kvrpcpb.CommandPri_High:
		h.Priority = ports.PriorityHigh
	}
	for _, ts := range c.GetResolvedLocks() {
		h.ResolvedLocks = append(h.ResolvedLocks, ports.Timestamp(ts))
	}
	for _, ts := range c.GetCommittedLocks() {
		h.CommittedLocks = append(h.CommittedLocks, ports.Timestamp(ts))
	}
	return h
}

// AppendReply appends an encoded reply to dst. It appends nothing if the reply is not a type of package ports.
func AppendReply(dst []byte, reply ports.Reply) []byte {
	m := replyToProto(reply)
	if m == nil {
		return dst
	}
	dst = writeIncompatible(appendMessage(dst, m), len(dst), faultFieldOf(reply.Verb()), reply.Region())
	if r, ok := reply.(*ports.CoprocessorReply); ok {
		dst = appendTaskReplies(dst, r.Tasks)
	}
	return dst
}

func replyToProto(reply ports.Reply) message {
	fault := regionErrorOf(reply)
	if encode := codecOf(reply.Verb()).encodeReply; encode != nil {
		return encode(fault, reply)
	}
	// A reply type that several commands share may have no verb set. All these commands encode it in the same way, so any
	// matching codec will do.
	for v := range codecs {
		if encode := codecs[v].encodeReply; encode != nil {
			if m := encode(fault, reply); m != nil {
				return m
			}
		}
	}
	return nil
}

func regionErrorOf(r ports.Reply) *errorpb.Error {
	if f := r.Region(); f != nil {
		return faultToProto(f)
	}
	return nil
}

func keyErrorPtrToProto(k *ports.KeyError) *kvrpcpb.KeyError {
	if k == nil {
		return nil
	}
	return keyErrorToProto(k)
}

func keyErrorsToProto(list []ports.KeyError) []*kvrpcpb.KeyError {
	var errs []*kvrpcpb.KeyError
	for i := range list {
		errs = append(errs, keyErrorToProto(&list[i]))
	}
	return errs
}

func pairsToProto(list []ports.Pair) []*kvrpcpb.KvPair {
	var pairs []*kvrpcpb.KvPair
	for i := range list {
		p := &list[i]
		pairs = append(pairs, &kvrpcpb.KvPair{
			Error: keyErrorPtrToProto(p.Err), Key: p.Key, Value: p.Value, CommitTs: uint64(p.CommitTS),
		})
	}
	return pairs
}

// roundAmount rounds a received floating-point amount. It returns 0 for a negative value, for NaN, and from 2^50 on.
func roundAmount(amount float64) int64 {
	if amount > 0 && amount < 1<<50 {
		return int64(amount + 0.5)
	}
	return 0
}
