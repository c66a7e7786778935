package wire

import (
	"math"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikvx/tikvx/ports"
)

// detailFields has the field number of exec_details_v2 for each reply that has this field.
var detailFields = [...]uint32{
	ports.VerbGet: 6, ports.VerbBatchGet: 4, ports.VerbPrewrite: 5, ports.VerbPessimisticLock: 7,
	ports.VerbPessimisticRollback: 3, ports.VerbTxnHeartBeat: 4, ports.VerbCheckTxnStatus: 7,
	ports.VerbCheckSecondaryLocks: 5, ports.VerbCommit: 4, ports.VerbBatchRollback: 3, ports.VerbScanLock: 4,
	ports.VerbResolveLock: 3, ports.VerbFlush: 3, ports.VerbBufferBatchGet: 4,
}

// StoreTimes sets Queued, Served, Locked and Read in e from the execution details of an encoded reply. These fields are
// 0 if the reply has no details. This is separate from decoding, because only observers and resource groups need the
// details.
func StoreTimes(verb ports.Verb, reply []byte, e *ports.Expense) {
	// Field numbers in ExecDetailsV2, and in its TimeDetailV2, WriteDetail and ScanDetailV2.
	const fieldTimes, fieldWrite, fieldScan = 4, 3, 2
	const fieldWait, fieldProcess, fieldTotal, fieldLockWait, fieldRead = 1, 2, 5, 17, 8
	if int(verb) >= len(detailFields) || detailFields[verb] == 0 {
		return
	}
	details := submessage(reply, detailFields[verb])
	times := submessage(details, fieldTimes)
	e.Locked = durationField(submessage(details, fieldWrite), fieldLockWait)
	total := durationField(times, fieldTotal) - e.Locked
	if verb.Proposes() { // a write's process time does not include replication
		e.Queued = durationField(times, fieldWait)
		e.Served = max(total-e.Queued, 0)
	} else {
		// Resource groups are charged for a read's CPU time, so only the process time counts as Served. TiKV's wait time does
		// not include the gRPC queue. Gets that a loaded store executes as a batch report neither time.
		e.Served = durationField(times, fieldProcess)
		e.Queued = max(total-e.Served, durationField(times, fieldWait))
	}
	e.Read = byteCountField(submessage(details, fieldScan), fieldRead)
}

// AppendStoreTimes appends the times and the bytes read of e to an encoded reply, if TiKV reports execution details for
// the command. A get with no Served time is encoded as a batched get, which has only a total time (TiKV:
// src/server/service/batch.rs, GetCommandResponseConsumer).
func AppendStoreTimes(reply []byte, verb ports.Verb, e ports.Expense) []byte {
	if int(verb) >= len(detailFields) || detailFields[verb] == 0 || e.Queued+e.Served+e.Locked == 0 && e.Read == 0 {
		return reply
	}
	times := &kvrpcpb.TimeDetailV2{TotalRpcWallTimeNs: uint64(e.Queued + e.Served + e.Locked)}
	if verb != ports.VerbGet || e.Served > 0 {
		times.WaitWallTimeNs, times.ProcessWallTimeNs = uint64(e.Queued), uint64(e.Served)
	}
	return appendBytes(reply, detailFields[verb], appendMessage(nil, &kvrpcpb.ExecDetailsV2{
		TimeDetailV2: times, ScanDetailV2: &kvrpcpb.ScanDetailV2{ProcessedVersionsSize: uint64(e.Read)},
		WriteDetail: &kvrpcpb.WriteDetail{PessimisticLockWaitNanos: uint64(e.Locked)},
	}))
}

// durationField returns a field's value as nanoseconds. It returns 0 if the field is missing or is an hour or more.
func durationField(message []byte, field uint32) time.Duration {
	if n := varintField(message, field); n < uint64(time.Hour) {
		return time.Duration(n)
	}
	return 0
}

// byteCountField returns a field's value as a size in bytes. It returns 0 if the field is missing or exceeds MaxInt32.
func byteCountField(message []byte, field uint32) int {
	if n := varintField(message, field); n <= math.MaxInt32 {
		return int(n)
	}
	return 0
}

// varintField returns the value of a varint field, or 0 if the field is missing.
func varintField(message []byte, number uint32) uint64 {
	var f field
	for ok := true; len(message) > 0; {
		if message, ok = f.next(message); !ok {
			return 0
		}
		if f.number == number && f.kind == typeVarint {
			return f.value
		}
	}
	return 0
}

// submessage returns the content of a length-delimited field, or nil if the field is missing.
func submessage(message []byte, number uint32) []byte {
	var f field
	for ok := true; len(message) > 0; {
		if message, ok = f.next(message); !ok {
			return nil
		}
		if f.is(number) {
			return f.bytes
		}
	}
	return nil
}
