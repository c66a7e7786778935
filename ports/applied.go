package ports

import (
	"strconv"
	"strings"
)

// This file decides whether a failed write may have been applied. All rules follow TiKV's source: a write is certainly
// not applied if the store responds before it proposes the write to Raft, or if every replica rejects the entry. Each
// rule covers one attempt only, and says nothing about an earlier attempt that was lost. Unknown errors count as "may
// have been applied".

// MayBeApplied reports whether a write that failed with this region error may still take effect. StaleCommand,
// UndeterminedResult and RegionNotFound can follow a proposal: a peer that loses leadership or is destroyed fails its
// pending proposals with these errors, but the other peers may still commit them (tikv: components/raftstore
// store/peer.rs: ready_to_destroy; store/fsm/apply.rs: ApplyDelegate::destroy). The message of RegionNotFound
// distinguishes a stale route from a destroyed peer.
func (f *RegionFault) MayBeApplied() bool {
	switch f.Kind {
	case FaultStaleCommand, FaultUndeterminedResult:
		return true
	case FaultRegionNotFound:
		return !missingRegion(f.Text)
	case FaultOther:
		return !f.Deadline && !beforeProposal(f.Text)
	case FaultNone, FaultNotLeader, FaultKeyNotInRegion, FaultEpochNotMatch, FaultServerIsBusy, FaultStoreNotMatch,
		FaultRaftEntryTooLarge, FaultMaxTimestampNotSynced, FaultReadIndexNotReady, FaultProposalInMergingMode,
		FaultDataIsNotReady, FaultRegionNotInitialized, FaultDiskFull, FaultRecoveryInProgress,
		FaultFlashbackInProgress, FaultFlashbackNotPrepared, FaultIsWitness, FaultMismatchPeerID,
		FaultBucketVersionNotMatch, FaultIncompatibleRequest:
		return false
	case faultKinds:
	}
	return true
}

// missingRegion reports whether a RegionNotFound message proves that the request was not proposed. "region 7 is
// missing" comes from the snapshot that precedes a write (store/worker/read.rs). "region is not found" is returned for
// commands that the peer has not processed yet (store/fsm/peer.rs: PeerFsm::drop). "region 7 not found" proves nothing,
// because TiKV returns it both before and after a proposal.
func missingRegion(text string) bool {
	return text == "region is not found" ||
		strings.HasPrefix(text, "region ") && strings.HasSuffix(text, " is missing")
}

// beforeProposal reports whether TiKV returns this message of an untyped region error only before it proposes the
// write.
func beforeProposal(text string) bool {
	return strings.Contains(text, "peer is applying snapshot") ||
		strings.Contains(text, "proposal dropped") ||
		strings.Contains(text, "invalid max_ts update") ||
		strings.Contains(text, "async snapshot callback is dropped")
}

// MayBeApplied reports whether a write that failed with this key error may still take effect. A transactional command
// that fails with a known kind of error has written nothing.
func (e *KeyError) MayBeApplied() bool {
	switch e.Kind {
	case KeyLocked, KeyWriteConflict, KeyAlreadyExists, KeyDeadlock, KeyCommitTSExpired, KeyTxnNotFound,
		KeyCommitTSTooLarge, KeyAssertionFailed, KeyPrimaryMismatch, KeyTxnLockNotFound, KeyUpgradeInFlight,
		KeySecondUpgrader, KeySharedLockLost:
		return false
	case KeyRetryable, KeyAbort:
		return afterProposal(e.Text)
	case KeyErrorNone, KeyErrorOther:
	}
	return true
}

// MissingLock reports whether a commit found neither the lock nor a commit record of a key, and returns that key. TiKV
// 8.5 has no field for this error and reports it as a retryable text (src/storage/errors.rs: extract_key_error). A key
// that is parsed from that text still has its keyspace prefix. The key is nil if it cannot be parsed.
func (e *KeyError) MissingLock() (key []byte, missing bool) {
	if e.Kind != KeyRetryable {
		return e.Key, e.Kind == KeyTxnLockNotFound
	}
	fields, missing := strings.CutPrefix(innermostError(e.Text), "TxnLockNotFound {")
	_, list, _ := strings.Cut(fields, " key: [")
	list, _, closed := strings.Cut(list, "]")
	if !missing || !closed {
		return nil, missing
	}
	for number := range strings.SplitSeq(list, ", ") {
		b, err := strconv.ParseUint(number, 10, 8)
		if err != nil {
			return nil, true
		}
		key = append(key, byte(b))
	}
	return key, true
}

// LockGone reports whether a store has refused to resolve a lock because the key no longer has it: the key has no
// commit record for a commit, or has one for a rollback (src/storage/txn/actions: commit.rs, cleanup.rs).
func (e *KeyError) LockGone() bool {
	_, missing := e.MissingLock()
	return missing || strings.HasPrefix(innermostError(e.Text), "Committed {")
}

// afterProposal reports whether an error message means that TiKV proposed the write and does not know its outcome
// (src/server/raftkv: drop_on_applied_callback; src/storage/mod.rs).
func afterProposal(text string) bool {
	return strings.Contains(text, "undetermined write result") || strings.Contains(text, "stale command") ||
		strings.HasPrefix(innermostError(text), "Undetermined(")
}

// RawTextMayBeApplied reports whether a raw write or a range deletion that failed with this error message may still
// take effect. Only two kinds of message prove that the write takes no effect: an invalid argument, and an outage
// before the write began (see [FaultOf]).
func RawTextMayBeApplied(text string) bool {
	if f := parseOutage(text); f != nil {
		return f.MayBeApplied()
	}
	return !isInvalidRequest(text)
}

// isInvalidRequest reports whether an error message starts with one of invalidRequestPrefixes.
func isInvalidRequest(text string) bool {
	for _, prefix := range invalidRequestPrefixes {
		if strings.HasPrefix(text, prefix) {
			return true
		}
	}
	return false
}

// RawTextIsLost reports whether the error message of a raw write or a range deletion is equivalent to a lost response:
// TiKV proposed the write and does not know its outcome. The same request can be sent again.
func RawTextIsLost(text string) bool { return afterProposal(text) }

// invalidRequestPrefixes are the prefixes of TiKV's error messages for invalid raw requests (src/storage/errors.rs,
// components/tikv_kv/src/lib.rs).
var invalidRequestPrefixes = [...]string{
	"ttl is not enabled",
	"invalid cf name",
	"cf is deprecated",
	"max key size exceeded",
	"The length of ttls does not equal",
	"Api version in request does not match",
	"Key mode mismatched",
}

// MayBeApplied reports whether a write that was lost for this cause may still take effect. A server that does not
// implement the command, or belongs to another cluster, has not executed the write. Any other gRPC error can close a
// stream that still had to deliver the response to an executed write (src/server/service/kv.rs: batch_commands).
func (c *Cause) MayBeApplied() bool {
	return c.Kind != CauseUnimplemented && c.Kind != CauseOtherCluster
}
