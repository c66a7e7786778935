package store

import (
	"time"

	"github.com/tikvx/tikvx/ports"
)

// StatusCache is what a store remembers of transactions without looking at its data
// (src/storage/txn/txn_status_cache.rs). TiKV keeps two, so that the many small transactions do not drive out the large
// ones; room is no concern here, and one does. A store that restarts has forgotten everything.
//
// It is asked in two places: the prewrite of a pessimistic transaction that is known to be committed counts as a
// retried one, and flushed locks hold the safe timestamp back no further than their transaction needs. Reads that meet
// a lock do not ask it.
type StatusCache struct {
	known map[ports.Timestamp]knownStatus
	// order are the transactions by the time at which they were added, the first being the next to be dropped.
	Order []ports.Timestamp
	// added are the entries since the cache was last read, which is seldom: they are taken over then.
	// They lie in pieces, of which full are the earlier ones, so that none is copied as more come.
	added []knownStatus
	full  [][]knownStatus
}

const (
	// maxHeard bounds what waits to be taken over.
	maxHeard = 1 << 20
	// heardPiece is how many entries a full piece has.
	heardPiece = 1 << 8
)

type knownStatus struct {
	ports.TxnStatus
	since ports.Instant
}

// StatusKept is how long a status is kept at least (CACHE_ITEMS_REQUIRED_KEEP_TIME).
const StatusKept = 30 * time.Second

// Hear adds a status.
func (c *StatusCache) Hear(status ports.TxnStatus, now ports.Instant) {
	c.added = append(c.added, knownStatus{status, now})
	if len(c.added) < heardPiece {
		return
	}
	c.full, c.added = append(c.full, c.added), make([]knownStatus, 0, heardPiece)
	if len(c.full) == maxHeard/heardPiece {
		c.settle()
	}
}

// Of returns what is known of a transaction, the zero status if nothing is.
func (c *StatusCache) Of(start ports.Timestamp) ports.TxnStatus {
	c.settle()
	return c.known[start].TxnStatus
}

func (c *StatusCache) settle() {
	for _, piece := range c.full {
		c.takeOver(piece)
	}
	c.takeOver(c.added)
	c.full, c.added = nil, c.added[:0]
}

func (c *StatusCache) takeOver(piece []knownStatus) {
	for _, s := range piece {
		c.upsert(s.TxnStatus, s.since)
	}
}

// Least returns the timestamp from which on a transaction may be committed, false when it has ended
// (components/resolved_ts/src/resolver.rs: lookup_min_commit_ts).
func (c *StatusCache) Least(start ports.Timestamp) (ports.Timestamp, bool) {
	known := c.Of(start)
	return max(start, known.MinCommitTS), !known.RolledBack && known.CommitTS == 0
}

// upsert takes a status over, unless something final is known (txn_status_cache.rs: upsert). What is known of a large
// transaction that runs is not lowered.
func (c *StatusCache) upsert(status ports.TxnStatus, now ports.Instant) {
	old, found := c.known[status.StartTS]
	running := status.CommitTS == 0 && !status.RolledBack
	switch {
	case !found:
		c.forget(now)
		c.Order = append(c.Order, status.StartTS)
	case old.RolledBack || old.CommitTS != 0:
		return
	case running && status.MinCommitTS > status.StartTS && status.MinCommitTS <= old.MinCommitTS:
		return
	}
	if c.known == nil {
		c.known = map[ports.Timestamp]knownStatus{}
	}
	c.known[status.StartTS] = knownStatus{status, now}
}

// forget makes room.
func (c *StatusCache) forget(now ports.Instant) {
	for len(c.Order) > 0 {
		first := c.Order[0]
		if now.Sub(c.known[first].since) <= StatusKept {
			return
		}
		delete(c.known, first)
		c.Order = c.Order[1:]
	}
}
