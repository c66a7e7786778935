package wire

import (
	"math"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikvx/tikvx/ports"
)

// Field numbers in kvrpcpb.ExecDetailsV2.
const (
	fieldScanDetail  = 2
	fieldWriteDetail = 3
	fieldTimeDetail  = 4
)

// maxCount bounds the counts of a single request, so that sums of absurd counts do not overflow.
const maxCount = 1 << 44

// detailValues holds the varint fields of one message of execution details, by field number.
type detailValues [18]uint64

// decode reads the message in a field of an encoded kvrpcpb.ExecDetailsV2. It stops at a malformed field.
func (v *detailValues) decode(details []byte, number uint32) {
	var f field
	for message, ok := submessage(details, number), true; len(message) > 0; {
		if message, ok = f.next(message); ok && f.kind == typeVarint && f.number < uint32(len(v)) {
			v[f.number] = f.value
		}
	}
}

// duration returns a field's value as nanoseconds. It returns 0 if the value is an hour or more.
func (v *detailValues) duration(number int) time.Duration {
	return time.Duration(v.count(number, uint64(time.Hour)-1))
}

// count returns a field's value, or 0 if it exceeds limit.
func (v *detailValues) count(number int, limit uint64) int64 {
	if v[number] > limit {
		return 0
	}
	return int64(v[number])
}

// setWork sets w from the values of a ScanDetailV2, a WriteDetail and a TimeDetailV2.
func setWork(w *ports.Work, scan, write, times *detailValues) {
	w.Keys, w.Versions = scan.count(1, maxCount), scan.count(2, maxCount)
	w.KeyBytes = scan.count(8, math.MaxInt32)
	w.Tombstones, w.Skipped = scan.count(3, maxCount), scan.count(4, maxCount)
	w.CachedBlocks, w.Blocks, w.BlockBytes = scan.count(5, maxCount), scan.count(6, maxCount), scan.count(7, maxCount)
	w.BlockRead, w.Snapshot, w.ReadIndex = scan.duration(9), scan.duration(10), scan.duration(11)+scan.duration(12)
	w.PoolWait, w.Suspended = scan.duration(13), times.duration(3)
	w.Latch, w.Throttled = write.duration(14), write.duration(16)
	w.Persist, w.Replicate, w.Apply = write.duration(3), write.duration(7), write.duration(8)+write.duration(9)
}

// workToProto returns execution details with the given work. All three of their messages are set.
func workToProto(w *ports.Work) *kvrpcpb.ExecDetailsV2 {
	return &kvrpcpb.ExecDetailsV2{
		ScanDetailV2: &kvrpcpb.ScanDetailV2{
			ProcessedVersions: uint64(w.Keys), TotalVersions: uint64(w.Versions),
			ProcessedVersionsSize:     uint64(w.KeyBytes),
			RocksdbDeleteSkippedCount: uint64(w.Tombstones), RocksdbKeySkippedCount: uint64(w.Skipped),
			RocksdbBlockCacheHitCount: uint64(w.CachedBlocks), RocksdbBlockReadCount: uint64(w.Blocks),
			RocksdbBlockReadByte: uint64(w.BlockBytes), RocksdbBlockReadNanos: uint64(w.BlockRead),
			GetSnapshotNanos: uint64(w.Snapshot), ReadIndexConfirmWaitNanos: uint64(w.ReadIndex),
			ReadPoolScheduleWaitNanos: uint64(w.PoolWait),
		},
		WriteDetail: &kvrpcpb.WriteDetail{
			LatchWaitNanos: uint64(w.Latch), ThrottleNanos: uint64(w.Throttled), PersistLogNanos: uint64(w.Persist),
			CommitLogNanos: uint64(w.Replicate), ApplyLogNanos: uint64(w.Apply),
		},
		TimeDetailV2: &kvrpcpb.TimeDetailV2{ProcessSuspendWallTimeNs: uint64(w.Suspended)},
	}
}
