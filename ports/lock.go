package ports

import "github.com/tikvx/tikvx/ports/enum"

// LockKind is the type of a lock or of a mutation (TiKV: kvrpcpb.Op).
type LockKind uint8

// The kinds of mutations and locks.
const (
	KindPut LockKind = iota
	KindDelete
	KindLock
	KindRollback
	KindInsert
	KindPessimisticLock
	KindCheckNotExists
	KindSharedLock
	KindSharedPessimisticLock
)

// Lock is a lock as TiKV reports it (kvrpcpb.LockInfo). Keys are user keys.
type Lock struct {
	Key     []byte
	Primary []byte
	StartTS Timestamp
	// TTL is the lock's time to live, in milliseconds after StartTS.
	TTL uint64
	// TxnSize is the number of keys that the transaction locked in the region.
	TxnSize        uint64
	Kind           LockKind
	ForUpdateTS    Timestamp
	UseAsyncCommit bool
	MinCommitTS    Timestamp
	Secondaries    [][]byte
	// DurationToLastUpdate is the time since the lock's last update in milliseconds, or 0 if unknown.
	DurationToLastUpdate uint64
	IsTxnFile            bool
	// Shared lists the individual locks if this is a set of shared locks. The other fields are then meaningless.
	Shared []Lock
}

// Pessimistic reports whether this is a pessimistic lock, exclusive or shared, that has not been prewritten yet.
func (l *Lock) Pessimistic() bool {
	return l.Kind == KindPessimisticLock || l.Kind == KindSharedPessimisticLock
}

// LockMode is the lock that a waiting request asks for (deadlock.RequestedLockMode).
type LockMode uint8

// The modes of a lock request. LockModeUpgrade asks to turn the transaction's shared lock into an exclusive one.
const (
	LockModeUnknown LockMode = iota
	LockModeShared
	LockModeExclusive
	LockModeUpgrade
)

// String implements [fmt.Stringer].
func (m LockMode) String() string {
	return enum.Name(m, "LockMode", []string{
		LockModeUnknown: "unknown", LockModeShared: "shared", LockModeExclusive: "exclusive", LockModeUpgrade: "upgrade",
	})
}
