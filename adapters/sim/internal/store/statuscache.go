package store

import (
	"time"

	"github.com/tikvx/tikvx/ports"
)

// StatusCache is a store's transaction status cache (src/storage/txn/txn_status_cache.rs). TiKV keeps two caches, so
// that small transactions do not evict large ones. The simulator has no capacity limit and needs only one. A restart
// clears the cache.
//
// The cache has two uses. A pessimistic prewrite of a transaction that is known to be committed counts as a retry.
// Flushed locks hold back safe-ts only to their transaction's min_commit_ts. A read that meets a lock does not use the
// cache.
type StatusCache struct {
	entries map[ports.Timestamp]cachedStatus
	// Order lists the cached transactions in insertion order. The first is evicted next.
	Order []ports.Timestamp
	// pending buffers new entries until the next read of the cache, which is rare. Full buffers move to pendingChunks, so
	// that appending never copies entries.
	pending       []cachedStatus
	pendingChunks [][]cachedStatus
	// heardRunning is set once the cache has had a running transaction.
	heardRunning bool
}

const (
	// maxPending limits the number of buffered entries.
	maxPending = 1 << 20
	// pendingChunkSize is the number of entries in a full buffer.
	pendingChunkSize = 1 << 8
)

type cachedStatus struct {
	ports.TxnStatus
	updatedAt ports.Instant
}

// StatusKept is the minimum time that a status stays in the cache (CACHE_ITEMS_REQUIRED_KEEP_TIME).
const StatusKept = 30 * time.Second

// Hear adds a transaction status to the cache.
func (c *StatusCache) Hear(status ports.TxnStatus, now ports.Instant) {
	c.heardRunning = c.heardRunning || status.CommitTS == 0 && !status.RolledBack
	c.pending = append(c.pending, cachedStatus{status, now})
	if len(c.pending) < pendingChunkSize {
		return
	}
	c.pendingChunks, c.pending = append(c.pendingChunks, c.pending), make([]cachedStatus, 0, pendingChunkSize)
	if len(c.pendingChunks) == maxPending/pendingChunkSize {
		c.Flush()
	}
}

// Of returns a transaction's cached status, or the zero status if there is none.
func (c *StatusCache) Of(start ports.Timestamp) ports.TxnStatus {
	c.Flush()
	return c.entries[start].TxnStatus
}

// Contradicts reports whether the cache has the transaction as running, with a min_commit_ts above commit. TiKV asserts
// that no such commit is added (txn_status_cache.rs: upsert).
func (c *StatusCache) Contradicts(start, commit ports.Timestamp) bool {
	if !c.heardRunning {
		return false
	}
	known := c.Of(start)
	return known.CommitTS == 0 && !known.RolledBack && known.MinCommitTS > commit
}

// Flush moves the buffered entries into the cache, which evicts the expired ones. It changes no result.
func (c *StatusCache) Flush() {
	for _, chunk := range c.pendingChunks {
		c.upsertAll(chunk)
	}
	c.upsertAll(c.pending)
	c.pendingChunks, c.pending = nil, c.pending[:0]
}

func (c *StatusCache) upsertAll(chunk []cachedStatus) {
	for _, s := range chunk {
		c.upsert(s.TxnStatus, s.updatedAt)
	}
}

// Least returns a transaction's min_commit_ts, and false if the transaction has finished
// (components/resolved_ts/src/resolver.rs: lookup_min_commit_ts).
func (c *StatusCache) Least(start ports.Timestamp) (ports.Timestamp, bool) {
	known := c.Of(start)
	return max(start, known.MinCommitTS), !known.RolledBack && known.CommitTS == 0
}

// upsert stores a status, unless a final status is already cached (txn_status_cache.rs: upsert). It does not lower the
// min_commit_ts of a running large transaction.
func (c *StatusCache) upsert(status ports.TxnStatus, now ports.Instant) {
	old, found := c.entries[status.StartTS]
	running := status.CommitTS == 0 && !status.RolledBack
	switch {
	case !found:
		c.evictExpired(now)
		c.Order = append(c.Order, status.StartTS)
	case old.RolledBack || old.CommitTS != 0:
		return
	case running && status.MinCommitTS > status.StartTS && status.MinCommitTS <= old.MinCommitTS:
		return
	}
	if c.entries == nil {
		c.entries = map[ports.Timestamp]cachedStatus{}
	}
	c.entries[status.StartTS] = cachedStatus{status, now}
}

// evictExpired removes the oldest entries while they are older than StatusKept.
func (c *StatusCache) evictExpired(now ports.Instant) {
	for len(c.Order) > 0 {
		first := c.Order[0]
		if now.Sub(c.entries[first].updatedAt) <= StatusKept {
			return
		}
		delete(c.entries, first)
		c.Order = c.Order[1:]
	}
}
