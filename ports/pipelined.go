package ports

// FlushRequest locks one batch of keys of a pipelined transaction that is still running. Generation counts the flushes
// from 1. A later generation can flush a key again, and a late request of an earlier generation is ignored. TTL is in
// milliseconds after StartTS. TiKV ignores MinCommitTS and uses StartTS + 1.
type FlushRequest struct {
	Mutations      []Mutation
	Primary        []byte
	StartTS        Timestamp
	MinCommitTS    Timestamp
	Generation     uint64
	TTL            uint64
	AssertionLevel AssertionLevel
}

// FlushReply is the reply to [FlushRequest]. If all errors are Locked errors, the keys that they do not name were
// locked. After any other error, no key was locked.
type FlushReply struct {
	ReplyHeader
	Errors []KeyError
}

// BufferBatchGetRequest reads the writes that the pipelined transaction StartTS has flushed.
type BufferBatchGetRequest struct {
	Keys    [][]byte
	StartTS Timestamp
}

// BufferBatchGetReply is the reply to [BufferBatchGetRequest], with pairs in key order. A key that was not flushed has
// no pair, and a deleted key has an empty value. If Err is set, the whole request failed and Pairs must not be used.
type BufferBatchGetReply struct {
	ReplyHeader
	Pairs []Pair
	Err   *KeyError
}

// TxnStatus is the status of a transaction. The transaction is committed if CommitTS is set, rolled back if RolledBack
// is set, and alive otherwise.
type TxnStatus struct {
	StartTS, MinCommitTS, CommitTS Timestamp
	RolledBack                     bool
	// Completed is true if the transaction has no locks left.
	Completed bool
}

// BroadcastTxnStatusRequest sends transaction statuses to a store. It addresses no region; only the store ID in the
// header's peer is used.
type BroadcastTxnStatusRequest struct {
	Statuses []TxnStatus
}

// BroadcastTxnStatusReply is the reply to [BroadcastTxnStatusRequest]. It never has an error.
type BroadcastTxnStatusReply struct {
	ReplyHeader
}

// Verb implements [Reply].
func (*FlushReply) Verb() Verb              { return VerbFlush }
func (*BufferBatchGetReply) Verb() Verb     { return VerbBufferBatchGet }     // Verb implements [Reply].
func (*BroadcastTxnStatusReply) Verb() Verb { return VerbBroadcastTxnStatus } // Verb implements [Reply].
