package wire

import (
	"math"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikvx/tikvx/ports"
)

// timeFields are the numbers of the field exec_details_v2 in the replies that have one.
var timeFields = [...]uint32{
	ports.VerbGet: 6, ports.VerbBatchGet: 4, ports.VerbPrewrite: 5, ports.VerbPessimisticLock: 7,
	ports.VerbPessimisticRollback: 3, ports.VerbTxnHeartBeat: 4, ports.VerbCheckTxnStatus: 7,
	ports.VerbCheckSecondaryLocks: 5, ports.VerbCommit: 4, ports.VerbBatchRollback: 3, ports.VerbScanLock: 4,
	ports.VerbResolveLock: 3, ports.VerbFlush: 3, ports.VerbBufferBatchGet: 4,
}

// StoreTimes sets the times of an expense that a reply has, and what the store has read: all are 0 if it has none.
// Replies are decoded without that, as only observers and resource groups need it.
func StoreTimes(verb ports.Verb, reply []byte, e *ports.Expense) {
	// Fields of ExecDetailsV2, of its TimeDetailV2, its WriteDetail and its ScanDetailV2.
	const fieldTimes, fieldWrite, fieldScan = 4, 3, 2
	const fieldWait, fieldProcess, fieldTotal, fieldLockWait, fieldRead = 1, 2, 5, 17, 8
	if int(verb) >= len(timeFields) || timeFields[verb] == 0 {
		return
	}
	details := submessage(reply, timeFields[verb])
	times := submessage(details, fieldTimes)
	e.Locked = duration(submessage(details, fieldWrite), fieldLockWait)
	total := duration(times, fieldTotal) - e.Locked
	if verb.Proposes() { // the process time of a write lacks its replication
		e.Queued = duration(times, fieldWait)
		e.Served = max(total-e.Queued, 0)
	} else {
		// Resource groups pay for the work on a read, so only its process time counts as work. The wait time lacks the
		// queue of gRPC, and gets that a loaded store executes as a batch have neither time.
		e.Served = duration(times, fieldProcess)
		e.Queued = max(total-e.Served, duration(times, fieldWait))
	}
	e.Read = byteCount(submessage(details, fieldScan), fieldRead)
}

// AppendStoreTimes adds the times of an expense and its bytes read to an encoded reply, as TiKV does, if such replies
// have them. A get that has waited without a time of work is one of a batch: it has only its total time (TiKV:
// src/server/service/batch.rs, GetCommandResponseConsumer).
func AppendStoreTimes(reply []byte, verb ports.Verb, e ports.Expense) []byte {
	if int(verb) >= len(timeFields) || timeFields[verb] == 0 || e.Queued+e.Served+e.Locked == 0 && e.Read == 0 {
		return reply
	}
	times := &kvrpcpb.TimeDetailV2{TotalRpcWallTimeNs: uint64(e.Queued + e.Served + e.Locked)}
	if verb != ports.VerbGet || e.Served > 0 {
		times.WaitWallTimeNs, times.ProcessWallTimeNs = uint64(e.Queued), uint64(e.Served)
	}
	return appendBytes(reply, timeFields[verb], appendMessage(nil, &kvrpcpb.ExecDetailsV2{
		TimeDetailV2: times, ScanDetailV2: &kvrpcpb.ScanDetailV2{ProcessedVersionsSize: uint64(e.Read)},
		WriteDetail: &kvrpcpb.WriteDetail{PessimisticLockWaitNanos: uint64(e.Locked)},
	}))
}

// duration returns the nanoseconds in a field, 0 if the message does not have it, or nothing that a request can take.
func duration(message []byte, field uint32) time.Duration {
	if n := number(message, field); n < uint64(time.Hour) {
		return time.Duration(n)
	}
	return 0
}

// byteCount returns the bytes in a field, 0 if the message does not have it, or more than a reply can have.
func byteCount(message []byte, field uint32) int {
	if n := number(message, field); n <= math.MaxInt32 {
		return int(n)
	}
	return 0
}

// number returns the number in a field, 0 if the message does not have it.
func number(message []byte, number uint32) uint64 {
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

// submessage returns the content of a field, nil if the message does not have it.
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
