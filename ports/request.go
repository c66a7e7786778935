package ports

import "time"

// Request is a pointer to one of this package's request structs. A function that takes a Request borrows it, and keeps
// no reference after it returns.
type Request interface{ Verb() Verb }

// Priority is the scheduling class of a request at the store.
type Priority uint8

// The priorities; normal is the default.
const (
	PriorityNormal Priority = iota
	PriorityLow
	PriorityHigh
)

// Isolation selects the locks and versions that a read takes into account (kvrpcpb.IsolationLevel).
type Isolation uint8

// The isolation levels. IsolationSI, the default, reads a snapshot. IsolationRC reads committed data and ignores locks.
// IsolationRCCheckTS fails if the data is newer than the read timestamp.
const (
	IsolationSI Isolation = iota
	IsolationRC
	IsolationRCCheckTS
)

// Attributes are the settings of a whole operation. They apply to the [Header] of every request that the operation
// sends.
type Attributes struct {
	// Priority is the scheduling class, normal by default.
	Priority Priority
	// Unlimited lets the requests bypass the resource group's rate limit.
	Unlimited bool
	// AllowedOnAlmostFull allows writes on stores whose disks are almost full.
	AllowedOnAlmostFull bool
	// RequestSource is the label under which TiKV accounts the requests.
	RequestSource string
	// ResourceGroupTag labels the requests in the stores' per-statement statistics and in their lock wait reports.
	ResourceGroupTag string
	// ResourceGroup is the name of the requests' resource group, or "" for none.
	ResourceGroup string
	// TxnSource is stored with a transaction's writes, where change data capture can read it.
	TxnSource uint64
	// Replicas selects the replicas that serve gets, batch gets and scans. If it is nil, the leader serves them.
	Replicas *Replicas
	// IDs names the requests' task and trace, or is nil.
	IDs *RequestIDs
}

// RequestIDs names the task and the trace that requests belong to. It is immutable.
type RequestIDs struct {
	// Task is shared by the requests that a store schedules as one task. 0 means no task.
	Task uint64
	// Trace identifies the requests in the store's trace events, and TraceFlags selects these events.
	Trace      string
	TraceFlags uint64
}

// Header is the context that is sent with every request (TiKV: kvrpcpb.Context). The adapter adds the cluster ID.
type Header struct {
	// Region is the target region, with the epoch that the client has cached. Peer is the target peer.
	Region RegionVersion
	Peer   Peer
	// Via is the proxy store that forwards the request, or zero for a direct request. It is set only for a [Forwarder].
	Via Endpoint
	// Priority is the scheduling class, normal by default.
	Priority Priority
	// Isolation is the isolation level of a read.
	Isolation Isolation
	// IsRetry marks a request that may have reached a store before. TiKV uses the flag to distinguish a duplicate prewrite
	// from a new prewrite.
	IsRetry bool
	// NotFillCache keeps the read out of the store's block cache.
	NotFillCache bool
	// ReplicaRead lets a follower serve the read after it has obtained a read index from the leader.
	ReplicaRead bool
	// StaleRead lets any peer serve the read from its applied data, without contacting the leader. The peer returns
	// DataIsNotReady if a transaction can still commit at or below the read timestamp. StaleRead takes precedence over
	// ReplicaRead. On an atomic raw write, it affects only the snapshot that the store takes before the proposal: the
	// write still needs the leader.
	StaleRead bool
	// AllowedOnAlmostFull allows the write on a store whose disk is almost full (kvrpcpb.DiskFullOpt).
	AllowedOnAlmostFull bool
	// FromTiDB names TiDB as the origin of the request (kvrpcpb.RequestOrigin). The store then lets the timestamps of
	// CheckTxnStatus, CheckSecondaryLocks and ScanLock be a minute ahead of PD, instead of asking PD.
	FromTiDB bool
	// MaxExecution limits the request's execution time in the store. 0 sends no limit.
	MaxExecution time.Duration
	// BusyThreshold lets the store reject a read whose estimated queue time is longer. The store then returns ServerIsBusy
	// with the estimate. 0 disables the check.
	BusyThreshold time.Duration
	// ResolvedLocks lists the transactions whose locks the read may ignore. CommittedLocks lists the committed
	// transactions whose values the read may take from their locks.
	ResolvedLocks, CommittedLocks []Timestamp
	// RequestSource is the label under which TiKV accounts the request.
	RequestSource string
	// TxnSource is stored with a prewrite's mutations, for change data capture (tikv: components/txn_types/src/write.rs).
	TxnSource uint64
	// ResourceGroupTag labels the request's statement. Stores return it in lock wait reports.
	ResourceGroupTag []byte
	// ResourceGroup is the resource group under which the store schedules the request. "" is the default group.
	ResourceGroup string
	// GroupPriority is the resource group's priority, or 0 if the client does not know it. Penalty is the group's
	// consumption on other stores.
	GroupPriority uint32
	Penalty       Penalty
	// IDs names the request's task and trace, or is nil.
	IDs *RequestIDs
	// API is the API version of the request's keys. Keyspace is their keyspace, if API is API2.
	API      APIVersion
	Keyspace KeyspaceID
}

// APIVersion is the key format of a request (kvrpcpb.APIVersion). A store accepts requests of its own API version. A
// version 2 store also accepts version 1 requests for TiDB's keys.
type APIVersion uint8

// The API versions. API1TTL is version 1 with TTLs for raw keys. API2 has keyspaces.
const (
	API1 APIVersion = iota
	API1TTL
	API2
)

// GetRequest reads one key at a timestamp.
type GetRequest struct {
	Key []byte
	TS  Timestamp
	// NeedCommitTS requests the commit timestamp of the value. The header's CommittedLocks have no effect then,
	// because a lock has no commit timestamp.
	NeedCommitTS bool
}

// BatchGetRequest reads keys of one region at a timestamp.
type BatchGetRequest struct {
	Keys [][]byte
	TS   Timestamp
	// NeedCommitTS requests the commit timestamp of each value, as in [GetRequest].
	NeedCommitTS bool
}

// ScanRequest reads at most Limit pairs of one region at a timestamp. Range is
// [Start, End) in both directions; Reverse yields descending keys.
type ScanRequest struct {
	Range   KeyRange
	Limit   uint32
	TS      Timestamp
	KeyOnly bool
	Reverse bool
	// SampleStep, if non-zero, returns only every SampleStep-th key. All locks are still returned.
	SampleStep uint32
}

// Mutation is one key of a prewrite.
type Mutation struct {
	Kind  LockKind
	Key   []byte
	Value []byte
	// Assertion is a condition on the key's latest version. In a [PessimisticLockRequest], AssertNotExist requires that
	// the key has no value.
	Assertion Assertion
}

// Assertion is a condition on the latest version of a key (kvrpcpb.Assertion).
type Assertion uint8

// The assertions of a mutation.
const (
	AssertNothing Assertion = iota
	AssertExist
	AssertNotExist
)

// AssertionLevel selects the assertions that a store checks (kvrpcpb.AssertionLevel).
type AssertionLevel uint8

// The assertion levels. AssertionsOff checks nothing. AssertionsFast checks only assertions that need no extra read.
// AssertionsStrict checks all assertions.
const (
	AssertionsOff AssertionLevel = iota
	AssertionsFast
	AssertionsStrict
)

// PessimisticAction selects the check that a pessimistic transaction's prewrite makes on a key
// (kvrpcpb.PrewriteRequest.PessimisticAction).
type PessimisticAction uint8

// The pessimistic actions. SkipPessimisticCheck is for a key that the transaction has not locked. DoPessimisticCheck
// requires that the pessimistic lock still exists. DoConstraintCheck makes the conflict and constraint checks that were
// deferred to the prewrite.
const (
	SkipPessimisticCheck PessimisticAction = iota
	DoPessimisticCheck
	DoConstraintCheck
)

// ForUpdateTSConstraint requires that the pessimistic lock of the mutation at Index has exactly this for_update_ts.
type ForUpdateTSConstraint struct {
	Index       uint32
	ForUpdateTS Timestamp
}

// PrewriteRequest locks the keys of one batch (Percolator's first phase).
type PrewriteRequest struct {
	Mutations []Mutation
	Primary   []byte
	StartTS   Timestamp
	// TTL is the locks' time to live, in milliseconds after StartTS. TxnSize is the number of keys that the transaction
	// locks in the region.
	TTL, TxnSize uint64
	// MinCommitTS is the minimum commit_ts of the locks.
	MinCommitTS Timestamp
	// SkipConstraintCheck omits the check for newer versions in an optimistic prewrite.
	SkipConstraintCheck bool
	// ForUpdateTS is 0 for an optimistic transaction. In a pessimistic transaction, Actions has one entry for each
	// mutation, and Constraints has entries for some mutations.
	ForUpdateTS Timestamp
	Actions     []PessimisticAction
	Constraints []ForUpdateTSConstraint
	// UseAsyncCommit enables async commit, in which the locks' min_commit_ts values determine the commit_ts. The primary
	// lock then stores Secondaries, which are all other keys of the transaction.
	UseAsyncCommit bool
	Secondaries    [][]byte
	// TryOnePC asks the store to commit in one phase. The batch must be the whole transaction.
	TryOnePC bool
	// MaxCommitTS is the maximum commit_ts that the store may choose for async commit or 1PC, or 0 for no limit. If
	// commit_ts would exceed it, the store falls back to ordinary 2PC locks.
	MaxCommitTS    Timestamp
	AssertionLevel AssertionLevel
}

// PessimisticLockRequest locks keys of one batch before they are written.
type PessimisticLockRequest struct {
	Mutations []Mutation
	Primary   []byte
	StartTS   Timestamp
	// TTL is the locks' time to live, in milliseconds after StartTS.
	TTL uint64
	// ForUpdateTS is the statement's read timestamp. A newer version of a key is a write conflict.
	ForUpdateTS Timestamp
	// IsFirstLock is true if the transaction holds no lock yet, so that it cannot be part of a deadlock.
	IsFirstLock bool
	// WaitTimeout is the lock wait timeout in milliseconds. 0 selects the store's default, and a negative value disables
	// waiting.
	WaitTimeout int64
	// ReturnValues requests the keys' values. CheckExistence requests only whether the keys exist.
	ReturnValues   bool
	MinCommitTS    Timestamp
	CheckExistence bool
	// LockOnlyIfExists leaves keys without a value unlocked; it needs ReturnValues.
	LockOnlyIfExists bool
	// ForceLock acquires the lock even if there is a newer version, and lets a waiting request acquire the lock when it is
	// woken (kvrpcpb: WakeUpModeForceLock).
	ForceLock bool
	// Upgrade turns the transaction's shared locks into exclusive ones (kvrpcpb: is_shared_lock_upgrade). It needs
	// [FeatureSharedLockUpgrades], and excludes ForceLock.
	Upgrade bool
}

// ScanLockRequest lists the locks in Range whose start_ts is at most MaxTS. It returns at most Limit locks; 0 means no
// limit.
type ScanLockRequest struct {
	Range KeyRange
	MaxTS Timestamp
	Limit uint32
}

// CheckSecondaryLocksRequest checks the status of an async commit transaction's secondaries. It rolls back the keys
// that are neither locked nor committed.
type CheckSecondaryLocksRequest struct {
	Keys    [][]byte
	StartTS Timestamp
}

// CommitRequest commits the keys of one batch.
type CommitRequest struct {
	Keys      [][]byte
	Primary   []byte
	StartTS   Timestamp
	CommitTS  Timestamp
	IsPrimary bool
}

// BatchRollbackRequest rolls back the keys of one batch.
type BatchRollbackRequest struct {
	Keys    [][]byte
	StartTS Timestamp
}

// CheckTxnStatusRequest checks a transaction's status on its primary key, and rolls the transaction back if the primary
// lock has expired.
type CheckTxnStatusRequest struct {
	Primary []byte
	// LockTS is the start_ts of the transaction to check.
	LockTS Timestamp
	// CallerStartTS is the caller's start_ts. The store pushes the lock's min_commit_ts above CallerStartTS, unless
	// CallerStartTS is 0 or [MaxTimestamp].
	CallerStartTS Timestamp
	// CurrentTS is the current timestamp, against which the store checks the lock's TTL.
	CurrentTS Timestamp
	// RollbackIfNotExist rolls back a transaction that has neither a lock nor a write record on the primary. Without this
	// flag, the store returns TxnNotFound.
	RollbackIfNotExist bool
	// ForceSyncCommit treats an async commit lock as an ordinary 2PC lock.
	ForceSyncCommit bool
	// ResolvingPessimisticLock is true if the lock that blocked the caller is pessimistic.
	ResolvingPessimisticLock bool
	// VerifyIsPrimary makes the store return an error if the lock on Primary names a different primary.
	VerifyIsPrimary bool
	IsTxnFile       bool
}

// ResolveLockRequest commits a transaction's locks if CommitTS > 0, and otherwise rolls them back. It resolves the
// locks on Keys, or all of the transaction's locks in the region if Keys is empty. If StartTS is 0, Keys is empty and
// the request resolves all locks of Txns in the region.
type ResolveLockRequest struct {
	StartTS   Timestamp
	CommitTS  Timestamp
	Keys      [][]byte
	Txns      []TxnInfo
	IsTxnFile bool
}

// TxnInfo is the outcome of a transaction: committed at CommitTS, or rolled back if CommitTS is 0.
type TxnInfo struct {
	StartTS, CommitTS Timestamp
	IsTxnFile         bool
}

// TxnHeartBeatRequest extends a primary lock's TTL to AdviseLockTTL, in milliseconds after StartTS. It never shortens
// the TTL. A non-zero MinCommitTS raises the min_commit_ts of a pipelined transaction's lock.
type TxnHeartBeatRequest struct {
	Primary       []byte
	StartTS       Timestamp
	AdviseLockTTL uint64
	MinCommitTS   Timestamp
}

// PessimisticRollbackRequest removes a transaction's pessimistic locks whose for_update_ts is at most ForUpdateTS. It
// covers Keys, or the whole region if Keys is empty.
type PessimisticRollbackRequest struct {
	Keys        [][]byte
	StartTS     Timestamp
	ForUpdateTS Timestamp
}

// RawGetRequest reads one raw key.
type RawGetRequest struct {
	Key []byte
	CF  string
}

// RawBatchGetRequest reads raw keys of one region.
type RawBatchGetRequest struct {
	Keys [][]byte
	CF   string
}

// RawPutRequest writes one raw key. With ForCAS the write takes the same latch as compare-and-swap. TTL is in seconds,
// and 0 means that the key never expires.
type RawPutRequest struct {
	Key, Value []byte
	TTL        uint64
	CF         string
	ForCAS     bool
}

// RawBatchPutRequest writes raw pairs of one region, each with its own TTL.
type RawBatchPutRequest struct {
	Pairs  []KV
	CF     string
	ForCAS bool
}

// RawDeleteRequest deletes one raw key.
type RawDeleteRequest struct {
	Key    []byte
	CF     string
	ForCAS bool
}

// RawBatchDeleteRequest deletes raw keys of one region.
type RawBatchDeleteRequest struct {
	Keys   [][]byte
	CF     string
	ForCAS bool
}

// RawDeleteRangeRequest deletes a raw range inside one region.
type RawDeleteRangeRequest struct {
	Range KeyRange
	CF    string
}

// RawScanRequest reads at most Limit raw pairs of one region. Range is
// [Start, End) in both directions.
type RawScanRequest struct {
	Range   KeyRange
	Limit   uint32
	KeyOnly bool
	Reverse bool
	CF      string
}

// RawGetKeyTTLRequest requests the remaining TTL of a raw key.
type RawGetKeyTTLRequest struct {
	Key []byte
	CF  string
}

// RawCompareAndSwapRequest writes Value, or deletes the key if Delete is set. It does so only if the current value
// equals Previous or, with PreviousAbsent, if the key is absent. TTL is in seconds, and 0 means that the key never
// expires.
type RawCompareAndSwapRequest struct {
	Key, Value     []byte
	Previous       []byte
	PreviousAbsent bool
	TTL            uint64
	CF             string
	Delete         bool
}

// Verb implements [Request].
func (*GetRequest) Verb() Verb                 { return VerbGet }
func (*BatchGetRequest) Verb() Verb            { return VerbBatchGet }            // Verb implements [Request].
func (*ScanRequest) Verb() Verb                { return VerbScan }                // Verb implements [Request].
func (*PrewriteRequest) Verb() Verb            { return VerbPrewrite }            // Verb implements [Request].
func (*CommitRequest) Verb() Verb              { return VerbCommit }              // Verb implements [Request].
func (*BatchRollbackRequest) Verb() Verb       { return VerbBatchRollback }       // Verb implements [Request].
func (*CheckTxnStatusRequest) Verb() Verb      { return VerbCheckTxnStatus }      // Verb implements [Request].
func (*ResolveLockRequest) Verb() Verb         { return VerbResolveLock }         // Verb implements [Request].
func (*TxnHeartBeatRequest) Verb() Verb        { return VerbTxnHeartBeat }        // Verb implements [Request].
func (*PessimisticRollbackRequest) Verb() Verb { return VerbPessimisticRollback } // Verb implements [Request].
func (*RawGetRequest) Verb() Verb              { return VerbRawGet }              // Verb implements [Request].
func (*RawBatchGetRequest) Verb() Verb         { return VerbRawBatchGet }         // Verb implements [Request].
func (*RawPutRequest) Verb() Verb              { return VerbRawPut }              // Verb implements [Request].
func (*RawBatchPutRequest) Verb() Verb         { return VerbRawBatchPut }         // Verb implements [Request].
func (*RawDeleteRequest) Verb() Verb           { return VerbRawDelete }           // Verb implements [Request].
func (*RawBatchDeleteRequest) Verb() Verb      { return VerbRawBatchDelete }      // Verb implements [Request].
func (*RawDeleteRangeRequest) Verb() Verb      { return VerbRawDeleteRange }      // Verb implements [Request].
func (*RawScanRequest) Verb() Verb             { return VerbRawScan }             // Verb implements [Request].
func (*RawGetKeyTTLRequest) Verb() Verb        { return VerbRawGetKeyTTL }        // Verb implements [Request].
func (*RawCompareAndSwapRequest) Verb() Verb   { return VerbRawCompareAndSwap }   // Verb implements [Request].
func (*CheckSecondaryLocksRequest) Verb() Verb { return VerbCheckSecondaryLocks } // Verb implements [Request].
func (*PessimisticLockRequest) Verb() Verb     { return VerbPessimisticLock }     // Verb implements [Request].
func (*ScanLockRequest) Verb() Verb            { return VerbScanLock }            // Verb implements [Request].
func (*FlushRequest) Verb() Verb               { return VerbFlush }               // Verb implements [Request].
func (*BufferBatchGetRequest) Verb() Verb      { return VerbBufferBatchGet }      // Verb implements [Request].
func (*BroadcastTxnStatusRequest) Verb() Verb  { return VerbBroadcastTxnStatus }  // Verb implements [Request].
func (*MvccGetByKeyRequest) Verb() Verb        { return VerbMvccGetByKey }        // Verb implements [Request].
func (*MvccGetByStartTSRequest) Verb() Verb    { return VerbMvccGetByStartTS }    // Verb implements [Request].
