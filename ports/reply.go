package ports

// Reply is a pointer to one of this package's reply structs. A state machine borrows the reply for one Step and must
// copy any data that it keeps. The keys and values of an Owned reply need no copy.
type Reply interface {
	Verb() Verb
	// Region returns the region error, or nil if the region served the request. If there is a region error, the other
	// fields are meaningless.
	Region() *RegionFault
}

// ReplyHeader holds the fields that all replies have.
type ReplyHeader struct {
	Fault *RegionFault
	// Owned is true if the receiver may keep the reply's keys and values without copying them. The network never reuses
	// their memory, and keeping them retains little other memory. The reply's structs and lists are still borrowed.
	Owned bool
}

// Region implements [Reply].
func (h *ReplyHeader) Region() *RegionFault { return h.Fault }

// Pair is one result of a batch get or scan: a key with its value or its key error.
type Pair struct {
	Key, Value []byte
	Err        *KeyError
	// CommitTS is the value's commit_ts. It is 0 unless NeedCommitTS was set in a [BatchGetRequest].
	CommitTS Timestamp
}

// GetReply is the reply to [GetRequest]. If the key was found, Value is non-nil even if it is empty.
type GetReply struct {
	ReplyHeader
	Value    []byte
	NotFound bool
	Err      *KeyError
	// CommitTS is the value's commit_ts. It is 0 unless the request set NeedCommitTS.
	CommitTS Timestamp
}

// BatchGetReply is the reply to [BatchGetRequest]. Absent keys have no pair. If Err is set, the whole request failed
// and Pairs must not be used.
type BatchGetReply struct {
	ReplyHeader
	Pairs []Pair
	Err   *KeyError
}

// ScanReply is the reply to [ScanRequest], with pairs in scan order. If Err is set, the whole request failed and Pairs
// must not be used.
type ScanReply struct {
	ReplyHeader
	Pairs []Pair
	Err   *KeyError
}

// PrewriteReply is the reply to [PrewriteRequest]. If Errors is empty, every key is locked. MinCommitTS is non-zero
// only if the store wrote async commit locks. OnePCCommitTS is non-zero only if the store committed the transaction
// with 1PC.
type PrewriteReply struct {
	ReplyHeader
	Errors        []KeyError
	MinCommitTS   Timestamp
	OnePCCommitTS Timestamp
}

// LockResultKind says how a key was locked (kvrpcpb.PessimisticLockKeyResultType).
type LockResultKind uint8

// The results of locking a key in force-lock mode.
const (
	LockResultNormal LockResultKind = iota
	LockResultWithConflict
	LockResultFailed
)

// LockResult is the result for one key of a force-lock request. If the key was locked despite a newer version,
// ConflictTS is that version's commit_ts.
type LockResult struct {
	Kind              LockResultKind
	Value             []byte
	Existence         bool
	ConflictTS        Timestamp
	SkipResolvingLock bool
}

// PessimisticLockReply is the reply to [PessimisticLockRequest]. Values and NotFounds are set if the request asked for
// them. In force-lock mode, Results is set instead.
type PessimisticLockReply struct {
	ReplyHeader
	Errors    []KeyError
	Values    [][]byte
	NotFounds []bool
	Results   []LockResult
}

// ScanLockReply is the reply to [ScanLockRequest], with locks in key order.
type ScanLockReply struct {
	ReplyHeader
	Err   *KeyError
	Locks []Lock
}

// CheckSecondaryLocksReply is the reply to [CheckSecondaryLocksRequest]. If every key is locked, it has the locks.
// Otherwise CommitTS is the transaction's commit_ts, or 0 if the transaction was rolled back.
type CheckSecondaryLocksReply struct {
	ReplyHeader
	Err      *KeyError
	Locks    []Lock
	CommitTS Timestamp
}

// CommitReply is the reply to [CommitRequest]. Without an error the keys are committed, though not necessarily at the
// requested timestamp.
type CommitReply struct {
	ReplyHeader
	Err      *KeyError
	CommitTS Timestamp
}

// BatchRollbackReply is the reply to [BatchRollbackRequest].
type BatchRollbackReply struct {
	ReplyHeader
	Err *KeyError
}

// TxnAction is the action that CheckTxnStatus took (kvrpcpb.Action).
type TxnAction uint8

// The actions of CheckTxnStatus.
const (
	ActionNone TxnAction = iota
	ActionTTLExpireRollback
	ActionLockNotExistRollback
	ActionMinCommitTSPushed
	ActionTTLExpirePessimisticRollback
	ActionLockNotExistDoNothing
)

// CheckTxnStatusReply is the reply to [CheckTxnStatusRequest]. While the transaction is alive, Lock is its primary lock
// and TTL is that lock's TTL in milliseconds. Otherwise Lock is nil.
type CheckTxnStatusReply struct {
	ReplyHeader
	Err      *KeyError
	TTL      uint64
	CommitTS Timestamp
	Action   TxnAction
	Lock     *Lock
}

// ResolveLockReply is the reply to [ResolveLockRequest].
type ResolveLockReply struct {
	ReplyHeader
	Err *KeyError
}

// TxnHeartBeatReply is the reply to [TxnHeartBeatRequest]. TTL is the primary lock's resulting TTL in milliseconds.
type TxnHeartBeatReply struct {
	ReplyHeader
	Err *KeyError
	TTL uint64
}

// PessimisticRollbackReply is the reply to [PessimisticRollbackRequest].
type PessimisticRollbackReply struct {
	ReplyHeader
	Errors []KeyError
}

// RawGetReply is the reply to [RawGetRequest]. Text is TiKV's error message, or empty on success.
type RawGetReply struct {
	ReplyHeader
	Text     string
	Value    []byte
	NotFound bool
}

// RawBatchGetReply is the reply to [RawBatchGetRequest]. Absent keys have no pair.
type RawBatchGetReply struct {
	ReplyHeader
	Pairs []Pair
}

// RawWriteReply is the reply to every raw write except compare-and-swap. Of is the request's verb. Text is TiKV's error
// message, or empty on success.
type RawWriteReply struct {
	ReplyHeader
	Of   Verb
	Text string
}

// RawScanReply is the reply to [RawScanRequest], with pairs in scan order.
type RawScanReply struct {
	ReplyHeader
	Pairs []Pair
}

// RawGetKeyTTLReply is the reply to [RawGetKeyTTLRequest]. TTL is the remaining time in seconds, or 0 if the key never
// expires.
type RawGetKeyTTLReply struct {
	ReplyHeader
	Text     string
	TTL      uint64
	NotFound bool
}

// RawCompareAndSwapReply is the reply to [RawCompareAndSwapRequest]. Previous is the value that the store found.
type RawCompareAndSwapReply struct {
	ReplyHeader
	Text           string
	Succeeded      bool
	Previous       []byte
	PreviousAbsent bool
}

// Verb implements [Reply].
func (*GetReply) Verb() Verb                 { return VerbGet }
func (*BatchGetReply) Verb() Verb            { return VerbBatchGet }            // Verb implements [Reply].
func (*ScanReply) Verb() Verb                { return VerbScan }                // Verb implements [Reply].
func (*PrewriteReply) Verb() Verb            { return VerbPrewrite }            // Verb implements [Reply].
func (*CommitReply) Verb() Verb              { return VerbCommit }              // Verb implements [Reply].
func (*BatchRollbackReply) Verb() Verb       { return VerbBatchRollback }       // Verb implements [Reply].
func (*CheckTxnStatusReply) Verb() Verb      { return VerbCheckTxnStatus }      // Verb implements [Reply].
func (*ResolveLockReply) Verb() Verb         { return VerbResolveLock }         // Verb implements [Reply].
func (*TxnHeartBeatReply) Verb() Verb        { return VerbTxnHeartBeat }        // Verb implements [Reply].
func (*PessimisticRollbackReply) Verb() Verb { return VerbPessimisticRollback } // Verb implements [Reply].
func (*RawGetReply) Verb() Verb              { return VerbRawGet }              // Verb implements [Reply].
func (*RawBatchGetReply) Verb() Verb         { return VerbRawBatchGet }         // Verb implements [Reply].
func (r *RawWriteReply) Verb() Verb          { return r.Of }                    // Verb implements [Reply].
func (*RawScanReply) Verb() Verb             { return VerbRawScan }             // Verb implements [Reply].
func (*RawGetKeyTTLReply) Verb() Verb        { return VerbRawGetKeyTTL }        // Verb implements [Reply].
func (*RawCompareAndSwapReply) Verb() Verb   { return VerbRawCompareAndSwap }   // Verb implements [Reply].
func (*CheckSecondaryLocksReply) Verb() Verb { return VerbCheckSecondaryLocks } // Verb implements [Reply].
func (*PessimisticLockReply) Verb() Verb     { return VerbPessimisticLock }     // Verb implements [Reply].
func (*ScanLockReply) Verb() Verb            { return VerbScanLock }            // Verb implements [Reply].
