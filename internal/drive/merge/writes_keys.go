package merge

import (
	"hash/crc32"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// keyHash identifies a key of a write. A collision only puts a write into the lane of the contended keys.
type keyHash uint32

func hashKey(key []byte) keyHash { return keyHash(crc32.ChecksumIEEE(key)) }

// pendingKeys has the keys with unanswered writes. A batch waits for the latches of all its keys (tikv:
// src/storage/txn/latch.rs), so a key with a long queue must stay out of the batches of ordinary keys.
type pendingKeys map[keyHash]pendingKey

// pendingKey counts the unanswered writes of a key. The store serves them roughly in order, so none is older than
// since.
type pendingKey struct {
	writes int
	since  ports.Instant
}

// add records a write, and returns for how long the oldest write of its key may have been unanswered.
func (p pendingKeys) add(key keyHash, now ports.Instant) time.Duration {
	k, ok := p[key]
	if !ok {
		k.since = now
	}
	k.writes++
	p[key] = k
	return now.Sub(k.since)
}

// remove records the end of a write that was sent at the given instant. A write that was not served says nothing
// about older ones: a store rejects a queued write at its own deadline, which for a retry is near.
func (p pendingKeys) remove(key keyHash, sentAt ports.Instant, served bool) {
	k := p[key]
	if served {
		k.since = max(k.since, sentAt)
	}
	if k.writes--; k.writes > 0 {
		p[key] = k
	} else {
		delete(p, key)
	}
}
