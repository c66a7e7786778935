package mvcc

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Lock is the lock of one key (components/txn_types/src/lock.rs).
type Lock struct {
	// The small fields are adjacent to keep the struct compact, because each command copies a lock several times.
	Kind        ports.LockKind
	AsyncCommit bool
	// WithConflict marks a pessimistic lock that was acquired despite a newer version.
	WithConflict bool
	// inMemory marks an in-memory pessimistic lock, which is not replicated.
	inMemory bool
	// filtered is true if the change feed drops the lock's rows, because of its transaction's source.
	filtered bool

	Primary                           []byte
	StartTS, ForUpdateTS, MinCommitTS ports.Timestamp
	TTL, TxnSize                      uint64
	Value                             []byte
	Secondaries                       [][]byte
	// generation is the number of the pipelined flush that wrote the lock, or 0 for other locks.
	generation uint64
	// shared holds the members of a shared lock. It is nil for an exclusive lock.
	shared *sharedLocks
	// rollbacks holds the start_ts of other transactions' protected rollbacks that this lock's commit could overwrite.
	rollbacks []ports.Timestamp
	// lastChange is recorded when a pessimistic lock or a KindLock lock is created.
	lastChange lastChange
}

func (l *Lock) pessimistic() bool { return l.Kind == ports.KindPessimisticLock }

// mayWrite reports whether committing the lock may change the key's value.
func (l *Lock) mayWrite() bool {
	return l.shared == nil && l.Kind != ports.KindLock && !l.pessimistic()
}

// expired reports whether the lock's TTL has passed at current. Like TiKV, it compares physical milliseconds strictly.
func (l *Lock) expired(current ports.Timestamp) bool {
	return uint64(l.StartTS.Physical())+l.TTL < uint64(current.Physical())
}

// Info returns the lock as TiKV reports it.
func (l *Lock) Info(key []byte) ports.Lock {
	if l.shared != nil {
		info := ports.Lock{Key: key, Kind: l.Kind}
		for i := range l.shared.members {
			info.Shared = append(info.Shared, l.shared.members[i].Info(key))
		}
		return info
	}
	return ports.Lock{
		Key: key, Primary: l.Primary, StartTS: l.StartTS, TTL: l.TTL, TxnSize: l.TxnSize, Kind: l.Kind,
		ForUpdateTS: l.ForUpdateTS, UseAsyncCommit: l.AsyncCommit, MinCommitTS: l.MinCommitTS, Secondaries: l.Secondaries,
	}
}

// Write is one record of a key's write column (components/txn_types/src/write.rs): a version, or a rollback.
type Write struct {
	// CommitTS of a rollback is its StartTS.
	CommitTS, StartTS ports.Timestamp
	// Kind is KindPut, KindDelete, KindLock or KindRollback.
	Kind ports.LockKind
	// Protected marks a rollback that a newer rollback must not collapse.
	Protected bool
	// OverlappedRollback is true if this record also stands for the protected rollback of the transaction whose start_ts
	// equals CommitTS.
	OverlappedRollback bool
	// filtered is copied from the lock; see [Lock].
	filtered bool
	// hasGCFence is true if the record was rewritten for an overlapped rollback. gcFence is the commit_ts of the next
	// version at that time, or 0 if there was none.
	hasGCFence bool
	gcFence    ports.Timestamp
	Value      []byte
	// lastChange is copied from the lock, for a KindLock record.
	lastChange lastChange
}

func (w *Write) changesData() bool { return w.Kind == ports.KindPut || w.Kind == ports.KindDelete }

// columns holds one transactional key's data in the lock and write column families.
type columns struct {
	// lock is nil when the key is not locked; [Engine.lock] and [Engine.unlock] set it.
	lock *Lock
	// writes is sorted by ascending CommitTS, without duplicates.
	writes []Write
	// orphans is nil unless the default column family has values that no lock or write record refers to. It is replaced,
	// never modified.
	orphans *[]ports.MvccValue
}

// newest returns the index of the newest record at or below ts, -1 when there is none (reader.rs: seek_write).
func (c *columns) newest(ts ports.Timestamp) int {
	i := len(c.writes) - 1
	for i >= 0 && c.writes[i].CommitTS > ts {
		i--
	}
	return i
}

// visible returns the Put that a read at ts sees, or nil if the key is missing or deleted (reader.rs: get_write).
func (c *columns) visible(ts ports.Timestamp) *Write {
	for i := c.newest(ts); i >= 0; i-- {
		if w := &c.writes[i]; w.changesData() {
			if w.Kind == ports.KindDelete {
				return nil
			}
			return w
		}
	}
	return nil
}

// nextVersionTS returns the commit_ts of the first Put or Delete after ts, or 0 (reader.rs: get_txn_commit_record).
func (c *columns) nextVersionTS(ts ports.Timestamp) ports.Timestamp {
	for i := range c.writes {
		if w := &c.writes[i]; w.CommitTS > ts && w.changesData() {
			return w.CommitTS
		}
	}
	return 0
}

func (c *columns) put(w *Write) {
	switch i := c.newest(w.CommitTS); {
	case i >= 0 && c.writes[i].CommitTS == w.CommitTS:
		c.writes[i] = *w
	case i == len(c.writes)-1:
		c.writes = append(c.writes, *w)
	default:
		c.writes = slices.Insert(c.writes, i+1, *w)
	}
}

func (c *columns) drop(ts ports.Timestamp) {
	if i := c.newest(ts); i >= 0 && c.writes[i].CommitTS == ts {
		c.writes = slices.Delete(c.writes, i, i+1)
	}
}

// commitRecord is the result of looking up a transaction in one key's write records (reader.rs: TxnCommitRecord).
type commitRecord struct {
	// write is the transaction's own write record, or nil.
	write *Write
	// rolledBack is true if the transaction's rollback is a flag in another transaction's record.
	rolledBack bool
	// overlapped is another transaction's record whose commit_ts equals this transaction's start_ts.
	overlapped *Write
}

func (f *commitRecord) committed() bool { return f.write != nil && f.write.Kind != ports.KindRollback }

// commitRecord looks up a transaction's commit or rollback on the key (reader.rs: get_txn_commit_record).
func (c *columns) commitRecord(start ports.Timestamp) commitRecord {
	for i := len(c.writes) - 1; i >= 0; i-- {
		w := &c.writes[i]
		switch {
		case w.StartTS == start:
			return commitRecord{write: w}
		case w.CommitTS == start && w.OverlappedRollback:
			return commitRecord{rolledBack: true}
		case w.CommitTS == start:
			return commitRecord{overlapped: w}
		case w.CommitTS < start:
			return commitRecord{}
		}
	}
	return commitRecord{}
}
