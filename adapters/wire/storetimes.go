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
	const fieldTimes, fieldWrite, fieldScan, fieldWait, fieldTotal, fieldLockWait, fieldRead = 4, 3, 2, 1, 5, 17, 8
	if int(verb) >= len(timeFields) || timeFields[verb] == 0 {
		return
	}
	details := submessage(reply, timeFields[verb])
	times := submessage(details, fieldTimes)
	e.Queued = duration(times, fieldWait)
	e.Locked = duration(submessage(details, fieldWrite), fieldLockWait)
	e.Served = max(duration(times, fieldTotal)-e.Queued-e.Locked, 0)
	e.Read = byteCount(submessage(details, fieldScan), fieldRead)
}

// AppendLockWait adds to an encoded reply how long its request has waited for a lock, if such replies can say so.
func AppendLockWait(reply []byte, verb ports.Verb, wait time.Duration) []byte {
	if int(verb) >= len(timeFields) || timeFields[verb] == 0 || wait <= 0 {
		return reply
	}
	details := &kvrpcpb.ExecDetailsV2{WriteDetail: &kvrpcpb.WriteDetail{PessimisticLockWaitNanos: uint64(wait)}}
	return appendBytes(reply, timeFields[verb], appendMessage(nil, details))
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
