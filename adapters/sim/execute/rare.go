package execute

import (
	"fmt"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/store"
	"github.com/tikvx/tikvx/ports"
)

// Commands are frequent or rare. Frequent ones have a place of their own in [message.Request] and in [message.Reply],
// whose memory is used again. Rare ones are copied, printed and hashed by reflection, so that one line in rareCommands
// makes one more.

// rareCommand is what stores do for a rare command.
type rareCommand interface {
	// perform executes a request that was admitted.
	perform(at execution, req ports.Request, reply ports.Reply)
}

// execution is where a request is executed. x and data are what the peer has of the region, all data for a command that
// addresses a store.
type execution struct {
	*Server
	store *store.Store
	hdr   *ports.Header
	x     mvcc.Extent
	data  *mvcc.Engine
}

// command is a rare command with requests Q and replies A.
type command[Q, A any] func(at execution, q *Q, reply *A)

// rare returns a command that is done by a function.
func rare[Q, A any](do func(at execution, q *Q, reply *A)) rareCommand { return command[Q, A](do) }

func (do command[Q, A]) perform(at execution, req ports.Request, reply ports.Reply) {
	do(at, any(req).(*Q), any(reply).(*A))
}

// onData and onExtent return commands that concern data alone, or data within a region.
func onData[Q, A any](do func(e *mvcc.Engine, q *Q, reply *A)) rareCommand {
	return rare(func(at execution, q *Q, reply *A) { do(at.data, q, reply) })
}

func onExtent[Q, A any](do func(e *mvcc.Engine, q *Q, x mvcc.Extent, reply *A)) rareCommand {
	return rare(func(at execution, q *Q, reply *A) { do(at.data, q, at.x, reply) })
}

// onRaw is onExtent for raw data.
func onRaw[Q, A any](do func(e mvcc.Raw, q *Q, x mvcc.Extent, reply *A)) rareCommand {
	return rare(func(at execution, q *Q, reply *A) { do(at.raw(at.data), q, at.x, reply) })
}

// rareCommands has the rare commands by their verbs, nil for frequent ones.
var rareCommands = [ports.Verbs]rareCommand{
	ports.VerbTxnHeartBeat:        onData((*mvcc.Engine).TxnHeartBeat),
	ports.VerbPessimisticRollback: onExtent((*mvcc.Engine).PessimisticRollback),
	ports.VerbScanLock:            onExtent((*mvcc.Engine).ScanLock),
	ports.VerbFlush:               onData((*mvcc.Engine).Flush),
	ports.VerbBufferBatchGet:      onData((*mvcc.Engine).BufferBatchGet),
	ports.VerbMvccGetByKey:        onData((*mvcc.Engine).MvccGetByKey),
	ports.VerbMvccGetByStartTS:    onExtent((*mvcc.Engine).MvccGetByStartTS),
	ports.VerbRawChecksum:         onRaw(mvcc.Raw.Checksum),
	ports.VerbRawBatchScan:        onRaw(mvcc.Raw.BatchScan),

	ports.VerbCheckSecondaryLocks: rare(
		func(at execution, q *ports.CheckSecondaryLocksRequest, reply *ports.CheckSecondaryLocksReply) {
			at.data.CheckSecondaryLocks(q, reply)
			at.knows(at.store, q.StartTS, reply.CommitTS)
		}),
	ports.VerbPessimisticLock: rare(
		func(at execution, q *ports.PessimisticLockRequest, reply *ports.PessimisticLockReply) {
			at.Waits.At(at.store).Meet(at.data.PessimisticLockKept(at.Waits.Keeps(), q, reply) && q.WaitTimeout >= 0)
		}),
	ports.VerbBroadcastTxnStatus: rare(
		func(at execution, q *ports.BroadcastTxnStatusRequest, _ *ports.BroadcastTxnStatusReply) {
			at.Broadcast(at.store, q)
		}),
	ports.VerbRawGetKeyTTL: rare(func(at execution, q *ports.RawGetKeyTTLRequest, reply *ports.RawGetKeyTTLReply) {
		at.raw(at.data).GetKeyTTL(q, reply)
	}),
	ports.VerbRawCoprocessor: rare(
		func(at execution, q *ports.RawCoprocessorRequest, reply *ports.RawCoprocessorReply) {
			at.runPlugin(q, at.raw(at.data), at.x, reply)
		}),
	ports.VerbLockWaitInfo: rare(func(at execution, _ *ports.LockWaitInfoRequest, reply *ports.LockWaitInfoReply) {
		reply.Waits = at.Waits.At(at.store).Info()
	}),
	ports.VerbStoreSafeTS: rare(func(at execution, q *ports.StoreSafeTSRequest, reply *ports.StoreSafeTSReply) {
		reply.SafeTS = at.Regions.SafeTSOn(at.store, q.Range)
	}),

	ports.VerbSplitRegion: rare(func(at execution, q *ports.SplitRegionRequest, reply *ports.SplitRegionReply) {
		at.Regions.SplitAt(q, at.region(), q.Raw && at.hdr.API != ports.API2, reply)
	}),
	ports.VerbDeleteRange:               rare(execution.deleteRange),
	ports.VerbUnsafeDestroyRange:        rare(execution.destroyRange),
	ports.VerbPrepareFlashbackToVersion: rare(execution.prepareFlashback),
	ports.VerbFlashbackToVersion:        rare(execution.flashback),
}

// RareReply returns an empty reply to a rare command.
func RareReply(verb ports.Verb) ports.Reply {
	if rareCommands[verb] == nil {
		panic(fmt.Sprintf("sim: verb %d has no reply", verb))
	}
	return ports.NewReply(verb)
}
