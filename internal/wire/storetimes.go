package wire

import (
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
	ports.VerbCoprocessor: fieldPlanDetails,
}

// StoreTimes sets Queued, Served, Locked, Read and Work in e from the execution details of an encoded reply. These
// fields are 0 if the reply has no details. This is separate from decoding, because only observers and resource groups
// need the details.
func StoreTimes(verb ports.Verb, reply []byte, e *ports.Expense) {
	if int(verb) < len(detailFields) && detailFields[verb] != 0 {
		decodeDetails(verb, submessage(reply, detailFields[verb]), e)
	}
	if verb == ports.VerbCoprocessor {
		addTasksExpense(reply, e)
	}
}

// decodeDetails is like [StoreTimes] for an encoded kvrpcpb.ExecDetailsV2.
func decodeDetails(verb ports.Verb, details []byte, e *ports.Expense) {
	// Field numbers in TimeDetailV2 and WriteDetail.
	const fieldWait, fieldProcess, fieldTotal, fieldLockWait = 1, 2, 5, 17
	var scan, write, times detailValues
	scan.decode(details, fieldScanDetail)
	write.decode(details, fieldWriteDetail)
	times.decode(details, fieldTimeDetail)
	e.Locked = write.duration(fieldLockWait)
	total := times.duration(fieldTotal) - e.Locked
	if verb.Proposes() { // a write's process time does not include replication
		e.Queued = times.duration(fieldWait)
		e.Served = max(total-e.Queued, 0)
	} else {
		// Resource groups are charged for a read's CPU time, so only the process time counts as Served. TiKV's wait time does
		// not include the gRPC queue. Gets that a loaded store executes as a batch report neither time.
		e.Served = times.duration(fieldProcess)
		wait := times.duration(fieldWait)
		if verb == ports.VerbBatchGet || verb == ports.VerbBufferBatchGet {
			wait, e.Served = batchGetTimes(wait, e.Served, &times, &scan)
		}
		e.Queued = max(total-e.Served, wait)
	}
	setWork(&e.Work, &scan, &write, &times)
	e.Read = int(e.Work.KeyBytes)
}

// batchGetTimes corrects the wait and process times of a batch get. TiKV reports both in whole milliseconds, although
// their fields are meant for nanoseconds (src/storage/mod.rs: batch_get, buffer_batch_get). If their sum, read as
// milliseconds, would exceed the duration of the whole read, they really are nanoseconds and stay unchanged.
//
// The fraction of a millisecond that the process time has lost is recovered from three exact fields: the read's
// duration, less its waits for a thread and for the snapshot.
func batchGetTimes(wait, process time.Duration, times, scan *detailValues) (_, _ time.Duration) {
	const fieldRead, fieldSnapshot, fieldPoolWait = 4, 10, 13 // in TimeDetailV2 and ScanDetailV2
	read := times.duration(fieldRead)
	if read == 0 || wait+process > read/time.Millisecond {
		return wait, process
	}
	wait, process = wait*time.Millisecond, process*time.Millisecond
	busy := read - max(wait, scan.duration(fieldPoolWait)+scan.duration(fieldSnapshot))
	return wait, min(max(busy, process), process+time.Millisecond-1)
}

// AppendStoreTimes appends the times and the work of e to an encoded reply, if TiKV reports execution details for the
// command. The bytes read are those of the work.
func AppendStoreTimes(reply []byte, verb ports.Verb, e ports.Expense) []byte {
	e.Sent, e.Received = 0, 0
	if verb == ports.VerbCoprocessor {
		var tasks ports.Expense
		addTasksExpense(reply, &tasks)
		e.Work = e.Work.Less(tasks.Work) // the tasks have their own details
	}
	if int(verb) >= len(detailFields) || detailFields[verb] == 0 || e == (ports.Expense{}) {
		return reply
	}
	return appendBytes(reply, detailFields[verb], appendMessage(nil, detailsToProto(verb, &e)))
}

// detailsToProto is the inverse of decodeDetails. A get with no Served time is encoded as a batched get, which has only
// a total time (TiKV: src/server/service/batch.rs, GetCommandResponseConsumer).
func detailsToProto(verb ports.Verb, e *ports.Expense) *kvrpcpb.ExecDetailsV2 {
	details := workToProto(&e.Work)
	times := details.TimeDetailV2
	times.TotalRpcWallTimeNs = uint64(e.Queued + e.Served + e.Locked)
	if verb != ports.VerbGet || e.Served > 0 {
		times.WaitWallTimeNs, times.ProcessWallTimeNs = uint64(e.Queued), uint64(e.Served)
	}
	details.WriteDetail.PessimisticLockWaitNanos = uint64(e.Locked)
	return details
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
