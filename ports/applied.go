package ports

import "strings"

// This file says what an answer proves about a write. All rules follow TiKV's source: a write is certain not to be
// applied if its store answers before it proposes the write to Raft, or if every replica refuses the entry. Each rule
// is about one attempt; what an earlier, lost attempt did remains open. In doubt a write may be applied.

// MayBeApplied reports whether a write that was answered with the fault may nevertheless take effect. StaleCommand,
// UndeterminedResult and RegionNotFound can follow a proposal: a peer that no longer leads, or that is destroyed,
// answers its open proposals with them, and the other peers may commit these proposals (tikv: components/raftstore
// store/peer.rs: ready_to_destroy; store/fsm/apply.rs: ApplyDelegate::destroy). The texts of RegionNotFound distinguish
// an outdated route from a destroyed peer.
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
		FaultBucketVersionNotMatch:
		return false
	case faultKinds:
	}
	return true
}

// missingRegion reports whether the text of a RegionNotFound says that the store had no such peer when the request
// came. "region 7 is missing" is the answer of the snapshot that precedes a write (store/worker/read.rs), "region is
// not found" that of commands that a peer has not yet looked at (store/fsm/peer.rs: PeerFsm::drop). Proposals are
// answered with "region 7 not found", but not they alone.
func missingRegion(text string) bool {
	return text == "region is not found" ||
		strings.HasPrefix(text, "region ") && strings.HasSuffix(text, " is missing")
}

// beforeProposal reports whether the text of a region error without a variant is one that TiKV gives before it proposes
// anything.
func beforeProposal(text string) bool {
	return strings.Contains(text, "peer is applying snapshot") ||
		strings.Contains(text, "proposal dropped") ||
		strings.Contains(text, "invalid max_ts update") ||
		strings.Contains(text, "async snapshot callback is dropped")
}

// MayBeApplied reports whether a write that was answered with the error may nevertheless take effect. A transactional
// command that fails for a reason that this client knows has written nothing.
func (e *KeyError) MayBeApplied() bool {
	switch e.Kind {
	case KeyLocked, KeyWriteConflict, KeyAlreadyExists, KeyDeadlock, KeyCommitTSExpired, KeyTxnNotFound,
		KeyCommitTSTooLarge, KeyAssertionFailed, KeyPrimaryMismatch, KeyTxnLockNotFound:
		return false
	case KeyRetryable, KeyAbort:
		return afterProposal(e.Text)
	case KeyErrorNone, KeyErrorOther:
	}
	return true
}

// afterProposal reports whether a text is one that TiKV gives when it has lost sight of a write that it has proposed
// (src/server/raftkv: drop_on_applied_callback; src/storage/mod.rs).
func afterProposal(text string) bool {
	return strings.Contains(text, "undetermined write result") || strings.Contains(text, "stale command") ||
		strings.HasPrefix(innermost(text), "Undetermined(")
}

// RawTextMayBeApplied reports whether a raw write or a range deletion that was answered with a text, in place of a
// result, may nevertheless take effect: only texts that name a refused argument, or an outage before the write began
// (see [FaultOf]), prove that it does not.
func RawTextMayBeApplied(text string) bool {
	if f := outage(text); f != nil {
		return f.MayBeApplied()
	}
	return !isRefusal(text)
}

// isRefusal reports whether a text is one of the refusals.
func isRefusal(text string) bool {
	for _, beginning := range refusals {
		if strings.HasPrefix(text, beginning) {
			return true
		}
	}
	return false
}

// RawTextIsLost reports whether TiKV answered a raw write or a range deletion with a text that says no more than a lost
// answer: it has lost sight of a write that it had proposed, and the same request can be sent again.
func RawTextIsLost(text string) bool { return afterProposal(text) }

// refusals are the beginnings of TiKV's texts for raw commands that it refuses as such (src/storage/errors.rs,
// components/tikv_kv/src/lib.rs).
var refusals = [...]string{
	"ttl is not enabled",
	"invalid cf name",
	"cf is deprecated",
	"max key size exceeded",
	"The length of ttls does not equal",
	"Api version in request does not match",
	"Key mode mismatched",
}

// MayBeApplied reports whether a write that was lost for the cause may take effect. A server that does not know the
// command, or that belongs to another cluster, has not executed it; any other refusal of a call can end the stream on
// which the answer to an executed write was on its way (src/server/service/kv.rs: batch_commands).
func (c *Cause) MayBeApplied() bool {
	return c.Kind != CauseUnimplemented && c.Kind != CauseOtherCluster
}
