package mvcc

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Master's limits of one key's shared lock (mvcc/txn.rs: MAX_SHARED_LOCK_HOLDERS, MAX_SHARED_LOCK_BYTES).
const (
	MaxSharedHolders = 1024
	maxSharedBytes   = 1 << 20
)

// shareAgain85 handles a shared lock that the transaction already holds on TiKV 8.5. It reads no value. A prewritten
// lock becomes pessimistic again if the request has a newer for_update_ts (v8.5.8: acquire_pessimistic_lock.rs:
// handle_existing_shared_lock).
func (k *keyLock) shareAgain85(own *Lock) *ports.KeyError {
	if k.forUpdateTS <= own.ForUpdateTS {
		return nil
	}
	return k.writeLock(own.WithConflict)
}

// shareAgain handles a shared request that meets the transaction's own lock. An exclusive lock stays exclusive, and is
// replicated (acquire_pessimistic_lock.rs: handle_existing_shared_lock, handle_existing_exclusive_lock).
func (k *keyLock) shareAgain(own *Lock) *ports.KeyError {
	if !bytes.Equal(own.Primary, k.primary) && k.forUpdateTS <= own.ForUpdateTS {
		return primaryMismatch(k.entry.key, own)
	}
	exclusive := !k.entry.value.lock.isShared()
	if exclusive && own.pessimistic() && k.forUpdateTS < own.ForUpdateTS {
		if w := k.entry.value.newestCommitAfter(k.forUpdateTS); w != nil {
			return k.writeConflict(w)
		}
	}
	if err := k.readUnder(own); err != nil {
		return err
	}
	l := k.renewed(own)
	switch {
	case exclusive:
		k.batch.putLock(k.entry, &l)
	case k.forUpdateTS > own.ForUpdateTS:
		return k.writeShared(&l)
	}
	return nil
}

// newestCommitAfter returns the newest record above ts that is no rollback, or nil.
func (c *columns) newestCommitAfter(ts ports.Timestamp) *Write {
	for i := len(c.writes) - 1; i >= 0 && c.writes[i].CommitTS > ts; i-- {
		if c.writes[i].Kind != ports.KindRollback {
			return &c.writes[i]
		}
	}
	return nil
}

// checkUpgrade returns an error unless the key has the pessimistic shared lock that the request upgrades, or the
// exclusive lock that an earlier attempt has left. That attempt is recognized only by exactly its for_update_ts
// (acquire_pessimistic_lock.rs: acquire_pessimistic_lock).
func (k *keyLock) checkUpgrade() *ports.KeyError {
	start := k.req.StartTS
	if own := txnLock(k.entry, start); own != nil && own.pessimistic() && bytes.Equal(own.Primary, k.primary) {
		shared := k.entry.value.lock.isShared()
		if shared && own.ForUpdateTS <= k.forUpdateTS {
			return nil
		}
		if !shared && own.ForUpdateTS == k.forUpdateTS && !own.inMemory && !own.WithConflict {
			return nil
		}
	}
	if record := k.entry.value.commitRecord(start); record.committed() {
		return alreadyCommitted(k.entry.key, start, record.write.CommitTS)
	}
	return SharedLockLost(k.entry.key, start)
}

// upgrade replaces the shared lock of the only holder by an exclusive lock. It checks for no newer version, because the
// shared lock has kept writers out (acquire_pessimistic_lock.rs: handle_existing_exclusive_lock).
func (k *keyLock) upgrade(own *Lock) *ports.KeyError {
	if err := k.readUnder(own); err != nil || k.req.LockOnlyIfExists && k.found == nil {
		return err
	}
	l := k.renewed(own)
	k.batch.putLock(k.entry, &l)
	return nil
}

// writeShared adds l to the key's shared lock. Master fails the request if a new holder or a longer primary exceeds the
// lock's limits (mvcc/txn.rs: insert_shared_lock, update_shared_locks_checked).
func (k *keyLock) writeShared(l *Lock) *ports.KeyError {
	holders, own := k.entry.value.lock.Shared(), txnLock(k.entry, l.StartTS)
	limit := cmp.Or(k.SharedHolderLimit, MaxSharedHolders)
	switch {
	case k.TiKV85 || own != nil && len(l.Primary) <= len(own.Primary):
	case own == nil && len(holders) >= limit:
		return k.rejectFull("src/storage/mvcc/txn.rs:220", fmt.Sprintf("shared lock holder limit (%d) exceeded", limit))
	case sharedSize(holders, l) > maxSharedBytes:
		text := fmt.Sprintf("encoded shared lock exceeds %d bytes", maxSharedBytes)
		return k.rejectFull("src/storage/mvcc/txn.rs:248", text)
	}
	k.batch.putShared(k.entry, l)
	return nil
}

// rejectFull returns the error for a shared lock without room. It lists the other holders whose own TTL has passed, or
// is an abort with the given text if there are none (mvcc/txn.rs: check_expired_shared_locks).
func (k *keyLock) rejectFull(source, text string) *ports.KeyError {
	k.full = true
	now := k.req.StartTS
	if k.forUpdateTS != ports.MaxTimestamp {
		now = max(now, k.forUpdateTS)
	}
	expired := slices.DeleteFunc(slices.Clone(k.entry.value.lock.Shared()), func(l Lock) bool {
		return l.StartTS == k.req.StartTS || l.TTL == 0 || !l.expired(now)
	})
	if len(expired) == 0 {
		return otherError(source, text)
	}
	return keyIsLocked(k.entry.key, new((&sharedLocks{members: expired}).asLock()))
}

// sharedSize returns the encoded size of a shared lock in which l is added, or replaces its transaction's member
// (components/txn_types/src/lock.rs: SharedLocks::to_bytes).
func sharedSize(holders []Lock, l *Lock) int {
	size, count := l.memberSize(), uint64(1)
	for i := range holders {
		if holders[i].StartTS != l.StartTS {
			size += holders[i].memberSize()
			count++
		}
	}
	return 2 + varintSize(count) + size
}

// memberSize returns the encoded size of a shared lock's member with its length (lock.rs: Lock::to_bytes).
func (l *Lock) memberSize() int {
	const field = 1 + 8 // a tag and a number of fixed size
	size := 1 + bytesSize(len(l.Primary)) + varintSize(uint64(l.StartTS)) + varintSize(l.TTL)
	for _, optional := range [...]uint64{uint64(l.ForUpdateTS), l.TxnSize, uint64(l.MinCommitTS)} {
		if optional != 0 {
			size += field
		}
	}
	if l.lastChange.versions != 0 {
		size += field + varintSize(l.lastChange.versions)
	}
	return bytesSize(size)
}

// bytesSize returns the size of n bytes after their length, which is a signed varint.
func bytesSize(n int) int { return varintSize(2*uint64(n)) + n }

func varintSize(n uint64) int {
	var buffer [binary.MaxVarintLen64]byte
	return binary.PutUvarint(buffer[:], n)
}
