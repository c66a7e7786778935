package wire

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/coprocessor"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func decodePlanReply(t *testing.T, body []byte) *ports.CoprocessorReply {
	reply, err := new(Decoder).Decode(ports.VerbCoprocessor, body)
	require.NoError(t, err)
	return reply.(*ports.CoprocessorReply)
}

// The texts are those of TiKV's src/storage/mvcc/mod.rs and src/coprocessor/endpoint.rs.
func TestConflictOfAPlanIsRecognizedByItsText(t *testing.T) {
	const conflict = "write conflict, start_ts:5, conflict_start_ts:0, conflict_commit_ts:7, key:61, primary:, " +
		"reason: RcCheckTs"
	reply := decodePlanReply(t, marshal(t, &coprocessor.Response{
		OtherError:     "unsupported tp 7",
		BatchResponses: []*coprocessor.StoreBatchTaskResponse{{TaskId: 1, OtherError: conflict}},
	}))
	require.False(t, reply.Conflict)
	require.True(t, reply.Tasks[0].Conflict)
}

func TestExpenseOfAPlanIncludesItsTasks(t *testing.T) {
	details := func(n uint64) *kvrpcpb.ExecDetailsV2 {
		return &kvrpcpb.ExecDetailsV2{
			ScanDetailV2: &kvrpcpb.ScanDetailV2{ProcessedVersions: n, ProcessedVersionsSize: 10 * n},
			TimeDetailV2: &kvrpcpb.TimeDetailV2{ProcessWallTimeNs: n * uint64(time.Millisecond)},
		}
	}
	body := marshal(t, &coprocessor.Response{
		ExecDetailsV2:  details(1),
		BatchResponses: []*coprocessor.StoreBatchTaskResponse{{ExecDetailsV2: details(2)}, {ExecDetailsV2: details(4)}},
	})
	var e ports.Expense
	StoreTimes(ports.VerbCoprocessor, body, &e)
	require.Equal(t, ports.Expense{Served: 7 * time.Millisecond, Read: 70, Work: ports.Work{Keys: 7, KeyBytes: 70}}, e)
	reply := decodePlanReply(t, body)
	require.Equal(t, ports.Work{Keys: 4, KeyBytes: 40}, reply.Tasks[1].Work)

	var again ports.Expense
	StoreTimes(ports.VerbCoprocessor, AppendStoreTimes(AppendReply(nil, reply), ports.VerbCoprocessor, e), &again)
	require.Equal(t, e, again, "a server counts the tasks once")
}

func TestBucketVersionIsSentOnlyWithPlans(t *testing.T) {
	var encoder Encoder
	var plan coprocessor.Request
	require.NoError(t, plan.Unmarshal(encoder.Append(nil, 1, &ports.Header{}, &ports.CoprocessorRequest{
		BucketVersion: 9, Ranges: make([]ports.KeyRange, 20),
	})))
	require.EqualValues(t, 9, plan.Context.BucketsVersion)
	require.Len(t, plan.Ranges, 20)
	var get kvrpcpb.GetRequest
	require.NoError(t, get.Unmarshal(encoder.Append(nil, 1, &ports.Header{}, &ports.GetRequest{})))
	require.Zero(t, get.Context.BucketsVersion)
}

func TestMalformedPlanRepliesAreRejected(t *testing.T) {
	for name, body := range map[string][]byte{
		"a malformed lock":          {fieldPlanLock<<3 | typeBytes, 1, 0xFF},
		"a malformed range":         {fieldScanned<<3 | typeBytes, 1, 0xFF},
		"a range as a number":       {fieldScanned<<3 | typeVarint, 1},
		"a task that is cut":        {fieldTaskReplies<<3 | typeBytes, 1, 0xFF},
		"a task's ID as bytes":      {fieldTaskReplies<<3 | typeBytes, 2, fieldTaskID<<3 | typeBytes, 0},
		"a task's data as a number": {fieldTaskReplies<<3 | typeBytes, 2, fieldPlanData<<3 | typeVarint, 0},
	} {
		_, err := new(Decoder).Decode(ports.VerbCoprocessor, body)
		require.ErrorIs(t, err, ErrMalformed, name)
	}
}
