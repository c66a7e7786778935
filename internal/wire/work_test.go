package wire

import (
	"reflect"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestWorkIsReadFromExecutionDetails(t *testing.T) {
	body := marshal(t, &kvrpcpb.PrewriteResponse{ExecDetailsV2: &kvrpcpb.ExecDetailsV2{
		ScanDetailV2: &kvrpcpb.ScanDetailV2{
			ProcessedVersions: 1, TotalVersions: 2, RocksdbKeySkippedCount: 3, RocksdbDeleteSkippedCount: 4,
			RocksdbBlockCacheHitCount: 5, RocksdbBlockReadCount: 6, RocksdbBlockReadByte: 7, RocksdbBlockReadNanos: 8,
			GetSnapshotNanos: 9, ReadIndexProposeWaitNanos: 4, ReadIndexConfirmWaitNanos: 6, ReadPoolScheduleWaitNanos: 11,
			IaRemoteReadSegmentNanos: 99, ProcessedVersionsSize: 18,
		},
		TimeDetailV2: &kvrpcpb.TimeDetailV2{ProcessSuspendWallTimeNs: 12},
		WriteDetail: &kvrpcpb.WriteDetail{
			LatchWaitNanos: 13, ThrottleNanos: 14, PersistLogNanos: 15, CommitLogNanos: 16, ApplyBatchWaitNanos: 7,
			ApplyLogNanos: 10,
		},
	}})
	var e ports.Expense
	StoreTimes(ports.VerbPrewrite, body, &e)
	for work, i := reflect.ValueOf(e.Work), 0; i < work.NumField(); i++ {
		require.EqualValues(t, i+1, work.Field(i).Int(), work.Type().Field(i).Name)
	}
	var again ports.Expense
	StoreTimes(ports.VerbPrewrite, AppendStoreTimes(nil, ports.VerbPrewrite, e), &again)
	require.Equal(t, e, again)
	require.Zero(t, testing.AllocsPerRun(10, func() { StoreTimes(ports.VerbPrewrite, body, &e) }))
}

func TestAbsurdWorkIsIgnored(t *testing.T) {
	const n = 1 << 63
	var e ports.Expense
	StoreTimes(ports.VerbGet, marshal(t, &kvrpcpb.GetResponse{ExecDetailsV2: &kvrpcpb.ExecDetailsV2{
		ScanDetailV2: &kvrpcpb.ScanDetailV2{ProcessedVersions: n, RocksdbBlockReadByte: n, GetSnapshotNanos: n},
	}}), &e)
	require.Zero(t, e)
}
