package ports

// Verb is the command type of a TiKV request, such as Get or Prewrite.
type Verb uint8

// The supported command types. Each has a request struct and a reply struct.
const (
	VerbNone Verb = iota
	VerbGet
	VerbBatchGet
	VerbScan
	VerbPrewrite
	VerbCommit
	VerbBatchRollback
	VerbCheckTxnStatus
	VerbResolveLock
	VerbTxnHeartBeat
	VerbPessimisticRollback
	VerbRawGet
	VerbRawBatchGet
	VerbRawPut
	VerbRawBatchPut
	VerbRawDelete
	VerbRawBatchDelete
	VerbRawDeleteRange
	VerbRawScan
	VerbRawGetKeyTTL
	VerbRawCompareAndSwap
	VerbCheckSecondaryLocks
	VerbPessimisticLock
	VerbScanLock
	VerbRawChecksum
	VerbDeleteRange
	VerbUnsafeDestroyRange
	VerbPrepareFlashbackToVersion
	VerbFlashbackToVersion
	VerbSplitRegion
	VerbFlush
	VerbBufferBatchGet
	VerbBroadcastTxnStatus
	VerbMvccGetByKey
	VerbMvccGetByStartTS
	VerbRawBatchScan
	VerbLockWaitInfo
	VerbStoreSafeTS
	VerbRawCoprocessor
	VerbCoprocessor
	// VerbOpaqueRead, VerbOpaqueWrite and VerbOpaqueStore are requests that the application has encoded: a read of a
	// region, a write to a region, and any request to a store.
	VerbOpaqueRead
	VerbOpaqueWrite
	VerbOpaqueStore
	verbs
)

// Verbs is the number of verbs, for tables indexed by verb.
const Verbs = int(verbs)

// Command holds the properties that all requests of a TiKV command share. [Verb.Command] returns them.
type Command struct {
	// Name is the command's name in traces and scripts: the name of its constant without the prefix "Verb".
	Name string
	// Method is the command's method in TiKV's gRPC service. Batch is its field number in the requests and responses of
	// BatchCommands, or 0 if the command is only sent as a unary call. An opaque command has neither.
	Method string
	Batch  uint32
	// Effect is the kind of change that a request may have made if its response is lost.
	Effect Effect
	// Raw commands read or write raw data.
	Raw bool
	// StoreLevel commands address a store, and not one of its regions.
	StoreLevel bool
	// Long commands process many keys, so their attempts get a longer timeout (client-go: 60 s instead of 30 s).
	Long bool
	// Once commands are not idempotent. Their requests are not retried if they may have been applied.
	Once bool
	// Several is true if one request can write more than once, so that a region error can follow a successful write.
	Several bool
	// Upkeep commands finish transactions or extend lock TTLs. Other transactions may be blocked until they complete.
	Upkeep bool
	// Snapshot commands read at a timestamp. Any replica can serve them.
	Snapshot bool
}

// Effect is the kind of change that a command can make.
type Effect uint8

// The effects of commands. EffectNone changes nothing. EffectProposed is a change that the region leader proposes to
// Raft. EffectLocal changes a single store and bypasses Raft.
const (
	EffectNone Effect = iota
	EffectProposed
	EffectLocal
)

// commandEntry is a row of the command table.
type commandEntry struct {
	Command
	newRequest func() Request
	newReply   func() Reply
	// fields locates the keys in a request. It returns the zero value for a request of another type.
	fields func(req Request) requestFields
	// clone returns a shallow copy of a request, or nil for a request of another type.
	clone func(req Request) Request
}

// describe returns the table row of a command with the reply type Rep and the request type Req.
func describe[Rep, Req any](c Command, fields func(r *Req) requestFields) commandEntry {
	return commandEntry{
		Command:    c,
		newRequest: func() Request { return any(new(Req)).(Request) },
		newReply:   func() Reply { return any(new(Rep)).(Reply) },
		fields: func(req Request) requestFields {
			if r, ok := any(req).(*Req); ok {
				return fields(r)
			}
			return requestFields{}
		},
		clone: func(req Request) Request {
			r, ok := any(req).(*Req)
			if !ok {
				return nil
			}
			clone := *r
			return any(&clone).(Request)
		},
	}
}

// commands is the command table, indexed by verb. The methods and field numbers are taken from tikvpb.proto.
var commands = [verbs]commandEntry{
	VerbNone: {Command: Command{Name: "None"}},

	VerbGet: describe[GetReply](
		Command{Name: "Get", Method: "KvGet", Batch: 1, Snapshot: true},
		func(r *GetRequest) requestFields { return requestFields{key: &r.Key, ts: r.TS} }),
	VerbBatchGet: describe[BatchGetReply](
		Command{Name: "BatchGet", Method: "KvBatchGet", Batch: 7, Long: true, Snapshot: true},
		func(r *BatchGetRequest) requestFields { return requestFields{keys: &r.Keys, ts: r.TS} }),
	VerbScan: describe[ScanReply](
		Command{Name: "Scan", Method: "KvScan", Batch: 2, Long: true, Snapshot: true},
		func(r *ScanRequest) requestFields { return requestFields{keyRange: &r.Range, ts: r.TS} }),
	VerbCoprocessor: describe[CoprocessorReply](
		Command{Name: "Coprocessor", Method: "Coprocessor", Batch: 22, Long: true, Snapshot: true},
		func(r *CoprocessorRequest) requestFields {
			return requestFields{ranges: &r.Ranges, tasks: &r.Tasks, ts: r.TS}
		}),
	VerbScanLock: describe[ScanLockReply](
		Command{Name: "ScanLock", Method: "KvScanLock", Batch: 9, Long: true, Upkeep: true},
		func(r *ScanLockRequest) requestFields { return requestFields{keyRange: &r.Range} }),
	VerbBufferBatchGet: describe[BufferBatchGetReply](
		Command{Name: "BufferBatchGet", Method: "KvBufferBatchGet", Batch: 38, Long: true},
		func(r *BufferBatchGetRequest) requestFields { return requestFields{keys: &r.Keys, ts: r.StartTS} }),
	VerbMvccGetByKey: describe[MvccGetByKeyReply](
		Command{Name: "MvccGetByKey", Method: "MvccGetByKey"},
		func(r *MvccGetByKeyRequest) requestFields { return requestFields{key: &r.Key} }),
	VerbMvccGetByStartTS: describe[MvccGetByStartTSReply](
		Command{Name: "MvccGetByStartTS", Method: "MvccGetByStartTs"},
		func(*MvccGetByStartTSRequest) requestFields { return requestFields{} }),

	VerbPrewrite: describe[PrewriteReply](
		Command{Name: "Prewrite", Method: "KvPrewrite", Batch: 3, Effect: EffectProposed},
		func(r *PrewriteRequest) requestFields {
			return requestFields{mutations: &r.Mutations, primary: &r.Primary, otherKeys: &r.Secondaries, ts: r.StartTS}
		}),
	VerbCommit: describe[CommitReply](
		Command{Name: "Commit", Method: "KvCommit", Batch: 4, Effect: EffectProposed},
		func(r *CommitRequest) requestFields {
			return requestFields{keys: &r.Keys, optionalPrimary: &r.Primary, ts: r.StartTS}
		}),
	VerbBatchRollback: describe[BatchRollbackReply](
		Command{Name: "BatchRollback", Method: "KvBatchRollback", Batch: 8, Effect: EffectProposed, Upkeep: true},
		func(r *BatchRollbackRequest) requestFields { return requestFields{keys: &r.Keys, ts: r.StartTS} }),
	VerbCheckTxnStatus: describe[CheckTxnStatusReply](
		Command{Name: "CheckTxnStatus", Method: "KvCheckTxnStatus", Batch: 25, Effect: EffectProposed, Upkeep: true},
		func(r *CheckTxnStatusRequest) requestFields { return requestFields{key: &r.Primary, ts: r.LockTS} }),
	VerbResolveLock: describe[ResolveLockReply](
		Command{Name: "ResolveLock", Method: "KvResolveLock", Batch: 10, Effect: EffectProposed, Upkeep: true},
		func(r *ResolveLockRequest) requestFields { return requestFields{keys: &r.Keys, ts: r.StartTS} }),
	VerbTxnHeartBeat: describe[TxnHeartBeatReply](
		Command{Name: "TxnHeartBeat", Method: "KvTxnHeartBeat", Batch: 26, Effect: EffectProposed, Upkeep: true},
		func(r *TxnHeartBeatRequest) requestFields { return requestFields{key: &r.Primary, ts: r.StartTS} }),
	VerbPessimisticLock: describe[PessimisticLockReply](
		Command{Name: "PessimisticLock", Method: "KvPessimisticLock", Batch: 23, Effect: EffectProposed},
		func(r *PessimisticLockRequest) requestFields {
			return requestFields{mutations: &r.Mutations, primary: &r.Primary, ts: r.StartTS}
		}),
	VerbPessimisticRollback: describe[PessimisticRollbackReply](
		Command{
			Name: "PessimisticRollback", Method: "KVPessimisticRollback", Batch: 24,
			Effect: EffectProposed, Upkeep: true,
		},
		func(r *PessimisticRollbackRequest) requestFields {
			return requestFields{keys: &r.Keys, ts: r.StartTS}
		}),
	VerbCheckSecondaryLocks: describe[CheckSecondaryLocksReply](
		Command{
			Name: "CheckSecondaryLocks", Method: "KvCheckSecondaryLocks", Batch: 33,
			Effect: EffectProposed, Upkeep: true,
		},
		func(r *CheckSecondaryLocksRequest) requestFields {
			return requestFields{keys: &r.Keys, ts: r.StartTS}
		}),
	VerbFlush: describe[FlushReply](
		Command{Name: "Flush", Method: "KvFlush", Batch: 37, Effect: EffectProposed},
		func(r *FlushRequest) requestFields {
			return requestFields{mutations: &r.Mutations, optionalPrimary: &r.Primary, ts: r.StartTS}
		}),

	VerbRawGet: describe[RawGetReply](
		Command{Name: "RawGet", Method: "RawGet", Batch: 13, Raw: true},
		func(r *RawGetRequest) requestFields { return requestFields{key: &r.Key} }),
	VerbRawBatchGet: describe[RawBatchGetReply](
		Command{Name: "RawBatchGet", Method: "RawBatchGet", Batch: 14, Raw: true},
		func(r *RawBatchGetRequest) requestFields { return requestFields{keys: &r.Keys} }),
	VerbRawScan: describe[RawScanReply](
		Command{Name: "RawScan", Method: "RawScan", Batch: 19, Raw: true},
		func(r *RawScanRequest) requestFields { return requestFields{keyRange: &r.Range} }),
	VerbRawBatchScan: describe[RawBatchScanReply](
		Command{Name: "RawBatchScan", Method: "RawBatchScan", Batch: 21, Raw: true},
		func(r *RawBatchScanRequest) requestFields { return requestFields{ranges: &r.Ranges} }),
	VerbRawGetKeyTTL: describe[RawGetKeyTTLReply](
		Command{Name: "RawGetKeyTTL", Method: "RawGetKeyTTL", Raw: true},
		func(r *RawGetKeyTTLRequest) requestFields { return requestFields{key: &r.Key} }),
	VerbRawChecksum: describe[RawChecksumReply](
		Command{Name: "RawChecksum", Method: "RawChecksum", Raw: true},
		func(r *RawChecksumRequest) requestFields { return requestFields{ranges: &r.Ranges} }),
	VerbRawPut: describe[RawWriteReply](
		Command{Name: "RawPut", Method: "RawPut", Batch: 15, Effect: EffectProposed, Raw: true},
		func(r *RawPutRequest) requestFields { return requestFields{key: &r.Key} }),
	VerbRawBatchPut: describe[RawWriteReply](
		Command{Name: "RawBatchPut", Method: "RawBatchPut", Batch: 16, Effect: EffectProposed, Raw: true},
		func(r *RawBatchPutRequest) requestFields { return requestFields{pairs: &r.Pairs} }),
	VerbRawDelete: describe[RawWriteReply](
		Command{Name: "RawDelete", Method: "RawDelete", Batch: 17, Effect: EffectProposed, Raw: true},
		func(r *RawDeleteRequest) requestFields { return requestFields{key: &r.Key} }),
	VerbRawBatchDelete: describe[RawWriteReply](
		Command{Name: "RawBatchDelete", Method: "RawBatchDelete", Batch: 18, Effect: EffectProposed, Raw: true},
		func(r *RawBatchDeleteRequest) requestFields { return requestFields{keys: &r.Keys} }),
	VerbRawDeleteRange: describe[RawWriteReply](
		Command{Name: "RawDeleteRange", Method: "RawDeleteRange", Batch: 20, Effect: EffectProposed, Raw: true},
		func(r *RawDeleteRangeRequest) requestFields { return requestFields{keyRange: &r.Range} }),
	VerbRawCompareAndSwap: describe[RawCompareAndSwapReply](
		Command{Name: "RawCompareAndSwap", Method: "RawCompareAndSwap", Effect: EffectProposed, Raw: true, Once: true},
		func(r *RawCompareAndSwapRequest) requestFields { return requestFields{key: &r.Key} }),
	// A plug-in can write.
	VerbRawCoprocessor: describe[RawCoprocessorReply](
		Command{
			Name: "RawCoprocessor", Method: "RawCoprocessor", Batch: 34,
			Effect: EffectProposed, Raw: true, Long: true, Once: true, Several: true,
		},
		func(r *RawCoprocessorRequest) requestFields { return requestFields{ranges: &r.Ranges} }),

	VerbDeleteRange: describe[RangeReply](
		Command{Name: "DeleteRange", Method: "KvDeleteRange", Batch: 12, Effect: EffectProposed, Long: true},
		func(r *DeleteRangeRequest) requestFields { return requestFields{keyRange: &r.Range} }),
	VerbPrepareFlashbackToVersion: describe[RangeReply](
		Command{
			Name: "PrepareFlashbackToVersion", Method: "KvPrepareFlashbackToVersion", Batch: 36,
			Effect: EffectProposed, Long: true,
		},
		func(r *PrepareFlashbackToVersionRequest) requestFields { return requestFields{keyRange: &r.Range} }),
	VerbFlashbackToVersion: describe[RangeReply](
		Command{
			Name: "FlashbackToVersion", Method: "KvFlashbackToVersion", Batch: 35,
			Effect: EffectProposed, Long: true,
		},
		func(r *FlashbackToVersionRequest) requestFields { return requestFields{keyRange: &r.Range} }),
	VerbSplitRegion: describe[SplitRegionReply](
		Command{Name: "SplitRegion", Method: "SplitRegion", Effect: EffectProposed},
		func(r *SplitRegionRequest) requestFields { return requestFields{otherKeys: &r.Keys} }),

	VerbUnsafeDestroyRange: describe[RangeReply](
		Command{Name: "UnsafeDestroyRange", Method: "UnsafeDestroyRange", Effect: EffectLocal, StoreLevel: true},
		func(r *UnsafeDestroyRangeRequest) requestFields { return requestFields{keyRange: &r.Range} }),
	VerbBroadcastTxnStatus: describe[BroadcastTxnStatusReply](
		Command{
			Name: "BroadcastTxnStatus", Method: "BroadcastTxnStatus", Batch: 40,
			Effect: EffectLocal, StoreLevel: true, Upkeep: true,
		},
		func(*BroadcastTxnStatusRequest) requestFields { return requestFields{} }),
	VerbLockWaitInfo: describe[LockWaitInfoReply](
		Command{Name: "LockWaitInfo", Method: "GetLockWaitInfo", StoreLevel: true},
		func(*LockWaitInfoRequest) requestFields { return requestFields{} }),
	// The request's range is in PD's key space, so it is not listed.
	VerbStoreSafeTS: describe[StoreSafeTSReply](
		Command{Name: "StoreSafeTS", Method: "GetStoreSafeTS", StoreLevel: true},
		func(*StoreSafeTSRequest) requestFields { return requestFields{} }),

	// An opaque request names its method.
	VerbOpaqueRead:  describe[OpaqueReply](Command{Name: "OpaqueRead", Long: true}, noFields),
	VerbOpaqueWrite: describe[OpaqueReply](Command{Name: "OpaqueWrite", Effect: EffectProposed, Long: true}, noFields),
	VerbOpaqueStore: describe[OpaqueReply](
		Command{Name: "OpaqueStore", Effect: EffectLocal, StoreLevel: true, Once: true}, noFields),
}

// Command returns the properties of the verb's command, or the zero value for an invalid verb.
func (v Verb) Command() Command {
	if v >= verbs {
		return Command{}
	}
	return commands[v].Command
}

// Raw reports whether the command reads or writes raw data.
func (v Verb) Raw() bool { return v < verbs && commands[v].Raw }

// Proposes reports whether the command changes data through a Raft proposal.
func (v Verb) Proposes() bool { return v < verbs && commands[v].Effect == EffectProposed }

// Long reports whether the command's attempts get a longer timeout.
func (v Verb) Long() bool { return v < verbs && commands[v].Long }

// Once reports whether a request of the command must not be retried if it may have been applied.
func (v Verb) Once() bool { return v < verbs && commands[v].Once }

// Upkeep reports whether the command finishes transactions or extends lock TTLs.
func (v Verb) Upkeep() bool { return v < verbs && commands[v].Upkeep }

// ReadsSnapshot reports whether the command is a snapshot read, which any replica can serve.
func (v Verb) ReadsSnapshot() bool { return v < verbs && commands[v].Snapshot }

// StoreLevel reports whether the command addresses a store rather than a region.
func (v Verb) StoreLevel() bool { return v < verbs && commands[v].StoreLevel }

// NewRequest returns an empty request of the verb's command, or nil for [VerbNone] and for an invalid verb.
func NewRequest(v Verb) Request {
	if v == VerbNone || v >= verbs {
		return nil
	}
	if v.Opaque() {
		return &OpaqueRequest{Of: v}
	}
	return commands[v].newRequest()
}

// NewReply returns an empty reply of the verb's command, or nil for [VerbNone] and for an invalid verb.
func NewReply(v Verb) Reply {
	if v == VerbNone || v >= verbs {
		return nil
	}
	reply := commands[v].newReply()
	switch r := reply.(type) { // several commands share these types
	case *RawWriteReply:
		r.Of = v
	case *OpaqueReply:
		r.Of = v
	case *RangeReply:
		r.Of = v
	}
	return reply
}
