package wire

import (
	"reflect"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// StoreTimes must read the execution details of every kvproto response that has them.
func TestStoreTimesAreReadFromEveryReply(t *testing.T) {
	times := &kvrpcpb.ExecDetailsV2{
		ScanDetailV2: &kvrpcpb.ScanDetailV2{ProcessedVersions: 1, ProcessedVersionsSize: 50},
		WriteDetail:  &kvrpcpb.WriteDetail{PessimisticLockWaitNanos: 100},
		TimeDetailV2: &kvrpcpb.TimeDetailV2{WaitWallTimeNs: 200, ProcessWallTimeNs: 300, TotalRpcWallTimeNs: 900},
	}
	found := 0
	for _, x := range exchanges() {
		field := reflect.ValueOf(x.response).Elem().FieldByName("ExecDetailsV2")
		if !field.IsValid() {
			continue
		}
		found++
		field.Set(reflect.ValueOf(times))
		body := marshal(t, x.response)
		var e ports.Expense
		StoreTimes(x.verb, body, &e)
		want := ports.Expense{Queued: 500, Served: 300, Locked: 100, Read: 50, Work: ports.Work{Keys: 1}}
		if x.verb.Proposes() {
			want.Queued, want.Served = 200, 600
		}
		require.Equal(t, want, e, x.verb.Command().Name)
		for _, sent := range []ports.Expense{{Locked: 700}, {Queued: 700}, want} {
			StoreTimes(x.verb, AppendStoreTimes(nil, x.verb, sent), &e)
			require.Equal(t, sent, e)
		}
		for cut := range body {
			StoreTimes(x.verb, body[:cut], &e) // must not panic
		}
	}
	require.GreaterOrEqual(t, found, 14)
	var e ports.Expense
	StoreTimes(ports.VerbScan, []byte{0xff}, &e)
	require.Zero(t, e)
}

// A loaded store executes gets as a batch and reports only their total time, which is mostly queue time.
func TestBatchedGetTimeCountsAsQueued(t *testing.T) {
	var e ports.Expense
	StoreTimes(ports.VerbGet, marshal(t, &kvrpcpb.GetResponse{ExecDetailsV2: &kvrpcpb.ExecDetailsV2{
		TimeDetailV2: &kvrpcpb.TimeDetailV2{TotalRpcWallTimeNs: 64e6},
	}}), &e)
	require.Equal(t, ports.Expense{Queued: 64e6}, e)
}

// Resource groups are charged for the bytes that a store reports. An absurd number must be ignored, because it would
// use up a group's tokens for years.
func TestAbsurdExpensesAreIgnored(t *testing.T) {
	for _, n := range []uint64{1 << 50, 1 << 63, 1<<64 - 1} {
		var e ports.Expense
		StoreTimes(ports.VerbGet, marshal(t, &kvrpcpb.GetResponse{ExecDetailsV2: &kvrpcpb.ExecDetailsV2{
			ScanDetailV2: &kvrpcpb.ScanDetailV2{ProcessedVersionsSize: n},
			WriteDetail:  &kvrpcpb.WriteDetail{PessimisticLockWaitNanos: n},
			TimeDetailV2: &kvrpcpb.TimeDetailV2{WaitWallTimeNs: n, ProcessWallTimeNs: n, TotalRpcWallTimeNs: n},
		}}), &e)
		require.Zero(t, e)
	}
}
