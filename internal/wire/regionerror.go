package wire

import (
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"

	"github.com/tikvx/tikvx/ports"
)

// deadlineText is the substring of TiKV's error messages that means that the request's execution deadline had passed.
// The protocol has no field for this (components/tikv_util/src/deadline.rs, src/storage/errors.rs).
const deadlineText = "deadline is exceeded"

// raftDeadlineText is raftstore's message for a passed deadline. It comes in a region error without a variant
// (components/raftstore/src/errors.rs: Error::DeadlineExceeded).
const raftDeadlineText = "Deadline is exceeded"

// faultFromProto converts a region error. The result shares memory with e.
func faultFromProto(e *errorpb.Error) *ports.RegionFault {
	f := &ports.RegionFault{Kind: faultKind(e), Text: e.GetMessage()}
	switch f.Kind {
	case ports.FaultOther:
		f.Deadline = isDeadlineText(f.Text)
	case ports.FaultNotLeader:
		f.Leader = peerFromProto(e.NotLeader.GetLeader())
	case ports.FaultEpochNotMatch:
		for _, r := range e.EpochNotMatch.GetCurrentRegions() {
			f.Regions = append(f.Regions, Region(r))
		}
	case ports.FaultServerIsBusy:
		b := e.ServerIsBusy
		f.Wait, f.Backoff = boundedMillis(uint64(b.GetEstimatedWaitMs())), boundedMillis(b.GetBackoffMs())
		f.Deadline = isDeadlineText(b.GetReason()) || isDeadlineText(f.Text)
		f.Text = firstNonEmpty(f.Text, b.GetReason())
		if !f.Deadline && !strings.HasPrefix(f.Text, b.GetReason()) {
			f.Text = b.GetReason() + ": " + f.Text // the reason can decide whether the call retries
		}
	case ports.FaultStoreNotMatch:
		f.Store = ports.StoreID(e.StoreNotMatch.GetActualStoreId())
	case ports.FaultRaftEntryTooLarge:
		if f.Text == "" {
			f.Text = "entry size " + strconv.FormatUint(e.RaftEntryTooLarge.GetEntrySize(), 10)
		}
	case ports.FaultDiskFull:
		if ids := e.DiskFull.GetStoreId(); len(ids) > 0 {
			f.Store = ports.StoreID(ids[0])
		}
		f.Text = firstNonEmpty(f.Text, e.DiskFull.GetReason())
	case ports.FaultDataIsNotReady:
		f.SafeTS = ports.Timestamp(e.DataIsNotReady.GetSafeTs())
	case ports.FaultBucketVersionNotMatch:
		f.BucketVersion, f.BucketKeys = e.BucketVersionNotMatch.GetVersion(), e.BucketVersionNotMatch.GetKeys()
	case ports.FaultUndeterminedResult:
		f.Text = firstNonEmpty(f.Text, e.UndeterminedResult.GetMessage())
	case ports.FaultReadIndexNotReady:
		f.Text = firstNonEmpty(f.Text, e.ReadIndexNotReady.GetReason())
	default: // the client uses no fields of the other kinds
	}
	return f
}

// faultKind returns the kind of a region error. If several variants are set, it prefers a variant that means that a
// write may have been applied.
func faultKind(e *errorpb.Error) ports.FaultKind {
	switch {
	case e.UndeterminedResult != nil:
		return ports.FaultUndeterminedResult
	case e.StaleCommand != nil:
		return ports.FaultStaleCommand
	case e.NotLeader != nil:
		return ports.FaultNotLeader
	case e.RegionNotFound != nil:
		return ports.FaultRegionNotFound
	case e.KeyNotInRegion != nil:
		return ports.FaultKeyNotInRegion
	case e.EpochNotMatch != nil:
		return ports.FaultEpochNotMatch
	case e.ServerIsBusy != nil:
		return ports.FaultServerIsBusy
	case e.StoreNotMatch != nil:
		return ports.FaultStoreNotMatch
	case e.RaftEntryTooLarge != nil:
		return ports.FaultRaftEntryTooLarge
	case e.MaxTimestampNotSynced != nil:
		return ports.FaultMaxTimestampNotSynced
	case e.ReadIndexNotReady != nil:
		return ports.FaultReadIndexNotReady
	case e.ProposalInMergingMode != nil:
		return ports.FaultProposalInMergingMode
	}
	return rareFaultKind(e)
}

func rareFaultKind(e *errorpb.Error) ports.FaultKind {
	switch {
	case e.DataIsNotReady != nil:
		return ports.FaultDataIsNotReady
	case e.RegionNotInitialized != nil:
		return ports.FaultRegionNotInitialized
	case e.DiskFull != nil:
		return ports.FaultDiskFull
	case e.RecoveryInProgress != nil:
		return ports.FaultRecoveryInProgress
	case e.FlashbackInProgress != nil:
		return ports.FaultFlashbackInProgress
	case e.FlashbackNotPrepared != nil:
		return ports.FaultFlashbackNotPrepared
	case e.IsWitness != nil:
		return ports.FaultIsWitness
	case e.MismatchPeerId != nil:
		return ports.FaultMismatchPeerID
	case e.BucketVersionNotMatch != nil:
		return ports.FaultBucketVersionNotMatch
	}
	return ports.FaultOther
}

func isDeadlineText(text string) bool { return strings.Contains(strings.ToLower(text), deadlineText) }

func firstNonEmpty(a, b string) string {
	if a != "" {
		return a
	}
	return b
}

// boundedMillis converts a store's milliseconds to a duration. It caps the result at one hour to prevent an overflow.
func boundedMillis(ms uint64) time.Duration {
	return time.Duration(min(ms, uint64(time.Hour/time.Millisecond))) * time.Millisecond
}

// faultToProto converts a region error to TiKV's message.
func faultToProto(f *ports.RegionFault) *errorpb.Error {
	e := &errorpb.Error{Message: f.Text}
	switch f.Kind {
	case ports.FaultNone, ports.FaultOther:
		if f.Deadline {
			e.Message = raftDeadlineText
		}
	case ports.FaultNotLeader:
		e.NotLeader = &errorpb.NotLeader{}
		if f.Leader != (ports.Peer{}) {
			e.NotLeader.Leader = PeerMeta(f.Leader)
		}
	case ports.FaultRegionNotFound:
		e.RegionNotFound = &errorpb.RegionNotFound{}
	case ports.FaultKeyNotInRegion:
		e.KeyNotInRegion = &errorpb.KeyNotInRegion{}
	case ports.FaultEpochNotMatch:
		e.EpochNotMatch = &errorpb.EpochNotMatch{}
		for i := range f.Regions {
			e.EpochNotMatch.CurrentRegions = append(e.EpochNotMatch.CurrentRegions, RegionMeta(&f.Regions[i]))
		}
	case ports.FaultServerIsBusy:
		e.ServerIsBusy = busyToProto(f)
	case ports.FaultStoreNotMatch:
		e.StoreNotMatch = &errorpb.StoreNotMatch{ActualStoreId: uint64(f.Store)}
	case ports.FaultDiskFull:
		e.DiskFull = &errorpb.DiskFull{}
		if f.Store != 0 {
			e.DiskFull.StoreId = []uint64{uint64(f.Store)}
		}
	case ports.FaultDataIsNotReady:
		e.DataIsNotReady = &errorpb.DataIsNotReady{SafeTs: uint64(f.SafeTS)}
	case ports.FaultBucketVersionNotMatch:
		e.BucketVersionNotMatch = &errorpb.BucketVersionNotMatch{Version: f.BucketVersion, Keys: f.BucketKeys}
	default:
		setVariant(e, f.Kind)
	}
	return e
}

func busyToProto(f *ports.RegionFault) *errorpb.ServerIsBusy {
	b := &errorpb.ServerIsBusy{
		EstimatedWaitMs: uint32(min(milliseconds(f.Wait), 1<<32-1)), BackoffMs: milliseconds(f.Backoff),
	}
	if f.Deadline {
		b.Reason = deadlineText
	}
	return b
}

// setVariant sets the variant of a region error whose kind has no fields.
func setVariant(e *errorpb.Error, kind ports.FaultKind) {
	switch kind {
	case ports.FaultStaleCommand:
		e.StaleCommand = &errorpb.StaleCommand{}
	case ports.FaultRaftEntryTooLarge:
		e.RaftEntryTooLarge = &errorpb.RaftEntryTooLarge{}
	case ports.FaultMaxTimestampNotSynced:
		e.MaxTimestampNotSynced = &errorpb.MaxTimestampNotSynced{}
	case ports.FaultReadIndexNotReady:
		e.ReadIndexNotReady = &errorpb.ReadIndexNotReady{}
	case ports.FaultProposalInMergingMode:
		e.ProposalInMergingMode = &errorpb.ProposalInMergingMode{}
	case ports.FaultRegionNotInitialized:
		e.RegionNotInitialized = &errorpb.RegionNotInitialized{}
	case ports.FaultRecoveryInProgress:
		e.RecoveryInProgress = &errorpb.RecoveryInProgress{}
	case ports.FaultFlashbackInProgress:
		e.FlashbackInProgress = &errorpb.FlashbackInProgress{}
	case ports.FaultFlashbackNotPrepared:
		e.FlashbackNotPrepared = &errorpb.FlashbackNotPrepared{}
	case ports.FaultIsWitness:
		e.IsWitness = &errorpb.IsWitness{}
	case ports.FaultMismatchPeerID:
		e.MismatchPeerId = &errorpb.MismatchPeerId{}
	case ports.FaultUndeterminedResult:
		e.UndeterminedResult = &errorpb.UndeterminedResult{}
	default: // faultToProto sets the variants with fields, and writeIncompatible the one that kvproto lacks
	}
}
