package ports

// This file has the administrative commands, and other commands that applications rarely need. All ranges are [Start,
// End) in user keys.

// RawChecksumRequest asks for a checksum of the raw pairs in ranges of one region.
type RawChecksumRequest struct {
	Ranges []KeyRange
}

// RawBatchScanRequest reads at most EachLimit raw pairs from each of several ranges in one region. If a range has no
// bound in the direction of the scan, its scan stops where the next range begins, if there is a next range.
type RawBatchScanRequest struct {
	Ranges    []KeyRange
	EachLimit uint32
	KeyOnly   bool
	Reverse   bool
	CF        string
}

// RawCoprocessorRequest runs a store's plug-in on raw ranges of one region. Version is a version requirement in the
// syntax of Rust's semver, such as "^1.2" or "*".
type RawCoprocessorRequest struct {
	Plugin, Version string
	Ranges          []KeyRange
	Data            []byte
}

// DeleteRangeRequest deletes all versions and locks of a range inside one region. The range must have an end. With
// NotifyOnly nothing is deleted; TiKV only notifies its observers that the range is about to be destroyed.
type DeleteRangeRequest struct {
	Range      KeyRange
	NotifyOnly bool
}

// UnsafeDestroyRangeRequest deletes all versions and locks of a range on one store, across regions and bypassing Raft.
// The range must have both bounds. The request addresses a store, so its header has no region.
type UnsafeDestroyRangeRequest struct {
	Range KeyRange
}

// PrepareFlashbackToVersionRequest locks a region for a flashback to Version by the transaction StartTS. From then on
// the region serves only reads below StartTS.
type PrepareFlashbackToVersionRequest struct {
	Range            KeyRange
	StartTS, Version Timestamp
}

// FlashbackToVersionRequest rewrites the data of the snapshot at Version with the commit_ts CommitTS, and unlocks the
// region. Version and StartTS must match the [PrepareFlashbackToVersionRequest].
type FlashbackToVersionRequest struct {
	Range                      KeyRange
	StartTS, CommitTS, Version Timestamp
}

// SplitRegionRequest splits a region at Keys. Every key must be inside the region and differ from its start key. Raw is
// true for raw keys.
type SplitRegionRequest struct {
	Keys [][]byte
	Raw  bool
}

// LockWaitInfoRequest lists the requests that wait for locks on a store. It addresses a store, so its header has no
// region.
type LockWaitInfoRequest struct{}

// LockWaitInfoReply is the reply to [LockWaitInfoRequest]. In a wait for a shared lock, WaitForTxn is 0.
type LockWaitInfoReply struct {
	ReplyHeader
	Text  string
	Waits []WaitFor
}

// RawChecksumReply is the reply to [RawChecksumRequest]. Checksum is the XOR of the pairs' CRC-64 (ECMA) values, Pairs
// is the number of pairs, and Bytes is the total size of their keys and values.
type RawChecksumReply struct {
	ReplyHeader
	Text                   string
	Checksum, Pairs, Bytes uint64
}

// RawBatchScanReply is the reply to [RawBatchScanRequest]. It has the pairs of all ranges, in the order of the ranges.
type RawBatchScanReply struct {
	ReplyHeader
	Pairs []Pair
}

// RawCoprocessorReply is the reply to [RawCoprocessorRequest]. Data is the plug-in's result.
type RawCoprocessorReply struct {
	ReplyHeader
	Text string
	Data []byte
}

// RangeReply is the reply to DeleteRange, UnsafeDestroyRange and both flashback commands. Of is the request's verb.
// Text is TiKV's error message, or empty on success.
type RangeReply struct {
	ReplyHeader
	Of   Verb
	Text string
}

// SplitRegionReply is the reply to [SplitRegionRequest]. It lists the resulting regions in key order. The last region
// keeps the original region's ID, or the first if the stores are configured so (raftstore.right-derive-when-split).
type SplitRegionReply struct {
	ReplyHeader
	Regions []Region
}

// Verb implements [Request].
func (*RawChecksumRequest) Verb() Verb { return VerbRawChecksum }

// Verb implements [Request].
func (*RawBatchScanRequest) Verb() Verb { return VerbRawBatchScan }

// Verb implements [Request].
func (*RawCoprocessorRequest) Verb() Verb { return VerbRawCoprocessor }

// Verb implements [Reply].
func (*RawCoprocessorReply) Verb() Verb { return VerbRawCoprocessor }

// Verb implements [Request].
func (*DeleteRangeRequest) Verb() Verb { return VerbDeleteRange }

// Verb implements [Request].
func (*UnsafeDestroyRangeRequest) Verb() Verb { return VerbUnsafeDestroyRange }

// Verb implements [Request].
func (*PrepareFlashbackToVersionRequest) Verb() Verb { return VerbPrepareFlashbackToVersion }

// Verb implements [Request].
func (*FlashbackToVersionRequest) Verb() Verb { return VerbFlashbackToVersion }

// Verb implements [Request].
func (*SplitRegionRequest) Verb() Verb { return VerbSplitRegion }

// Verb implements [Request].
func (*LockWaitInfoRequest) Verb() Verb { return VerbLockWaitInfo }

// Verb implements [Reply].
func (*LockWaitInfoReply) Verb() Verb { return VerbLockWaitInfo }

// Verb implements [Reply].
func (*RawChecksumReply) Verb() Verb { return VerbRawChecksum }

// Verb implements [Reply].
func (*RawBatchScanReply) Verb() Verb { return VerbRawBatchScan }
func (r *RangeReply) Verb() Verb      { return r.Of }            // Verb implements [Reply].
func (*SplitRegionReply) Verb() Verb  { return VerbSplitRegion } // Verb implements [Reply].
