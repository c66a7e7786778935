package wire

import (
	"math"
	"strings"

	"github.com/pingcap/kvproto/pkg/coprocessor"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/tikvx/tikvx/ports"
)

// coprocessorCodecs has the codec of the coprocessor.
var coprocessorCodecs = codecTable{
	ports.VerbCoprocessor: {
		encodeRequest: requestTo(func(e *Encoder, c *kvrpcpb.Context, r *ports.CoprocessorRequest) message {
			if e.coprocessor == nil {
				e.coprocessor = new(coprocessorEncoder)
			}
			return e.coprocessor.fill(c, r)
		}),
		decodeRequest: requestFrom(coprocessorRequestFromProto),
		encodeReply:   replyTo(coprocessorReplyToProto),
		decodeReply: func(d *Decoder, body []byte) (ports.Reply, error) {
			return &d.coprocessor, decodeCoprocessorReply(&d.coprocessor, body)
		},
	},
}

// coprocessorEncoder holds the reusable messages of a coprocessor request.
type coprocessorEncoder struct {
	request coprocessor.Request
	// context is a copy of the encoder's context, because no other command has a bucket version.
	context kvrpcpb.Context
	// ranges and rangePtrs serve requests with few ranges.
	ranges    [8]coprocessor.KeyRange
	rangePtrs [8]*coprocessor.KeyRange
}

func (e *coprocessorEncoder) fill(c *kvrpcpb.Context, r *ports.CoprocessorRequest) message {
	e.context = *c
	e.context.BucketsVersion = r.BucketVersion
	e.request = coprocessor.Request{
		Context: &e.context, Tp: r.Kind, Data: r.Data, SchemaVer: r.SchemaVersion, StartTs: uint64(r.TS),
		Ranges: planRangesToProto(r.Ranges, e.ranges[:], e.rangePtrs[:]), PagingSize: r.PageRows,
		PagingSizeBytes: r.PageBytes, IsCacheEnabled: r.Cache, CacheIfMatchVersion: r.CachedVersion,
	}
	for i := range r.Tasks {
		t := &r.Tasks[i]
		e.request.Tasks = append(e.request.Tasks, &coprocessor.StoreBatchTask{
			TaskId: t.ID, RegionId: uint64(t.Region.ID), Peer: PeerMeta(t.Peer), Ranges: planRangesToProto(t.Ranges, nil, nil),
			RegionEpoch: &metapb.RegionEpoch{ConfVer: t.Region.Epoch.ConfVer, Version: t.Region.Epoch.Version},
		})
	}
	return &e.request
}

// forget removes all references to the request's memory. e may be nil.
func (e *coprocessorEncoder) forget() {
	if e != nil && e.request.Context != nil {
		*e = coprocessorEncoder{}
	}
}

// planRangesToProto converts ranges. It uses the given buffers, which have equal lengths, if they are long enough.
func planRangesToProto(
	list []ports.KeyRange, ranges []coprocessor.KeyRange, ptrs []*coprocessor.KeyRange,
) []*coprocessor.KeyRange {
	if len(list) > len(ranges) {
		ranges, ptrs = make([]coprocessor.KeyRange, len(list)), make([]*coprocessor.KeyRange, len(list))
	}
	for i, r := range list {
		ranges[i], ptrs[i] = coprocessor.KeyRange{Start: r.Start, End: r.End}, &ranges[i]
	}
	return ptrs[:len(list)]
}

func planRangesFromProto(list []*coprocessor.KeyRange) []ports.KeyRange {
	var ranges []ports.KeyRange
	for _, r := range list {
		ranges = append(ranges, ports.KeyRange{Start: r.GetStart(), End: r.GetEnd()})
	}
	return ranges
}

func coprocessorRequestFromProto(m *coprocessor.Request) ports.Request {
	r := &ports.CoprocessorRequest{
		Kind: m.Tp, Data: m.Data, SchemaVersion: m.SchemaVer, TS: ports.Timestamp(m.StartTs),
		Ranges: planRangesFromProto(m.Ranges), PageRows: m.PagingSize, PageBytes: m.PagingSizeBytes,
		BucketVersion: m.Context.GetBucketsVersion(), Cache: m.IsCacheEnabled, CachedVersion: m.CacheIfMatchVersion,
	}
	for _, t := range m.Tasks {
		epoch := ports.Epoch{ConfVer: t.RegionEpoch.GetConfVer(), Version: t.RegionEpoch.GetVersion()}
		r.Tasks = append(r.Tasks, ports.CoprocessorTask{
			ID: t.TaskId, Region: ports.RegionVersion{ID: ports.RegionID(t.RegionId), Epoch: epoch},
			Peer: peerFromProto(t.Peer), Ranges: planRangesFromProto(t.Ranges),
		})
	}
	return r
}

// coprocessorReplyToProto converts a reply without its tasks, which [appendTaskReplies] adds.
func coprocessorReplyToProto(fault *errorpb.Error, r *ports.CoprocessorReply) message {
	m := &coprocessor.Response{
		RegionError: fault, Data: r.Data, Locked: optionalLockToProto(r.Lock), OtherError: r.Text, IsCacheHit: r.CacheHit,
		CanBeCached: r.Cacheable, CacheLastVersion: r.DataVersion, LatestBucketsVersion: r.BucketVersion,
	}
	if r.Scanned != nil {
		m.Range = &coprocessor.KeyRange{Start: r.Scanned.Start, End: r.Scanned.End}
	}
	return m
}

// appendTaskReplies appends the replies of tasks to an encoded coprocessor reply.
func appendTaskReplies(dst []byte, tasks []ports.CoprocessorTaskReply) []byte {
	for i := range tasks {
		t := &tasks[i]
		reply := &coprocessor.StoreBatchTaskResponse{
			TaskId: t.ID, Data: t.Data, Locked: optionalLockToProto(t.Lock), OtherError: t.Text,
		}
		if t.Fault != nil {
			reply.RegionError = faultToProto(t.Fault)
		}
		if t.Work != (ports.Work{}) {
			reply.ExecDetailsV2 = workToProto(&t.Work)
		}
		encoded := writeIncompatible(appendMessage(nil, reply), 0, fieldPlanRegionError, t.Fault)
		dst = appendBytes(dst, fieldTaskReplies, encoded)
	}
	return dst
}

func optionalLockToProto(l *ports.Lock) *kvrpcpb.LockInfo {
	if l == nil {
		return nil
	}
	return lockToProto(l)
}

// Field numbers that coprocessor.Response and coprocessor.StoreBatchTaskResponse have in common.
const (
	fieldPlanData        = 1
	fieldPlanRegionError = 2
	fieldPlanLock        = 3
	fieldPlanText        = 4
)

// The other field numbers of coprocessor.Response, and of coprocessor.StoreBatchTaskResponse.
const (
	fieldScanned       = 5
	fieldCacheHit      = 7
	fieldDataVersion   = 8
	fieldCacheable     = 9
	fieldPlanDetails   = 11
	fieldBucketVersion = 12
	fieldTaskReplies   = 13

	fieldTaskID      = 5
	fieldTaskDetails = 6
)

// decodeCoprocessorReply decodes a reply without copying its data.
func decodeCoprocessorReply(r *ports.CoprocessorReply, body []byte) error {
	*r = ports.CoprocessorReply{}
	var f field
	var ok bool
	for len(body) > 0 {
		if body, ok = f.next(body); !ok {
			return malformed("coprocessor reply")
		}
		var err error
		switch number := f.kind == typeVarint; {
		case f.number <= fieldPlanText:
			err = decodeResultField(&f, &r.Fault, &r.CoprocessorResult)
		case f.is(fieldScanned):
			var scanned coprocessor.KeyRange
			if scanned.Unmarshal(f.bytes) != nil {
				return malformed("scanned range")
			}
			r.Scanned = &ports.KeyRange{Start: scanned.Start, End: scanned.End}
		case f.is(fieldTaskReplies):
			r.Tasks = append(r.Tasks, ports.CoprocessorTaskReply{})
			err = decodeTaskReply(&r.Tasks[len(r.Tasks)-1], f.bytes)
		case number && f.number == fieldCacheHit:
			r.CacheHit = f.value != 0
		case number && f.number == fieldDataVersion:
			r.DataVersion = f.value
		case number && f.number == fieldCacheable:
			r.Cacheable = f.value != 0
		case number && f.number == fieldBucketVersion:
			r.BucketVersion = f.value
		case f.number == fieldScanned || f.number == fieldCacheHit:
			err = malformed("coprocessor reply") // ignoring these fields would lose rows
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func decodeTaskReply(r *ports.CoprocessorTaskReply, body []byte) error {
	var f field
	var ok bool
	for len(body) > 0 {
		if body, ok = f.next(body); !ok || f.number == fieldTaskID && f.kind != typeVarint {
			return malformed("reply to a coprocessor task")
		}
		switch {
		case f.number <= fieldPlanText:
			if err := decodeResultField(&f, &r.Fault, &r.CoprocessorResult); err != nil {
				return err
			}
		case f.number == fieldTaskID:
			r.ID = f.value
		case f.is(fieldTaskDetails):
			var e ports.Expense
			decodeDetails(ports.VerbCoprocessor, f.bytes, &e)
			r.Work = e.Work
		}
	}
	return nil
}

// addTasksExpense adds the processing times, the bytes read and the work of the tasks in an encoded reply to sum.
// The reply's own details do not include them.
func addTasksExpense(reply []byte, sum *ports.Expense) {
	var f field
	for ok := true; len(reply) > 0; {
		if reply, ok = f.next(reply); ok && f.is(fieldTaskReplies) {
			var e ports.Expense
			decodeDetails(ports.VerbCoprocessor, submessage(f.bytes, fieldTaskDetails), &e)
			sum.Served, sum.Read = sum.Served+e.Served, addBytes(sum.Read, e.Read)
			sum.Work.Add(e.Work)
		}
	}
}

// addBytes returns the sum of two sizes, at most math.MaxInt32.
func addBytes(a, b int) int { return a + min(b, math.MaxInt32-a) }

// conflictText begins TiKV's message for a write conflict, which the coprocessor returns as text
// (src/coprocessor/error.rs, src/storage/mvcc/mod.rs).
const conflictText = "write conflict"

// decodeResultField decodes one of the four outcomes of a plan.
func decodeResultField(f *field, fault **ports.RegionFault, r *ports.CoprocessorResult) error {
	switch {
	case f.is(fieldPlanData):
		r.Data = f.bytes
	case f.is(fieldPlanRegionError):
		var hdr ports.ReplyHeader
		if err := setRegionError(&hdr, f.bytes); err != nil {
			return err
		}
		readIncompatible(hdr.Fault, f.bytes)
		*fault = hdr.Fault
	case f.is(fieldPlanLock):
		var info kvrpcpb.LockInfo
		if !unmarshalNested(&info, nestedLock, f.bytes) {
			return malformed("lock")
		}
		lock := lockFromProto(&info, 0)
		r.Lock = &lock
	case f.is(fieldPlanText):
		r.Text = string(f.bytes)
		r.Conflict = strings.Contains(r.Text, conflictText)
	default:
		return malformed("result of a plan")
	}
	return nil
}
