package wire

import (
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/resource_manager"

	"github.com/tikvx/tikvx/ports"
)

// nullKeyspace is the keyspace ID that a client without a keyspace sends (TiKV: API v1).
const nullKeyspace = 0xFFFFFFFF

// message is implemented by kvproto's generated types.
type message interface {
	Size() int
	MarshalToSizedBuffer([]byte) (int, error)
	Unmarshal([]byte) error
}

// Encoder encodes requests. It reuses the messages that it fills, so that encoding does not allocate, and keeps no
// reference to a request. Not safe for concurrent use.
type Encoder struct {
	context   kvrpcpb.Context
	epoch     metapb.RegionEpoch
	peer      metapb.Peer
	resolved  []uint64
	committed []uint64
	trace     []byte
	keyspace  kvrpcpb.Context_KeyspaceId
	control   kvrpcpb.ResourceControlContext
	penalty   resource_manager.Consumption

	get            kvrpcpb.GetRequest
	batchGet       kvrpcpb.BatchGetRequest
	scan           kvrpcpb.ScanRequest
	prewrite       kvrpcpb.PrewriteRequest
	commit         kvrpcpb.CommitRequest
	batchRollback  kvrpcpb.BatchRollbackRequest
	checkTxnStatus kvrpcpb.CheckTxnStatusRequest
	resolveLock    kvrpcpb.ResolveLockRequest
	rawGet         kvrpcpb.RawGetRequest
	rawPut         kvrpcpb.RawPutRequest
	// coprocessor is allocated for the first plan.
	coprocessor *coprocessorEncoder

	mutations    []kvrpcpb.Mutation
	mutationPtrs []*kvrpcpb.Mutation
	actions      []kvrpcpb.PrewriteRequest_PessimisticAction
}

// Append appends an encoded request to dst and returns the result.
func (e *Encoder) Append(dst []byte, cluster uint64, hdr *ports.Header, req ports.Request) []byte {
	m := e.fill(cluster, hdr, req)
	if m == nil {
		return dst
	}
	dst = declareVersion(appendMessage(dst, m), len(dst), req.Verb())
	e.forget()
	return dst
}

// spareBytes is the capacity that [appendMessage] leaves, so that [declareVersion] does not reallocate the message.
const spareBytes = 4

// appendMessage marshals a message and appends it to dst.
func appendMessage(dst []byte, m message) []byte {
	n := m.Size()
	start := len(dst)
	dst = slices.Grow(dst, n+spareBytes)[:start+n]
	written, err := m.MarshalToSizedBuffer(dst[start:])
	if err != nil || written != n {
		// Size and MarshalToSizedBuffer differ only if another goroutine changes the request at the same time.
		return dst[:start]
	}
	return dst
}

// fillContext fills the encoder's reusable kvrpcpb.Context from a header, and returns it.
func (e *Encoder) fillContext(cluster uint64, hdr *ports.Header) *kvrpcpb.Context {
	e.epoch = metapb.RegionEpoch{ConfVer: hdr.Region.Epoch.ConfVer, Version: hdr.Region.Epoch.Version}
	e.peer = peerToProto(hdr.Peer)
	e.keyspace.KeyspaceId = nullKeyspace
	if hdr.API == ports.API2 {
		e.keyspace.KeyspaceId = uint32(hdr.Keyspace)
	}
	c := &e.context
	c.RegionId, c.RegionEpoch, c.Peer = uint64(hdr.Region.ID), &e.epoch, &e.peer
	c.Priority, c.IsolationLevel = kvrpcpb.CommandPri(hdr.Priority), kvrpcpb.IsolationLevel(hdr.Isolation)
	c.NotFillCache, c.ReplicaRead, c.IsRetryRequest = hdr.NotFillCache, hdr.ReplicaRead, hdr.IsRetry
	c.StaleRead, c.TxnSource = hdr.StaleRead, hdr.TxnSource
	c.DiskFullOpt = kvrpcpb.DiskFullOpt_NotAllowedOnFull
	if hdr.AllowedOnAlmostFull {
		c.DiskFullOpt = kvrpcpb.DiskFullOpt_AllowedOnAlmostFull
	}
	c.RequestOrigin = kvrpcpb.RequestOrigin_RequestOriginUnknown
	if hdr.FromTiDB {
		c.RequestOrigin = kvrpcpb.RequestOrigin_RequestOriginTiDB
	}
	c.MaxExecutionDurationMs = milliseconds(hdr.MaxExecution)
	c.BusyThresholdMs = uint32(min(milliseconds(hdr.BusyThreshold), 1<<32-1))
	e.resolved = appendTimestamps(e.resolved[:0], hdr.ResolvedLocks)
	e.committed = appendTimestamps(e.committed[:0], hdr.CommittedLocks)
	c.ResolvedLocks, c.CommittedLocks = e.resolved, e.committed
	c.RequestSource, c.ClusterId, c.Keyspace = hdr.RequestSource, cluster, &e.keyspace
	c.ResourceGroupTag, c.ApiVersion = hdr.ResourceGroupTag, kvrpcpb.APIVersion(hdr.API)
	c.TaskId, c.TraceId, c.TraceControlFlags = 0, nil, 0
	if ids := hdr.IDs; ids != nil {
		e.trace = append(e.trace[:0], ids.Trace...)
		c.TaskId, c.TraceId, c.TraceControlFlags = ids.Task, e.trace, ids.TraceFlags
	}
	c.ResourceControlContext = nil
	if hdr.ResourceGroup != "" || hdr.GroupPriority != 0 || hdr.Penalty != (ports.Penalty{}) {
		e.control.ResourceGroupName, e.control.OverridePriority = hdr.ResourceGroup, uint64(hdr.GroupPriority)
		if e.control.Penalty = nil; hdr.Penalty != (ports.Penalty{}) {
			e.penalty.TotalCpuTimeMs = float64(hdr.Penalty.CPU) / float64(time.Millisecond)
			e.penalty.WriteBytes, e.control.Penalty = float64(hdr.Penalty.WriteBytes), &e.penalty
		}
		c.ResourceControlContext = &e.control
	}
	return c
}

// milliseconds rounds up, so that a limit below a millisecond does not become 0, which means no limit.
func milliseconds(d time.Duration) uint64 {
	if d <= 0 {
		return 0
	}
	return uint64((d-1)/time.Millisecond) + 1
}

func appendTimestamps(dst []uint64, list []ports.Timestamp) []uint64 {
	for _, ts := range list {
		dst = append(dst, uint64(ts))
	}
	return dst
}

// fill returns the kvproto message for a request, or nil if the request's type has no codec.
func (e *Encoder) fill(cluster uint64, hdr *ports.Header, req ports.Request) message {
	if req == nil {
		return nil
	}
	if encode := codecOf(req.Verb()).encodeRequest; encode != nil {
		return encode(e, e.fillContext(cluster, hdr), req)
	}
	return nil
}

// fillMutations converts mutations to kvproto messages, reusing the encoder's memory.
func (e *Encoder) fillMutations(list []ports.Mutation) []*kvrpcpb.Mutation {
	n := len(list)
	if cap(e.mutations) < n {
		e.mutations = make([]kvrpcpb.Mutation, n)
		e.mutationPtrs = make([]*kvrpcpb.Mutation, n)
		for i := range e.mutations {
			e.mutationPtrs[i] = &e.mutations[i]
		}
	}
	e.mutations, e.mutationPtrs = e.mutations[:n], e.mutationPtrs[:n]
	for i := range list {
		m := &list[i]
		e.mutations[i] = kvrpcpb.Mutation{
			Op: kvrpcpb.Op(m.Kind), Key: m.Key, Value: m.Value, Assertion: kvrpcpb.Assertion(m.Assertion),
		}
	}
	return e.mutationPtrs
}

// forget removes all references to the request's memory.
func (e *Encoder) forget() {
	clear(e.mutations)
	e.context.RequestSource, e.context.ResourceGroupTag = "", nil
	e.get.Key, e.batchGet.Keys, e.rawGet.Key = nil, nil, nil
	e.scan.StartKey, e.scan.EndKey = nil, nil
	e.prewrite.PrimaryLock, e.prewrite.Secondaries = nil, nil
	e.commit.Keys, e.commit.PrimaryKey = nil, nil
	e.batchRollback.Keys, e.checkTxnStatus.PrimaryKey, e.resolveLock.Keys = nil, nil, nil
	e.rawPut.Key, e.rawPut.Value = nil, nil
	e.coprocessor.forget()
}
