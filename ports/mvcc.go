package ports

// MvccGetByKeyRequest requests the lock and all stored versions of a key.
type MvccGetByKeyRequest struct {
	Key []byte
}

// MvccGetByKeyReply is the reply to [MvccGetByKeyRequest]. Text is TiKV's error message, or empty on success.
type MvccGetByKeyReply struct {
	ReplyHeader
	Text string
	Info MvccInfo
}

// MvccGetByStartTSRequest searches a region for a key that the transaction StartTS has locked or written.
type MvccGetByStartTSRequest struct {
	StartTS Timestamp
}

// MvccGetByStartTSReply is the reply to [MvccGetByStartTSRequest]. It has one key and its MVCC information; both are
// empty if no key was found. Text is TiKV's error message, or empty on success.
type MvccGetByStartTSReply struct {
	ReplyHeader
	Text string
	Key  []byte
	Info MvccInfo
}

// MvccInfo is the stored MVCC data of a key (kvrpcpb.MvccInfo). Lock is nil if the key is not locked. Writes are the
// write records, newest first. Values are the values that are too long to be inlined in a lock or write record, newest
// first.
type MvccInfo struct {
	Lock   *MvccLock
	Writes []MvccWrite
	Values []MvccValue
}

// MvccLock is a lock as it is stored (kvrpcpb.MvccLock).
type MvccLock struct {
	Kind           LockKind
	StartTS        Timestamp
	Primary        []byte
	ShortValue     []byte
	TTL            uint64
	ForUpdateTS    Timestamp
	TxnSize        uint64
	UseAsyncCommit bool
	Secondaries    [][]byte
	// Rollbacks are the timestamps of protected rollbacks that committing the lock might overwrite.
	Rollbacks            []Timestamp
	LastChangeTS         Timestamp
	VersionsToLastChange uint64
}

// MvccWrite is a write record: a committed version of a key, or a rollback (kvrpcpb.MvccWrite). GCFence is valid only
// if HasGCFence is set.
type MvccWrite struct {
	Kind                  LockKind
	StartTS, CommitTS     Timestamp
	ShortValue            []byte
	HasOverlappedRollback bool
	HasGCFence            bool
	GCFence               Timestamp
	LastChangeTS          Timestamp
	VersionsToLastChange  uint64
}

// MvccValue is a long value with the start_ts of the transaction that wrote it.
type MvccValue struct {
	StartTS Timestamp
	Value   []byte
}

// Verb implements [Reply].
func (*MvccGetByKeyReply) Verb() Verb     { return VerbMvccGetByKey }
func (*MvccGetByStartTSReply) Verb() Verb { return VerbMvccGetByStartTS } // Verb implements [Reply].
