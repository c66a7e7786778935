package ports

import (
	"strings"
	"time"
)

// FaultKind is the type of a TiKV region error (errorpb.Error). [RegionFault.MayBeApplied] reports whether a write that
// failed with the error may have been applied.
type FaultKind uint8

// The region errors that TiKV can return.
const (
	FaultNone FaultKind = iota
	// FaultOther is a region error of unknown type. Text has the details.
	FaultOther
	FaultNotLeader
	FaultRegionNotFound
	FaultKeyNotInRegion
	FaultEpochNotMatch
	FaultServerIsBusy
	FaultStaleCommand
	FaultStoreNotMatch
	FaultRaftEntryTooLarge
	FaultMaxTimestampNotSynced
	FaultReadIndexNotReady
	FaultProposalInMergingMode
	FaultDataIsNotReady
	FaultRegionNotInitialized
	FaultDiskFull
	FaultRecoveryInProgress
	FaultFlashbackInProgress
	FaultFlashbackNotPrepared
	FaultIsWitness
	FaultMismatchPeerID
	FaultBucketVersionNotMatch
	FaultUndeterminedResult
	// FaultIncompatibleRequest means that the store does not admit the request's transaction protocol version.
	FaultIncompatibleRequest
	faultKinds
)

// FaultKinds is the number of fault kinds, for tables indexed by kind.
const FaultKinds = int(faultKinds)

// RegionFault is a region error. Only the fields that belong to Kind are set.
type RegionFault struct {
	Kind FaultKind
	// Text is TiKV's message. It may contain keys: never show it unredacted.
	Text string
	// Leader is the leader hint of NotLeader. It is zero if the responding peer knows no leader.
	Leader Peer
	// Regions are the current regions of EpochNotMatch, in PD's key space.
	Regions []Region
	// Wait is ServerIsBusy's estimated wait, 0 when the store gave none.
	Wait time.Duration
	// Backoff is the backoff that ServerIsBusy requests, or 0 if the store gave none.
	Backoff time.Duration
	// Deadline is set on ServerIsBusy, ReadIndexNotReady and FaultOther if the store aborted the request because its
	// execution deadline had passed.
	Deadline bool
	// Store is the store that StoreNotMatch or DiskFull names.
	Store StoreID
	// SafeTS is set for DataIsNotReady. It is the maximum timestamp at which the peer could have served a stale read.
	SafeTS Timestamp
	// BucketVersion and BucketKeys belong to BucketVersionNotMatch.
	BucketVersion uint64
	BucketKeys    [][]byte
}

// LockQueueFull reports whether a ServerIsBusy only means that too many requests wait for one shared lock. The store
// itself is not busy (tikv: src/storage/lock_manager/lock_waiting_queue.rs, shared_wait_capacity).
func (f *RegionFault) LockQueueFull() bool {
	return f.Kind == FaultServerIsBusy && strings.HasPrefix(f.Text, "shared lock wait queue is full")
}

// KeyErrorKind is the type of a key error (kvrpcpb.KeyError).
type KeyErrorKind uint8

// The errors that TiKV reports for a key.
const (
	KeyErrorNone KeyErrorKind = iota
	// KeyErrorOther is a key error of unknown type. Text has the details.
	KeyErrorOther
	KeyLocked
	KeyWriteConflict
	KeyAlreadyExists
	// KeyRetryable asks for a retry of the whole transaction. Text has the reason.
	KeyRetryable
	// KeyAbort aborts the transaction. Text has TiKV's free-form reason.
	KeyAbort
	KeyDeadlock
	KeyCommitTSExpired
	KeyTxnNotFound
	KeyCommitTSTooLarge
	KeyAssertionFailed
	KeyPrimaryMismatch
	KeyTxnLockNotFound
	// KeyUpgradeInFlight means that an earlier request of the same transaction still waits to upgrade the shared lock.
	KeyUpgradeInFlight
	// KeySecondUpgrader means that another transaction, LockTS, already waits to upgrade the shared lock.
	KeySecondUpgrader
	// KeySharedLockLost means that the transaction does not hold the shared lock that it tried to upgrade.
	KeySharedLockLost
)

// ConflictReason says which check found a write conflict (kvrpcpb.WriteConflict.Reason).
type ConflictReason uint8

// The reasons of a write conflict.
const (
	ConflictUnknown ConflictReason = iota
	ConflictOptimistic
	ConflictPessimisticRetry
	ConflictSelfRolledBack
	ConflictRCCheckTS
	ConflictLazyUniquenessCheck
	ConflictNotLockedKeyConflict
)

// KeyError is a TiKV key error. Only the fields that belong to Kind are set.
type KeyError struct {
	Kind KeyErrorKind
	// Text is TiKV's message. It may contain keys: never show it unredacted.
	Text string
	// Lock is set for Locked and PrimaryMismatch.
	Lock Lock
	// Key is set for WriteConflict, AlreadyExists, CommitTSExpired, AssertionFailed, TxnLockNotFound and the errors of an
	// upgrade. Primary is set for WriteConflict and TxnNotFound.
	Key, Primary []byte
	// StartTS is the start_ts of the transaction that got the error.
	StartTS Timestamp
	// ConflictTS and ConflictCommitTS are the start_ts and commit_ts of the conflicting transaction in a WriteConflict.
	// Reason is the check that found the conflict.
	ConflictTS, ConflictCommitTS Timestamp
	Reason                       ConflictReason
	// Assertion is set for AssertionFailed. ConflictTS and ConflictCommitTS are then the start_ts and commit_ts of the
	// existing version.
	Assertion Assertion
	// AttemptedCommitTS is set for CommitTSExpired. MinCommitTS is set for CommitTSExpired and CommitTSTooLarge.
	AttemptedCommitTS, MinCommitTS Timestamp
	// LockTS, DeadlockKeyHash and WaitChain are set for Deadlock. Key is then the key that the request tried to lock.
	LockTS          Timestamp
	DeadlockKeyHash uint64
	WaitChain       []WaitFor
}

// WaitFor is an edge of the wait-for graph: the transaction Txn waits for the lock that WaitForTxn holds on Key
// (deadlock.WaitForEntry).
type WaitFor struct {
	Txn, WaitForTxn Timestamp
	KeyHash         uint64
	Key             []byte
	// ResourceGroupTag is the tag of the waiting request.
	ResourceGroupTag []byte
	// Mode is the lock that Txn asks for. It is known only in a [LockWaitInfoReply], and not from TiKV 8.5.
	Mode LockMode
}

// CauseKind is the reason why a request got no response from its server.
type CauseKind uint8

// The causes of [EventLost], [EventUnsent] and [EventRefused].
const (
	CauseNone CauseKind = iota
	// CauseTimeout means that the request's deadline passed.
	CauseTimeout
	// CauseConnection means that the connection could not be established, or broke.
	CauseConnection
	// CauseClosed means that the adapter was closed.
	CauseClosed
	// CauseMalformed means that the response could not be decoded.
	CauseMalformed
	// CauseRejected means that the server rejected the RPC itself, for example because authentication failed.
	CauseRejected
	// CauseNotFound means that PD does not know the store or region.
	CauseNotFound
	// CauseHung means that the connection made no progress and a liveness probe failed.
	CauseHung
	// CauseUnimplemented means that the server does not implement the command. The request was not applied.
	CauseUnimplemented
	// CauseOtherCluster means that the server belongs to another cluster. The request was not applied. Text names that
	// cluster if the response did.
	CauseOtherCluster
)

// Cause is the reason for a transport or PD failure. Text is short and contains no keys.
type Cause struct {
	Kind CauseKind
	// BadCertificate marks a CauseConnection for which the server's certificate has failed verification.
	BadCertificate bool
	Text           string
}
