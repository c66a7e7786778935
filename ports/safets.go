package ports

// StoreSafeTSRequest requests the minimum safe-ts of a store's peers whose regions overlap Range. A peer serves stale
// reads up to its safe-ts. Range is in PD's key space, and an empty range selects all regions. The request addresses a
// store, so the header is not sent.
type StoreSafeTSRequest struct {
	Range KeyRange
}

// StoreSafeTSReply is the reply to [StoreSafeTSRequest]. SafeTS is 0 if no peer has a safe-ts. The reply never has an
// error.
type StoreSafeTSReply struct {
	ReplyHeader
	SafeTS Timestamp
}

// Verb implements [Request].
func (*StoreSafeTSRequest) Verb() Verb { return VerbStoreSafeTS }

// Verb implements [Reply].
func (*StoreSafeTSReply) Verb() Verb { return VerbStoreSafeTS }
