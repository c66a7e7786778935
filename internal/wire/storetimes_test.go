package wire

import (
	"reflect"
	"testing"
	"time"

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
		want := ports.Expense{Queued: 500, Served: 300, Locked: 100, Read: 50, Work: ports.Work{Keys: 1, KeyBytes: 50}}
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

// TiKV reports the wait and process times of a batch get in milliseconds. A store that reports nanoseconds is read
// correctly, too.
func TestBatchGetTimesAreMilliseconds(t *testing.T) {
	const us = time.Microsecond
	for _, c := range []struct {
		wait, process        uint64
		read, served, queued time.Duration
	}{
		{2, 455, 457_600 * us, 455_600 * us, 2_400 * us},
		{0, 455, 903_000 * us, 456_000*us - 1, 447_400*us + 1},
		{0, 0, 250 * us, 200 * us, 450 * us},
		{50_000, 190_000, 250 * us, 190 * us, 460 * us},
	} {
		details := &kvrpcpb.ExecDetailsV2{
			ScanDetailV2: &kvrpcpb.ScanDetailV2{ReadPoolScheduleWaitNanos: 30_000, GetSnapshotNanos: 20_000},
			TimeDetailV2: &kvrpcpb.TimeDetailV2{
				WaitWallTimeNs: c.wait, ProcessWallTimeNs: c.process, KvReadWallTimeNs: uint64(c.read),
				TotalRpcWallTimeNs: uint64(c.read + 400*us),
			},
		}
		for verb, body := range map[ports.Verb][]byte{
			ports.VerbBatchGet:       marshal(t, &kvrpcpb.BatchGetResponse{ExecDetailsV2: details}),
			ports.VerbBufferBatchGet: marshal(t, &kvrpcpb.BufferBatchGetResponse{ExecDetailsV2: details}),
		} {
			var e ports.Expense
			StoreTimes(verb, body, &e)
			require.Equal(t, c.served, e.Served, c)
			require.Equal(t, c.queued, e.Queued, c)
		}
	}
}
